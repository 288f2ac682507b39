"""Clients that keep a copy of some keys by what GET /watch sends them, at one node after the other.
Afterwards each frame is compared with what the database was at its index (truth.py)."""

import asyncio
import contextlib
import random
import signal
import socket
import threading
import time

from websockets.exceptions import ConnectionClosed, WebSocketException

from . import seeds
from .client import Dropped, expect
from .subscriber import Refused, Subscriber
from .subscriber import Stream as EventStream
from .truth import Entry, Past
from .wait import until
from .watcher import WatchSocket, WatchStream

UNREACHABLE = (Refused, OSError, TimeoutError, WebSocketException)
STAYS = [0.05, 0.3, 1, 3, 10]  # seconds at one node
EARLY = 0.5  # seconds that an entry may expire too early, because the leader changes
LATE = 10.0  # seconds: watchers know of it before they get changes that were made so much later
BREAKS = [0, 0, 0, 0, 0.1, 1, 5]  # before the next one
RAFT_FAULTS = {"raft frozen": signal.SIGSTOP, "raft dead": signal.SIGKILL}
NETWORK_FAULTS = ["isolated", "deaf"]
WISHES = [  # what to watch: of, and the parameter
    ("values", {"prefix": ""}),
    ("values", {"prefix": "equal/"}),
    ("values", {"prefix": "one/1/"}),
    ("values", {"prefix": "large/"}),
    ("values", {"key": "text/0/1"}),
    ("atomics", {"prefix": ""}),
    ("cache", {"prefix": ""}),
    ("cache", {"prefix": "entry/2/"}),
]


class _Placed:
    """times: when each frame came; place: the index to resume after, as the frames say."""

    def __init__(self, node, token, topic, after=None, **options):
        self.times, self.place = [], after
        super().__init__(node, token, topic, after, **options)

    def _add(self, text):
        self.times.append(time.monotonic())
        super()._add(text)
        frame = self.frames[-1]
        self.place = frame.get("index", None if frame.get("reset") else self.place)


class Socket(_Placed, WatchSocket):
    @property
    def position(self):
        return self.place


class Stream(_Placed, WatchStream):
    @property
    def position(self):
        """Its pings have indexes, too."""
        return self.place if self.last_id is None else self.last_id


class SlowSocket(Socket):
    """Reads a frame now and then, and the kernel keeps little for it."""

    def __init__(self, node, token, topic, after=None):
        super().__init__(node, token, topic, after, max_queue=1, read_limit=1024)

    async def _read(self):
        chance = random.Random(seeds.draw())
        kept = self.socket.transport.get_extra_info("socket")
        with contextlib.suppress(OSError):  # the node may have died just after the handshake
            kept.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        try:
            async for text in self.socket:
                self._add(text)
                await asyncio.sleep(0.6 if chance.random() < 0.03 else 0.001)
        except ConnectionClosed:
            pass
        finally:
            self._ended(self.socket.close_code or 1006)


KINDS = [Socket, Stream, SlowSocket]


class Visit:
    """What one connection brought. after: where it began; position: where the next one begins."""

    def __init__(self, node, after, source):
        self.node, self.after, self.source, self.position = node, after, source, None

    def __repr__(self):
        return f"{type(self.source).__name__} at {self.node.id} after {self.after}"


class Mirror(threading.Thread):
    def __init__(self, group, number):
        super().__init__(name=f"mirror{number}", daemon=True)
        self.group, self.chance = group, random.Random(f"{group.seed} mirror {number}")
        self.of, self.wish = WISHES[number % len(WISHES)]
        self.kind = KINDS[number % len(KINDS)]
        self.with_values = number % 7 != 6
        self.visits, self.current, self.failure = [], None, None

    def __repr__(self):
        return f"{self.kind.__name__} of {self.of} {self.wish}"

    def watches(self, key):
        return key == self.wish["key"] if "key" in self.wish else key.startswith(self.wish["prefix"])

    # ---- following

    def run(self):
        position = None
        try:
            while not self.group.stopping.is_set():
                visit = self._visit(position)
                if visit:
                    position = visit.position
                    self._wait(self.chance.choice(BREAKS))
        except Exception as error:  # whatever it is, the test must hear of it
            self.failure = error

    def _visit(self, after):
        node = self.chance.choice(self.group.nodes)
        topic = self.wish | {"of": self.of, "ping": 1} | ({} if self.with_values else {"values": "false"})
        try:
            source = self.kind(node, self.group.token, topic, after)
        except UNREACHABLE as error:
            assert not isinstance(error, Refused) or error.status in (503, None), error
            self.group.stopping.wait(0.05)
            return None
        visit = self.current = Visit(node, after, source)
        self.visits.append(visit)
        self._wait(self.chance.choice(STAYS), source)
        if self.kind is Stream:
            source.close()
        elif source.is_open():
            source.drop()
        visit.position = source.position
        return visit

    def _wait(self, seconds, source=None):
        """source: what it follows meanwhile. While the others wait for this mirror, it follows."""
        ends = time.monotonic() + seconds
        while not self.group.stopping.is_set():
            is_late = time.monotonic() >= ends
            if source is None and (is_late or self.group.staying):
                break
            if source and (not source.is_open() or (is_late and not self.group.staying)):
                break
            time.sleep(0.02)

    def reached(self):
        """The index up to which it has everything."""
        return (self.current and self.current.source.position) or 0

    # ---- judging

    def check(self, truth):
        past = Past(truth.writes(self.of, self.watches))
        state, last, newest = {}, None, 0
        for visit in self.visits:
            assert visit.after == last, f"{self}: {visit} began elsewhere than at {last}"
            for frame, arrived in zip(visit.source.frames, visit.source.times):
                where = f"{self}: {visit}, frame {str(frame)[:300]}"
                if frame.get("reset"):
                    state, last = {}, None
                self._apply(state, frame, where)
                if "index" not in frame:
                    continue
                index = frame["index"]
                assert index >= newest, f"{where}: older than {newest}"
                if last is not None:
                    self._check_step(past, last, frame, where)
                self._compare(state, past.at(index), past.moment(), arrived, where)
                last = newest = index
            if visit.position != last:  # a stream was told how far it is
                assert last is not None and visit.position > last, f"{self}: {visit} at {visit.position}"
                assert self.of == "cache" or not past.between(last, visit.position), (
                    f"{self}: {visit} misses changes between {last} and {visit.position}"
                )
                last = newest = visit.position

    def _apply(self, state, frame, where):
        keys = [change["key"] for change in frame["changes"]]
        assert all(map(self.watches, keys)), f"{where}: keys that it did not ask for"
        for change in frame["changes"]:
            if change.get("deleted"):
                state.pop(change["key"], None)
            else:
                assert ("value" in change) == self.with_values, where
                state[change["key"]] = change.get("value")

    def _check_step(self, past, last, frame, where):
        """From one index to the next, without a hole or a double."""
        missed = past.between(last, frame["index"])
        if frame["changes"]:
            assert frame["index"] > last, f"{where}: again after {last}"
        if self.of == "cache":
            return  # truth does not know what had expired
        if not frame["changes"]:
            assert not missed, f"{where}: no word of {missed}, after {last}"
        elif not any(self.watches(f"large/{number}/0") for number in range(9)):
            assert missed == [frame["index"]], f"{where}: {missed} come at once, after {last}"

    def _compare(self, state, wanted, written, arrived, where):
        for key, now in wanted.items():
            value = now.value if isinstance(now, Entry) else now
            if key not in state:
                has_expired = isinstance(now, Entry) and arrived > now.ends[0] - EARLY
                assert has_expired, f"{where}: {key} is missing"
            elif isinstance(now, Entry) and self.kind is not SlowSocket and written > now.ends[1] + LATE:
                raise AssertionError(f"{where}: {key} should have expired")
            elif self.with_values:
                assert state[key] == value, f"{where}: {key} is {str(state[key])[:99]}, not {value[:99]}"
        more = state.keys() - wanted.keys()
        assert not more, f"{where}: {more} should not exist"


@contextlib.contextmanager
def open_streams(node, token, **more):
    """Subscribers of the topic "held" and watchers of the key "held", of every kind."""
    with contextlib.ExitStack() as stack:
        wanted = [(kind, {"topic": "held"}) for kind in (Subscriber, EventStream)]
        wanted += [(kind, {"key": "held"}) for kind in (WatchSocket, WatchStream)]
        wanted += [(WatchSocket, {"key": "held", "of": of}) for of in ("atomics", "cache")]
        yield [stack.enter_context(kind(node, token, wish | more)) for kind, wish in wanted]


def expect_sent_away(streams, timeout=30):
    """The node ends them in order: WebSockets with 1012, streams by their end."""
    for stream in streams:
        code = stream.wait_closed(timeout)
        assert code == (1012 if isinstance(stream, Subscriber) else 0), (stream, code)


@contextlib.contextmanager
def raft_out(node, number):
    """Sends the signal to the raft process, and keeps the supervisor from replacing it."""
    supervisor, raft = node.all_processes()[0], node.worker("raft")
    supervisor.signal(signal.SIGSTOP)
    raft.signal(number)
    try:
        yield
    finally:
        raft.signal(signal.SIGCONT)
        supervisor.signal(signal.SIGCONT)


@contextlib.contextmanager
def cut_off(cluster, node, fault):
    """Keeps all changes from a node that still answers its clients."""
    if fault in RAFT_FAULTS:
        with raft_out(node, RAFT_FAULTS[fault]):
            yield
        return
    number = cluster.number(node)
    for other in set(range(len(cluster.nodes))) - {number}:
        cluster.network.cut(other, number)
        if fault == "isolated":
            cluster.network.cut(number, other)
    try:
        yield
    finally:
        cluster.network.heal()


class Mirrors:
    """count mirrors. Use it as a context manager: leaving stops them."""

    def __init__(self, truth, count=12):
        self.truth, self.nodes, self.token, self.seed = truth, truth.nodes, truth.token, truth.seed
        self.stopping, self.staying = threading.Event(), False
        self.mirrors = [Mirror(self, number) for number in range(count)]

    def __enter__(self):
        for mirror in self.mirrors:
            mirror.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for mirror in self.mirrors:
            mirror.join(60)
            assert not mirror.is_alive(), "a mirror hangs"

    def _check_threads(self):
        self.truth.check_authors()
        for mirror in self.mirrors:
            if mirror.failure:
                raise mirror.failure

    def _mark(self):
        """Writes to keys of another scope, which no mirror may see; the indexes."""
        indexes = []

        def is_written():
            client = self.nodes[0].root(5)
            try:
                answers = [client.set("one/1/0", "-"), client.cache_set("entry/2/0", "-", 600)]
            except Dropped:
                return False
            finally:
                client.close()
            indexes.extend(answer.index for answer in answers if answer.status == 200)
            return len(indexes) >= 2

        until(is_written, "writes are accepted", 30, 0.05)
        return indexes

    def wait_progress(self, timeout=60):
        """Until every mirror knows more than all that is written now."""
        index = max(self._mark())
        self.staying = True

        def late():
            self._check_threads()
            return [mirror for mirror in self.mirrors if mirror.reached() < index]

        try:
            until(lambda: not late(), f"all mirrors reach {index}", timeout, 0.05)
        except AssertionError as error:
            raise AssertionError(f"{error}: {[(one, one.reached(), one.current) for one in late()]}") from None
        self.staying = False

    def cut_off_a_node(self, cluster, chance):
        """A fault that lasts until the node has ended its streams. Mirrors stay until then."""
        node = chance.choice(self.nodes)
        fault = chance.choice([*RAFT_FAULTS, *(NETWORK_FAULTS if cluster.network else [])])
        print(f"{time.monotonic():.3f} {node.id} is cut off: {fault}")
        self.staying = True
        with open_streams(node, self.token) as streams, cut_off(cluster, node, fault):
            expect_sent_away(streams)
        node.wait_ready()
        self.wait_progress()

    def check(self):
        """Judges all that they have seen."""
        self._check_threads()
        for mirror in self.mirrors:
            mirror.check(self.truth)
            frames = [frame for visit in mirror.visits for frame in visit.source.frames]
            resets = sum(frame.get("reset", False) for frame in frames)
            print(f"{mirror}: {len(mirror.visits)} visits, {len(frames)} frames, {resets} resets")

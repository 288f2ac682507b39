"""Clients that read and write while a cluster is in trouble. What they see goes into a history,
which tests/check judges.

Each node has some clients that write and read, and one that only reads: it sees what the node shows
while its writes wait. A client stays at its node, or hops: it connects to the next node when its
connection ends. It has one request under way and never repeats one.

Each request is chosen at random: fresh keys, a few hot keys (set, get, delete, setnx, cas), a few
counters (bump), and cache entries that live for some seconds. Values are unique. After a missing or
unknown answer the client continues under a new name.

With `merges`, some requests are merged pipelines. Their writes overlap, so each has a name of its
own."""

import collections
import random
import select
import ssl
import threading
import time

from check import deadlines, linear, witness
from check.history import FAIL, OK, UNKNOWN, History
from check.models import CONFLICT, MISSING, NOT_A_NUMBER

from . import merged, seeds
from .client import Dropped, Hung, expect, results_of
from .wait import until

REFUSALS = {"NO_LEADER", "STORAGE_FULL", "RATE_LIMITED"}
CALLS = {"fresh": 6, "set": 4, "get": 8, "cas": 3, "setnx": 1, "delete": 1, "bump": 3, "count": 2}
CACHE_CALLS = {"cache/set": 1, "cache/get": 3}
MERGED_FIELDS = {  # the writes of a merged pipeline, and the fields for their arguments
    "set": ["value"],
    "setnx": ["value"],
    "delete": [],
    "cas": ["old_value", "new_value"],
    "bump": ["value"],
}
MERGED_SHARE = 0.1  # of a writer's requests
TTLS = [0.5, 3, 8]  # seconds
ENTRIES = 60  # the last ones that were set are read
SLACK = 2.0  # seconds: changes of the leader add up while links are slow
PAUSE = 0.004  # of a client after each request, so that histories stay short
READERS_PAUSE = 0.008


class Caller(threading.Thread):
    def __init__(self, group, number, node, only_reads):
        super().__init__(name=f"caller{number}", daemon=True)
        self.group, self.number, self.node, self.only_reads = group, number, node, only_reads
        self.lives = self.turn = self.hops = 0
        self.seen = {}  # {key: the last value}, for cas
        self.chance = random.Random(f"{group.seed} {number}")
        self.connection, self.failure = None, None
        self.sent_to = None  # the node that it has to use from now on

    def run(self):
        try:
            while not self.group.stopping.is_set():
                if self.sent_to:
                    self._disconnect()
                    self.node, self.sent_to = self.sent_to, None
                if self.connection is None and not self._connect():
                    continue
                if self._was_ended():
                    self._disconnect()
                    self._hop()
                    continue
                if self._merges_now():
                    self._call_merged()
                else:
                    self._call()
                time.sleep(READERS_PAUSE if self.only_reads else PAUSE)
        except Exception as error:  # whatever it is, the test must hear of it
            self.failure = error
        finally:
            self._disconnect()

    def _hop(self):
        if self.group.hopping:
            self.hops += 1
            self.node = self.group.nodes[(self.number + self.hops) % len(self.group.nodes)]

    def _connect(self):
        made = self.node.client(self.group.token, self.group.timeout)
        try:
            made.connection.connect()
        except OSError:
            self.group.stopping.wait(0.02)
            self._hop()
            return False
        self.connection = made
        return True

    def _disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def _was_ended(self):
        """Whether the server ended the connection while nothing was under way, as it may. (Under
        TLS there may be something to read that is no end.)"""
        sock = self.connection.connection.sock
        return not isinstance(sock, ssl.SSLSocket) and bool(select.select([sock], [], [], 0)[0])

    def _choose(self):
        """(call, key, arguments)"""
        self.turn += 1
        kind = self.chance.choices(*self.group.calls)[0]
        hot, count = f"hot/{self.chance.randrange(4)}", f"count/{self.chance.randrange(2)}"
        value = f"{self.number}.{self.turn}"
        if kind == "cache/get" and self.group.entries:
            return kind, self.chance.choice(list(self.group.entries)), {}
        if self.only_reads:
            return "get", self.chance.choice([hot, hot, count]), {}
        if kind == "cache/set":
            return kind, f"entry/{value}", {"value": value, "ttl": self.chance.choice(TTLS)}
        if kind == "cache/get":
            kind = "get"
        if kind == "fresh":
            return "set", f"fresh/{value}", {"value": value}
        if kind in ("bump", "count"):
            return ("bump", count, {"by": 1}) if kind == "bump" else ("get", count, {})
        if kind == "cas":
            return "cas", hot, {"old": self.seen.get(hot, "none"), "new": value}
        return kind, hot, {"value": value} if kind in ("set", "setnx") else {}

    def _send(self, call, key, arguments):
        if call == "cas":
            return self.connection.cas(key, arguments["old"], arguments["new"])
        if call == "cache/set":
            self.group.entries.append(key)
        return getattr(self.connection, call.replace("/", "_"))(key, *arguments.values())

    def _begin(self):
        call, key, arguments = self._choose()
        return self.group.history.begin(
            f"c{self.number}.{self.lives}", call, key, self.node.id, **arguments
        )

    def _call(self):
        operation = self._begin()
        try:
            answer = self._send(operation.call, operation.key, operation.arguments)
        except Dropped as dropped:
            self._note_dropped([operation], dropped)
            return
        self._note(operation, answer)
        self._heed_close(answer)

    def _merges_now(self):
        return self.group.merges and not self.only_reads and self.chance.random() < MERGED_SHARE

    def _call_merged(self):
        operations, calls = [], []
        for _ in range(self.chance.randint(2, 4)):
            while (choice := self._choose())[0] not in MERGED_FIELDS:
                pass
            call, key, arguments = choice
            name = f"c{self.number}.{self.lives}.{self.turn}"
            operations.append(self.group.history.begin(name, call, key, self.node.id, **arguments))
            fields = dict(zip(MERGED_FIELDS[call], arguments.values()))
            calls.append(merged.call(f"/{call}", key=key, **fields))
        try:
            whole = merged.attempt(self.connection, calls, self.turn, f"{self.number:016}")
        except Dropped as dropped:
            self._note_dropped(operations, dropped)
            return
        answers = results_of(whole) if whole.status == 200 else [whole] * len(calls)
        for operation, answer in zip(operations, answers):
            self._note(operation, answer)
        self._heed_close(whole)

    def _note_dropped(self, operations, dropped):
        error = "hung" if isinstance(dropped, Hung) else "dropped"
        for operation in operations:
            History.end(operation, UNKNOWN, error=error)
        self.connection = None
        self.lives += 1
        self._hop()

    def _heed_close(self, answer):
        if answer.headers.get("Connection", "").lower() == "close":
            self._disconnect()
            self._hop()

    def _note(self, operation, answer):
        error = answer.error_type or ""
        if answer.status == 200 and operation.call == "cache/get":
            History.end(operation, OK, answer.json)
        elif answer.status == 200:
            result = answer.json.get("data" if operation.call == "get" else "value")
            History.end(operation, OK, result, answer.index)
            if operation.call == "get":
                self.seen[operation.key] = result
        elif error == "OUTCOME_UNKNOWN":
            History.end(operation, UNKNOWN, error=error)
            self.lives += 1
        elif error in REFUSALS:
            History.end(operation, FAIL, error=error)
        else:
            result = {"NOT_FOUND": MISSING, "CONFLICT": CONFLICT, "NOT_A_NUMBER": NOT_A_NUMBER}
            if error not in result:
                raise AssertionError(f"{operation.text()}: {answer!r}")
            History.end(operation, OK, result[error])


class Workload:
    """count clients at each of the nodes, and one that only reads. Use it as a context manager:
    leaving stops them. caches: they also use the cache. merges: they also send pipelines."""

    caller, record = Caller, "history.jsonl"

    def __init__(
        self, cluster, nodes=None, count=2, timeout=15.0, hopping=False, caches=True, merges=False
    ):
        self.cluster, self.merges = cluster, merges
        self.nodes = nodes or cluster.nodes
        self.token = cluster.create_key("workload", cluster.number(self.nodes[0]))
        self.timeout = timeout
        self.hopping = hopping
        weights = CALLS | CACHE_CALLS if caches else CALLS
        self.calls = list(weights), list(weights.values())
        self.entries = collections.deque(maxlen=ENTRIES)  # keys
        self.seed = seeds.draw()
        self.history = History()
        cluster.records[self.record] = self.history
        self.stopping = threading.Event()
        places = [(node, False) for node in self.nodes * count]
        places += [(node, True) for node in self.nodes]
        self.callers = [self.caller(self, number, *place) for number, place in enumerate(places)]
        self.bystanders = []  # more callers, whose requests are not in the history

    def __enter__(self):
        for caller in self.callers + self.bystanders:
            caller.start()
        try:
            self.wait_progress()
        except AssertionError:
            self.stopping.set()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.stopping.set()
        for caller in self.callers + self.bystanders:
            caller.join(self.timeout + 15)
            assert not caller.is_alive(), f"{caller.name} hangs"
        self.check_alive()

    def check_alive(self):
        for caller in self.callers + self.bystanders:
            if caller.failure:
                raise caller.failure

    # ---- while they run

    def send(self, old, new):
        """The clients of a node use another one from now on, as by an entry of DNS or a load
        balancer. Returns when all do."""
        if new not in self.nodes:
            self.nodes = [*self.nodes, new]
        moving = [caller for caller in self.callers if caller.node is old]
        for caller in moving:
            caller.sent_to = new
        until(lambda: not any(caller.sent_to for caller in moving), f"clients leave {old.id}", 30)
        self.check_alive()

    def ended(self, since=0.0, nodes=None):
        """Operations of clients of these nodes (all) that ended after a moment."""
        names = {node.id for node in nodes or self.nodes}
        return [
            one
            for one in self.history.snapshot()
            if one.node in names and one.returned is not None and one.returned >= since
        ]

    def wait_progress(self, nodes=None, each=3, timeout=30.0):
        """Until each client of these nodes (all) has had so many more writes acknowledged, or reads
        answered when it does nothing else."""
        begun = time.monotonic()
        asked = nodes or self.nodes
        only_reads = {one.number: one.only_reads for one in self.callers if one.node in asked}

        def progressed():
            self.check_alive()
            done = dict.fromkeys(only_reads, 0)
            for one in self.history.snapshot()[::-1]:
                if one.invoked < begun:
                    break
                number = int(one.client[1:].partition(".")[0])
                is_write = one.index and one.call != "get"
                if number in done and one.outcome == OK and (is_write or only_reads[number]):
                    done[number] += 1
            return min(done.values()) >= each

        until(progressed, f"writes at {[node.id for node in nodes or self.nodes]} go on", timeout)
        return time.monotonic() - begun

    # ---- afterwards

    def summary(self):
        counts = ", ".join(f"{self.history.count(kind)} {kind}" for kind in (OK, FAIL, UNKNOWN))
        return f"{counts}, slowest {self.slowest() * 1000:.0f} ms (seed {self.seed})"

    def slowest(self, since=0.0, nodes=None):
        """Seconds of the slowest answered operation."""
        ended = self.ended(since, nodes)
        times = [one.returned - one.invoked for one in ended if one.error != "dropped"]
        return max(times, default=0.0)

    def check_no_errors(self, nodes=None, since=0.0):
        """For faults that clients of these nodes may see as latency only."""
        bad = [one for one in self.ended(since, nodes) if one.outcome != OK]
        assert not bad, f"{len(bad)} requests failed: {[one.text() for one in bad[:5]]}"

    def check_only_crossings(self, most):
        """For orderly stops of nodes: nothing fails, but for at most so many requests that crossed
        with the end of their connection on the way. Those must not have been read: from here on
        they count as refused, and check() finds those that took effect."""
        bad = [one for one in self.ended() if one.outcome != OK]
        crossed = [one for one in bad if one.error == "dropped"]
        assert len(bad) == len(crossed) <= most, [one.text() for one in bad[:10]]
        for one in crossed:
            one.outcome = FAIL

    def read_all(self, node):
        """Every key as this node shows it becomes a read in the history."""
        client = node.client(self.token)
        begun = time.monotonic()
        found = {item["key"]: item["value"] for item in client.iterate_all("", values="true")}
        keys = {key for space, key in self.history.keys() if space == ""} | set(found)
        for key in sorted(keys):
            read = self.history.begin("reader", "get", key, node.id)
            read.invoked = begun
            History.end(read, OK, found.get(key, MISSING))
        sample = [key for key in sorted(keys) if key in found][:50]
        for key in sample:  # with the indexes of their writes
            read = self.history.begin("reader", "get", key, node.id)
            answer = expect(client.get(key), 200)
            History.end(read, OK, answer.data, answer.index)
        client.close()

    def problems(self, _nodes):
        """What the judges find, as text."""
        found = [f"{key}: {one.text()}" for (_, key), one in linear.check(self.history).items()]
        return found + witness.problems(self.history) + deadlines.problems(self.history, SLACK)

    def check(self, nodes=None):
        """After stop(): reads everything at these nodes (all), which must have come to the same
        state, and judges the whole history."""
        assert self.history.count(OK) > 0
        print(self.summary())
        for node in nodes or self.nodes:
            self.read_all(node)
        self.cluster.wait_equal(nodes)
        found = self.problems(nodes or self.nodes)
        assert not found, f"{len(found)} contradictions:\n" + "\n".join(found[:5])

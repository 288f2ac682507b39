"""Subscriptions, watchers and mirrors: Server-Sent Events that resume at any node."""

import itertools
import json
import threading
from collections import deque
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, ValuesView
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self

from . import errors
from ._background import Closing, is_fatal
from ._callbacks import run_callback
from ._net.request import Repeated, read_request
from ._net.runtime import Coro, NetworkError, Runtime, log, now
from ._net.session import Reply, Session, backoff
from ._values import Duration, Entry, Json, Kind, Value, decode, kind_name, read_entry, seconds

_PING = 2


@dataclass(frozen=True, slots=True)
class Event:
    topic: str
    data: Any
    """What was published. Bytes arrive as `str` if they are UTF-8."""
    index: int
    emitted_at: datetime
    cursor: str
    """Pass it as `after` to resume after this event."""


@dataclass(frozen=True, slots=True)
class Gap:
    """Events may be missing here: the node no longer retains them, or the log is a new one."""

    cursor: str


@dataclass(frozen=True, slots=True)
class Deleted:
    key: str
    expired: bool = False
    evicted: bool = False
    """The entry had the mark `evict`, and the cache was full."""


type OnChange = Callable[[list[Entry | Deleted]], object]


@dataclass(frozen=True, slots=True)
class Batch:
    """Changes that happened together, or a part of the state that follows a reset."""

    reset: bool
    """Forget all keys before you apply these changes."""
    changes: list[Entry | Deleted]
    index: int | None
    """If set, the changes so far give the exact state at this index. Resume with it as `after`."""


class _Parser:
    """Splits bytes into messages of an `id` and `data`, each of which may be None."""

    def __init__(self) -> None:
        self.messages: deque[tuple[bytes | None, bytes | None]] = deque()
        self._partial: list[bytes] = []
        self._fields: dict[bytes, bytes] = {}

    def feed(self, chunk: bytes) -> None:
        *lines, rest = chunk.split(b"\n")
        if lines:
            lines[0] = b"".join([*self._partial, lines[0]])
            self._partial = []
        self._partial.append(rest)
        for line in lines:
            if line:
                name, _, value = line.partition(b":")
                self._fields[name] = value.removeprefix(b" ")
            else:
                self.messages.append((self._fields.get(b"id"), self._fields.get(b"data")))
                self._fields = {}


class _Reader:
    """A task that waits for a stream's next item. An interrupted caller may start it twice."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime, self.begun, self.ended = runtime, threading.Lock(), runtime.flag()
        self.outcome: bool | Exception = False

    async def run(self, has_item: Callable[[], Coro[bool]]) -> None:
        if self.begun.acquire(blocking=False):
            try:
                self.outcome = await has_item()
            except Exception as error:  # noqa: BLE001 (the caller raises it)
                self.outcome = error
            self.ended.set()


class Stream[T](Closing):
    """Yields items through any failover or outage, until it or its client is closed."""

    def __init__(
        self,
        session: Session,
        path: str,
        query: Json,
        after: str | int | None,
        convert: Callable[[Json, str], T],
    ) -> None:
        self.cursor = None if after is None else str(after)
        """The position after the last item. It also advances while nothing happens."""
        self._session = session
        self._path, self._query, self._convert = path, query, convert
        self._stop = session.runtime.flag()
        self._reply: Reply | None = None
        self._parser = _Parser()
        self._failures = 0
        self._reader: _Reader | None = None

    async def _connect(self) -> None:
        request = read_request(self._path, self._query | {"after": self.cursor, "ping": str(_PING)})
        request.streams = request.stays_home = True
        deadline = now() + self._session.timeout
        reply = await self._session.send_until(request, deadline, stop=self._stop)
        self._reply, self._parser = reply, _Parser()

    async def _receive(self) -> None:
        """Reads what arrives next, or connects again."""
        if reply := self._reply:
            try:
                if chunk := await reply.response.read(2 * _PING + 1):
                    self._parser.feed(chunk)
                    return
            except NetworkError:
                pass
            except BaseException as error:
                if not self._session.runtime.is_cancellation(error):
                    reply.response.close()  # bytes may be lost, so resume from the cursor
                raise
            reply.response.close()
            self._reply = None
            if not self._stop.is_set():
                self._session.leave(reply.endpoint)
            if now() - reply.sent > _PING:
                self._failures = 0
            return
        self._failures += 1
        if not await self._stop.wait(backoff(self._failures)):
            try:
                await self._connect()
            except errors.Closed:
                pass
            except errors.Error as error:
                if is_fatal(error):
                    raise
                log.warning("cannot resume %s, and will try again: %r", self._path, error)

    async def _has_message(self) -> bool:
        """Waits for a message. Returns False once the stream or its client is closed."""
        while not (self._stop.is_set() or self._session.closed.is_set()):
            if self._parser.messages:
                return True
            await self._receive()
        await self.close()
        return False

    def _take_message(self) -> bytes | None:
        position, data = self._parser.messages.popleft()
        if position is not None:
            self.cursor = position.decode() or None
        return data

    async def _has_item(self) -> bool:
        while await self._has_message():
            if self._parser.messages[0][1]:
                return True
            self._take_message()
        return False

    async def _has_item_within(self, timeout: float | None) -> bool | None:
        """None after `timeout`. A task reads on, because a thread cannot resume a broken read."""
        runtime, end = self._session.runtime, None if timeout is None else now() + timeout
        while True:
            reader = self._reader
            if not reader or reader.runtime is not runtime:  # a fork has left it behind
                if end is None or (self._parser.messages and self._parser.messages[0][1]):
                    return await self._has_item()
                reader = self._reader = _Reader(runtime)
            if not reader.begun.locked():
                runtime.spawn(reader.run(self._has_item))
            if not await reader.ended.wait(end and max(end - now(), 0)):
                return None
            if self._reader is reader:  # otherwise another caller has got the item
                break
        self._reader = None
        if isinstance(reader.outcome, Exception):
            raise reader.outcome
        return reader.outcome and not self._stop.is_set()

    def _take_item(self) -> T:
        return self._convert(json.loads(self._take_message() or b""), self.cursor or "")

    async def next(self, timeout: Duration | None = None) -> T | None:
        """The next item, or None if none comes within `timeout`. Raises Closed at the end."""
        found = await self._has_item_within(None if timeout is None else max(seconds(timeout), 0))
        if found is False:
            raise errors.Closed("the stream is closed")
        return self._take_item() if found else None

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if await self._has_item_within(None):
            return self._take_item()
        raise StopAsyncIteration

    async def close(self) -> None:
        """Ends the iteration, also in another thread or task."""
        self._stop.set()
        if reply := self._reply:
            reply.response.close()


async def subscribe(
    session: Session, topics: list[str], after: str | int | None
) -> Stream[Event | Gap]:
    def convert(frame: Json, cursor: str) -> Event | Gap:
        if "gap" in frame:
            return Gap(cursor)
        data, emitted_at = decode(frame, "data"), datetime.fromisoformat(frame["emitted_at"])
        return Event(frame["topic"], data, frame["index"], emitted_at, cursor)

    stream = Stream(
        session, "/events/stream", {"topic": Repeated(topics), "rewind": "true"}, after, convert
    )
    await stream._connect()
    try:
        # The first message has the cursor. Without it, a reconnect would skip events in silence.
        while stream.cursor is None and await stream._has_message():
            if stream._parser.messages[0][1]:
                break
            stream._take_message()
    except BaseException:
        await stream.close()
        raise
    return stream


async def watch(
    session: Session, prefix: str, of: Kind, after: str | int | None, exact: bool = False
) -> Stream[Batch]:
    stream = watcher(session, prefix, of, after, exact)
    await stream._connect()
    return stream


def watcher(
    session: Session, prefix: str, of: Kind, after: str | int | None, exact: bool
) -> Stream[Batch]:
    """A stream that has not connected yet."""

    def convert(frame: Json, cursor: str) -> Batch:
        changes = [
            Deleted(item["key"], item.get("expired", False), item.get("evicted", False))
            if item.get("deleted")
            else read_entry(item["key"], item, of)
            for item in frame["changes"]
        ]
        return Batch(frame.get("reset", False), changes, frame.get("index"))

    query = {"key" if exact else "prefix": prefix, "of": kind_name(of)}
    return Stream(session, "/watch", query, after, convert)


class Replica:
    """The state of a mirror. Readers see only whole transactions, and no half-loaded map."""

    def __init__(self, stream: Stream[Batch], of: Kind) -> None:
        self.stream = stream
        self.lock = threading.RLock()
        self.values: dict[str, Value] = {}
        self.index: int | None = None
        self.error: Exception | None = None
        self._of = of
        self._loading: dict[str, Value] | None = None

    @property
    def is_connected(self) -> bool:
        stream = self.stream
        has_ended = stream._stop.is_set() or stream._session.closed.is_set()
        return bool(stream._reply) and self._loading is None and not (has_ended or self.error)

    def apply(self, frame: Batch) -> Iterable[Entry | Deleted]:
        """Returns what has changed for readers. That is valid until the next call."""
        if frame.reset:
            self._loading = {}
        old, changes = self.values, list[Entry | Deleted]()
        values = old if self._loading is None else self._loading
        with self.lock:
            for change in frame.changes:
                if isinstance(change, Deleted):
                    if values.pop(change.key, None) is not None:
                        changes.append(change)
                elif values.get(change.key) != change.value:
                    values[change.key] = change.value
                    changes.append(change)
            if frame.index is not None:
                self.values, self.index, self._loading = values, frame.index, None
        if values is old:
            return changes
        if frame.index is None:
            return []
        new = (Entry(key, it, of=self._of) for key, it in values.items() if old.get(key) != it)
        return itertools.chain((Deleted(key) for key in old if key not in values), new)


class MirrorView(Mapping[str, Value]):
    """Reads a mirror without any I/O. Reads raise the error that has ended it, if any."""

    def _replica(self) -> Replica:
        raise NotImplementedError

    def _current(self) -> Replica:
        replica = self._replica()
        if replica.error:
            raise replica.error.with_traceback(None)
        return replica

    @property
    def index(self) -> int:
        """The mirror has all changes up to this index."""
        return self._current().index or 0

    @property
    def connected(self) -> bool:
        """Whether it follows a node now. It takes five seconds to notice one that is frozen."""
        return self._replica().is_connected

    def snapshot(self) -> dict[str, Value]:
        """A copy of all keys at one moment."""
        replica = self._current()
        with replica.lock:
            return replica.values.copy()

    def __getitem__(self, key: str) -> Value:
        replica = self._current()
        with replica.lock:
            return replica.values[key]

    def __len__(self) -> int:
        replica = self._current()
        with replica.lock:
            return len(replica.values)

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def items(self) -> ItemsView[str, Value]:
        return self.snapshot().items()

    def values(self) -> ValuesView[Value]:
        return self.snapshot().values()

    def __repr__(self) -> str:
        return f"Mirror({self._replica().values.copy()!r})"  # also after an error


class Mirror(MirrorView, Closing):
    """A mapping that follows the cluster. During an outage it keeps its last state."""

    def __init__(self, replica: Replica, on_change: OnChange | None) -> None:
        self._stream = replica.stream
        self._state = replica
        self._stream._session.runtime.spawn(self._follow(on_change))

    def _replica(self) -> Replica:
        return self._state

    async def _follow(self, on_change: OnChange | None) -> None:
        try:
            async for frame in self._stream:
                found = self._state.apply(frame)
                if on_change is not None and (changes := list(found)):
                    await self._report(on_change, changes)
        except Exception as error:  # noqa: BLE001 (reads raise it)
            log.error("a mirror has ended: %r", error)
            self._state.error = error

    async def _report(self, on_change: OnChange, changes: list[Entry | Deleted]) -> None:
        runtime = self._stream._session.runtime
        try:
            await run_callback(runtime, on_change, changes)
        except BaseException as error:  # readers need the mirror to continue
            if runtime.is_cancellation(error):
                raise
            log.exception("on_change of a mirror failed")

    async def close(self) -> None:
        """Stops following. The last state stays readable."""
        await self._stream.close()


async def mirror(session: Session, prefix: str, of: Kind, on_change: OnChange | None) -> Mirror:
    stream = await watch(session, prefix, of, None)
    replica = Replica(stream, of)
    try:
        async for frame in stream:
            replica.apply(frame)
            if replica.index is not None:
                return Mirror(replica, on_change)
        raise errors.Closed("the client is closed")
    except BaseException:
        await stream.close()
        raise

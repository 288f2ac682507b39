"""For Django Channels: the channel layer `insi.channels.ChannelLayer`.

A message for a consumer (a channel with `!`) is an event in the topic of the consumer's process.
Any other channel is a queue. Each member of a group is a cache entry.

All I/O runs in threads, because `async_to_sync` may call a layer with a new event loop each time.
"""

import asyncio
import functools
import itertools
import os
import secrets
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import msgpack
from channels.exceptions import ChannelFull, MessageTooLarge
from channels.layers import BaseChannelLayer

from . import Event, Gap, Queue, Stream, errors
from ._background import is_fatal
from ._object_cache import TOO_LARGE, ObjectCache, in_parts, list_keys
from ._runtime import T, log, now
from ._session import backoff

_THREADS = 64
_POP_WAIT = 10
# A stream catches up in one burst after a failover, so `capacity` would be too small a bound.
_MAX_BUFFERED = 10_000


class _Process:
    """The threads of one process, and the messages that they have fetched for its receivers."""

    def __init__(self, expiry: float) -> None:
        self.id = secrets.token_hex(8)
        self.threads = ThreadPoolExecutor(_THREADS, "insi")
        self._expiry = expiry
        self._lock = threading.RLock()
        self._buffers = defaultdict[str, deque[tuple[float, bytes]]](deque)  # with their deadlines
        self._waiters: dict[str, set[Future[None]]] = {}
        self._popping: set[str] = set()
        self._listening: Future[None] | None = None

    def listen(self, subscribe: Callable[[], Stream[Event | Gap]]) -> Future[None]:
        """Opens the stream, unless it is open."""

        def start() -> None:
            threading.Thread(target=self._read, args=[subscribe()], daemon=True).start()

        with self._lock:
            if not self._listening or (self._listening.done() and self._listening.exception()):
                self._listening = self.threads.submit(start)
            return self._listening

    def _read(self, stream: Stream[Event | Gap]) -> None:
        swept = now()
        try:
            for event in stream:
                if isinstance(event, Gap):
                    log.warning("the channel layer has a gap, and may have lost messages")
                    continue
                owner, names, data = msgpack.unpackb(event.data)
                with self._lock:
                    for name in names:
                        self._deliver(f"{owner}!{name}", data)
                    if now() > swept + self._expiry:  # a layer never learns that a consumer ended
                        swept = now()
                        for channel in list(self._buffers):
                            self._expire(channel)
        except Exception as error:  # noqa: BLE001 (the receivers raise it)
            log.error("the stream of the channel layer has ended: %r", error)
            stream.close()
            with self._lock:
                self._listening = None
                for channel in list(self._waiters):
                    self._wake(channel, error)

    def _pop(self, channel: str, queue: Queue) -> None:
        """Fetches from a queue while a receiver waits, and no more than it takes."""
        failures = 0
        while True:
            with self._lock:
                if channel not in self._waiters:
                    self._popping.remove(channel)
                    return
            try:
                self._pop_one(channel, queue)
                failures = 0
            except Exception as error:  # noqa: BLE001 (the receivers raise it)
                if is_fatal(error) or not isinstance(error, errors.Error):
                    self._wake(channel, error)
                else:
                    log.warning(
                        "cannot receive from channel %r, and will retry: %r", channel, error
                    )
                    time.sleep(backoff(failures := failures + 1))

    def _pop_one(self, channel: str, queue: Queue) -> None:
        if not (job := queue.pop(_POP_WAIT)):
            return
        if channel not in self._waiters:  # the receiver was cancelled
            job.nack()
            return
        job.ack()
        deadline, data = msgpack.unpackb(job.bytes)
        if time.time() < deadline:
            self._deliver(channel, data)
        else:
            log.info("a message for channel %r has expired", channel)

    def _deliver(self, channel: str, data: bytes) -> None:
        with self._lock:
            if len(buffer := self._buffers[channel]) < _MAX_BUFFERED:
                buffer.append((now() + self._expiry, data))
                if len(buffer) == _MAX_BUFFERED:
                    log.warning("channel %r is full, and drops further messages", channel)
            self._wake(channel)

    def _wake(self, channel: str, error: Exception | None = None) -> None:
        with self._lock:
            for waiter in self._waiters.pop(channel, ()):
                if not waiter.set_running_or_notify_cancel():
                    continue
                if error:
                    waiter.set_exception(error)
                else:
                    waiter.set_result(None)

    def _expire(self, channel: str) -> None:
        before = len(buffer := self._buffers[channel])
        while buffer and buffer[0][0] < now():
            buffer.popleft()
        if count := before - len(buffer):
            log.info("%d messages for channel %r have expired", count, channel)
        if not buffer:
            del self._buffers[channel]

    async def receive(self, channel: str, queue: Queue | None = None) -> bytes:
        """A message stays in its buffer until it is returned, so a cancellation loses none."""
        while True:
            with self._lock:
                self._expire(channel)
                if channel in self._buffers:
                    return self._buffers[channel].popleft()[1]
                waiters = self._waiters.setdefault(channel, set())
                waiters.add(waiter := Future[None]())
                if queue and channel not in self._popping:
                    self._popping.add(channel)
                    threading.Thread(target=self._pop, args=[channel, queue], daemon=True).start()
            try:
                await asyncio.wrap_future(waiter)
            finally:
                with self._lock:
                    waiters.remove(waiter)
                    if not self._waiters.get(channel):
                        self._waiters.pop(channel, None)

    def flush(self) -> None:
        with self._lock:
            self._buffers.clear()


def _url(host: Any) -> str:
    """channels_redis also takes `(host, port)`, and a dict with these two or `address`."""
    if isinstance(host, Mapping):
        host = host.get("address") or (host["host"], host.get("port", ""))
    return host if isinstance(host, str) else "insi://{}:{}".format(*host)


class ChannelLayer(BaseChannelLayer):
    """CONFIG has the settings of channels_redis, and arguments of `connect`."""

    extensions = ("groups", "flush")
    ChannelFull, MessageTooLarge = ChannelFull, MessageTooLarge

    def __init__(
        self,
        hosts: str | Iterable[Any] | None = None,
        prefix: str = "asgi",
        expiry: float = 60,
        group_expiry: float = 86400,
        capacity: int = 100,
        channel_capacity: Mapping[Any, int] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(expiry, capacity, self.compile_capacities(channel_capacity or {}))
        self.group_expiry = group_expiry
        urls = hosts if isinstance(hosts, str) else [_url(host) for host in hosts or ()]
        self._cache = ObjectCache(urls, prefix=f"{prefix}/", **options)
        self._db, self._prefix = self._cache.db, self._cache.prefix
        self._processes: dict[int, _Process] = {}  # the child of a fork needs its own

    @property
    def _process(self) -> _Process:
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, _Process(self.expiry))

    async def _run(self, function: Callable[..., T], *args: Any) -> T:
        try:
            return await asyncio.wrap_future(self._process.threads.submit(function, *args))
        except TOO_LARGE as error:
            raise MessageTooLarge(str(error)) from error

    async def _listen(self) -> None:
        opening = self._process.listen(lambda: self._db.subscribe(self._prefix + self._process.id))
        if not opening.done():
            await asyncio.shield(asyncio.wrap_future(opening))
        opening.result()

    async def new_channel(self, prefix: str = "specific") -> str:
        await self._listen()
        return f"{prefix}.{self._process.id}!{secrets.token_urlsafe(9)}"

    async def receive(self, channel: str) -> Any:
        self.require_valid_channel_name(channel)
        if "!" not in channel:
            data = await self._process.receive(channel, self._db.queue(self._prefix + channel))
        elif f".{self._process.id}!" in channel:
            await self._listen()
            data = await self._process.receive(channel)
        else:
            raise ValueError(f"channel {channel!r} is not from new_channel() of this process")
        return msgpack.unpackb(data, strict_map_key=False)

    async def send(self, channel: str, message: Mapping[str, Any]) -> None:
        self.require_valid_channel_name(channel)
        if await self._run(self._send, [channel], msgpack.packb(message)):
            raise ChannelFull(channel)

    def _send(self, channels: Iterable[str], data: bytes) -> list[str]:
        """Publishes one event for all consumers of a process. Returns the channels that are full."""
        full, consumers = [], defaultdict(list)
        for channel in channels:
            owner, is_consumer, name = channel.partition("!")
            if is_consumer:
                consumers[owner].append(name)
            elif not self._push(channel, data):
                full.append(channel)

        def publish(owners: Sequence[str]) -> list[Any]:
            tx = self._db.tx()
            for owner in owners:
                topic = self._prefix + owner.rpartition(".")[2]
                tx.publish(topic, msgpack.packb([owner, consumers[owner], data]))
            return tx.commit().results

        in_parts(list(consumers), publish)
        return full

    def _push(self, channel: str, data: bytes) -> bool:
        queue = self._db.queue(self._prefix + channel)
        if (excess := queue.length().ready - self.get_capacity(channel)) >= 0:
            jobs = queue.items(values=False)
            expired = itertools.takewhile(lambda job: (job.age or 0) > self.expiry, jobs)
            if removed := queue.remove(job.id for job in expired):
                log.info("%d messages for channel %r have expired", removed, channel)
            if removed <= excess:
                return False
        queue.push(msgpack.packb([time.time() + self.expiry, data]))
        return True

    def _group_key(self, group: str, channel: str | None = None) -> str:
        self.require_valid_group_name(group)
        if channel is not None:
            self.require_valid_channel_name(channel)
        return f"{self._prefix}{group}/{channel or ''}"

    async def group_add(self, group: str, channel: str) -> None:
        add = functools.partial(self._db.cache.set, self._group_key(group, channel), "")
        await self._run(self._cache.with_ttl, self.group_expiry, add)

    async def group_discard(self, group: str, channel: str) -> None:
        await self._run(self._db.cache.delete, self._group_key(group, channel))

    async def group_send(self, group: str, message: Mapping[str, Any]) -> None:
        start = self._group_key(group)
        members = (key.removeprefix(start) for key in list_keys(self._db, start))
        if full := await self._run(self._send, members, msgpack.packb(message)):
            log.warning("%d channels of group %r are full, and miss a message", len(full), group)

    async def flush(self) -> None:
        """Deletes all groups and queues, and the messages that have reached this process."""
        await self._run(self._cache.clear)
        for queue in await self._run(lambda: list(self._db.queues(self._prefix))):
            await self._run(self._db.queue(queue.name).delete)
        self._process.flush()

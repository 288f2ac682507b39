"""For Django Channels: the channel layer `insi.channels.ChannelLayer`.

A message for a consumer (a channel with `!`) is an event in the topic of the consumer's process.
Any other channel is a queue. Each member of a group is a cache entry.

All I/O runs in threads, because `async_to_sync` may call a layer with a new event loop each time.
"""

import asyncio
import contextlib
import functools
import itertools
import os
import secrets
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import msgpack
from channels.exceptions import ChannelFull, MessageTooLarge
from channels.layers import BaseChannelLayer

from . import Client, Entry, Event, Gap, Item, Queue, QueueLength, Stream, errors
from ._adapter import (
    FULL,
    TOO_LARGE,
    Cluster,
    cluster_for,
    hide_secrets,
    in_parts,
    list_keys,
    warn_of_options,
)
from ._background import is_fatal
from ._fork import may_start_threads
from ._runtime import T, log, now
from ._session import backoff
from ._url import hide, parse
from ._values import Duration

_THREADS = 64
_POP_WAIT = 10
# A stream catches up in one burst after a failover, so `capacity` would be too small a bound.
_MAX_BUFFERED = 10_000
_ANSWERS_PINGS = "p"  # begins the id of a process; before 0.7.0, ids had only hex digits
_SHORTEST_PING_TIMEOUT = 8  # a stream needs up to six seconds to leave a frozen node


class _Liveness:
    """Finds the processes that have ended, and left members in groups.

    A sender pings a process with an event for no channel, and with a cache entry that the process
    must overwrite. The entry's value is the TTL below which the ping has timed out. Heartbeats
    would cost writes while idle, and all processes would seem dead after a long outage.
    """

    def __init__(self, cluster: Cluster, prefix: str, expiry: float, group_expiry: float) -> None:
        self._cluster, self._prefix, self._group_expiry = cluster, prefix, group_expiry
        self._timeout = max(expiry, _SHORTEST_PING_TIMEOUT)
        self._interval = self._timeout / 10
        self._alive: set[str] = set()  # these need no check in the current interval
        self._next_interval = 0.0

    def _key(self, process: str) -> str:
        return f"{self._prefix}!{process}"  # no group's name has this character

    @staticmethod
    def _has_timed_out(ping: Entry) -> bool:
        return (ping.ttl or 0) < float(ping.text)

    def find_dead(self, db: Client, processes: set[str]) -> set[str]:
        """Also pings the processes that have not answered recently."""
        if now() >= self._next_interval:
            self._alive, self._next_interval = set(), now() + self._interval
        ids = [id for id in processes - self._alive if id.startswith(_ANSWERS_PINGS)]
        dead: set[str] = set()

        def send_pings(part: Sequence[str], ttl: float) -> list[Any]:
            tx = db.tx()
            for id in part:
                tx.cache_set(self._key(id), str(ttl - self._timeout), ttl, evict=True)
                tx.publish(self._prefix + id, msgpack.packb(["", [], b""]))
            return tx.commit().results

        # Without a ping, a process only continues to get its messages.
        with contextlib.suppress(*FULL, errors.Forbidden, errors.NoSuchCall):
            pings = dict(zip(ids, in_parts([*map(self._key, ids)], db.cache.get_many), strict=True))
            dead = {id for id, ping in pings.items() if ping and self._has_timed_out(ping)}
            due = [id for id, ping in pings.items() if not ping and id not in self._alive]
            self._alive |= pings.keys() - dead
            with_ttl = functools.partial(self._cluster.with_ttl, self._group_expiry)
            in_parts(due, lambda part: with_ttl(functools.partial(send_pings, part)))
        return dead

    def answer(self, process: str) -> None:
        """Answers an open ping. Senders need no other until that answer expires."""
        cache, key = self._cluster.db.cache, self._key(process)
        for failures in itertools.count(1):
            try:
                if not (ping := cache.get(key)):
                    return
                if self._has_timed_out(ping):
                    log.warning("the channel layer was unreachable, and may have lost messages")
                try:
                    cache.set(key, "0", self._interval, evict=True)
                except (*FULL, errors.TtlTooLong):
                    cache.delete(key)
                return
            except errors.Error as error:
                log.warning("the channel layer cannot answer a ping: %r", error)
                if is_fatal(error):
                    return
                time.sleep(backoff(failures))


class _Sweeper:
    """Removes expired messages of any process, and deletes the queues that nobody reads."""

    def __init__(self, db: Client, prefix: str, expiry: float) -> None:
        self._db, self._prefix, self._expiry = db, prefix, expiry
        self._lock = threading.Lock()
        self._is_running = self._is_wanted = False
        self._left_at: dict[str, float] = {}  # by this process, for each queue

    def start(self) -> None:
        """Sweeps once for each `expiry`, until the layer is idle and its queues are empty."""
        with self._lock:
            self._is_wanted = True
            if not self._is_running and may_start_threads():
                threading.Thread(target=self._run, name="insi", daemon=True).start()
                self._is_running = True

    @contextlib.contextmanager
    def reading(self, queue: Queue) -> Iterator[None]:
        with self._lock:
            self._left_at.pop(queue.name, None)
        try:
            yield
        finally:
            self.leave(queue)

    def leave(self, queue: Queue) -> None:
        """Lets a sweep delete the queue if it is empty after `expiry`."""
        with self._lock:
            self._left_at[queue.name] = now()
        self.start()

    def _run(self) -> None:
        while True:
            self._is_wanted = False
            try:
                has_work = self._sweep(self._db)
            except (errors.Closed, errors.Forbidden):  # a key that only sends may lack the rights
                has_work = False
            except errors.Error as error:
                log.warning("cannot remove expired messages of the channel layer: %r", error)
                has_work = not is_fatal(error)
            time.sleep(max(self._expiry, 1))
            with self._lock:
                if not (has_work or self._is_wanted):
                    self._is_running = False
                    return

    def with_space(self, db: Client, write: Callable[[], T]) -> T:
        """Expired messages may fill the cache if their senders have ended."""
        try:
            return write()
        except FULL:
            if self._is_running:
                raise
        self._sweep(db)
        return write()

    def _sweep(self, db: Client) -> bool:
        """Returns whether a later sweep may have work."""
        with self._lock:
            left = {name for name, at in self._left_at.items() if now() > at + self._expiry}
            self._left_at = {name: at for name, at in self._left_at.items() if name not in left}
        has_work = bool(self._left_at)
        for found in db.queues(self._prefix):
            if "/" in found.name.removeprefix(self._prefix):  # it is no channel of this layer
                continue
            removed = self.remove_expired(db.queue(found.name), found)
            if removed < found.ready or found.leased:
                has_work = True
            elif (removed or found.name in left) and not found.paused:
                key = {"key": found.name}
                # A move without `to` is refused if a message has arrived meanwhile.
                with contextlib.suppress(errors.QueueNotFound):
                    db.tx().call("/queue/move", key).call("/queue/delete", key).commit()
        return has_work

    def remove_expired(self, queue: Queue, length: QueueLength) -> int:
        def has_expired(job: Item) -> bool:
            with contextlib.suppress(ValueError, TypeError):  # no layer has written it
                deadline, _ = msgpack.unpackb(job.bytes)  # its sender may have a longer `expiry`
                return bool(deadline < time.time())
            return False

        removed = 0
        if (length.oldest or 0) > self._expiry:
            with contextlib.suppress(errors.QueueNotFound):
                removed = queue.remove(
                    it.id for it in itertools.takewhile(has_expired, queue.items())
                )
        if removed:
            log.info("%d messages in queue %r have expired", removed, queue.name)
        return removed


class _Process:
    """The threads of one process, and the messages that they have fetched for its receivers."""

    def __init__(self, expiry: float, liveness: _Liveness, sweeper: _Sweeper) -> None:
        self.id = _ANSWERS_PINGS + secrets.token_hex(8)
        self.sweeper, self._liveness = sweeper, liveness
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
                own = ThreadPoolExecutor(1, "insi")  # the others may all wait for their timeouts
                self._listening = own.submit(start)
                own.shutdown(wait=False)
            return self._listening

    def _answer_ping(self) -> None:
        threading.Thread(target=self._liveness.answer, args=[self.id], daemon=True).start()

    def _read(self, stream: Stream[Event | Gap]) -> None:
        swept = now()
        try:
            self._answer_ping()  # it may have come after the end of an earlier stream
            for event in stream:
                if isinstance(event, Gap):
                    log.warning("the channel layer has a gap, and may have lost messages")
                    self._answer_ping()
                    continue
                owner, names, data = msgpack.unpackb(event.data)
                if not names:
                    self._answer_ping()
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
                with self.sweeper.reading(queue):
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
        with contextlib.suppress(errors.QueueNotFound):  # a sweep has found no ready message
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
        warn_of_options(host.keys() - ({"address"} if host.get("address") else {"host", "port"}))
        host = host.get("address") or (host["host"], host.get("port", ""))
    if not isinstance(host, str) and len(host) > 2:
        warn_of_options(["db"])
    return host if isinstance(host, str) else "insi://{}:{}".format(*host)


def _process_of(channel: str) -> str:
    """The id of a consumer's process. Any other channel has none."""
    owner, is_consumer, _ = channel.partition("!")
    return owner.rpartition(".")[2] if is_consumer else ""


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
        *,
        max_ttl: Duration | None = None,
        **options: Any,
    ) -> None:
        hosts = hide(hosts if isinstance(hosts, str) else [_url(host) for host in hosts or ()])
        options = hide_secrets(options)
        super().__init__(expiry, capacity, self.compile_capacities(channel_capacity or {}))
        self.group_expiry = group_expiry
        location = parse(hosts or None)
        self._cluster, self._max_ttl = cluster_for(location, options), max_ttl
        self._db, self._prefix = self._cluster.db, f"{location.prefix}{location.database}{prefix}/"
        self._liveness = _Liveness(self._cluster, self._prefix, expiry, group_expiry)
        self._processes: dict[int, _Process] = {}  # the child of a fork needs its own

    @property
    def _process(self) -> _Process:
        if (pid := os.getpid()) not in self._processes:
            sweeper = _Sweeper(self._db, self._prefix, self.expiry)
            self._processes.setdefault(pid, _Process(self.expiry, self._liveness, sweeper))
        return self._processes[pid]

    async def _run(self, function: Callable[..., T], *args: Any) -> T:
        """Calls `function(db, *args)` in a thread. The wait for that counts toward the timeout."""
        deadline = now() + self._cluster.timeout

        def call() -> T:
            if (left := deadline - now()) <= 0:
                raise errors.Unavailable("the call timed out before it could be sent")
            try:
                return function(self._cluster.with_timeout(left), *args)
            finally:
                self._process.sweeper.start()

        try:
            return await asyncio.wrap_future(self._process.threads.submit(call))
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

    def _send(self, db: Client, channels: Iterable[str], data: bytes) -> list[str]:
        """Publishes one event for all consumers of a process. Returns the channels that are full."""
        full, consumers = [], defaultdict(list)
        for channel in channels:
            owner, is_consumer, name = channel.partition("!")
            if is_consumer:
                consumers[owner].append(name)
            elif not self._push(db, channel, data):
                full.append(channel)

        def publish(owners: Sequence[str]) -> list[Any]:
            tx = db.tx()
            for owner in owners:
                topic = self._prefix + owner.rpartition(".")[2]
                tx.publish(topic, msgpack.packb([owner, consumers[owner], data]))
            return tx.commit().results

        in_parts(list(consumers), publish)
        return full

    def _push(self, db: Client, channel: str, data: bytes) -> bool:
        queue, sweeper = db.queue(self._prefix + channel), self._process.sweeper
        excess = (length := queue.length()).ready - self.get_capacity(channel)
        if excess >= 0 and sweeper.remove_expired(queue, length) <= excess:
            return False
        job = msgpack.packb([time.time() + self.expiry, data])
        try:
            sweeper.with_space(db, lambda: queue.push(job))
        except FULL:
            sweeper.leave(queue)  # the push may have created it
            raise
        return True

    def _group_key(self, group: str, channel: str | None = None) -> str:
        self.require_valid_group_name(group)
        if channel is not None:
            self.require_valid_channel_name(channel)
        return f"{self._prefix}{group}/{channel or ''}"

    async def group_add(self, group: str, channel: str) -> None:
        key = self._group_key(group, channel)

        def add(db: Client) -> None:
            def write(ttl: float) -> None:
                self._process.sweeper.with_space(db, lambda: db.cache.set(key, "", ttl))

            self._cluster.with_ttl(self.group_expiry, write, max_ttl=self._max_ttl)

        await self._run(add)

    async def group_discard(self, group: str, channel: str) -> None:
        key = self._group_key(group, channel)
        await self._run(lambda db: db.cache.delete(key))

    async def group_send(self, group: str, message: Mapping[str, Any]) -> None:
        start, data = self._group_key(group), msgpack.packb(message)

        def send(db: Client) -> list[str]:
            members = [key.removeprefix(start) for key in list_keys(db, start)]
            dead = self._liveness.find_dead(db, set(map(_process_of, members)))
            return self._send(db, (it for it in members if _process_of(it) not in dead), data)

        if full := await self._run(send):
            log.warning("%d channels of group %r are full, and miss a message", len(full), group)

    async def flush(self) -> None:
        """Deletes all groups and queues, and the messages that have reached this process."""

        def delete(db: Client) -> None:
            db.cache.delete_prefix(self._prefix)
            for queue in db.queues(self._prefix):
                db.queue(queue.name).delete()

        await self._run(delete)
        self._process.flush()

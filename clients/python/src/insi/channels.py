"""For Django Channels: the channel layer `insi.channels.ChannelLayer`.

A message for a consumer (a channel with `!`) is an event in the topic of the consumer's process.
Any other channel is a queue. Each member of a group is a cache entry.

All I/O runs in threads, because `async_to_sync` may call a layer with a new event loop each time.
"""

import asyncio
import contextlib
import functools
import itertools
import math
import os
import re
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

from . import Client, Event, Gap, Item, Queue, QueueLength, Stream, errors
from ._adapters.common import (
    FULL,
    TOO_LARGE,
    Cluster,
    check_unused,
    cluster_for,
    hide_secrets,
    in_parts,
    list_keys,
    sending_once,
)
from ._background import is_fatal
from ._jobs.queue import DEFAULT_LEASE
from ._net.fork import may_start_threads
from ._net.outages import wait_out
from ._net.runtime import log, now
from ._net.session import backoff
from ._net.url import hide, parse
from ._values import Duration
from ._waiting import aligned_wait

_THREADS = 64
_POP_WAIT = 10
# A stream catches up in one burst after a failover, so `capacity` would be too small a bound.
_MAX_BUFFERED = 10_000
_PROCESS_ID = re.compile("p[0-9a-f]{16}")  # the name of a channel may have come from elsewhere
_SHORTEST_PING_TIMEOUT = 8  # a stream needs up to six seconds to leave a frozen node
_ANSWERED, _SILENT = "a", "s"


class _Topics:
    """Carries the messages for consumers, without a copy for each process that has ended.

    A sender pings a process with an event for no channel, and with a cache entry whose value is the
    TTL at which the ping times out. Then either the process swaps that value for _ANSWERED, or a
    sender swaps it for _SILENT. From then on, senders name its consumers in the event for another
    process. If it was only cut off, it reads all topics from that ping to the next one.

    Heartbeats would cost writes while idle, and all processes would be silent after an outage.
    """

    def __init__(self, cluster: Cluster, prefix: str, expiry: float, group_expiry: float) -> None:
        self._cluster, self._prefix, self._group_expiry = cluster, prefix, group_expiry
        self._timeout = max(expiry, _SHORTEST_PING_TIMEOUT)
        self._interval = self._timeout / 10
        self._checked: set[str] = set()  # these count as alive in the current interval
        self._next_interval = 0.0

    def _key(self, process: str) -> str:
        return f"{self._prefix}!{process}"  # no group's name has this character

    def publish(self, db: Client, consumers: Mapping[str, list[str]], data: bytes) -> None:
        """`consumers` has the names of the channels `<owner>!<name>`, by their owner."""
        ids = {owner: id for owner in consumers if _PROCESS_ID.fullmatch(id := _process_of(owner))}
        silent = self._find_silent(db, set(ids.values())) if len(ids) > 1 else set()

        def send(owners: Sequence[str]) -> list[Any]:
            tx = db.tx()
            carrier = min(ids.keys() & owners, key=lambda it: ids[it] in silent, default=None)
            others = {it: consumers[it] for it in owners if ids.get(it) in silent and it != carrier}
            for owner in owners:
                if owner not in others:
                    event = [owner, consumers[owner], data, *([others] if owner == carrier else [])]
                    tx.publish(self._prefix + _process_of(owner), msgpack.packb(event))
            return tx.commit().results

        in_parts(list(consumers), send)

    def _find_silent(self, db: Client, processes: set[str]) -> set[str]:
        """Also pings the others, and marks those whose ping has timed out."""
        if now() >= self._next_interval:
            self._checked, self._next_interval = set(), now() + self._interval
        ids, silent, due = list(processes - self._checked), set(), []

        def update(part: Sequence[str], ttl: float) -> list[Any]:
            tx = db.tx()
            for id in part:
                entry = {"key": self._key(id), "ttl": ttl}
                if ping := pings[id]:
                    tx.call("/cache/cas", entry | {"old_value": ping.text, "new_value": _SILENT})
                else:
                    tx.call("/cache/setnx", entry | {"value": str(ttl - self._timeout)})
                    tx.publish(self._prefix + id, msgpack.packb(["", [], b""]))
            return tx.commit().results

        # After a failure, a process merely continues to get its own copies.
        with contextlib.suppress(*FULL, errors.Conflict, errors.Forbidden):
            pings = dict(zip(ids, in_parts([*map(self._key, ids)], db.cache.get_many), strict=True))
            for id, ping in pings.items():
                if ping and ping.text == _SILENT:
                    silent.add(id)
                elif not ping or (ping.text != _ANSWERED and (ping.ttl or 0) < float(ping.text)):
                    due.append(id)
            self._checked |= pings.keys() - silent
            with_ttl = functools.partial(self._cluster.with_ttl, self._group_expiry)
            in_parts(due, lambda part: with_ttl(functools.partial(update, part)))
            self._checked -= {id for id in due if pings[id]}  # these are silent now
        return silent

    def subscribe(self, process: str) -> Iterator[tuple[list[str], bytes]]:
        """The messages for a process from now on, each with its channels."""
        return self._read(process, self._cluster.db.subscribe(self._prefix + process))

    def _read(self, process: str, stream: Stream[Event | Gap]) -> Iterator[tuple[list[str], bytes]]:
        pattern, answer_at = process, 0.0  # a ping may have come after an earlier stream has ended
        try:
            while True:
                if now() >= answer_at:
                    try:
                        wanted, answer_at = self._answer(process) or pattern, math.inf
                    except errors.Error as error:
                        log.warning("the channel layer cannot answer a ping: %r", error)
                        wanted, answer_at = "*", now() + self._timeout
                    if wanted != pattern:
                        stream = self._reopen(stream, pattern := wanted)
                if not isinstance(event := stream.next(), Event):
                    log.warning("the channel layer has a gap, and may have lost messages")
                    answer_at = 0
                elif _PROCESS_ID.fullmatch(topic := event.topic.removeprefix(self._prefix)):
                    owner, names, data, *others = msgpack.unpackb(event.data)
                    if topic == process and not names:
                        answer_at = 0
                    for it, own in ({owner: names} | dict(*others)).items():
                        if _process_of(it) == process:
                            yield [f"{it}!{name}" for name in own], data
        finally:
            stream.close()

    def _answer(self, process: str) -> str | None:
        """Answers an open ping, if any. Returns the topics that have the messages after it."""
        cache, key = self._cluster.db.cache, self._key(process)
        while (ping := cache.get(key)) and ping.text != _ANSWERED:
            # The next ping follows this TTL. A message that is in flight must have expired by then.
            pattern, ttl = (
                ("*", self._timeout) if ping.text == _SILENT else (process, self._interval)
            )
            with contextlib.suppress(errors.Conflict):
                self._cluster.with_ttl(ttl, functools.partial(cache.cas, key, ping.text, _ANSWERED))
                return pattern
        return None

    def _reopen(self, stream: Stream[Event | Gap], pattern: str) -> Stream[Event | Gap]:
        stream.close()
        return wait_out(
            lambda: self._cluster.db.subscribe(self._prefix + pattern, after=stream.cursor),
            "subscribe for the channel layer",
            counts=lambda error: isinstance(error, errors.Error) and not is_fatal(error),
        )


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

    def with_space[T](self, db: Client, write: Callable[[], T]) -> T:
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

    def __init__(self, expiry: float, topics: _Topics, sweeper: _Sweeper) -> None:
        self.id = f"p{secrets.token_hex(8)}"
        self.sweeper, self._topics = sweeper, topics
        self.threads = ThreadPoolExecutor(_THREADS, "insi")
        self._expiry = expiry
        self._lock = threading.RLock()
        self._buffers = defaultdict[str, deque[tuple[float, bytes]]](deque)  # with their deadlines
        self._waiters: dict[str, set[Future[None]]] = {}
        self._popping: set[str] = set()
        self._listening: Future[None] | None = None

    def listen(self) -> Future[None]:
        """Opens the stream, unless it is open."""

        def start() -> None:
            messages = self._topics.subscribe(self.id)
            threading.Thread(target=self._read, args=[messages], daemon=True).start()

        with self._lock:
            if not self._listening or (self._listening.done() and self._listening.exception()):
                own = ThreadPoolExecutor(1, "insi")  # the others may all wait for their timeouts
                self._listening = own.submit(start)
                own.shutdown(wait=False)
            return self._listening

    def _read(self, messages: Iterable[tuple[list[str], bytes]]) -> None:
        swept = now()
        try:
            for channels, data in messages:
                with self._lock:
                    for channel in channels:
                        self._deliver(channel, data)
                    if now() > swept + self._expiry:  # a layer never learns that a consumer ended
                        swept = now()
                        for channel in list(self._buffers):
                            self._expire(channel)
        except errors.Closed:
            return
        except Exception as error:  # noqa: BLE001 (the receivers raise it)
            log.error("the stream of the channel layer has ended: %r", error)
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
        began = now()
        if not (job := queue.pop(aligned_wait(_POP_WAIT))):
            return
        if channel not in self._waiters:  # the receiver was cancelled
            job.nack()
            return
        try:
            job.ack()
        except (errors.QueueNotFound, errors.LeaseLost):
            if now() > began + DEFAULT_LEASE:  # otherwise a sweep has deleted the queue
                raise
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


def _url(host: Any, unused: dict[str, Any]) -> str:
    """channels_redis also takes `(host, port, db)`, and a dict with these or `address`.

    What the URL lacks goes into `unused`.
    """
    if isinstance(host, Mapping):
        used = {"address"} if host.get("address") else {"host", "port"}
        unused |= hide_secrets({name: host[name] for name in host.keys() - used})
        host = host.get("address") or (host["host"], host.get("port", ""))
    if not isinstance(host, str) and len(host) > 2:
        unused["db"] = host[2]
    return host if isinstance(host, str) else "insi://{}:{}".format(*host)


def _process_of(owner: str) -> str:
    return owner.rpartition(".")[2]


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
        unused: dict[str, Any] = {}
        hosts = hide(hosts if isinstance(hosts, str) else [_url(it, unused) for it in hosts or ()])
        options = hide_secrets(options)
        super().__init__(expiry, capacity, self.compile_capacities(channel_capacity or {}))
        self.group_expiry = group_expiry
        check_unused(unused, location := parse(hosts or None))
        self._cluster, self._max_ttl = cluster_for(location, options), max_ttl
        self._db, self._prefix = self._cluster.db, f"{location.prefix}{location.database}{prefix}/"
        self._topics = _Topics(self._cluster, self._prefix, expiry, group_expiry)
        self._succeeded_at = -math.inf
        self._processes: dict[int, _Process] = {}  # the child of a fork needs its own

    @property
    def _process(self) -> _Process:
        if (pid := os.getpid()) not in self._processes:
            sweeper = _Sweeper(self._db, self._prefix, self.expiry)
            self._processes.setdefault(pid, _Process(self.expiry, self._topics, sweeper))
        return self._processes[pid]

    async def _run[T](self, function: Callable[..., T], *args: Any) -> T:
        """Calls `function(db, *args)` in a thread.

        The wait for one counts toward the timeout, unless others succeed, as in a large burst.
        """
        began = now()

        def call() -> T:
            if (left := max(began, self._succeeded_at) + self._cluster.timeout - now()) <= 0:
                raise errors.Unavailable("the call timed out before it could be sent")
            try:
                result = function(self._cluster.with_timeout(left), *args)
                self._succeeded_at = now()
                return result
            finally:
                self._process.sweeper.start()

        try:
            return await asyncio.wrap_future(self._process.threads.submit(call))
        except TOO_LARGE as error:
            raise MessageTooLarge(str(error)) from error

    async def _listen(self) -> None:
        opening = self._process.listen()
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
        """Returns the channels that are full."""
        full, consumers = [], defaultdict(list)
        for channel in channels:
            owner, is_consumer, name = channel.partition("!")
            if is_consumer:
                consumers[owner].append(name)
            elif not self._push(db, channel, data):
                full.append(channel)
        self._topics.publish(db, consumers, data)
        return full

    def _push(self, db: Client, channel: str, data: bytes) -> bool:
        queue, sweeper = db.queue(self._prefix + channel), self._process.sweeper
        excess = (length := queue.length()).ready - self.get_capacity(channel)
        if excess >= 0 and sweeper.remove_expired(queue, length) <= excess:
            return False
        job = msgpack.packb([time.time() + self.expiry, data])
        try:
            with sending_once(db, "/queue/push") as once:
                sweeper.with_space(db, lambda: once.queue(queue.name).push(job))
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
            return self._send(db, (key.removeprefix(start) for key in list_keys(db, start)), data)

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

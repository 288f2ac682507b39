"""Queues, their jobs, and the worker that runs them."""

import contextlib
import functools
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import TypeAlias

from . import errors
from ._background import FATAL, OUTAGE, Background
from ._callbacks import EXITS, check_callback, describe_error, run_callback
from ._lease import Lease, Lost
from ._lock import Lock
from ._runtime import Flag, Mailbox, log, now
from ._session import (
    ATTEMPT_TIMEOUT,
    MAX_JOBS_A_CALL,
    Reply,
    Session,
    backoff,
    read_request,
    write_request,
)
from ._tx import Call, Commit, QueueSpec, TxBuilder, commit, make_call
from ._values import (
    Duration,
    HasValue,
    Item,
    Json,
    QueueLength,
    State,
    Value,
    as_list,
    decode,
    encode,
    length_fields,
    read_item,
    seconds,
)
from ._waiting import wait_in_line

DEFAULT_LEASE = 30.0

_WORKER_WAIT = 5.0  # short, because a frozen node is noticed only after the wait
_LAST_POP_GRACE = 0.5  # a job that is on its way when the pop is broken off waits out its lease
_TAKEOVER_TIME = 10.0  # the pop that has got the job again has answered by then
_SETTINGS_AGE = 5.0  # after this many seconds, a pop reads the lease of its queue again

Handler: TypeAlias = Callable[["Job"], Awaitable[object]]
RetryDelay: TypeAlias = Callable[["Job"], Duration] | Duration | None


class Tx(TxBuilder["Queue", Lock, "Job"]):
    async def commit(self) -> Commit:
        """Applies all calls, or none. An error names the refused call, and has its place."""
        return await self._commit(self._calls)


class _JobCalls(list[Call]):
    """The calls of `job.tx`. One that comes too late for the ack must not vanish in silence."""

    is_open = True

    def append(self, call: Call) -> None:
        if not self.is_open:
            raise RuntimeError(f"job.tx got {call.label} after the job's ack or nack")
        super().append(call)


class Job(HasValue):
    """An item of a queue, which is ours while its lease lasts."""

    def __init__(self, session: Session, queue: str, item: Json, lease: float, sent: float) -> None:
        self.queue = queue
        self.id: str | None = item.get("job")
        """What `push` has returned. It stays the same through all attempts and moves."""
        self.value = decode(item)
        self.attempt: int = item["attempt"]
        """1 for the first attempt."""
        self._session = session
        self._name = {"key": queue, "id": item["id"]}
        expiry = sent + min(item["lease"], lease)
        self._label = f"job {self.id or item['id']} of queue {queue!r}"
        self._lease = Lease(
            session, self._label, "/queue/extend", self._name, "lease", lease, expiry
        )
        self._calls = _JobCalls()
        self._is_settled = False
        self._heeds_loss = False  # the handler can learn of a lost lease, and may then stop early

    @functools.cached_property
    def lost(self) -> Lost:
        """Set once the job is settled, or may belong to somebody else."""
        self._heeds_loss = True
        return self._lease.lost

    @property
    def tx(self) -> Tx:
        """The calls that commit together with the ack, and so exactly once."""
        return Tx(self._calls, self._commit)

    async def ack(self) -> None:
        """Commits `tx`, and deletes the job. Raises LeaseLost if somebody else has it."""
        await self._commit(self._calls)

    def _ack_call(self) -> Call:
        self._heeds_loss = True
        return make_call(f"ack({self.queue!r})", "/queue/ack", self._name)

    async def _commit(self, calls: list[Call]) -> Commit:
        self._heeds_loss, self._calls.is_open = True, False
        try:
            if calls:
                result = await commit(self._session, calls, first=self._ack_call())
            else:
                acked = await self._session.write("/queue/ack", **self._name)
                result = Commit(acked["index"], [])
        finally:
            self._calls.is_open = not self._is_settled
        self._settle()
        return result

    def _settle(self) -> None:
        self._is_settled, self._calls.is_open = True, False
        self._calls.clear()
        self._lease.end()

    async def nack(
        self, delay: Duration | None = None, *, error: str | BaseException | None = None
    ) -> None:
        """Returns the job to the queue as a failed attempt. `tx` is dropped.

        The job keeps a KiB of `error` and its stack, for all who may read the queue.
        """
        error = None if error is None else describe_error(error)
        self._settle()
        await self._lease.join()  # a renewal that came later would take the job back
        await self._session.write("/queue/nack", delay=delay, error=error, **self._name)

    async def extend(self, lease: Duration | None = None) -> None:
        """Lets the lease end this many seconds from now. A worker does this by itself."""
        self._heeds_loss = True
        ttl = self._lease.ttl if lease is None else seconds(lease)
        await self._lease.renew(ttl, self._session.timeout)

    async def _give_back(self) -> None:
        """Returns a job that was not begun. Before level 3 the attempt counts nevertheless."""
        request = write_request("/queue/nack", self._name | {"counts": False})
        deadline = now() + self._session.timeout
        try:
            await self._session.send_until(request, deadline, final=(errors.UpgradePending,))
        except errors.UpgradePending:
            await self.nack()


class Queue:
    """A queue of jobs. The first push or pop creates it, and so does one after it was deleted.

    Calls that show or steer jobs create nothing. Except for `length` they raise QueueNotFound.
    """

    def __init__(self, session: Session, name: str, settings: Json) -> None:
        self.name = name
        self._session = session
        self._spec = QueueSpec(name, settings)
        self._lease: float | None = settings.get("lease")
        self._lease_due = math.inf if self._lease else 0

    async def push(self, value: Value, *, delay: Duration | None = None) -> str | None:
        """Adds a job, which can be popped after `delay` seconds.

        Returns its id, or None while the cluster has a node before 0.4.0.
        """
        session, body = self._session, encode(value=value)
        pushed = await self._spec.use(
            session,
            lambda: session.write("/queue/push", key=self.name, delay=delay, **body),
        )
        return pushed.get("job")

    async def pop(self, wait: Duration = 0) -> Job | None:
        """Leases the next job, or returns None if none comes within `wait` seconds."""
        session, deadline = self._session, now() + seconds(wait)
        lease = await self._find_lease(session)

        async def give_back(late: Json, taken: Json | None) -> None:
            if not taken or late["id"] != taken["id"]:
                await Job(session, self.name, late, lease, now())._give_back()

        async def accept(reply: Reply) -> Job:
            job = Job(session, self.name, reply.json, lease, reply.sent)
            await job._lease.confirm()
            return job

        async def take() -> Job:
            body, left = {"key": self.name, "lease": lease}, deadline - now()
            return await wait_in_line(session, "/queue/pop", body, left, accept, give_back)

        while True:
            try:
                with contextlib.suppress(errors.LeaseLost):
                    return await self._spec.use(session, take)
            except errors.QueueEmpty:
                return None

    async def length(self) -> QueueLength:
        """Counts the jobs. A queue that does not exist has none."""
        try:
            found = await self._session.read("/queue/length", key=self.name)
        except errors.QueueNotFound:
            return QueueLength()
        return QueueLength(*length_fields(found))

    async def items(self, state: State = "ready", *, values: bool = True) -> AsyncIterator[Item]:
        """The jobs of a state, in the order in which they will come. This is not a snapshot."""
        query = {"key": self.name, "state": state, "values": None if values else "false"}
        async for item in self._session.pages("/queue/items", **query):
            yield read_item(item, state)

    async def item(self, id: str) -> Item | None:
        """The job with this id, in whichever state, or None if the queue does not have it."""
        # The id None, which a push may return, would list all jobs; the server refuses "".
        found = (await self._session.read("/queue/items", key=self.name, job=id or ""))["data"]
        return read_item(found[0], found[0]["state"]) if found else None

    async def retry(self, ids: Iterable[str] | None = None) -> int:
        """Moves dead letters back to the queues that they came from, as `move` does."""
        return await self._move({"key": self.name}, ids)

    async def move(self, to: str, ids: Iterable[str] | None = None) -> int:
        """Moves these jobs, or all ready ones, to the end of another queue, and counts them.

        Their attempts start again. Many jobs take several steps. Without `ids`, these end once as
        many have moved as were ready at first, even if more arrive.
        """
        return await self._move({"key": self.name, "to": to or ""}, ids)  # None would be a retry

    async def _move(self, body: Json, ids: Iterable[str] | None) -> int:
        write = functools.partial(self._session.write_in_steps, "/queue/move", "moved")
        if ids is None:
            return await write(body, enough=(await self.length()).ready)
        return await write(body | {"jobs": as_list(ids)})

    async def remove(self, ids: Iterable[str]) -> int:
        """Deletes these jobs in whichever state, and counts those that the queue had."""
        body = {"key": self.name, "jobs": as_list(ids)}
        return await self._session.write_in_steps("/queue/remove", "removed", body)

    async def purge(self) -> None:
        """Deletes all jobs at once. The settings stay."""
        await self._session.write("/queue/purge", key=self.name)

    async def pause(self) -> None:
        """Hands out no jobs until `resume`. Pushes continue, and running jobs finish."""
        await self._set_paused(True)

    async def resume(self) -> None:
        """Ends a pause."""
        await self._set_paused(False)

    async def _set_paused(self, paused: bool) -> None:
        await self._session.need_level_3("pausing and resuming")
        await self._session.write("/queue/new", key=self.name, paused=paused, create=False)

    async def delete(self) -> None:
        """Deletes the queue with all its jobs."""
        await self._session.write("/queue/delete", key=self.name)
        self._spec.is_applied = False

    async def work(
        self, handler: Handler, *, concurrency: int = 1, retry_delay: RetryDelay = None
    ) -> None:
        """Runs `handler` for each job, until the client is closed, or SIGINT or SIGTERM arrives.

        When the handler returns, `job.tx` commits with the ack. When it raises, or the transaction
        is refused, the job returns after `retry_delay`: a duration, or a function that gives one
        for the job. By default it grows with the attempts. At the end, running jobs finish first;
        so they do if the task of an asyncio worker is cancelled. A signal also stops the other
        workers and the schedules of the program, and `work` waits for them.
        """
        worker = self.worker(handler, concurrency=concurrency, retry_delay=retry_delay)
        await worker._wait_for_signal()

    def worker(
        self, handler: Handler, *, concurrency: int = 1, retry_delay: RetryDelay = None
    ) -> Background:
        """Does what `work` does, but in the background, until it is closed."""
        check_callback("handler", handler, "job")
        if callable(retry_delay):
            check_callback("retry_delay", retry_delay, "job")
        elif retry_delay is not None:
            _delay_in_seconds(retry_delay)
        if concurrency < 1:
            raise ValueError(f"concurrency must be at least 1: {concurrency}")
        return Background(
            self._session,
            f"the worker of queue {self.name!r}",
            lambda stop: _Worker(self, handler, retry_delay, stop).run(concurrency),
            is_worker=True,
        )

    async def _find_lease(self, session: Session) -> float:
        """Every pop names its lease, because one without may delete the job at once."""
        if self._lease and now() < self._lease_due:
            return self._lease
        request = read_request("/queue/list", {"prefix": self.name, "limit": "1"})
        timeout = min(session.timeout, ATTEMPT_TIMEOUT) if self._lease else session.timeout
        try:
            found = (await session.send_until(request, now() + timeout)).json["data"]
            settings = found[0] if found and found[0]["key"] == self.name else {}
            self._lease = settings.get("lease") or DEFAULT_LEASE
        except errors.Unavailable:
            if not self._lease:  # otherwise the pop may outlast the outage
                raise
        self._lease_due = now() + _SETTINGS_AGE
        return self._lease


def _delay_in_seconds(delay: Duration) -> float:
    if not isinstance(number := seconds(delay), int | float) or not 0 <= number < math.inf:
        raise ValueError(f"retry_delay must be a duration of at least 0 seconds: {delay!r}")
    return round(number, 3)


class _Worker:
    """One task pops as many jobs as runners are idle. Another one starts the renewals."""

    def __init__(self, queue: Queue, handler: Handler, retry_delay: RetryDelay, stop: Flag) -> None:
        self._queue = queue
        self._session = queue._session
        self._pops = queue._session.sibling()
        self._handler = handler
        self._retry_delay = retry_delay
        self._stop = stop
        self._jobs: Mailbox[Job | None] = self._session.runtime.mailbox()  # None ends a runner
        self._idle: Mailbox[None] = self._session.runtime.mailbox()
        self._running: dict[Job, Flag] = {}  # the flag is set at the end
        # The calls of runs whose ack came too late, by job, and until when they count.
        self._refused: dict[str | None, tuple[float, list[Call]]] = {}

    async def run(self, concurrency: int) -> None:
        runtime = self._session.runtime
        runners = [runtime.spawn(self._run_jobs()) for _ in range(concurrency)]
        finished = runtime.flag()
        keeper = runtime.spawn(self._keep_leases(finished))
        popped = runtime.flag()
        breaker = runtime.spawn(self._break_off_last_pop(popped))
        try:
            await self._pop_jobs()
        finally:
            popped.set()
            self._stop.set()
            for _ in runners:
                self._jobs.put(None)
            try:
                async with contextlib.AsyncExitStack() as joins:  # joins all, even if one raises
                    for task in (breaker, *runners):
                        joins.push_async_callback(task.join)
            finally:
                finished.set()
            await keeper.join()

    async def _break_off_last_pop(self, popped: Flag) -> None:
        try:
            await self._stop.wait()
            await popped.wait(_LAST_POP_GRACE)
        finally:
            await self._pops.disconnect()

    async def _pop_jobs(self) -> None:
        idle = failures = 0
        while not self._stop.is_set():
            while not idle or not self._idle.empty():
                await self._idle.get()
                idle += 1
            try:
                jobs = [] if self._stop.is_set() else await self._pop(min(idle, MAX_JOBS_A_CALL))
            except errors.Error as error:
                if self._stop.is_set():
                    return
                if isinstance(error, FATAL):
                    raise
                failures += 1
                log.warning("cannot pop from queue %r: %r", self._queue.name, error)
                await self._stop.wait(backoff(failures, first=0.2, longest=5))
                continue
            idle, failures = idle - len(jobs), 0
            for job in jobs:
                self._jobs.put(job)

    async def _pop(self, count: int) -> list[Job]:
        session, name = self._pops, self._queue.name
        lease = await self._queue._find_lease(session)

        async def send() -> Reply:
            body = {"key": name, "lease": lease, "count": count, "wait": _WORKER_WAIT}
            request = write_request("/queue/pop", body)
            request.wait = _WORKER_WAIT
            return await session.send_until(request, now() + session.timeout, stop=self._stop)

        try:
            reply = await self._queue._spec.use(session, send)
        except errors.QueueEmpty:
            return []
        items = reply.json.get("items", [reply.json])  # before 0.4.0, a count of 1 has no items
        return [Job(self._session, name, item, lease, reply.sent) for item in items]

    async def _keep_leases(self, finished: Flag) -> None:
        """Most jobs end long before their first renewal, and never need a task for it."""
        try:
            while not await finished.wait(min((self._queue._lease or 1) / 6, 1)):
                for job in self._running.copy():
                    job._lease.keep()
        finally:  # also if no thread can be started
            self._stop.set()

    async def _run_jobs(self) -> None:
        try:
            self._idle.put(None)
            while job := await self._jobs.get():
                try:
                    await self._run(job)
                except errors.Error as error:
                    log.warning("cannot settle %s: %r", job._label, error)
                finally:
                    job._settle()
                    if ended := self._running.pop(job, None):
                        ended.set()
                self._idle.put(None)
        finally:  # also after a handler has called sys.exit()
            self._stop.set()
            self._idle.put(None)

    async def _run(self, job: Job) -> None:
        runtime = self._session.runtime
        await job._lease.confirm()
        if self._stop.is_set():
            await job._give_back()
            return
        self._running[job] = runtime.flag()
        try:
            if not await self._take_over(job):
                await run_callback(runtime, self._handler, job)
            await self._ack(job)
        except BaseException as error:  # a failed job must not end the worker
            if runtime.is_cancellation(error):
                raise
            log.exception("attempt %d of %s failed", job.attempt, job._label)
            await self._nack(job, error)
            if isinstance(error, EXITS):
                raise

    async def _take_over(self, job: Job) -> bool:
        """Whether this worker has done the job already, and `job.tx` has the calls of that run.

        If a handler stalls the process for a whole lease, the worker's own pop gets the job again.
        A second run would stall it again, and so on for ever.
        """
        if job.attempt == 1 or not job.id:
            return False
        for other, ended in self._running.copy().items():
            if other.id == job.id and other.attempt < job.attempt:
                await ended.wait()
        until, calls = self._refused.pop(job.id, (0, []))
        if is_done := now() < until:
            job._calls.extend(calls)
        return is_done

    def _remember_run(self, job: Job) -> None:
        for job_id, (until, _) in self._refused.copy().items():
            if until < now():
                self._refused.pop(job_id, None)
        self._refused[job.id] = now() + _TAKEOVER_TIME, job._calls.copy()

    async def _nack(self, job: Job, cause: BaseException) -> None:
        try:
            if not job._is_settled:
                await job.nack(self._delay_after(job), error=cause)
        except errors.Error as error:
            log.warning("cannot return %s: %r", job._label, error)

    def _delay_after(self, job: Job) -> float:
        if (delay := self._retry_delay) is not None:
            try:
                return _delay_in_seconds(delay(job) if callable(delay) else delay)
            except Exception:  # noqa: BLE001 (the job must still get its error)
                log.exception("retry_delay failed for %s", job._label)
        return round(backoff(job.attempt, first=1, longest=300), 3)

    async def _ack(self, job: Job) -> None:
        """Outlasts an outage. Repeating is safe, because a job is acknowledged only once."""
        is_whole_run = not job._heeds_loss
        while not job._is_settled:
            try:
                await job.ack()
            except errors.LeaseLost as error:
                if error.call is not None:  # job.tx has the ack of another job
                    raise
                log.warning("%s is no longer ours: %r", job._label, error)
                if is_whole_run:
                    self._remember_run(job)
                return
            except OUTAGE as error:
                log.warning("cannot acknowledge %s: %r", job._label, error)
                if await self._stop.wait(backoff(1, first=1)):
                    return

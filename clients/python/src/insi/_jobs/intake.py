"""Pops the jobs of a worker. docs/internals/clients.md has the rules, which all libraries share."""

import contextlib
import functools
import itertools
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .. import errors
from .._background import is_fatal
from .._net.outages import Refusals
from .._net.request import Answer, Request, Ride
from .._net.runtime import Flag, Mailbox, log, now
from .._net.session import MAX_JOBS_A_CALL, backoff
from .._values import Json
from .._waiting import aligned_wait
from .job import Job
from .pops import pop_request, popped_items

if TYPE_CHECKING:
    from .queue import Queue

# All of these are seconds.
_WORKER_WAIT = 5  # a pop's wait is short, because without probes only its end shows a frozen node
_LAST_POP_GRACE = 0.5  # a job in flight waits out its lease if its pop is broken off
_LONGEST_ACK_WAIT = 1.0  # for this long, jobs that were popped during acks wait for those acks
_SHORTEST_RIDING_LEASE = 15  # another write of a pipeline can hold up the response for about 6 s


@dataclass(slots=True, eq=False)
class _Pop:
    count: int
    lease: float
    is_repeated: bool = False
    """It has left with acks, but continues without them."""


class Intake:
    """Finds a job for each of a worker's places, and passes it to `begin`, which must not block.

    A place is taken until its ack has committed, but its next job is popped during that ack. With
    a backlog, that pop rides in the request of the ack. All other pops are made by `run`.
    """

    def __init__(
        self, queue: "Queue", places: int, consumer: str, stop: Flag, begin: Callable[[Job], None]
    ) -> None:
        self._queue, self._places, self._consumer = queue, places, consumer
        self._stop, self._begin = stop, begin
        self._session = queue._session
        self._pops = queue._session.sibling()  # a stop breaks off their waits
        self._news: Mailbox[bool] = self._session.runtime.mailbox()  # wakes `run`
        self._lock = threading.Lock()  # never held across an await
        self._idle = places
        # The jobs that lack a place, and until when they may wait. Nothing renews their leases.
        self._waiting: deque[tuple[Job, float]] = deque()
        # `run` pops for their places, but only once, so a slow ack holds up at most one job.
        self._acking: set[Job] = set()
        self._has_ack_failed = False  # since the last pop began
        self._has_backlog = False  # the last pop has got all that it asked for
        self._rides: set[_Pop] = set()  # the pops that have left with acks, and have not ended

    # ---- what the places report

    def begin_ack(self, job: Job) -> bool:
        """Lets the job's successor be popped. True if the ack should take that pop along."""
        if self._has_backlog and self._riding_lease():
            return True
        with self._lock:
            self._acking.add(job)
        self._wake()
        return False

    def end_ack(self, job: Job) -> None:
        self._acking.discard(job)  # these are single operations, which need no lock
        if not job._attempt.is_settled:
            self._has_ack_failed = True

    def free_place(self) -> None:
        with self._lock:
            self._idle += 1
            self._fill_places()

    def _fill_places(self) -> None:
        is_retry_first = self._places == 1 and self._has_ack_failed  # it may be due at once
        while self._idle and self._waiting and not (is_retry_first or self._stop.is_set()):
            self._idle -= 1
            self._begin(self._waiting.popleft()[0])
        if self._idle or (self._acking and not self._waiting) or self._stop.is_set():
            self._wake()

    def _wake(self) -> None:
        if self._news.empty():
            self._news.put(True)

    def _receive(self, pop: _Pop, items: list[Json], sent: float) -> None:
        deadline = now() + min(_LONGEST_ACK_WAIT, pop.lease / 3)
        jobs = [
            (Job(self._session, self._queue, item, pop.lease, sent), deadline) for item in items
        ]
        with self._lock:
            self._rides.discard(pop)
            self._has_backlog = len(jobs) == pop.count
            self._waiting += jobs
            self._fill_places()

    # ---- pops with requests of their own

    async def run(self) -> None:
        """Pops until the worker stops, and then gives back the jobs that have not begun."""
        popped = self._session.runtime.flag()
        breaker = self._session.runtime.spawn(self._break_off_last_pop(popped))
        try:
            await self._pop_jobs()
        finally:
            popped.set()
            self._stop.set()
            await breaker.join()

    async def _break_off_last_pop(self, popped: Flag) -> None:
        try:
            await self._stop.wait()
            self._wake()  # even if all handlers hang
            await popped.wait(_LAST_POP_GRACE)
        finally:
            await self._pops.disconnect()

    async def _pop_jobs(self) -> None:
        failures = 0
        while count := await self._await_demand():
            try:
                await self._pop(min(count, MAX_JOBS_A_CALL))
                failures = 0
            except errors.Error as error:
                self._has_backlog = False
                if self._stop.is_set():
                    break
                if is_fatal(error):
                    await self._finish()
                    raise
                failures += 1
                log.warning("cannot pop from queue %r: %r", self._queue.name, error)
                await self._stop.wait(backoff(failures, first=0.2, longest=5))
        await self._finish()

    async def _await_demand(self) -> int:
        """Waits until places need jobs, and returns how many; or 0 once the worker stops."""
        while not self._stop.is_set():
            with self._lock:
                promised = sum(pop.count for pop in self._rides if pop.is_repeated)
                count = self._idle + len(self._acking) - promised
                if count > 0 and not self._waiting:
                    self._acking.clear()
                    self._has_ack_failed = False
                    return count
            await self._tend_waiting_jobs()
        return 0

    async def _finish(self) -> None:
        """Waits for the rides, because only their responses show which jobs to give back."""
        self._stop.set()
        end = (
            now() + 3 * self._session.timeout
        )  # no ride takes this long, unless it was interrupted
        while True:
            with self._lock:
                if not (self._waiting or (self._rides and now() < end)):
                    return
            await self._tend_waiting_jobs()

    async def _tend_waiting_jobs(self) -> None:
        """Gives back those that are late, or that may not begin. Without any, it waits for news."""
        late = []
        with self._lock:
            is_barred = self._idle or self._stop.is_set()  # otherwise they would have begun
            while self._waiting and (is_barred or self._waiting[0][1] <= now()):
                late.append(self._waiting.popleft()[0])
            # A ride brings its jobs without any news.
            pause = self._waiting[0][1] - now() if self._waiting else _LONGEST_ACK_WAIT
        await (self._give_back(late) if late else self._news.get(pause))

    async def _pop(self, count: int) -> None:
        queue, lease = self._queue, await self._queue._find_lease(self._pops)
        wait, consumer = aligned_wait(_WORKER_WAIT), self._consumer
        items, sent = await queue._pop_items(self._pops, lease, count, wait, consumer, self._stop)
        self._receive(_Pop(count, lease), items, sent)

    async def _give_back(self, jobs: list[Job]) -> None:
        name = self._queue.name
        try:  # the retries are as brief as at a stop, because the next pop waits for them
            refusals = Refusals(self._session, "give jobs back", 0, lambda: True)
            for part in itertools.batched(jobs, MAX_JOBS_A_CALL):
                fields = {"key": name, "ids": [job._attempt.id for job in part], "counts": False}
                await refusals.retry(
                    functools.partial(self._session.write, "/queue/nack", **fields)
                )
        except errors.Error as error:
            log.warning("cannot give %d jobs back to queue %r: %r", len(jobs), name, error)

    # ---- pops that ride with acks

    def _riding_lease(self) -> float | None:
        lease = self._queue._known_lease
        return lease if lease and lease >= _SHORTEST_RIDING_LEASE else None

    def board(self, seats: int) -> Ride | None:
        """The pop for a request that is about to leave with the acks of this many places."""
        with self._lock:
            if self._stop.is_set() or not (lease := self._riding_lease()):
                return None
            self._rides.add(pop := _Pop(min(seats, MAX_JOBS_A_CALL), lease))
            self._has_ack_failed = False
        request = pop_request(self._queue.name, lease, pop.count, 0, self._consumer)
        return Ride(request, functools.partial(self._arrive, pop, request, now()))

    def _arrive(self, pop: _Pop, request: Request, sent: float, answer: Answer | None) -> None:
        """After an error, `run` pops again, and reports what lasts."""
        if answer and answer.status < 500:
            self._receive(pop, popped_items(answer.json) if answer.status == 200 else [], sent)
            return
        pop.is_repeated = True
        if not self._session.runtime.spawn_optional(self._repeat(pop, request)):
            self._receive(pop, [], sent)

    async def _repeat(self, pop: _Pop, request: Request) -> None:
        """The pop may have taken jobs, which only its idempotency key can get."""
        items, sent = [], now()
        try:
            with contextlib.suppress(errors.Error):
                reply = await self._session.send_until(request, sent + self._session.timeout)
                items, sent = popped_items(reply.json), reply.sent
        finally:
            self._receive(pop, items, sent)

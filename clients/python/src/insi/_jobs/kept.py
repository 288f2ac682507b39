"""Runs that have outlived their lease, and what the job's next attempt does with them.

If a handler stalls the process for a whole lease, the worker's own pop gets the job again. A second
run would stall it again, and so on for ever. So the next attempt commits what the run has left. If
a step has stalled the process, the handler runs again, but only records that step.

But if another worker has had the job, it must run again, because that worker may have written a
part of its work. The numbers of attempts cannot show that: retrials, postponed jobs and steps
repeat them.

A handler that runs again gets a lease that outlasts the stall. Otherwise the workers would pass the
job around, or each of its steps would cost an attempt.
"""

import threading
from dataclasses import dataclass, replace

from .. import errors
from .._net.runtime import now
from .._tx import Call
from .._values import Json
from .attempt import Attempt
from .job import Job
from .steps import FinishedStep

_WORK_TIME = 10.0  # seconds; the pop that has got the job again has answered by then
_STALL_LEASES = 10  # several other workers may have the job before it returns


@dataclass(frozen=True, slots=True)
class _Work:
    """What a run would have committed, had its lease not ended: some steps, or else its ack."""

    steps: dict[str, FinishedStep]
    calls: list[Call]
    result: object
    ack_options: Json


@dataclass(frozen=True, slots=True)
class KeptRun:
    attempt_id: str
    """The id of the worker's last attempt at the job."""
    work: _Work | None
    """None if the run has failed, is too old to commit, or another worker has had the job."""
    work_until: float
    needed_lease: float
    """A lease that outlasts the stall. It is 0 if the run has lost its job without a stall."""
    until: float


def _preceding(attempt_id: str) -> str:
    """The id that the job's previous pop has got. An id ends with the number of pops."""
    item, _, count = attempt_id.rpartition("-")
    return f"{item}-{int(count) - 1}" if count.isdecimal() else ""


class KeptRuns:
    """The kept runs of one worker. Any of its threads or tasks may use them.

    Work can be large, so it is kept briefly. A stall is a few numbers, and has occupied a runner
    for a whole lease. So a worker remembers about ten stalls for each runner, whatever the lease.
    """

    def __init__(self) -> None:
        self._runs: dict[str, KeptRun] = {}  # by the id of the job
        self._lock = threading.Lock()

    def keep(self, attempt: Attempt, steps: dict[str, FinishedStep]) -> None:
        work = _Work(steps.copy(), attempt.calls.copy(), attempt.result, attempt.ack_options())
        self._store(attempt, work, attempt.lease.needed_ttl)

    def note_stall(self, attempt: Attempt) -> None:
        """The run has left no work, but a step's error uses a try only within the lease."""
        if not attempt.is_settled and (needed_lease := attempt.lease.needed_ttl):
            self._store(attempt, None, needed_lease)

    def pass_on(self, run: KeptRun, attempt: Attempt) -> None:
        """The attempt ends before it has begun, and the worker's next pop may get the job."""
        self._store(attempt, run.work, run.needed_lease)

    def _store(self, attempt: Attempt, work: _Work | None, needed_lease: float) -> None:
        time, stall_time = now(), _STALL_LEASES * attempt.lease.ttl if needed_lease else 0
        until = time + max(_WORK_TIME, stall_time)
        with self._lock:
            for job_id, run in list(self._runs.items()):
                if time >= run.until:
                    del self._runs[job_id]
                elif run.work and time >= run.work_until:
                    self._runs[job_id] = replace(run, work=None)
            new = KeptRun(attempt.id, work, time + _WORK_TIME, needed_lease, until)
            self._runs[attempt.job_id] = new

    def take(self, job: Job) -> KeptRun | None:
        if job.id not in self._runs:
            return None
        with self._lock:
            run = self._runs.pop(job.id, None)
        if not run or now() >= run.until:
            return None
        # If the attempts have started again, somebody has moved or retried the job so that it runs.
        is_next = job.attempt > 1 and run.attempt_id == _preceding(job._attempt.id)
        return run if is_next and now() < run.work_until else replace(run, work=None)

    async def resume(self, run: KeptRun, job: Job) -> bool:
        """Returns whether the handler must run."""
        if run.work and not run.work.steps:
            job._attempt.adopt(run.work.calls, run.work.result, run.work.ack_options)
            return False
        await self._lengthen_lease(run, job)
        if job._attempt.is_settled:
            return False
        if run.work:
            job._use_steps().inherit(run.work.steps)
        return True

    async def _lengthen_lease(self, run: KeptRun, job: Job) -> None:
        """Gives the job back if another handler has stalled the process meanwhile."""
        attempt, lease = job._attempt, job._attempt.lease
        if run.needed_lease <= lease.ttl:
            return
        try:
            await attempt.persist(lambda: lease.extend(run.needed_lease))
            await attempt.persist(lease.confirm)
        except errors.LeaseLost:
            self.pass_on(run, attempt)
            raise
        if lease.lost.is_set():  # the signal stays set, and nothing would renew the lease
            self.pass_on(run, attempt)
            await job.postpone(0)

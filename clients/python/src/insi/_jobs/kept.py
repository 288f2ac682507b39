"""Runs that have outlived their lease, and what the job's next attempt does with them.

If a handler stalls the process for a whole lease, the worker's own pop gets the job again. A second
run would stall it again, and so on for ever. So the next attempt commits what the run has left. If
a step has stalled the process, the handler runs again, but only records that step.

But if another worker has had the job, it must run again, because that worker may have written a
part of its work. The numbers of attempts cannot show that: retrials, postponed jobs and steps
repeat them. That run gets a lease that outlasts the stall, or the workers would pass the job around.
"""

from dataclasses import dataclass, replace

from .. import errors
from .._net.runtime import now
from .._tx import Call
from .attempt import Attempt
from .job import Job
from .steps import FinishedStep

_KEEP_TIME = 10.0  # seconds; the pop that has got the job again has answered by then


@dataclass(frozen=True, slots=True)
class KeptRun:
    """What a run would have committed, had its lease not ended: some steps, or else its ack."""

    attempt_id: str
    """The id of the worker's last attempt at the job."""
    until: float
    needed_lease: float
    steps: dict[str, FinishedStep]
    calls: list[Call]
    result: object
    is_overtaken: bool = False
    """Another worker has had the job since, so nothing of this run may commit."""


def _preceding(attempt_id: str) -> str:
    """The id that the job's previous pop has got. An id ends with the number of pops."""
    item, _, count = attempt_id.rpartition("-")
    return f"{item}-{int(count) - 1}" if count.isdecimal() else ""


class KeptRuns:
    """The kept runs of one worker. Any of its threads or tasks may use them."""

    def __init__(self) -> None:
        self._runs: dict[str | None, KeptRun] = {}  # by the id of the job

    def keep(self, attempt: Attempt, steps: dict[str, FinishedStep]) -> None:
        for job_id, run in self._runs.copy().items():
            if run.until < now():
                self._runs.pop(job_id, None)
        until, lease, calls = now() + _KEEP_TIME, attempt.lease.needed_ttl, attempt.calls.copy()
        run = KeptRun(attempt.id, until, lease, steps.copy(), calls, attempt.result)
        self._runs[attempt.job_id] = run

    def take(self, attempt: Attempt) -> KeptRun | None:
        if not (run := self._runs.pop(attempt.job_id, None)) or now() >= run.until:
            return None
        return run if run.attempt_id == _preceding(attempt.id) else replace(run, is_overtaken=True)

    def pass_on(self, run: KeptRun, attempt: Attempt) -> None:
        """The attempt ends before it has begun, and the worker's next pop may get the job."""
        self._runs[attempt.job_id] = replace(run, attempt_id=attempt.id, until=now() + _KEEP_TIME)

    async def resume(self, run: KeptRun, job: Job) -> bool:
        """Returns whether the handler must run."""
        if run.is_overtaken:
            await self._lengthen_lease(run, job)
            return not job._attempt.is_settled
        if run.steps:
            job._use_steps().inherit(run.steps)
            return True
        job._attempt.adopt(run.calls, run.result)
        return False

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

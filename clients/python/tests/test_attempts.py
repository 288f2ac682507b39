"""The rules of an attempt that only Python has. The conformance suite has the others."""

import asyncio
import threading
from typing import Any
from unittest import mock

import pytest
from conftest import until

import insi
from insi._jobs.acks import Acks
from insi._jobs.kept import KeptRuns
from insi._jobs.worker import Worker
from insi._net.runtime import Flag, now


def test_a_worker_does_not_overtake_the_nack_of_a_sleep(db: insi.Client) -> None:
    async def main() -> None:
        async def handle(job: insi.aio.Job) -> None:
            job._attempt._send_nack = send_nack = mock.AsyncMock(wraps=job._attempt._send_nack)
            sleep = asyncio.create_task(job.sleep("nap", 600))
            assert await job.lost.wait(30)  # the sleep has begun to postpone the job
            begun.set_result((sleep, send_nack))
            raise ValueError

        begun = asyncio.get_running_loop().create_future()
        async with insi.aio.connect() as client, client.queue("q").worker(handle):
            sleep, send_nack = await asyncio.wait_for(begun, 30)
            with pytest.raises(insi.Suspended):
                await sleep
        assert send_nack.await_count == 1

    job_id = db.queue("q").push("x")
    asyncio.run(main())
    item = db.queue("q").item(job_id)
    assert (item.state, item.attempts) == ("delayed", 0)


def test_a_short_lease_is_renewed_before_the_worker_checks_its_jobs(
    db: insi.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def never_check(worker: Worker, finished: Flag) -> None:
        await finished.wait()

    def handle(job: insi.Job) -> None:
        job.extend(2.9)
        lost = job._inner._attempt.lease.lost
        first = lost._expiry
        until(lambda: lost or lost._expiry > first)
        losses.append(bool(lost))

    losses: list[bool] = []
    monkeypatch.setattr(Worker, "_watch_jobs", never_check)
    db.queue("q").push("x")
    with db.queue("q").worker(handle):
        until(lambda: losses)
    assert losses == [False]


@pytest.mark.parametrize("acks_itself", [False, True])
def test_only_the_ack_of_a_worker_may_share_a_request(db: insi.Client, acks_itself: bool) -> None:
    """A handler's ack can be interrupted, which must not delay the acks of other jobs."""
    jobs = db.queue("q")
    job_id = jobs.push("x")
    with (
        mock.patch.object(Acks, "send", autospec=True, side_effect=Acks.send) as share,
        jobs.worker(lambda job: job.ack() if acks_itself else None),
    ):
        until(lambda: not jobs.item(job_id))
    assert share.called != acks_itself


def test_a_handler_that_returns_nothing_keeps_the_result_that_it_has_set(db: insi.Client) -> None:
    jobs = db.queue("q", results=600)
    job_id = jobs.push("x")
    with jobs.worker(lambda job: job.set_result("done")):
        assert jobs.result(job_id, wait=30) == "done"


def test_no_step_begins_after_an_ack_in_a_transaction(db: insi.Client) -> None:
    """The job is not yet settled, but the step could never be recorded."""
    db.queue("q").push("x")
    job, work = db.queue("q").pop(), mock.Mock(return_value=1)
    db.tx().ack(job).commit()
    with pytest.raises(insi.LeaseLost):
        job.step("charge", lambda tx: work())
    assert not work.called


def stall(db: insi.Client, job: insi.Job) -> None:
    """Ends the lease of 600 s here and in the cluster, as if the handler had blocked for 1000 s."""
    attempt = job._inner._attempt
    attempt.lease.lost._expiry = now() - 400
    db.call("/queue/extend", attempt.fields | {"lease": 0.001})


def hundreds_of_lease(job: insi.Job) -> float:
    return job._inner._attempt.lease.ttl // 100


def test_the_run_that_records_a_late_step_has_a_longer_lease(db: insi.Client) -> None:
    """Its next step may block too, and each step would cost an attempt."""

    def handle(job: insi.Job) -> None:
        def convert(tx: insi.Tx) -> None:
            converted.append(job.attempt)
            stall(db, job)
            until(lambda: jobs.item(job.id).attempts == 2)

        job.step("convert", convert)
        job.tx.set("lease", str(hundreds_of_lease(job)))

    converted, jobs = list[int](), db.queue("q", lease=600)
    jobs.push("x")
    with jobs.worker(handle, concurrency=2):
        assert until(lambda: db.get("lease")).text == "20"
    assert converted == [1]


@pytest.mark.parametrize(
    ("leases_later", "end", "lease"), [(9, "nack", 20), (9, "retry", 20), (11, "nack", 6)]
)
def test_a_worker_remembers_a_stall_for_ten_leases(
    db: insi.Client,
    monkeypatch: pytest.MonkeyPatch,
    leases_later: int,
    end: str,
    lease: int,
) -> None:
    def handle(job: insi.Job) -> None:
        if not others:
            stall(db, job)
            others.append(jobs.pop(wait=20))
        job.tx.append("leases", f"{hundreds_of_lease(job):g};")

    def store_earlier(*arguments: Any, store: Any = KeptRuns._store) -> None:
        with mock.patch("insi._jobs.kept.now", lambda: now() - leases_later * 600):
            store(*arguments)
        is_kept.set()

    others, is_kept = list[insi.Job](), threading.Event()
    jobs = db.queue("q", lease=600, dead="dead")
    monkeypatch.setattr(KeptRuns, "_store", store_earlier)
    jobs.push("x")
    with jobs.worker(handle):
        assert is_kept.wait(30)
        if end == "retry":
            others[0].fail("broken")
            db.queue("dead").retry()
        else:
            others[0].nack()
        assert until(lambda: db.get("leases")).text == f"{lease};"


def test_a_worker_drops_old_work_and_keeps_only_its_stall(db: insi.Client) -> None:
    """Otherwise a purge of a busy queue would fill its memory for ten leases."""
    jobs, kept = db.queue("q", lease=600), KeptRuns()
    db.tx().push(jobs, "stalled").push(jobs, "removed").push(jobs, "new").commit()
    stalled, removed, new = (jobs.pop() for _ in range(3))
    stall(db, stalled)
    for job in (stalled, removed):
        kept.keep(job._inner._attempt, {})
    with mock.patch("insi._jobs.kept.now", lambda: now() + 11):
        kept.keep(new._inner._attempt, {})
    assert {id: bool(run.work) for id, run in kept._runs.items()} == {
        stalled.id: False,
        new.id: True,
    }

"""The rules of an attempt that only Python has. The conformance suite has the others."""

import asyncio
from unittest import mock

import pytest
from conftest import until

import insi
from insi._jobs.acks import Acks
from insi._jobs.worker import Worker
from insi._net.runtime import Flag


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

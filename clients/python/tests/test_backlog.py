"""The pop that rides with the acks of a busy worker, where threads, tasks and processes meet it."""

import asyncio
import contextvars
import os
import signal
import threading
from unittest import mock

import pytest
from conftest import until

import insi
import insi.aio
from insi._jobs.intake import Intake

tenant = contextvars.ContextVar("tenant")


@pytest.fixture
def rides():
    with mock.patch.object(Intake, "board", autospec=True, side_effect=Intake.board) as board:
        yield board


def fill(db, count):
    jobs, tx = db.queue("q", lease=600, max_attempts=1), db.tx()
    for number in range(count):
        tx.push(jobs, str(number))
    tx.commit()
    return jobs


def test_no_job_begins_in_the_context_of_the_thread_that_has_carried_its_pop(db, rides):
    def handle(job):
        seen.append(tenant.get())
        tenant.set(job.text)
        db.set("k", "v")

    def work():
        tenant.set("caller")
        with fill(db, 60).worker(handle, concurrency=6):
            until(lambda: len(seen) == 60)

    seen = []
    contextvars.copy_context().run(work)
    assert set(seen) == {"caller"} and rides.called


def test_no_job_begins_in_the_context_of_the_task_that_has_carried_its_pop(db, rides):
    async def main():
        async def handle(job):
            seen.put_nowait(tenant.get())
            tenant.set(job.text)
            await client.set("k", "v")

        seen = asyncio.Queue()
        tenant.set("caller")
        async with insi.aio.connect() as client, client.queue("q").worker(handle, concurrency=6):
            return {await asyncio.wait_for(seen.get(), 30) for _ in range(60)}

    fill(db, 60)
    assert asyncio.run(main()) == {"caller"} and rides.called


def test_a_signal_during_a_ride_leaves_no_lease(db):
    def arrive_after_signal(intake, *arguments):
        os.kill(os.getpid(), signal.SIGTERM)
        until(intake._stop.is_set)
        arrive(intake, *arguments)

    jobs, arrive, ran = fill(db, 3), Intake._arrive, []
    with mock.patch.object(Intake, "_arrive", arrive_after_signal):
        jobs.work(lambda job: ran.append(job.text))
    assert ran == ["0"]
    assert [(item.text, item.attempts) for item in jobs.items()] == [("1", 0), ("2", 0)]


def test_a_stop_does_not_wait_for_ever_for_a_ride_that_was_interrupted(db):
    fill(db, 2)
    with (
        mock.patch.object(Intake, "_arrive") as lose,
        insi.connect() as client,
        client.queue("q").worker(lambda job: None),
    ):
        until(lambda: lose.called)
        client._inner._session.timeout = 0.1


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_the_child_of_a_handler_takes_no_job_when_it_returns(db):
    def leave_after_the_ack(runner):
        until(lambda: not jobs.item(first))
        runner.join(0.3)  # it may not begin another job in this time
        os._exit(0)

    def handle(job):
        if job.id != first:
            db.set(f"ran/{job.text}", str(os.getpid()))
        elif child := os.fork():
            os.waitpid(child, 0)
        else:
            threading.Thread(target=leave_after_the_ack, args=[threading.current_thread()]).start()

    jobs = fill(db, 3)
    first = next(jobs.items()).id
    with jobs.worker(handle):
        until(lambda: db.get("ran/2"))
    assert {entry.text for entry in db.list("ran/")} == {str(os.getpid())}

"""Steps with `tries`: what concerns only Python. The conformance suite has their rules."""

import asyncio
import contextlib
import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NoReturn
from unittest import mock

import pytest
from test_steps import outcome

import insi


@pytest.fixture
def job(db: insi.Client) -> insi.Job:
    db.queue("q").push("x")
    return db.queue("q").pop()


def decline(tx: object) -> NoReturn:
    raise ConnectionError("declined\nby the bank")


def entries(db: insi.Client) -> dict[str, Any]:
    (item,) = db.call("/queue/items?key=q&state=leased&journal=true")["data"]
    return {entry["step"]: json.loads(entry["value"]) for entry in item.get("journal", [])}


@pytest.mark.parametrize("tries", [0, -1, 2.0, "3", True])
def test_wrong_tries_keep_a_job_from_its_ack(job: insi.Job, tries: Any) -> None:
    with pytest.raises(ValueError, match="tries must be an integer"):
        job.step("a", print, tries=tries)
    with pytest.raises(RuntimeError, match="cannot acknowledge"):
        job.ack()


def test_a_popped_job_counts_its_tries(job: insi.Job, db: insi.Client) -> None:
    for number in (1, 2):
        with pytest.raises(ConnectionError):
            job.step("pay", decline, tries=3)
        assert job.attempt == number
        job.nack()
        job = db.queue("q").pop()
    with pytest.raises(insi.StepFailed, match=r"^ConnectionError: declined$") as failed:
        job.step("pay", decline, tries=3)
    assert isinstance(failed.value.__cause__, ConnectionError)
    assert job.step("undo", lambda tx: job.attempt) == 1
    assert list(entries(db)) == ["#try 1 pay", "#try 2 pay", "#failed pay", "undo"]


def test_a_time_limit_that_is_not_an_exception_uses_a_try(job: insi.Job) -> None:
    class Timeout(BaseException):
        """The Timeout of gevent is like this."""

    with pytest.raises(insi.StepFailed, match="Timeout"):
        job.step("pay", mock.Mock(side_effect=Timeout), tries=1)


def test_an_exit_uses_no_try(job: insi.Job, db: insi.Client) -> None:
    with pytest.raises(SystemExit):
        job.step("pay", mock.Mock(side_effect=SystemExit), tries=2)
    assert not entries(db)


def test_a_cancelled_task_uses_no_try() -> None:
    async def handle(job: insi.aio.Job) -> str:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0):
                await job.step("pay", lambda tx: asyncio.Event().wait(), tries=1)
        return await job.step("pay", lambda tx: "paid", tries=1)

    assert outcome(handle) == "paid"


def wrapping(call: Callable[[], object]) -> None:
    try:
        call()
    except ConnectionError as error:
        raise ValueError from error


def in_a_thread(call: Callable[[], object]) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(call).result()


@pytest.mark.parametrize("through", [wrapping, in_a_thread])
def test_the_handler_continues_if_an_inner_step_has_caused_the_failure(
    job: insi.Job, db: insi.Client, through: Callable[[Callable[[], object]], None]
) -> None:
    with pytest.raises(insi.StepFailed):
        job.step("trip", lambda tx: through(lambda: job.step("hotel", decline)), tries=1)
    job.step("undo", lambda tx: None)
    assert list(entries(db)) == ["#failed trip", "undo"]


def test_a_failure_inside_a_finished_step_is_not_recorded(job: insi.Job, db: insi.Client) -> None:
    """No later run would pass that entry, so the next step would not renew the attempts."""

    def trip(tx: insi.Tx) -> None:
        with contextlib.suppress(insi.StepFailed):
            job.step("hotel", decline, tries=1)

    job.step("trip", trip)
    job.step("mail", lambda tx: None)
    assert list(entries(db)) == ["trip", "mail"]


def test_a_task_group_waits_for_its_running_steps_before_the_undo() -> None:
    async def handle(job: insi.aio.Job) -> str:
        async def flight(tx: insi.aio.Tx) -> None:
            await job.step("seat", lambda tx: None)  # takes longer than the hotel's error
            done.append("flight")

        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(job.step("hotel", decline, tries=1))
                tasks.create_task(job.step("flight", flight))
        except* insi.StepFailed:
            await job.step("undo", lambda tx: done.append("undo"))
        return ", ".join(done)

    done: list[str] = []
    assert outcome(handle) == "flight, undo"


@pytest.mark.parametrize("is_undone", [False, True])
def test_a_failure_that_passes_a_task_group_makes_a_dead_letter_at_once(is_undone: bool) -> None:
    async def handle(job: insi.aio.Job) -> None:
        runs.append(job.attempt)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(job.step("pay", decline, tries=1))
        finally:
            if is_undone:
                await job.step("undo", lambda tx: None)

    runs: list[int] = []
    assert "StepFailed: ConnectionError: declined" in outcome(handle, max_attempts=3)
    assert runs == [1]


@pytest.mark.parametrize("obstacle", ["error", "neighbour"])
def test_a_failure_that_is_raised_again_lets_the_undo_finish(obstacle: str) -> None:
    async def handle(job: insi.aio.Job) -> None:
        steps = [job.step("pay", decline, tries=1)]
        if obstacle == "neighbour":  # its early error halts the first run
            steps.append(job.step("book", flaky, tries=2))
        failure, *_ = await asyncio.gather(*steps, return_exceptions=True)
        await asyncio.gather(job.step("undo", undo), return_exceptions=True)
        raise failure

    flaky = mock.Mock(side_effect=[TimeoutError, None])
    undo = flaky if obstacle == "error" else mock.Mock(return_value=None)
    assert "StepFailed" in outcome(handle, max_attempts=3)
    assert undo.call_count == (2 if obstacle == "error" else 1)


@pytest.mark.parametrize("case", ["the function heeds it", "the handler raises its failure again"])
def test_a_stop_uses_no_try_and_makes_no_dead_letter(db: insi.Client, case: str) -> None:
    def handle(job: insi.Job) -> None:
        def await_stop() -> None:
            begun.set()
            assert job.stopping.wait(30)

        def pay(tx: insi.Tx) -> None:
            if case == "the function heeds it":
                await_stop()
            decline(tx)

        try:
            job.step("pay", pay, tries=1)
        except insi.StepFailed:
            failures.append("pay")
            await_stop()
            with ThreadPoolExecutor() as pool:  # its future keeps the suspension
                pool.submit(job.step, "undo", print)
            raise

    jobs = db.queue("q", max_attempts=1, dead="dead")
    begun, failures, job_id = threading.Event(), list[str](), jobs.push("x")
    with jobs.worker(handle):
        assert begun.wait(30)
    assert (item := jobs.item(job_id)) and (item.state, item.attempts) == ("ready", 0)
    assert bool(failures) == (case != "the function heeds it")


def test_a_step_that_blocks_the_loop_beyond_its_lease_can_fail_for_good() -> None:
    async def handle(job: insi.aio.Job) -> None:
        await job.step("pay", lambda tx: decline(time.sleep(0.4)), tries=1)

    assert "StepFailed" in outcome(handle, max_attempts=5, lease=0.3)


def test_mocks_take_the_new_calls() -> None:
    job = mock.create_autospec(insi.aio.Job, instance=True)
    job.step.side_effect = insi.StepFailed("declined")
    with pytest.raises(insi.StepFailed):
        asyncio.run(job.step("pay", print, tries=3))
    mock.create_autospec(insi.Job, instance=True).step("pay", print, tries=3)
    assert asyncio.run(mock.create_autospec(insi.aio.Queue, instance=True).signal_by_key("9", "go"))
    assert mock.create_autospec(insi.Queue, instance=True).signal_by_key("9", "go", unique="1")

"""What a lost lease and a timeout forbid. docs/internals/clients.md has an attempt's states."""

import time

import pytest

from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import has
from .runs import Player, find, step, wait_completed
from .test_full import FULL
from .test_jobs import EFFECT, fill, wait_empty
from .test_stalls import STALLING
from .test_steps import begin
from .test_steps_faults import end_lease

TIMEOUT = 4  # the handler must return within it, even on a busy machine


@pytest.mark.expiry
def test_no_step_begins_after_the_loss_of_the_lease(db):
    jobs, job = begin(db, lease=1)
    run = Player(jobs, blind=False).next()
    jobs("queue.remove", ids=[job])
    assert run.ask.lost.wait(PATIENCE)
    run.refuses(step("charge"))


def test_the_timeout_of_a_handler_does_not_limit_its_ack(db, api, proxy):
    is_ack = has("/queue/ack")
    proxy.always(is_ack, FULL)
    work = fill(db, ["x"]).start("queue.work", concurrency=1, timeout=TIMEOUT)
    job = work.next()
    deadline = time.monotonic() + TIMEOUT
    job.answer(calls=EFFECT)
    proxy.wait_for(lambda request: is_ack(request) and request.at > deadline)
    assert not proxy.seen(has("/queue/nack"))
    proxy.heal()
    wait_empty(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.expiry
@pytest.mark.parametrize("name", STALLING)
def test_a_kept_run_stores_its_result_even_after_an_earlier_late_run(db, api, proxy):
    """The end of the first run must not make the worker forget the second one."""

    def late_run(attempt):
        run = player.next()
        run.step(f"step {attempt}")  # its request shows the id of the lease
        end_lease(api, proxy)
        until(lambda: find(api, job)["attempts"] > attempt, "it is popped again", PATIENCE, 0.02)
        return run

    jobs, job = begin(db, max_attempts=9, lease=600, results=600)
    player = Player(jobs, concurrency=2)
    late_run(1).end(fail="a hiccup")
    late_run(2).end(calls=EFFECT, value="done")
    wait_completed(api)
    assert jobs("queue.result", id=job) == {"value": "done"}
    assert reading.counter(api, "effects") == 1

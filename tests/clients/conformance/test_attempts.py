"""What a lost lease and a timeout forbid. docs/internals/clients.md has an attempt's states."""

import time

import pytest

from . import reading
from .driver import PATIENCE
from .proxy import has
from .runs import Player, step
from .test_full import FULL
from .test_jobs import EFFECT, fill, wait_empty
from .test_steps import begin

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

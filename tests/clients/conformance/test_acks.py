"""A worker sends the plain acks that it has at one time as one call."""

import json
import re
import signal

import pytest

from harness.wait import until

from . import reading
from .driver import PATIENCE, also_green
from .proxy import drop_answer, has, reply, with_json
from .test_jobs import EFFECT, fill, wait_empty
from .test_refusals import page

JOBS = 32


def is_shared(request):
    return request.call == "/queue/ack" and "ids" in request.json


def work_until_shared(db, api, proxy) -> None:
    """The scheduler decides whether handlers return at the same time, so it may take rounds."""
    work = db.open("queue", name="jobs", lease=600).start("queue.work", concurrency=JOBS)
    rounds = 0

    def run_round():
        nonlocal rounds
        rounds += 1
        fill(db, ["x"] * JOBS)
        with_effect, *plain = work.take(JOBS)
        db.driver.process.send_signal(signal.SIGSTOP)  # so that it finds all answers at once
        with_effect.answer(calls=EFFECT)
        for ask in plain:
            ask.answer()
        db.driver.process.send_signal(signal.SIGCONT)
        wait_empty(api)
        return proxy.seen(is_shared)

    until(run_round, "acks share a call", PATIENCE, 0)
    work.stop()
    assert reading.counter(api, "effects") == rounds and not proxy.seen(has("/queue/nack"))


@also_green
def test_a_shared_ack_is_repeated_with_its_ids_and_its_key(db, api, proxy):
    proxy.on(is_shared, drop_answer)
    work_until_shared(db, api, proxy)
    first = proxy.wait_for(is_shared)
    assert proxy.wait_for(lambda request: request.key == first.key, 2).json == first.json
    assert "jobs" not in db.driver.log()


def test_a_lost_lease_concerns_only_its_own_job(db, api, proxy):
    def lose_last(request, answer):
        if not is_shared(request):
            return answer
        return with_json(answer, json.loads(answer.body) | {"lost": request.json["ids"][-1:]})

    proxy.change_answer = lose_last
    work_until_shared(db, api, proxy)
    reported = re.findall(r"no lease with the id \W+([\w-]+)", db.driver.log())
    assert set(reported) == {ack.json["ids"][-1] for ack in proxy.seen(is_shared)}


@pytest.mark.parametrize("status", [403, 413])
def test_a_shared_ack_that_a_proxy_finds_too_large_fails_no_job(db, api, proxy, status):
    proxy.always(is_shared, reply(page(status)))
    work_until_shared(db, api, proxy)

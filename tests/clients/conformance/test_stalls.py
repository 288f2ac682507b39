"""A worker stalls for a whole lease, and another one has the job before it returns.

The job must then run again. With the same lease, it would go from worker to worker until it is
dead. A worker remembers the stall as long as the kept run.

Go is left out, because a handler cannot hold up its renewals.
"""

import random
import time

import pytest

from fake_server import NO_LEADER, refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE
from .proxy import has, reply
from .runs import Player, step
from .test_holds import is_extend, is_hold
from .test_jobs import EFFECT, LEASE, fill, wait_empty

STALLING = [name for name in NAMES if name != "go"]
ON_A_LOOP = [name for name in STALLING if name != "python"]


def overtake(api, proxy, end_run):
    """Lets the lease run out. Another worker has the job while the run ends, and returns it."""
    proxy.always(is_extend, reply(NO_LEADER))
    popped = api.post("/queue/pop", {"key": "jobs", "lease": 600, "wait": 30})
    lease = {"key": "jobs", "id": expect(popped, 200).json["id"]}
    proxy.heal()
    end_run()
    proxy.wait_for(lambda request: request.call == "/transaction" and request.status == 409)
    return lambda: expect(api.post("/queue/nack", lease), 200)


def longer_lease(proxy):
    """The lease of the last renewal. It is twice the stall, which lay within this test."""
    lease = proxy.seen(is_extend)[-1].json["lease"]
    assert 2 * LEASE <= lease <= 2 * (time.monotonic() - proxy.seen()[0].at) + 2
    return lease


@pytest.mark.parametrize("name", STALLING)
@pytest.mark.parametrize("is_lost_again", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_next_run_has_a_lease_that_outlasts_the_stall(db, api, proxy, is_lost_again):
    work = fill(db, ["x"], lease=LEASE).start("queue.work", blind=True, retry_delay=0)
    late = work.next()
    give_back = overtake(api, proxy, lambda: late.answer(calls=EFFECT))
    if is_lost_again:  # before its handler begins, as if a neighbour had stalled the process
        proxy.on(is_extend, reply(refusal(409, "LEASE_LOST")))
    give_back()
    job = work.next()
    assert job.attempt == 3 + is_lost_again
    lease = longer_lease(proxy)
    job.answer(client=db, held=EFFECT)
    wait_empty(api)
    assert proxy.seen(is_hold)[-1].json["do"][0]["lease"] == lease
    assert reading.counter(api, "effects") == 1


@pytest.mark.long
@pytest.mark.parametrize("name", STALLING)
def test_so_has_the_run_that_repeats_a_late_step(db, api, proxy):
    player = Player(fill(db, ["x"], lease=LEASE))
    run = player.next()
    (late,) = run.begin("charge")
    give_back = overtake(api, proxy, lambda: late.answer(calls=EFFECT))
    run.error()
    run.reraise()
    give_back()
    run = player.next()
    assert longer_lease(proxy)
    run.step("charge", calls=EFFECT)
    run.end()
    wait_empty(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.parametrize("name", ON_A_LOOP)
@pytest.mark.parametrize("seed", range(6))
def test_a_job_that_blocks_and_returns_soon_runs_at_most_once_more_than_it_has_workers(
    get_driver, name, api, proxy, token, seed
):
    def handle(ask):
        if ask.step:
            runs.append(ask.attempt)
            ask.answer(block=stall * lease, calls=EFFECT)
        elif ask.error:
            ask.answer(**{"raise": True})
        else:
            ask.answer(**{} if ask.results else {"do": [step("block")]})

    draw, runs, lease = random.Random(seed), [], 1
    workers, stall = draw.randint(2, 4), draw.uniform(1.2, 4)
    settings = {"name": "jobs", "lease": lease, "max_attempts": workers + 1, "dead": "dead"}
    for _ in range(workers):
        db = get_driver(name, is_own=True).connect(endpoints=proxy.urls, token=token)
        db.open("queue", **settings).start("queue.work", handle, blind=True, concurrency=1)
    proxy.wait_for(has("/queue/pop"), workers)
    expect(api.push("jobs", "x"), 200)
    until(lambda: reading.items(api, "jobs") == (0, 0, 0), "the job has ended", PATIENCE, 0.1)
    assert reading.counter(api, "effects") == 1 and len(runs) <= workers + 1

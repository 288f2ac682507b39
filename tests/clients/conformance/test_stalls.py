"""A worker stalls for a whole lease, and another one has the job before it returns.

The job must then run again. With the same lease, it would go from worker to worker until it is
dead. So a worker remembers the stall for ten leases.

Go is left out, because a handler cannot hold up its renewals.
"""

import collections
import functools
import random
import time

import pytest

from fake_server import NO_LEADER, refusal
from harness import seeds
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE
from .proxy import has, reply
from .runs import Player, find, step
from .test_holds import is_extend, is_hold
from .test_job_features import queue_of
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


@pytest.mark.parametrize("name", STALLING)
def test_so_has_the_run_that_only_records_a_late_step(db, api, proxy):
    """Its next step may stall too, and each one would cost an attempt."""
    jobs = queue_of(db, lease=LEASE)
    job, player = jobs("queue.push", value="x"), Player(jobs, concurrency=2)
    run = player.next()
    (late,) = run.begin("convert")
    proxy.always(is_extend, reply(NO_LEADER))
    until(lambda: find(api, job)["attempts"] == 2, "the worker pops it again", PATIENCE, 0.1)
    proxy.heal()
    late.answer()
    run.error()
    run.reraise()
    player.next().passes(step("convert"))
    assert longer_lease(proxy)


def block_once(runs, queue, seconds, ask):
    if ask.step:
        runs[queue] += 1
        ask.answer(block=seconds, calls=[{"op": "add", "key": queue, "amount": "1"}])
    elif ask.error:
        ask.answer(**{"raise": True})
    else:
        ask.answer(**{} if ask.results else {"do": [step("block")]})


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ON_A_LOOP)
@pytest.mark.parametrize(
    "leases",
    [
        pytest.param((1, 1), marks=pytest.mark.timing),
        pytest.param((11, 30), marks=pytest.mark.slow),
    ],
    ids=["short leases", "ordinary leases"],
)
def test_a_job_that_blocks_runs_at_most_once_more_than_it_has_workers(
    get_driver, name, api, proxy, token, leases
):
    """The drawn situations run side by side, each with a queue and workers of its own."""
    draw, runs, drawn = random.Random(seeds.draw()), collections.Counter(), {}
    for queue in (f"jobs{number}" for number in range(6)):
        workers, lease, stall = draw.randint(2, 4), draw.randint(*leases), draw.uniform(1.2, 4)
        print(f"{queue}: {workers} workers, a lease of {lease} s, a stall of {stall:.2f} leases")
        handle = functools.partial(block_once, runs, queue, stall * lease)
        for _ in range(workers):
            db = get_driver(name, is_own=True).connect(endpoints=proxy.urls, token=token)
            jobs = queue_of(db, name=queue, lease=lease, max_attempts=workers + 1, dead="dead")
            jobs.start("queue.work", handle, blind=True, concurrency=1)
        drawn[queue] = workers

    def has_all_workers():
        pops = proxy.seen(has("/queue/pop"))
        return len({request.json.get("consumer") for request in pops} - {None}) == sum(
            drawn.values()
        )

    until(has_all_workers, "all workers wait for a job", PATIENCE, 0.1)
    for queue in drawn:
        expect(api.push(queue, "x"), 200)

    def have_ended():
        return all(reading.items(api, queue) == (0, 0, 0) for queue in drawn)

    until(have_ended, "the jobs have ended", PATIENCE + 14 * max(leases), 0.5)
    for queue, workers in drawn.items():
        assert reading.counter(api, queue) == 1 and runs[queue] <= workers + 1, (queue, runs)

"""A worker repeats what a proxy refuses, and gives a request up only after a long time."""

import asyncio
import itertools
import math
import random
import subprocess
import time

import pytest

from harness import seeds
from harness.client import expect
from harness.wait import until
from insic_tool import INSIC as INSIC_PROGRAM

from . import reading
from .driver import NAMES, PATIENCE, also_green, environment
from .proxy import has, is_any, is_write, reply
from .test_jobs import EFFECT, LEASE, fill, wait_empty
from .test_refusals import page

BRIEF = {"INSI_TEST_REFUSAL_PATIENCE": str(LEASE)}  # in place of the minute
SCRIPT = "<script>"


def has_script(request) -> bool:
    return SCRIPT.encode() in request.body


def span(requests) -> float:
    """Seconds from the first of them to the last."""
    return requests[-1].at - requests[0].at if requests else 0


@pytest.fixture
def hasty(get_driver, name, proxy, token):
    """A client with one endpoint, whose minute is as short as a lease."""
    return get_driver(name, **BRIEF).connect(endpoints=proxy.urls[:1], token=token)


@pytest.mark.parametrize("status", [200, 403, 406])
def test_a_call_that_a_program_awaits_fails_at_once(db, proxy, status):
    db("set", key="k", value="1")
    proxy.always(has_script, reply(page(status)))
    proxy.requests.clear()
    db.fails("set", "BadResponse", key="k", value=SCRIPT)
    assert sorted((one.call, one.node) for one in proxy.seen()) == [("/set", n) for n in range(3)]


@also_green
def test_no_job_waits_for_one_whose_result_is_refused(db, proxy, api):
    firewall = proxy.always(has_script, reply(page(403)))
    jobs = db.open("queue", name="jobs", lease=600, results=600)
    refused = jobs("queue.push", value="refused")
    work = jobs.start("queue.work", concurrency=2)
    work.next().answer(value=SCRIPT)
    proxy.wait_for(has_script, 15)
    for value in "abc":
        pushed = jobs("queue.push", value=value)
        work.next().answer(value=value)
        assert jobs("queue.result", id=pushed, wait=PATIENCE) == {"value": value}
    firewall.times = 0
    assert jobs("queue.result", id=refused, wait=PATIENCE) == {"value": SCRIPT}


@pytest.mark.extra
@pytest.mark.slow
def test_an_ack_that_a_firewall_always_refuses_fails_its_attempt(hasty, proxy):
    proxy.always(has("/queue/ack"), reply(page(403)))
    work = fill(hasty, ["x"], lease=LEASE).start("queue.work", concurrency=2, retry_delay=0)
    work.next().answer(calls=EFFECT)
    assert work.next().attempt == 2
    assert span(proxy.seen(has("/queue/ack"))) >= LEASE


@pytest.mark.slow
def test_a_result_is_given_up_behind_a_proxy_that_passes_only_what_workers_call(hasty, proxy, api):
    work = fill(hasty, ["x"], lease=LEASE, results=600).start("queue.work", concurrency=1)
    job = work.next()
    allowed = "/queue/pop", "/queue/extend", "/transaction"
    proxy.always(lambda one: has_script(one) or one.call not in allowed, reply(page(403)))
    job.answer(calls=EFFECT, value=SCRIPT)
    wait_empty(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.extra
@pytest.mark.slow
def test_a_refusal_of_all_writes_may_last_for_any_time(hasty, proxy, api):
    jobs = hasty.open("queue", name="jobs", lease=LEASE, results=600)
    pushed = jobs("queue.push", value="x")
    job = jobs.start("queue.work", concurrency=1).next()
    proxy.always(
        lambda request: is_write(request) and not request.has("/queue/extend"), reply(page(404))
    )
    job.answer(value="done")
    until(lambda: span(proxy.seen(has("/queue/ack"))) > LEASE + 2, "the time passes", PATIENCE, 0.1)
    assert all(ack.has("/cache/set") for ack in proxy.seen(has("/queue/ack")))
    proxy.heal()
    wait_empty(api)
    assert jobs("queue.result", id=pushed) == {"value": "done"}


@pytest.mark.slow
@pytest.mark.parametrize("name", {"go"} & set(NAMES))  # the others report a refusal at once
def test_a_wait_for_a_lock_outlasts_maintenance_but_not_a_firewall(hasty, proxy):
    hasty("set", key="k", value="1")
    proxy.always(has_script, reply(page(403)))
    maintenance = proxy.always(is_write, reply(page(403)))
    standby = hasty.start("lock", key="leader")
    until(lambda: span(proxy.seen(has("/lock/acquire"))) > LEASE + 1, "time passes", PATIENCE, 0.1)
    maintenance.times = 0
    assert standby.result()["fence"]
    hasty.fails("lock", "BadResponse", key=SCRIPT)


def test_a_worker_that_stops_still_repeats_a_refused_ack(db, proxy, api):
    work = fill(db, ["x"], lease=600).start("queue.work", concurrency=1)
    job = work.next()
    work.start("stop")
    assert job.stopping.wait(PATIENCE)
    proxy.on(has("/queue/ack"), reply(page(403)), times=12)
    job.answer()
    work.result()
    assert reading.items(api, "jobs") == (0, 0, 0)


def test_a_refusal_delays_a_stop_only_by_the_timeout(connect, proxy):
    work = fill(connect(timeout=5), ["x"], lease=600).start("queue.work", concurrency=1)
    job = work.next()
    proxy.always(is_write, reply(page(403)))
    job.answer()
    work.stop()


@pytest.mark.long
def test_a_result_is_given_up_after_a_real_minute(db, proxy, api):
    proxy.always(has_script, reply(page(403)))
    work = fill(db, ["x"], lease=LEASE, results=600).start("queue.work", concurrency=2)
    work.next().answer(calls=EFFECT, value=SCRIPT)
    until(lambda: reading.items(api, "jobs") == (0, 0, 0), "the job commits", 120, 0.5)
    assert span(proxy.seen(has_script)) >= 60 and not work.rest()
    assert reading.counter(api, "effects") == 1


# ---- drawn situations


class Firewall:
    """Refuses by path, body, time, replica and chance. Only the rule for bodies lasts."""

    def __init__(self, proxy):
        dice = self.dice = random.Random(seeds.draw())
        self.chance = dice.choice([0, 0.1, 0.25])
        self.replicas = dice.choice([None, 4, 5])  # one of them lacks the route
        self.turns = itertools.count()
        # Those that concern renewals are too short to end a lease.
        kinds = [
            (has("/queue/ack"), 0.7),
            (has("/cache/set"), 0.7),
            (is_write, 0.15),
            (is_any, 0.15),
        ]
        self.periods = [
            (concerns, dice.uniform(0, share)) for concerns, share in dice.sample(kinds, 2)
        ]
        self.began = None
        answer = reply(page(dice.choice([403, 404, 406])))
        proxy.always(self.refuses, answer)
        proxy.on_pipeline(answer, math.inf).concerns = has_script

    def refuses(self, request) -> bool:
        if not self.began and request.has("/queue/ack"):
            self.began = time.monotonic()
        if not self.began:  # a client that was never served takes a refusal for a wrong address
            return False
        age = (time.monotonic() - self.began) / DRAWN_LEASE
        return (
            has_script(request)
            or any(concerns(request) and age < share for concerns, share in self.periods)
            or bool(self.replicas and next(self.turns) % self.replicas == 0)
            or self.dice.random() < self.chance
        )


DRAWN_LEASE = 2 * LEASE
DRAWN_JOBS = 24


def wait_until_drained(api) -> None:
    """The proxy may refuse the deciding pop, too. The time then begins again."""
    until(lambda: reading.items(api, "jobs") == (0, 0, 0), "all jobs are done", 150, 0.1)


@pytest.mark.extra
@pytest.mark.slow
@also_green
@pytest.mark.parametrize(
    "draw", [0, *(pytest.param(n, marks=pytest.mark.extra) for n in (1, 2, 3))]
)
def test_no_finished_job_runs_again_or_fails(hasty, proxy, api, draw):
    def run(job):
        runs.append(job.value)
        is_plain = job.value.startswith("plain")
        result = SCRIPT if job.value == "blocked" else job.value
        job.answer() if is_plain else job.answer(calls=EFFECT, value=result)

    runs = []
    jobs = hasty.open("queue", name="jobs", lease=DRAWN_LEASE, results=600)
    plain = hasty.open("queue", name="plain", lease=DRAWN_LEASE)
    ids = {
        value: jobs("queue.push", value=value)
        for value in ["blocked", *map(str, range(DRAWN_JOBS))]
    }
    values = [f"plain {number}" for number in range(DRAWN_JOBS)]
    hasty("tx", calls=[{"op": "push", "queue": plain, "value": value} for value in values])
    Firewall(proxy)
    for queue in jobs, plain:
        queue.start("queue.work", handler=run, concurrency=8)
    wait_until_drained(api)
    until(lambda: reading.items(api, "plain") == (0, 0, 0), "the others are done", PATIENCE, 0.1)
    proxy.heal()

    assert sorted(runs) == sorted([*ids, *values])
    assert reading.counter(api, "effects") == len(ids)
    assert span(proxy.seen(has_script)) >= DRAWN_LEASE
    jobs.fails("queue.result", "NotFound", id=ids.pop("blocked"))
    assert all(jobs("queue.result", id=id) == {"value": value} for value, id in ids.items())


@pytest.mark.slow
@pytest.mark.varied
@pytest.mark.parametrize("draw", range(4))
def test_no_finished_job_of_insic_runs_again(proxy, api, token, tmp_path, draw):
    expect(api.queue_new("jobs", lease=DRAWN_LEASE), 200)
    values = [str(number) for number in range(DRAWN_JOBS)]
    for value in values:
        expect(api.push("jobs", value), 200)
    Firewall(proxy)
    command = [INSIC_PROGRAM, "work", "jobs", "--jobs", "3", "--burst", "--newline", "--", "cat"]
    variables = environment(INSI_ENDPOINT=proxy.urls[0], INSI_API_KEY=token, **BRIEF)
    ended = subprocess.run(
        command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
    )
    assert ended.returncode == 0, ended.stderr
    assert sorted(ended.stdout.split()) == sorted(values)
    assert reading.items(api, "jobs") == (0, 0, 0)


def test_a_slot_of_insic_outlasts_a_refusal_of_its_first_request(proxy, api, token, tmp_path):
    """Another slot has been served by then, so the endpoint and the token are right."""

    async def refuse_after_an_ack(connection, request):
        await asyncio.to_thread(proxy.wait_for, has("/queue/ack"))
        await reply(page(403))(connection, request)

    expect(api.queue_new("jobs"), 200)
    expect(api.push("jobs", "x"), 200)
    proxy.on(is_any, refuse_after_an_ack)
    command = [INSIC_PROGRAM, "work", "jobs", "--jobs", "2", "--burst", "--", "cat"]
    variables = environment(INSI_ENDPOINT=proxy.urls[0], INSI_API_KEY=token)
    ended = subprocess.run(
        command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
    )
    assert (ended.returncode, ended.stdout) == (0, "x"), ended.stderr

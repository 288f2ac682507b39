"""Queues, jobs and workers."""

import asyncio
import threading
import time

import pytest

from fake_server import refusal
from harness import timing
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import drop_answer, has, reply

LEASE = 4  # where a test waits for renewals; a shorter one is lost on a busy machine
EFFECT = [{"op": "add", "key": "effects", "amount": "1"}]


def fill(db, values, **settings):
    jobs = db.open("queue", name="jobs", **settings)
    db("tx", calls=[{"op": "push", "queue": jobs, "value": value} for value in values])
    return jobs


def wait_empty(api):
    until(lambda: reading.items(api, "jobs") == (0, 0, 0), "all jobs are done", PATIENCE, 0.02)


def test_the_first_use_creates_a_queue_and_so_does_one_after_a_delete(db, api, proxy):
    jobs = db.open("queue", name="jobs", lease=70, max_attempts=5, dead="dead")
    assert not proxy.seen()
    for use in (
        lambda: jobs("queue.push", value="x"),
        lambda: jobs("queue.push", value="x"),
        lambda: db("tx", calls=[*EFFECT, {"op": "push", "queue": jobs, "value": "x"}]),
    ):
        use()
        (listed,) = api.get_path("/queue/list", prefix="jobs").data
        settings = {"length": 1, "lease": 70, "max_attempts": 5, "dead": "dead"}
        assert settings.items() <= listed.items()
        expect(api.queue_delete("jobs"), 200)
    assert reading.counter(api, "effects") == 1
    assert jobs("queue.pop") is None
    jobs("queue.delete")
    assert jobs("queue.length")["ready"] == 0
    expect(api.queue_length("jobs"), 404)


def test_a_consumer_without_settings_takes_the_lease_of_the_queue(db, proxy):
    fill(db, ["a"], lease=700)
    db.open("queue", name="jobs")("queue.pop")
    assert proxy.wait_for(has("/queue/pop")).json["lease"] == 700


def test_a_job_is_leased_until_its_ack(db, api):
    jobs = fill(db, ["a"])
    jobs("queue.push", value="later", delay=600)
    assert jobs("queue.length")["ready"] == 1
    first = jobs.open("queue.pop")
    assert first.result() == {"value": "a", "attempt": 1, "priority": 0}
    assert reading.items(api, "jobs") == (0, 1, 1)
    first("job.extend", lease=600)
    first("job.nack", delay=0)

    second = jobs.open("queue.pop")
    assert second.result() == {"value": "a", "attempt": 2, "priority": 0}
    first.fails("job.ack", "LeaseLost")
    db.fails("tx", "LeaseLost", calls=[*EFFECT, {"op": "ack", "job": first}])
    second("job.ack")
    assert reading.items(api, "jobs") == (0, 0, 1)

    jobs("queue.push", value="b")
    jobs.open("queue.pop")("job.nack", delay=600)
    assert reading.items(api, "jobs") == (0, 0, 2)


def test_a_pop_waits_as_long_as_it_was_told(db, api, proxy):
    jobs = db.open("queue", name="jobs")
    begun = time.monotonic()
    assert jobs("queue.pop", wait=0.3) is None
    assert time.monotonic() - begun > 0.29

    proxy.on(has("/queue/pop"), reply(refusal(404, "QUEUE_EMPTY")))  # as a node that stops
    seen = len(proxy.seen(has("/queue/pop")))
    pop = jobs.start("queue.pop", wait=30)
    proxy.wait_for(has("/queue/pop"), seen + 2)
    expect(api.push("jobs", "x"), 200)
    assert pop.result()["value"] == "x"


def test_lost_answers_cost_a_job_no_attempt(db, api, proxy, driver):
    """Without an idempotency key, a repeated transaction with an ack gets LEASE_LOST."""
    jobs = fill(db, ["a", "b"])
    rules = [proxy.on(has(call), drop_answer) for call in ("/queue/pop", "/queue/ack")]
    work = jobs.start("queue.work", concurrency=1)
    for value in "ab":
        job = work.next()
        assert (job.value, job.attempt) == (value, 1)
        job.answer(calls=EFFECT)
    wait_empty(api)
    work.stop()
    assert [rule.used for rule in rules] == [1, 1]
    assert reading.counter(api, "effects") == 2
    assert not proxy.seen(has("/queue/nack"))


def test_a_worker_runs_as_many_jobs_at_once_as_it_was_told(db, api, driver):
    values = [f"{number:02}" for number in range(19)] + [b"\xff"]
    work = fill(db, values).start("queue.work", concurrency=4)
    running, done = work.take(4), []
    while running:
        assert len(driver.asks) <= 4
        job = running.pop(0)
        job.answer(calls=EFFECT)
        done.append(job.value)
        if len(done) + len(running) < len(values):
            running.append(work.next())
    wait_empty(api)
    assert set(done) == set(values)
    assert reading.counter(api, "effects") == len(values)


@pytest.mark.parametrize("failure", ["handler", "transaction"])
def test_a_job_that_fails_writes_nothing_backs_off_and_ends_as_a_dead_letter(
    db, api, proxy, driver, failure
):
    jobs = fill(db, ["x"], lease=600, max_attempts=2, dead="dead")
    work = jobs.start("queue.work", concurrency=1)
    for attempt in (1, 2):
        job = work.next()
        assert job.attempt == attempt
        if failure == "handler":
            job.answer(calls=EFFECT, fail="the printer is on fire")
        else:
            job.answer(calls=[*EFFECT, {"op": "take", "key": "stock", "amount": "1"}])
    until(lambda: api.queue_peek("dead").status == 200, "the job is a dead letter", PATIENCE, 0.02)
    work.stop()
    assert proxy.seen(has("/queue/nack"))[0].json["delay"] > 0
    assert reading.counter(api, "effects") == 0
    assert ("the printer is on fire" if failure == "handler" else "below 0") in driver.log()


def test_a_function_chooses_the_delay_after_a_failure(db, api, proxy):
    jobs = fill(db, ["x"], lease=600)
    jobs.open("queue.pop")("job.nack")
    jobs.start("queue.work", concurrency=1, retry_delay=300).next().answer(fail="not yet")
    until(lambda: reading.items(api, "jobs") == (0, 0, 1), "the job is delayed", PATIENCE, 0.02)
    assert proxy.seen(has("/queue/nack"))[-1].json["delay"] == 600


def test_a_dead_letter_and_the_log_lead_to_the_line_that_failed(db, api, driver):
    jobs = db.open("queue", name="invoices", lease=600, max_attempts=1, dead="dead")
    job = jobs("queue.push", value="x")
    text = "the printer is on fir" + "é" * 300  # only a part of the stack fits after it
    work = jobs.start("queue.work", concurrency=1)
    work.next().answer(crash=text)
    until(lambda: api.queue_peek("dead").status == 200, "the job is a dead letter", PATIENCE, 0.02)
    work.stop()
    (letter,) = api.get_path("/queue/items", key="dead").data
    first, _, stack = letter["error"].partition("\n")
    assert text in first
    assert "crash" in stack
    assert any("invoices" in line and job in line for line in driver.log().splitlines())


@pytest.mark.extra
@pytest.mark.slow
def test_a_lease_is_renewed_also_after_a_wait_that_was_longer(db, api, proxy):
    work = db.open("queue", name="jobs", lease=LEASE).start("queue.work", concurrency=1)
    proxy.wait_for(has("/queue/pop"))
    expect(api.push("jobs", "x", delay=LEASE + 0.5), 200)
    job = work.next()
    expect(api.pop("jobs", wait=LEASE + 1), 404, "QUEUE_EMPTY")
    assert not job.lost.is_set()
    job.answer(calls=EFFECT)
    wait_empty(api)
    assert (job.attempt, reading.counter(api, "effects")) == (1, 1)


@pytest.mark.slow
@pytest.mark.timing
def test_a_job_learns_without_any_answer_that_its_lease_is_lost(db, api, proxy):
    work = fill(db, ["x"], lease=LEASE).start("queue.work", concurrency=1)
    job = work.next()
    proxy.freeze()
    rival = expect(api.pop("jobs", wait=30, lease=600), 200).json
    taken = time.monotonic()
    assert job.lost.wait(PATIENCE)
    timing.expect_below(time.monotonic() - taken, 0.5, "seconds by which the signal is late")

    proxy.heal()
    job.answer(calls=EFFECT)
    expect(api.push("jobs", "next"), 200)
    assert work.next().value == "next"
    assert reading.counter(api, "effects") == 0
    expect(api.ack("jobs", rival["id"]), 200)


def test_a_worker_outlasts_an_outage_and_the_deletion_of_its_queue(connect, api, proxy):
    db = connect(timeout=4)
    work = db.open("queue", name="jobs", lease=LEASE).start("queue.work", concurrency=2)
    proxy.wait_for(has("/queue/pop"))
    proxy.cut()
    expect(api.queue_delete("jobs"), 200)
    for _ in range(2):
        db.fails("get", "Unavailable", key="k")
    proxy.heal()
    until(lambda: api.push("jobs", "x").status == 200, "the queue is back", PATIENCE, 0.05)
    assert work.next().value == "x"


def test_a_job_that_is_done_during_an_outage_does_not_run_again(connect, db, api, proxy):
    fill(db, ["a"], lease=600)
    work = connect(timeout=5).open("queue", name="jobs").start("queue.work", concurrency=1)
    job = work.next()
    proxy.always(has("/queue/ack"), reply(refusal(503, "NO_LEADER")))
    job.answer(calls=EFFECT)
    first = proxy.wait_for(has("/queue/ack"))
    proxy.wait_for(lambda request: request.has("/queue/ack") and request.key != first.key)
    assert not proxy.seen(has("/queue/nack"))
    proxy.heal()
    wait_empty(api)
    assert reading.counter(api, "effects") == 1
    assert not work.rest()


def test_a_worker_whose_token_is_refused_ends(connect):
    jobs = connect(token="insi_unknown").open("queue", name="jobs")
    jobs.fails("queue.work", "AuthenticationFailed", concurrency=2)


@pytest.mark.parametrize("how", ["stop", "close"])
def test_a_worker_that_ends_finishes_its_jobs_and_gives_back_the_rest(db, api, proxy, how):
    work = fill(db, map(str, range(10)), lease=LEASE).start("queue.work", concurrency=2)
    running = work.take(2)
    ending = work.start("stop") if how == "stop" else db.start("close")
    proxy.wait_for(has("/queue/extend"), len(proxy.seen(has("/queue/extend"))) + 3)
    assert not work.ended.is_set()
    for job in running:
        assert not job.lost.is_set()
        job.answer(calls=EFFECT)
    work.result()
    ending.result()

    assert not work.rest()
    assert reading.counter(api, "effects") == 2
    rest = expect(api.pop("jobs", count=10), 200).json["items"]
    assert [item["attempt"] for item in rest] == [1] * 8


@pytest.mark.timing
@pytest.mark.gate
def test_a_worker_that_stops_gives_back_a_job_that_was_on_its_way(db, api, proxy):
    jobs = fill(db, ["x"], lease=600)
    stopping = threading.Event()

    async def answer_after_stop(connection, request):
        answer = await connection.forward(request)
        await asyncio.to_thread(stopping.wait, PATIENCE)
        await asyncio.sleep(0.2)
        await connection.respond(request, answer)

    proxy.on(has("/queue/pop"), answer_after_stop)
    work = jobs.start("queue.work", handler=lambda job: job.answer(calls=EFFECT), concurrency=1)
    until(lambda: reading.items(api, "jobs") == (0, 1, 0), "the job is leased", PATIENCE)
    work.start("stop")
    stopping.set()
    work.result()
    # A busy machine may deliver the answer before the stop, or after the worker has ended.
    timing.expect_below(reading.counter(api, "effects"), 1, "jobs begun after the stop")
    ready, leased, _ = reading.items(api, "jobs")
    timing.expect_below(leased, 1, "jobs that a stopped worker has kept")
    if ready:
        assert api.pop("jobs").json["attempt"] == 1


@pytest.mark.timing
@pytest.mark.gate
def test_an_idle_worker_stops_at_once_and_takes_nothing_afterwards(db, api, proxy):
    work = db.open("queue", name="jobs", lease=600).start("queue.work", concurrency=2)
    proxy.wait_for(has("/queue/pop"))
    begun = time.monotonic()
    work.stop()
    timing.expect_below(time.monotonic() - begun, 2, "seconds to stop")
    until(lambda: not proxy.under_way, "its pops have ended")
    expect(api.push("jobs", "x", delay=0.5), 200)
    assert expect(api.pop("jobs", wait=10), 200).json["attempt"] == 1

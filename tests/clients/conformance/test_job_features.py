"""Priorities, unique jobs, results, timeouts and consumer groups, also across languages."""

import asyncio
import threading

import pytest

from fake_server import refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import drop_answer, has, is_stream, relay, reply
from .test_jobs import EFFECT, wait_empty


def queue_of(db, **settings):
    return db.open("queue", **{"name": "jobs", "lease": 600} | settings)


def pairs(everyone):
    """Each library meets the next one."""
    return zip(everyone, everyone[1:] + everyone[:1], strict=True)


def test_a_higher_priority_comes_first_and_a_name_is_queued_once(db):
    jobs = queue_of(db)
    jobs("queue.push", value="low", priority=-9)
    jobs("queue.push", value="plain", priority=0)
    named = jobs("queue.push", value="named", unique="é", delay=600)
    again = {"op": "push", "queue": jobs, "value": "other", "unique": "é", "priority": 9}
    assert db("tx", calls=[again])["ids"] == [named]
    listed = [(item["value"], item.get("priority") or 0) for item in jobs("queue.items")]
    assert listed == [("named", 9), ("plain", 0), ("low", -9)]
    assert jobs("queue.pop")["priority"] == 9
    assert jobs("queue.push", value="named", unique="é") != named


def test_a_postponed_job_keeps_its_attempt_and_can_be_made_ready(db, api):
    jobs = queue_of(db, max_attempts=1, dead="dead")
    job = jobs("queue.push", value="x")
    by_hand = jobs.open("queue.pop")
    by_hand("job.postpone", delay=600)
    by_hand.fails("job.ack", "LeaseLost")  # the cluster would still take it
    db.fails("tx", "LeaseLost", calls=[{"op": "ack", "job": by_hand}])
    work = jobs.start("queue.work", concurrency=1)
    for _ in range(2):
        until(lambda: reading.items(api, "jobs") == (0, 0, 1), "the job is delayed", PATIENCE, 0.02)
        assert jobs("queue.now", ids=[job]) == 1
        attempt = work.next()
        assert attempt.attempt == 1
        attempt.answer(calls=EFFECT, postpone=600)
    work.stop()
    assert (reading.items(api, "jobs"), reading.counter(api, "effects")) == ((0, 0, 1), 0)


def test_a_transaction_makes_a_delayed_job_ready(db, api):
    jobs = queue_of(db)
    ids = [jobs("queue.push", value=value, delay=600) for value in "ab"]
    db("tx", calls=[{"op": "now", "queue": jobs, "ids": ids[1:]}])
    assert reading.items(api, "jobs") == (1, 0, 1)


def test_a_job_fails_for_good_and_whoever_waits_learns_why(db, api, proxy):
    jobs = queue_of(db, dead="dead", results=600)
    job = jobs("queue.push", value="x")
    attempt = jobs.start("queue.work", concurrency=1).next()
    waiting = db.open("queue", name="jobs").start("queue.result", id=job, wait=600)
    proxy.wait_for(has("/queue/items"))
    attempt.answer(calls=EFFECT, dead="no such user")
    assert "no such user" in waiting.error("JobFailed").job_error
    assert not proxy.seen(has("/queue/ack"))
    assert (reading.items(api, "dead"), reading.counter(api, "effects")) == ((1, 0, 0), 0)


def test_a_fail_that_is_refused_fails_only_the_attempt(db, api, proxy):
    proxy.always(lambda request: b'"dead":true' in request.body, reply(refusal(409, "CONFLICT")))
    jobs = queue_of(db)
    jobs("queue.push", value="x")
    by_hand = jobs.open("queue.pop")
    by_hand.fails("job.fail", "Conflict", error="no such user")
    by_hand.fails("job.ack", "LeaseLost")
    by_hand("job.nack")
    jobs.start("queue.work", concurrency=1, retry_delay=300).next().answer(calls=EFFECT, dead="no")
    until(lambda: reading.items(api, "jobs") == (0, 0, 1), "the job is delayed", PATIENCE, 0.02)
    assert reading.counter(api, "effects") == 0


def test_results_cross_languages(everyone, api, proxy):
    for producer, consumer in pairs(everyone):
        asking, doing = queue_of(producer), queue_of(consumer, results=600)
        work = doing.start("queue.work", concurrency=1)
        proxy.on(has("/queue/ack"), drop_answer)
        for result in ({"value": "é"}, {"value": b"\xff"}, {}):
            job = asking("queue.push", value="x")
            attempt = work.next()
            assert asking("queue.result", id=job) is None
            waiting = asking.start("queue.result", id=job, wait=600)
            attempt.answer(calls=EFFECT, **result)
            assert waiting.result() == (result or {"value": ""})
        work.stop()
        stored = expect(api.get_path("/cache/get", key=f"jobs/result/{job}"), 200).json
        assert 300 < stored["ttl"] <= 600 and not stored.get("evict")
    assert reading.counter(api, "effects") == 3 * len(everyone)


def test_a_wait_for_a_result_polls_without_spinning(db, proxy):
    def is_poll(request):
        return request.has("/cache/get") and "wait=" in request.target

    jobs = queue_of(db, results=600)
    proxy.on(is_poll, reply(refusal(404, "NOT_FOUND")))  # as from a node that stops
    waiting = jobs.start("queue.result", id=jobs("queue.push", value="x"), wait=600)
    proxy.wait_for(is_poll, 2)
    jobs.open("queue.pop")("job.ack", result="done")
    assert waiting.result() == {"value": "done"}
    first, second, *_ = proxy.seen(is_poll)
    assert second.at - first.at > 0.5 and not proxy.seen(is_stream)


def test_a_job_is_open_or_done_or_unknown(db, proxy):
    jobs, forgetful = queue_of(db, results=600), queue_of(db)
    kept, forgotten = jobs("queue.push", value="a"), jobs("queue.push", value="b")
    assert jobs("queue.result", id=kept, wait=0.1) is None

    # The ack overtakes the look into the queue, which then finds nothing.
    job, acked = jobs.open("queue.pop"), threading.Event()

    async def after_the_ack(connection, request):
        await asyncio.to_thread(acked.wait, PATIENCE)
        await relay(connection, request)

    looks = len(proxy.seen(has("/queue/items")))
    proxy.on(has("/queue/items"), after_the_ack)
    asking = jobs.start("queue.result", id=kept)
    proxy.wait_for(has("/queue/items"), looks + 1)
    job("job.ack", result="done")
    acked.set()
    assert asking.result() == {"value": "done"}

    forgetful.open("queue.pop")("job.ack")
    jobs.fails("queue.result", "NotFound", id=forgotten, wait=600)


def test_a_job_commits_although_its_result_is_refused(db, api, driver):
    jobs = queue_of(db, results=10**8)  # above cache.maxTTL
    job = jobs("queue.push", value="x")
    work = jobs.start("queue.work", concurrency=1)
    work.next().answer(calls=EFFECT, value="done")
    wait_empty(api)
    work.stop()
    assert reading.counter(api, "effects") == 1
    jobs.fails("queue.result", "NotFound", id=job)
    assert "result" in driver.log()


@pytest.mark.expiry
def test_a_job_that_times_out_is_done_by_another_worker(everyone, api):
    for slow, other in pairs(everyone):
        jobs = queue_of(slow, results=600)
        job = jobs("queue.push", value="x")
        work = jobs.start("queue.work", concurrency=1, timeout=0.2, retry_delay=0.001)
        late = work.next()
        assert late.lost.wait(PATIENCE)
        until(lambda: reading.items(api, "jobs") == (1, 0, 0), "the job is back", PATIENCE, 0.02)
        (item,) = jobs("queue.items")
        assert "time" in item["error"] and item["attempts"] == 1  # the handler keeps its place
        work.start("stop").result()
        late.answer(calls=EFFECT, value="late")
        work.result()

        work = queue_of(other, results=600).start("queue.work", concurrency=1, timeout=600)
        work.next().answer(value="in time")
        assert jobs("queue.result", id=job, wait=600) == {"value": "in time"}
        work.stop()
    assert reading.counter(api, "effects") == 0


@pytest.mark.parametrize("concurrency, half", [(2, 1), (3, 2), (4, 2)])
@pytest.mark.expiry
def test_a_job_that_hangs_runs_again_until_it_has_half_of_the_handlers(db, api, concurrency, half):
    jobs = queue_of(db, max_attempts=4, dead="dead")
    jobs("queue.push", value="hangs")
    work = jobs.start("queue.work", concurrency=concurrency, timeout=0.2, retry_delay=0)
    assert [job.attempt for job in work.take(half)] == [1, 2][:half]
    until(lambda: reading.items(api, "dead") == (1, 0, 0), "the job is dead", PATIENCE, 0.02)
    dead = db.open("queue", name="dead")
    (letter,) = dead("queue.items")
    assert letter["attempts"] == 4 and "still runs" in letter["error"]

    assert dead("queue.retry") == 1  # its attempts start again
    jobs("queue.push", value="good")
    assert work.next().value == "good"


@pytest.mark.expiry
def test_a_worker_reports_that_all_handlers_are_overdue_and_recovers(db, driver):
    jobs = queue_of(db)
    jobs("queue.push", value="x")
    work = jobs.start("queue.work", concurrency=1, timeout=0.2, retry_delay=0)
    late = work.next()
    until(lambda: "all handlers are overdue" in driver.log(), "it is logged", PATIENCE, 0.02)
    late.answer()
    assert work.next().attempt == 2


def test_a_handler_sees_that_its_worker_is_stopping(db, api):
    jobs = queue_of(db)
    jobs("queue.push", value="x")
    work = jobs.start("queue.work", concurrency=1)
    job = work.next()
    assert not job.stopping.is_set()
    work.start("stop")
    assert job.stopping.wait(PATIENCE) and not job.lost.is_set()
    job.answer(calls=EFFECT)
    work.result()
    assert reading.counter(api, "effects") == 1


def test_each_group_gets_the_events_of_all_languages_while_it_is_away(everyone, proxy):
    topics = ["orders.*", "stock"]
    groups = [queue_of(db, name=f"group{n}", topics=topics) for n, db in enumerate(everyone)]
    for group in groups:
        assert group("queue.pop") is None  # the first use creates it
    events = []
    for db in everyone:
        proxy.on(has("/events"), drop_answer)
        events += [
            {"topic": "orders.new", "data": {"é": [1]}},
            {"topic": "stock", "base64": "/w=="},
        ]
        db("publish", **events[-2])
        db("tx", calls=[{"op": "publish", **events[-1]}])
        db("publish", topic="stocks", data=0)
    for db, group in zip(everyone, groups, strict=True):
        assert db("queues", prefix="group")[0]["topics"] == topics
        assert group("queue.length")["ready"] == len(events)
        work = group.start("queue.work", concurrency=1, events=True)
        for event in events:
            job = work.next()
            assert job.event == event
            job.answer()
        work.stop()
    queue_of(everyone[0], name="group0", topics=[])("queue.pop")
    assert not everyone[0]("queues", prefix="group0")[0].get("topics")

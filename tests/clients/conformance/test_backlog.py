"""A worker with a backlog sends its next pop in the request of its acks."""

import threading

import pytest

from fake_server import refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import drop_answer, hold_answer, reply
from .test_jobs import EFFECT, fill, wait_empty
from .test_overlap import SHORT_LEASE, is_ack, is_pop
from .test_refusals import page


def is_shared_pop(request):
    return is_pop(request) and not request.is_alone


def is_waiting_pop(request):
    return is_pop(request) and request.json.get("wait")


def finish(work, values, **answer):
    for value in values:
        job = work.next()
        assert (job.value, job.attempt) == (value, 1)
        job.answer(**answer)


@pytest.mark.parametrize("calls", [[], EFFECT], ids=["plain", "transaction"])
def test_a_busy_worker_needs_one_request_for_a_job(db, api, proxy, calls):
    jobs = fill(db, "abc", lease=15)
    work = jobs.start("queue.work", concurrency=1)
    for done, value in enumerate("abc"):
        job = work.next()
        assert (job.value, reading.items(api, "jobs")) == (value, (2 - done, 1, 0))
        assert not calls or reading.counter(api, "effects") == done
        job.answer(calls=calls)
    proxy.wait_for(is_waiting_pop, 2)
    pairs = [pipeline.calls for pipeline in proxy.pipelines]
    assert [(is_ack(ack), pop.status) for ack, pop in pairs] == [(1, 200), (1, 200), (1, 404)]
    assert [pop.is_alone for pop in proxy.seen(is_pop)] == [True, False, False, False, True]
    assert not any("count" in pop.json for pop in proxy.seen(is_pop))
    jobs("queue.push", value="d")
    finish(work, "d")
    assert "jobs" not in db.driver.log()


def test_a_single_pop_has_no_count(db, proxy):
    assert fill(db, "ab")("queue.pop")["value"] == "a"
    assert "count" not in proxy.wait_for(is_pop).json


def test_one_pop_fills_the_places_of_all_acks_of_a_request(db, api, proxy):
    work = fill(db, "x" * 32, lease=600).start("queue.work", concurrency=8)
    for ready in 24, 16, 8:
        running = work.take(8)
        expected = (ready, 8, 0)
        until(lambda all=expected: reading.items(api, "jobs") == all, "8 are leased", PATIENCE)
        for at, job in enumerate(running):
            job.answer(calls=EFFECT if at % 4 == 0 else [])
    work.take(8)
    assert proxy.seen(is_shared_pop)
    assert all(sum(map(is_pop, pipeline.calls)) <= 1 for pipeline in proxy.pipelines)
    assert sum(pop.json.get("count", 1) for pop in proxy.seen(is_pop)) == 32


def test_a_worker_without_a_backlog_sends_only_its_ack(db, api, proxy):
    finish(fill(db, "a", lease=600).start("queue.work", concurrency=2), "a")
    wait_empty(api)
    assert not proxy.seen(is_shared_pop)


@pytest.mark.parametrize("error", [(400, "BAD_REQUEST"), (403, "FORBIDDEN"), (507, "STORAGE_FULL")])
def test_a_refusal_of_that_pop_is_not_reported(db, api, proxy, error):
    rule = proxy.always(is_shared_pop, reply(refusal(*error)))  # as a node of 1.3.0 does with 400
    finish(fill(db, "abc", lease=600).start("queue.work", concurrency=1), "abc")
    wait_empty(api)
    assert rule.used and "jobs" not in db.driver.log()


@pytest.mark.parametrize("reason", ["short lease", "push", "large ack"])
def test_a_pop_that_needs_a_request_of_its_own(db, api, proxy, reason):
    jobs = fill(db, "ab", lease=SHORT_LEASE if reason == "short lease" else 600)
    calls = {
        "push": [{"op": "push", "queue": jobs, "value": "later", "delay": 600}],
        "large ack": [{"op": "set", "key": "large", "value": "x" * 100_000}],
    }
    work = jobs.start("queue.work", concurrency=1)
    finish(work, "a", calls=calls.get(reason, []))
    assert work.next().value == "b"
    assert not proxy.seen(is_shared_pop)


@pytest.mark.parametrize("fault", [drop_answer, reply(page(403))], ids=["lost", "forbidden"])
def test_a_pipeline_that_fails_costs_no_job(db, api, proxy, fault):
    rule = proxy.on_pipeline(fault, times=3)
    jobs = fill(db, "abcd", lease=600, max_attempts=1, dead="dead")
    finish(jobs.start("queue.work", concurrency=1), "abcd", calls=EFFECT)
    wait_empty(api)
    assert rule.used and reading.counter(api, "effects") == 4


@pytest.mark.parametrize("how", ["stop", "close"])
def test_a_worker_that_ends_waits_for_that_pop_and_gives_its_job_back(db, api, proxy, how):
    work = fill(db, "abcd", lease=600, max_attempts=1).start("queue.work", concurrency=2)
    first, second = work.take(2)
    proxy.on_pipeline(hold_answer(is_over := threading.Event()))
    first.answer()
    until(lambda: reading.items(api, "jobs") == (1, 2, 0), "the next job is leased", PATIENCE)
    ending = work.start("stop") if how == "stop" else db.start("close")
    until(second.stopping.is_set, "the worker stops", PATIENCE)
    second.answer()
    until(lambda: reading.items(api, "jobs") == (1, 1, 0), "the other job is acked", PATIENCE)
    assert not work.ended.wait(1.2)  # A pop that waits is cut off after a second.
    is_over.set()
    work.result()
    ending.result()
    assert len(proxy.seen(is_shared_pop)) == 1 and not work.rest()
    assert [expect(api.pop("jobs"), 200).json["attempt"] for _ in "cd"] == [1, 1]


def test_the_next_job_is_the_most_urgent_one(db):
    jobs = fill(db, "abc", lease=600)
    work = jobs.start("queue.work", concurrency=1)
    first = work.next()
    jobs("queue.push", value="u", priority=5)
    first.answer()
    finish(work, "ubc")


def test_a_busy_worker_does_not_overtake_one_that_waits(connect, db, api):
    busy = fill(db, "ab", lease=600, max_leased=1).start("queue.work", concurrency=1)
    first = busy.next()
    other = connect().open("queue", name="jobs").start("queue.work", concurrency=1)
    until(lambda: api.queue_length("jobs").json["waiting"] == 1, "the other waits", PATIENCE)
    first.answer()
    finish(other, "b")

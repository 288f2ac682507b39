"""Consumers work a backlog off, although it has filled the cache or a quota."""

from fake_server import refusal
from harness import quotas

from . import reading
from .proxy import has, reply
from .test_job_features import queue_of
from .test_jobs import EFFECT, LEASE, wait_empty

FULL = reply(refusal(507, "STORAGE_FULL", "the cache is full"))


def test_a_refused_commit_keeps_its_lease_and_its_result(everyone, api, three, proxy):
    quotas.limit(three.nodes[0], api, value_bytes=100)
    calls, runs = [{"op": "append", "key": "log", "value": "x" * 200}], []
    for db in everyone:
        jobs = queue_of(db, name=db.driver.name, lease=LEASE, results=600)
        job, work = jobs("queue.push", value="x"), jobs.start("queue.work", concurrency=2)
        work.next().answer(calls=calls, value="done")
        runs.append((jobs, job, work))
    proxy.wait_for(has("/queue/extend"), 4 * len(everyone))  # more than a lease has passed
    quotas.limit(three.nodes[0], api, value_bytes=10_000)
    for jobs, job, work in runs:
        assert jobs("queue.result", id=job, wait=600) == {"value": "done"}
        assert not work.rest() and work.driver.log().count("retrying the commit") == 1
    assert reading.values(api) == {"log": "x" * 200 * len(everyone)}


def test_the_ack_of_a_handler_is_retried_too(db, api, proxy):
    jobs = queue_of(db)
    jobs("queue.push", value="x")
    proxy.on(has("/queue/ack"), FULL, times=2)
    jobs.start("queue.work", concurrency=1).next().answer(calls=EFFECT, ack=True)
    wait_empty(api)
    assert reading.counter(api, "effects") == 1


def test_a_stop_fails_the_attempt_whose_commit_is_refused(db, proxy):
    jobs = queue_of(db)
    job = jobs("queue.push", value="x")
    proxy.always(has("/queue/ack"), FULL)
    work = jobs.start("queue.work", concurrency=1, retry_delay=600)
    work.next().answer(calls=EFFECT)
    proxy.wait_for(has("/queue/ack"), 2)
    work.stop()
    item = jobs("queue.item", id=job)
    assert (item["state"], item["attempts"]) == ("delayed", 1) and "is full" in item["error"]


def test_a_job_that_was_popped_by_hand_gets_the_refusal_at_once(db, proxy):
    jobs = queue_of(db)
    jobs("queue.push", value="x")
    proxy.on(has("/queue/ack"), FULL)
    db.fails("tx", "StorageFull", calls=[{"op": "ack", "job": jobs.open("queue.pop")}, *EFFECT])

"""Consumers work a backlog off, although it has filled the cache or a quota."""

import collections
import contextlib

import pytest

from fake_server import refusal
from harness import quotas
from harness.client import expect
from harness.wait import until

from . import reading
from .conftest import run_three
from .driver import PATIENCE, Failed
from .proxy import has, reply
from .test_job_features import queue_of
from .test_jobs import EFFECT, LEASE, wait_empty
from .test_schedules import wait_logged

FULL = reply(refusal(507, "STORAGE_FULL", "the cache is full"))


def fill(api, queue, size):
    """Pushes numbered jobs until not even an empty one fits. Returns the accepted values."""
    expect(api.queue_new(queue), 200)
    accepted = []
    for width in (size, size // 10, 0):
        while True:
            value = str(len(accepted)).ljust(width)
            if (answer := api.post("/queue/push", {"key": queue, "value": value})).status != 200:
                break
            accepted.append(value)
        expect(answer, 507)
    return accepted


def write_follow_ups(db):
    """Makes each call that has the option. `group` gets two jobs, and two new queues one each."""
    push, event = {"value": "x", "follow_up": True}, {"topic": "t", "data": 1, "follow_up": True}
    queue_of(db, name="group", topics=["t"])("queue.create", follow_up=True)
    db("publish", **event)
    db.open("queue", name="alone")("queue.push", **push)
    target = db.open("queue", name="together")
    db("tx", calls=[{"op": "push", "queue": target, **push}, {"op": "publish", **event}])


def test_follow_ups_pass_where_a_producer_is_refused(db, api, three):
    quotas.limit(three.nodes[0], api, queue_bytes=40_000)
    fill(api, "jobs", 2000)
    queue_of(db, name="a-queue-that-is-new", dead="dead").fails("queue.create", "QuotaExceeded")
    write_follow_ups(db)
    assert [reading.items(api, name)[0] for name in ("group", "alone", "together")] == [2, 1, 1]
    assert queue_of(db, name="of-a-consumer", dead="dead")("queue.pop") is None
    db.open("queue", name="alone").fails("queue.push", "QuotaExceeded", value="x")
    db.fails("publish", "QuotaExceeded", topic="t", data=1)


def drain(db, api, small, growth):
    """Each job makes three more in its own queue, which pass on to a queue that is missing."""
    accepted = [value.strip() for value in fill(api, "jobs", 2000)]
    backlog, runs = len(accepted), collections.Counter()
    jobs = queue_of(db, max_attempts=1, dead="dead")
    mails = db.open("queue", name="mails")

    def split(job):
        name = job.value.strip()
        runs[name] += 1
        if "." in name:
            pushes = [(mails, job.value)]
        else:
            pushes = [(jobs, f"{name}.{n}".ljust(len(job.value) * growth // 3)) for n in range(3)]
        job.answer(calls=[{"op": "push", "queue": to, "value": value} for to, value in pushes])

    def finish(job):
        job.answer(calls=[{"op": "append", "key": "done", "value": job.value.strip() + " "}])

    def produce_until(is_reached):
        def step():
            expect(small.cache_set("page", "x" * 100), 200)
            expect(small.post("/queue/push", {"key": "own", "value": "x" * 100}), 200)
            expect(small.post("/queue/pop", {"key": "own"}), 200)
            try:
                jobs("queue.push", value=str(len(accepted)).ljust(2000))
                accepted.append(str(len(accepted)))
            except Failed as error:
                assert error.is_a("StorageFull", "QuotaExceeded")
            return is_reached()

        until(step, "the consumers advance", 2 * PATIENCE, 0.01)

    expect(small.queue_new("own"), 200)
    splitting = jobs.start("queue.work", handler=split, concurrency=16)
    produce_until(lambda: api.queue_length("mails").status == 200)
    finishing = mails.start("queue.work", handler=finish, concurrency=16)
    produce_until(lambda: len(runs) >= 4 * backlog and len(accepted) > backlog)
    wait_empty(api)
    until(lambda: reading.items(api, "mails") == (0, 0, 0), "all is passed on", PATIENCE, 0.02)
    splitting.stop()
    finishing.stop()

    children = [f"{name}.{n}" for name in accepted for n in range(3)]
    assert sorted(reading.values(api)["done"].split()) == sorted(children)
    assert runs == dict.fromkeys(accepted + children, 1)
    assert reading.items(api, "dead") == (0, 0, 0)


@pytest.fixture(scope="module")
def tight():
    """Three nodes with a small cache."""
    yield from run_three("conformance-full", cache={"maxBytes": "128KiB"})


@pytest.mark.xdist_group("tight")  # so that one cluster is enough
def test_a_full_cache_drains_while_producers_push(driver, tight, make_proxy, servers):
    token = tight.create_key(driver.name)
    api = servers.enter_context(contextlib.closing(tight.nodes[0].client(token)))
    small = servers.enter_context(contextlib.closing(tight.tenant("small", node=1)))
    drain(driver.connect(endpoints=make_proxy(tight).urls, token=token), api, small, growth=3)


@pytest.mark.extra
def test_a_full_quota_drains_while_producers_push(db, api, three):
    """A quota allows only an eighth more, so the three new jobs share the bytes of the first."""
    quotas.limit(three.nodes[0], api, queue_bytes=100_000)
    with contextlib.closing(three.tenant("small", node=1)) as small:
        drain(db, api, small, growth=1)


def test_a_refused_commit_keeps_its_lease_and_its_result(everyone, api, three, proxy):
    quotas.limit(three.nodes[0], api, value_bytes=100)
    calls, runs = [{"op": "append", "key": "log", "value": "x" * 200}], []
    for db in everyone:
        jobs = queue_of(db, name=db.driver.name, lease=LEASE, results=600)
        job, work = jobs("queue.push", value="x"), jobs.start("queue.work", concurrency=2)
        work.next().answer(calls=calls, value="done")
        wait_logged(db.driver, "retrying the commit")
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

"""A worker pops its next job while the ack of the last one is in flight."""

import asyncio
import threading

import pytest

from fake_server import refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE, also_green
from .proxy import delay, has, hold, relay, reply
from .test_full import FULL
from .test_jobs import EFFECT, fill, wait_empty

SHORT_LEASE = 14  # With this one, a pop never shares the request of an ack.

is_pop, is_ack = has("/queue/pop"), has("/queue/ack")


def is_served_pop(request):
    return is_pop(request) and request.status == 200


def is_given_back(request):
    return request.has("/queue/nack") and "counts" in request.json and request.status == 200


async def after_second_pop(connection, request):
    await asyncio.to_thread(connection.proxy.wait_for, is_served_pop, 2)
    await relay(connection, request)


@also_green
@pytest.mark.parametrize("source", ["queue", "group"])
def test_the_next_job_is_popped_during_the_ack_and_starts_after_it(db, api, proxy, source):
    if source == "queue":
        jobs = fill(db, "abc", lease=SHORT_LEASE)
    else:
        jobs = db.open("queue", name="jobs", topics=["t"], lease=SHORT_LEASE)
        jobs("queue.create")
        db("tx", calls=[{"op": "publish", "topic": "t", "data": value} for value in "abc"])
    proxy.on(is_ack, after_second_pop)
    proxy.on(is_ack, delay(request_by=0.2))
    work = jobs.start("queue.work", concurrency=1, events=source == "group")
    for done, value in enumerate("abc"):
        job = work.next()
        assert reading.counter(api, "effects") == done
        assert reading.items(api, "jobs") == (2 - done, 1, 0)
        assert (job.event["data"] if job.event else job.value, job.attempt) == (value, 1)
        job.answer(calls=EFFECT)
    wait_empty(api)


@also_green
@pytest.mark.parametrize("fault", ["slow", "no leader", "full"])
def test_a_job_does_not_wait_for_an_ack_that_takes_long(db, api, proxy, fault):
    is_over = threading.Event()
    actions = {"slow": hold(is_over), "no leader": reply(refusal(503, "NO_LEADER")), "full": FULL}
    proxy.always(lambda sent: is_ack(sent) and not is_over.is_set(), actions[fault])
    lease = SHORT_LEASE if fault == "slow" else 600
    jobs = fill(db, "abc", lease=lease, max_attempts=1, dead="dead")
    work = jobs.start("queue.work", concurrency=1)
    work.next().answer(calls=EFFECT)
    proxy.wait_for(is_given_back)
    rival = expect(api.pop("jobs"), 200).json
    assert (rival["value"], rival["attempt"]) == ("b", 1)
    assert len(proxy.seen(is_served_pop)) == 2 and not work.rest()
    is_over.set()
    assert work.next().value == "c"
    assert reading.counter(api, "effects") == 1


@pytest.mark.parametrize(("lease", "expected"), [(SHORT_LEASE, "c"), (600, "cd")])
def test_a_waiting_job_starts_after_any_ack(db, api, proxy, lease, expected):
    """With a long lease, "c" may be in the response to the ack that is stuck."""
    is_over = threading.Event()
    work = fill(db, "ab" + expected, lease=lease).start("queue.work", concurrency=2)
    stuck, other = work.take(2)
    proxy.on(is_ack, hold(is_over))
    stuck.answer(calls=EFFECT)
    proxy.wait_for(is_ack)
    other.answer()
    assert work.next().value in expected
    assert reading.counter(api, "effects") == 0
    is_over.set()


@pytest.mark.parametrize(
    ("failure", "lease"), [("handler", 600), ("transaction", SHORT_LEASE), ("transaction", 600)]
)
def test_a_job_that_is_retried_at_once_stays_first(db, proxy, failure, lease):
    async def after_the_ack(connection, request):
        answer = await connection.forward(request)
        await asyncio.to_thread(
            proxy.wait_for, lambda sent: sent.has("/queue/nack") and sent.status
        )
        await asyncio.sleep(0.1)
        await connection.respond(request, answer)

    work = fill(db, "ab", lease=lease).start("queue.work", concurrency=1, retry_delay=0)
    job = work.next()
    proxy.on(lambda sent: is_pop(sent) and sent.is_alone, after_the_ack)
    if failure == "handler":
        job.answer(fail="not yet")
    else:
        job.answer(calls=[{"op": "take", "key": "stock", "amount": "1"}])
    for expected in (("a", 2), ("b", 1)):
        job = work.next()
        assert (job.value, job.attempt) == expected
        job.answer()


@pytest.mark.parametrize("change", ["push", "remove", "move", "call"])
def test_no_pop_overtakes_a_transaction_that_changes_the_queue(db, proxy, change):
    jobs = db.open("queue", name="jobs")
    ids = [jobs("queue.push", value=value) for value in "abc"]
    other = db.open("queue", name="other")
    urgent = other("queue.push", value="c", priority=1)
    arguments = {
        "push": {"queue": jobs, "value": "c", "priority": 1},
        "remove": {"queue": jobs, "ids": [ids[1]]},
        "move": {"queue": other, "to": "jobs", "ids": [urgent]},
        "call": {"path": "/queue/remove", "body": {"key": "jobs", "jobs": [ids[1]]}},
    }
    proxy.on(is_ack, delay(request_by=0.2))
    work = jobs.start("queue.work", concurrency=1)
    work.next().answer(calls=[{"op": change, **arguments[change]}])
    assert work.next().value == "c"


@pytest.mark.parametrize("how", ["stop", "close"])
def test_a_worker_that_ends_gives_back_the_job_that_waits(db, api, proxy, how):
    work = fill(db, "abc", lease=SHORT_LEASE).start("queue.work", concurrency=2)
    first, second = work.take(2)
    pops = len(proxy.seen(is_served_pop))
    proxy.always(is_ack, hold(second.stopping))
    first.answer(calls=EFFECT)
    proxy.wait_for(is_served_pop, pops + 1)
    ending = work.start("stop") if how == "stop" else db.start("close")
    until(second.stopping.is_set, "the worker stops", PATIENCE)
    second.answer(calls=EFFECT)
    work.result()
    ending.result()
    assert not work.rest() and reading.counter(api, "effects") == 2
    assert expect(api.pop("jobs"), 200).json["attempt"] == 1

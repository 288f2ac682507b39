"""What the child of a fork leaves to its parent. Only Python's blocking client can fork."""

import os
import signal

import pytest

from harness.client import expect
from harness.wait import until

from . import reading
from .driver import FORKING, PATIENCE
from .proxy import has
from .test_jobs import EFFECT, LEASE, wait_empty

pytestmark = pytest.mark.parametrize("name", FORKING)


@pytest.fixture
def driver(get_driver, name):
    return get_driver(name, is_own=True)


@pytest.fixture
def fork(db, api):
    """Makes a child that has used the inherited client, and lives until the end of the test."""
    children = []

    def fork():
        children.append(db("fork", key="children", stays=True))
        until(lambda: reading.counter(api, "children"), "the child has written", PATIENCE)

    yield fork
    for child in children:
        os.kill(child, signal.SIGKILL)


def test_locks_registrations_and_workers_end_with_the_parent(db, driver, api, proxy, fork):
    jobs = db.open("queue", name="jobs", lease=LEASE)
    jobs("queue.push", value="x")
    jobs.start("queue.work", concurrency=2).next()
    db("lock", key="leader", ttl=LEASE)
    db("register", key="up", value="x", ttl=LEASE)
    fork()
    driver.process.kill()
    driver.process.wait()

    until(lambda: not api.get_path("/lock/list?prefix=").json["data"], "the lock ends", PATIENCE)
    until(lambda: api.cache_get("up").status == 404, "the registration ends", PATIENCE)
    until(lambda: api.queue_peek("jobs").status == 200, "the job returns", PATIENCE)
    assert not proxy.under_way
    assert not proxy.seen(has("/queue/nack"))


def test_the_parent_gets_all_responses_to_its_requests(db, api, proxy, fork):
    work = db.open("queue", name="jobs", lease=600).start("queue.work")
    proxy.wait_for(has("/queue/pop"))
    mirror = db.open("mirror", prefix="")
    fork()
    for value in "abcde":
        expect(api.post("/queue/push", {"key": "jobs", "value": value}), 200)
        expect(api.set(value, "1"), 200)
        work.next().answer(calls=EFFECT)
    wait_empty(api)
    assert reading.counter(api, "effects") == 5
    until(lambda: len(mirror("mirror.read")) == 5, "the mirror has all changes", PATIENCE)
    assert len(proxy.seen(has("/watch"))) == 1

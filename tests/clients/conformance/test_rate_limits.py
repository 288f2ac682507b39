"""A queue's `rate_limit` and `pause_for`. The server's own tests have the rules."""

import re

import pytest

from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE, also_green
from .test_jobs import fill

LIMIT = {"rate_limit": 2, "rate_per": 600}


def names(argument, error):
    """Whether the error has the argument's name, as any of the languages writes it."""
    return re.search(argument.replace("_", "_?"), error.message, re.IGNORECASE)


def test_the_limit_is_stored_shown_and_removed(db):
    jobs = fill(db, "abcd", **LIMIT)
    assert jobs("queue.length").get("resumes_in") is None
    assert [bool(jobs("queue.pop")) for _ in range(3)] == [True, True, False]
    (listed,) = db("queues", prefix="jobs")
    assert LIMIT.items() <= listed.items()
    assert 500 < jobs("queue.length")["resumes_in"] <= listed["resumes_in"] <= 640
    assert db.open("queue", name="jobs", lease=60)("queue.pop") is None, "no option, no change"
    assert db.open("queue", name="jobs", rate_limit=0)("queue.pop")["value"] == "c"
    assert db("queues", prefix="jobs")[0].get("rate_limit") is None


@also_green
def test_the_jobs_of_a_worker_wait_in_the_queue(db, api):
    fill(db, "abcde")
    work = db.open("queue", name="jobs", **LIMIT).start("queue.work", concurrency=4)
    for ask in work.take(2):
        ask.answer()
    until(lambda: api.queue_length("jobs").json["waiting"], "its pop waits", PATIENCE, 0.02)
    until(lambda: reading.items(api, "jobs") == (3, 0, 0), "the others are ready", PATIENCE, 0.02)
    assert not work.rest()
    expect(api.queue_new("jobs", rate_limit=3, rate_per=600), 200)
    assert work.next().value == "c"


def test_a_queue_that_was_deleted_returns_with_its_limit(db, api):
    jobs = db.open("queue", name="jobs", **LIMIT)
    for use in (
        lambda: jobs("queue.push", value="x"),
        lambda: jobs("queue.push", value="x"),
        lambda: db("tx", calls=[{"op": "push", "queue": jobs, "value": "x"}]),
        lambda: jobs("queue.pop"),
    ):
        use()
        assert LIMIT.items() <= api.get_path("/queue/list", prefix="jobs").data[0].items()
        expect(api.queue_delete("jobs"), 200)


def test_a_pause_ends_by_itself_or_by_resume(db):
    db.open("queue", name="jobs").fails("queue.pause_for", "QueueNotFound", duration=1)
    jobs = fill(db, "ab")
    jobs("queue.pause_for", duration=600)
    jobs("queue.pause_for", duration=0)
    assert jobs("queue.pop") is None and 500 < jobs("queue.length")["resumes_in"] <= 600
    jobs("queue.resume")
    assert jobs("queue.pop")["value"] == "a"
    jobs("queue.pause_for", duration=0.2)
    assert jobs("queue.pop", wait=30)["value"] == "b"


@pytest.mark.parametrize(
    ("argument", "limit", "per"),
    [
        ("rate_limit", -1, 1),
        ("rate_limit", 10**9 + 1, 1),
        ("rate_per", 1, None),
        ("rate_per", 1, 0),
        ("rate_per", 1, -1),
        ("rate_per", 1, 0.0001),
        ("rate_per", 1, 32 * 86400),
    ],
)
def test_a_wrong_limit_is_named_and_creates_nothing(db, api, argument, limit, per):
    jobs = db.start("queue", name="jobs", rate_limit=limit, rate_per=per)
    assert jobs.ended.wait(PATIENCE)
    assert names(argument, jobs.error() if "error" in jobs.reply else jobs.fails("queue.pop"))
    expect(api.queue_length("jobs"), 404)


def test_a_wrong_pause_is_named(db):
    for duration in -1, 32 * 86400:
        assert names("pause_for", fill(db, "a").fails("queue.pause_for", duration=duration))

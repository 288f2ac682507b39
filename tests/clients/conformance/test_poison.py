"""A job that kills its consumer must not take others along to the dead letters."""

import pytest

from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import has, swallow
from .test_jobs import LEASE, fill, wait_empty

LAST = 4  # attempt


def queue_with(db, values: str, lease: int = 600):
    fill(db, values, max_attempts=LAST, dead="dead")
    return db.open("queue", name="jobs", lease=lease)  # only the cluster knows max_attempts


def crash(api, times: int, count: int = 100) -> None:
    """Lets the leases of the first ready jobs end, as if their consumer had died."""
    before = reading.items(api, "jobs")
    for _ in range(times):
        expect(api.pop("jobs", count=count, lease=0.1), 200)
        until(lambda: reading.items(api, "jobs") == before, "the leases end", PATIENCE, 0.02)


def test_jobs_that_have_died_together_have_their_last_attempts_apart(db, api):
    jobs = queue_with(db, "abc")
    crash(api, LAST - 1)
    work = jobs.start("queue.work", concurrency=8)
    for left in (2, 1, 0):
        job = work.next()
        assert (job.attempt, reading.items(api, "jobs")) == (LAST, (left, 1, 0))
        job.answer()
    wait_empty(api)
    assert reading.items(api, "dead") == (0, 0, 0)


def test_a_last_attempt_does_not_run_beside_jobs_that_are_one_attempt_behind(db, api):
    jobs = queue_with(db, "abc")
    crash(api, LAST - 2)
    crash(api, 1, count=1)
    work = jobs.start("queue.work", concurrency=8)
    job = work.next()
    assert (job.attempt, reading.items(api, "jobs")) == (LAST, (2, 1, 0))
    job.answer()
    assert [job.attempt for job in work.take(2)] == [LAST - 1] * 2


def test_a_last_attempt_waits_for_such_a_job_that_has_begun_before(db, api, proxy):
    jobs = queue_with(db, "ab")
    crash(api, LAST - 2)
    held = expect(api.pop("jobs", lease=600), 200).json
    work = jobs.start("queue.work", concurrency=8)
    behind = work.next()
    expect(api.extend("jobs", held["id"], 0.1), 200)
    proxy.wait_for(lambda request: request.has("/queue/nack") and request.status)
    assert reading.items(api, "jobs") == (1, 1, 0) and not work.rest()
    behind.answer()
    assert work.next().attempt == LAST


@pytest.mark.parametrize("attempts", [2, LAST])
def test_recovery_from_one_crash_is_parallel(db, api, attempts):
    jobs = fill(db, "abc", lease=600, max_attempts=attempts, dead="dead")
    crash(api, 1)
    assert [job.attempt for job in jobs.start("queue.work", concurrency=3).take(3)] == [2] * 3


def test_last_attempts_after_ordinary_failures_are_parallel(db):
    work = queue_with(db, "abc").start("queue.work", concurrency=3, retry_delay=0)
    for attempt in range(1, LAST + 1):
        for job in work.take(3):
            assert job.attempt == attempt
            job.answer(fail="no paper")


def test_the_last_attempts_that_wait_are_popped_only_to_let_a_new_job_pass(db, api, proxy):
    jobs = queue_with(db, "abc")
    crash(api, LAST - 1)
    work = jobs.start("queue.work", concurrency=2)
    first = work.next()
    nacks = proxy.always(has("/queue/nack"), swallow)  # as if the job had blocked its process

    def has_looked_twice() -> bool:
        return sum("job" not in one.query for one in proxy.seen(has("/queue/items"))) >= 2

    until(lambda: nacks.used or has_looked_twice(), "it looks for new jobs", PATIENCE, 0.02)
    assert reading.items(api, "jobs") == (2, 1, 0)

    proxy.heal()
    expect(api.push("jobs", "new"), 200)
    second = work.next()
    assert second.value == "new"
    second.answer()
    first.answer()
    for _ in "bc":
        job = work.next()
        assert job.attempt == LAST
        job.answer()


@pytest.mark.slow
def test_a_last_attempt_that_outlasts_a_lease_defers_the_others_by_a_lease(db, api, proxy):
    jobs = queue_with(db, "ab", LEASE)
    crash(api, LAST - 1)
    work = jobs.start("queue.work", concurrency=8)
    work.next()
    nack = proxy.wait_for(lambda one: one.has("/queue/nack") and one.json.get("delay") == LEASE)
    assert nack.json["counts"] is False
    expect(api.push("jobs", "new"), 200)
    assert work.next().value == "new"

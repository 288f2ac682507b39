"""A job that kills its consumer must not take others along to the dead letters."""

import json
import re
import socket

import pytest

from harness import timing
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import has, reply
from .test_jobs import LEASE, fill, wait_empty
from .test_refusals import page

LAST = 4  # attempt


def queue_with(db, values: str, lease: int = 600):
    fill(db, values, max_attempts=LAST, dead="dead")
    return db.open("queue", name="jobs", lease=lease)  # only the cluster knows max_attempts


def crash(api, times: int, count: int = 100) -> None:
    """Lets the leases of the first ready jobs end, as if their consumer had died."""
    before = reading.items(api, "jobs")
    for _ in range(times):
        with timing.expiring():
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


def test_new_jobs_pass_the_suspects_that_wait(db, api, proxy):
    jobs = queue_with(db, "abc")
    crash(api, LAST - 1)
    work = jobs.start("queue.work", concurrency=8)
    work.next()
    for value in "xyz":
        expect(api.push("jobs", value), 200)
        assert work.next().value == value
    assert reading.items(api, "jobs") == (2, 4, 0) and not proxy.seen(has("/queue/nack"))


@pytest.mark.slow
def test_a_suspect_that_outlasts_a_lease_lets_the_next_one_begin(db, api):
    jobs = queue_with(db, "ab", LEASE)
    crash(api, LAST - 1)
    first, second = jobs.start("queue.work", concurrency=8).take(2)
    assert (first.attempt, second.attempt) == (LAST, LAST) and not first.lost.is_set()


@pytest.mark.expiry
@pytest.mark.parametrize("settings", [{"max_attempts": 3, "dead": "dead"}, {}], ids=["3", "any"])
def test_only_the_job_that_kills_its_process_fails(
    db, api, proxy, token, name, get_driver, settings
):
    leases = []

    def note_leases(request, answer):
        if request.call == "/queue/pop" and answer.status == 200:
            body = json.loads(answer.body)
            leases.extend(item["id"] for item in body.get("items", [body]))
        return answer

    proxy.change_answer = note_leases
    fill(db, "aXbc", lease=600, **settings)
    done = set()
    for _ in range(4):
        driver = get_driver(name, is_own=True)
        jobs = driver.connect(endpoints=proxy.urls, token=token).open("queue", name="jobs")
        work = jobs.start("queue.work", concurrency=8)
        while (job := work.next()).value != "X":  # the others take longer than it does
            if all(item["value"] != "X" for item in api.all_items("jobs", state="leased")):
                done.add(job.value)
                job.answer()
        driver.kill()
        until(lambda: not proxy.under_way, "its pops have ended", PATIENCE, 0.02)
        expect(api.post("/queue/extend", {"key": "jobs", "ids": leases, "lease": 0.01}), 200)
        until(lambda: not reading.items(api, "jobs")[1], "its leases end", PATIENCE, 0.02)
        if settings and api.queue_peek("dead").status == 200:
            break
    work = db.open("queue", name="jobs").start("queue.work", concurrency=8)
    while not done >= set("abc"):
        job = work.next()
        done.add(job.value)
        job.answer()
    if settings:
        assert [item["value"] for item in api.all_items("dead")] == ["X"]


def test_the_workers_of_a_process_share_a_name(connect, db, api, driver):
    jobs = fill(db, "abc", lease=600)
    for options in {}, {}, {"consumer": "é" * 59}:
        of_another_client = connect().open("queue", name="jobs", lease=600)
        of_another_client.start("queue.work", concurrency=1, **options).next()
    names = {item["value"]: item["consumer"] for item in jobs("queue.items", state="leased")}
    process = re.escape(f"{socket.gethostname()}:{driver.process.pid}")
    assert re.fullmatch(process + r":\w{8}", names["a"]) and names["a"] == names["b"]
    assert re.fullmatch(r"é{59}:\w{8}", names["c"])
    assert "119" in jobs.fails("queue.work", concurrency=1, consumer="é" * 60).message


def test_processes_with_one_label_have_different_names(db, proxy, token, name, get_driver):
    jobs = fill(db, "ab", lease=600)
    for client in db, get_driver(name, is_own=True).connect(endpoints=proxy.urls, token=token):
        queue = client.open("queue", name="jobs")
        queue.start("queue.work", concurrency=1, consumer="mailer").next()
    assert len({item["consumer"] for item in jobs("queue.items", state="leased")}) == 2


@pytest.mark.parametrize("status", [404, 503])
def test_a_worker_works_behind_a_proxy_that_passes_only_queues(connect, api, proxy, status):
    expect(api.queue_new("jobs"), 200)
    expect(api.push("jobs", "x"), 200)
    proxy.always(lambda request: not request.call.startswith("/queue/"), reply(page(status)))
    jobs = connect(endpoints=proxy.urls[:1], timeout=4).open("queue", name="jobs")
    assert jobs.start("queue.work", concurrency=1).next().value == "x"

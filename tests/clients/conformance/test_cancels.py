"""`cancel`, which lets a job clean up, and `once`, which starts one once."""

import time

import pytest

from harness.client import expect

from . import reading
from .proxy import drop_answer, has
from .runs import (
    Player,
    find,
    sleep,
    step,
    steps_of,
    wait,
    wait_completed,
    wait_gone,
    wait_state,
)
from .test_job_features import queue_of
from .test_jobs import EFFECT
from .test_restarts import send_message
from .test_steps import begin, signal


def test_a_job_that_has_never_run_is_removed_at_once(db, api):
    jobs, job = begin(db)
    assert jobs("queue.cancel", id=job) == "removed" and not find(api, job)
    jobs.fails("queue.cancel", "NotFound", id=job)


@pytest.mark.parametrize("pause", [sleep("nap"), wait("go")], ids=["sleep", "wait"])
def test_a_cancel_ends_the_same_pause_in_each_run_and_then_removes_its_job(db, api, pause):
    jobs, job = begin(db, max_attempts=2, keep_runs=600)
    player = Player(jobs)
    run = player.next()
    run.step("hold")
    run.suspends(pause)
    assert [jobs("queue.cancel", id=job) for _ in range(2)] == ["requested"] * 2

    def next_run():
        run = player.next()
        run.passes(step("hold"))
        run.is_cancelled(pause)
        return run

    next_run().suspends(sleep("grace"))
    for name in "#skip", "go":
        signal(jobs, job, name)
    run = next_run()
    run.passes(sleep("grace"))
    run.fail_step("free")
    run.end(cancelled=True)  # the cleanup needs another attempt
    run = next_run()
    run.passes(sleep("grace"))
    run.step("free")
    run.end(calls=EFFECT, cancelled=True)
    wait_gone(api, job)
    assert [one["outcome"] for one in jobs("queue.runs")] == ["removed", "failed"]
    assert reading.counter(api, "effects") == 0 and not find(api, job, "dead")


def test_a_handler_that_catches_the_cancel_completes_its_job(db, api, driver):
    jobs, job = begin(db, keep_runs=600)
    player = Player(jobs)
    run = player.next()
    jobs("queue.cancel", id=job)
    run.suspends(sleep("short", 0.001))  # its pop has not shown the cancel
    run = player.next()
    run.is_cancelled(sleep("short", 0.001))
    run.end(calls=EFFECT)
    wait_completed(api)
    assert not any(entry.get("unread") for entry in jobs("queue.runs")[0]["journal"])
    assert reading.counter(api, "effects") == 1 and not driver.log()


def test_a_job_without_a_further_pause_completes_and_shows_the_cancel_as_unread(db, api):
    jobs, job = begin(db, keep_runs=600)
    run = Player(jobs).next()
    jobs("queue.cancel", id=job)
    run.step("ship")
    run.end()
    wait_completed(api)
    (cancel, _) = jobs("queue.runs")[0]["journal"]
    assert (cancel["signal"], cancel["unread"]) == ("#cancel", True)


@pytest.mark.parametrize("is_in_time", [False, True])
def test_a_sleep_is_open_until_its_end_however_late_its_job_wakes(db, api, is_in_time):
    """After that end, an earlier run may have begun the next step."""
    jobs = queue_of(db)
    jobs("queue.create")
    end = round(time.time() * 1000) - 60_000
    cancel = {"signal": "#cancel", "value": str(end + (-1 if is_in_time else 1))}
    journal = [{"step": "#sleep nap", "value": str(end)}, cancel]
    expect(api.post("/queue/push", {"key": "jobs", "value": "x", "journal": journal}), 200)
    run = Player(jobs).next()
    if not is_in_time:
        run.passes(sleep("nap"))
    run.is_cancelled(sleep("nap" if is_in_time else "next"))


def test_a_cancel_has_the_time_of_its_sender(db, api):
    jobs, job = begin(db)
    jobs.open("queue.pop")
    began = time.time()
    jobs("queue.cancel", id=job)
    (cancel,) = find(api, job)["journal"]
    assert began - 1 < int(cancel["value"]) / 1000 < time.time() + 1


def test_a_wait_takes_only_the_signals_from_before_the_cancel(db, api):
    jobs, job = begin(db)
    popped = jobs.open("queue.pop")
    signal(jobs, job, "approval", "early")
    jobs("queue.cancel", id=job)
    signal(jobs, job, "approval", "late")
    popped("job.postpone", delay=0)
    run = Player(jobs).next()
    assert run.passes(wait("approval")) == "early"
    run.is_cancelled(wait("approval"))
    assert run.passes(wait("approval")) == "late"


def test_a_cancel_drops_the_earlier_messages_and_a_later_one_starts_the_job_again(db, api):
    jobs = queue_of(db)
    send_message(jobs, "dropped")
    player = Player(jobs)
    run = player.next()
    (item,) = api.all_items("jobs", state="leased")
    jobs("queue.cancel", id=item["job"])
    send_message(jobs, "kept")
    run.suspends(sleep("collect"))
    run = player.next()
    run.is_cancelled(sleep("collect"))
    send_message(jobs, "kept too")
    run.end(calls=EFFECT, cancelled=True)
    run = player.next()
    assert [run.passes(wait("notice")) for _ in range(2)] == ["kept", "kept too"]
    run.suspends(sleep("collect"))
    assert steps_of(wait_state(api, item["job"], "delayed")) == ["#sleep collect"]
    assert reading.counter(api, "effects") == 0


def test_a_cancel_outlasts_a_restart(db, api):
    jobs, job = begin(db)
    player = Player(jobs)
    run = player.next()
    jobs("queue.cancel", id=job)
    run.end(restart=True)
    run = player.next()
    run.is_cancelled(wait("go"))
    run.end(restart="not after a cancel", cancelled=True)
    wait_gone(api, job)


# ---- once


def test_once_starts_one_job_until_its_value_is_deleted(db, api, proxy):
    jobs = queue_of(db)
    proxy.on(has("/queue/push"), drop_answer)
    clicks = [jobs.start("queue.push", value="x", once="9", order_key="9") for _ in range(8)]
    (job,) = filter(None, (click.result() for click in clicks))
    assert [item["job"] for item in api.all_items("jobs")] == [job]
    jobs.open("queue.pop")("job.ack")
    assert not jobs("queue.push", value="x", once="9")
    assert queue_of(db, name="others")("queue.push", value="x", once="9")
    db("delete", key="jobs/once/9")
    assert jobs("queue.push", value="x", once="9")


def test_a_push_that_is_refused_does_not_use_up_its_once(db):
    jobs = queue_of(db, max_length=1)
    jobs("queue.push", value="x")
    jobs.fails("queue.push", "QuotaExceeded", value="x", once="9")
    assert db("get", key="jobs/once/9") is None


def test_only_a_queue_s_push_takes_once(db, api):
    jobs, batch = queue_of(db), db.open("batch", name="all")
    jobs("queue.create")
    batch("batch.begin", then=jobs)
    push = {"queue": jobs, "value": "x", "once": "9"}
    for error in (
        db.fails("tx", calls=[{"op": "push"} | push]),
        batch.fails("batch.push", **push),
        jobs.fails("queue.schedule", name="daily", cron="0 0 * * *", value="x", once="9"),
    ):
        assert "once" in error.message.lower()
    assert reading.items(api, "jobs") == (0, 0, 0)

"""Mistakes after which a later run would do harm. Each makes a dead letter that names the cure."""

import pytest

from . import reading
from .runs import (
    Player,
    is_suspension,
    sleep,
    step,
    steps_of,
    wait,
    wait_completed,
    wait_dead,
    wait_state,
)
from .test_job_features import queue_of
from .test_jobs import EFFECT
from .test_steps import begin, signal

PAUSES = pytest.mark.parametrize("pause", [sleep("nap"), wait("go", 0)], ids=["sleep", "wait"])


# ---- a suspension that the handler catches


@PAUSES
def test_a_handler_that_returns_after_its_suspension_makes_a_dead_letter(db, api, pause):
    """It may have undone its steps. So the job must not wake meanwhile, however short its pause."""
    jobs, job = begin(db, max_attempts=5)
    player = Player(jobs, concurrency=2)
    run = player.next()
    run.step("charge")
    run.start(pause, calls=EFFECT)
    assert is_suspension(run.outcome())
    signal(jobs, job, "#skip")
    run.start(step("early"))
    assert run.outcome().error
    run.end()
    assert "Suspended" in (letter := wait_dead(api, job))["error"]
    player.stop()
    assert "early" not in steps_of(letter) and reading.counter(api, "effects") == 0


def test_a_handler_may_end_its_suspended_run_in_any_other_way(db, api):
    jobs = queue_of(db, max_attempts=1, dead="dead")
    player = Player(jobs)

    def end(**ending):
        job, run = jobs("queue.push", value="x"), player.next()
        run.start(sleep("nap", 600))
        assert is_suspension(run.outcome())
        run.end(**ending)
        return job

    for ending, due in ({"fail": "wrapped"}, 600), ({"nack": 0}, 600), ({"postpone": 900}, 900):
        item = wait_state(api, end(**ending), "delayed")
        assert due - 100 < item["due"] < due + 1 and item["attempts"] == 0, ending
    assert wait_dead(api, end(dead="undone"))["error"].startswith("undone")


# ---- another path


def sleep_after(player, jobs, *names):
    """Returns a job that has finished these steps and slept, and its next run."""
    job, run = jobs("queue.push", value="x"), player.next()
    for name in names:
        run.step(name)
    run.suspends(sleep("nap"))
    signal(jobs, job, "#skip")
    return job, player.next()


def test_a_new_step_before_the_job_s_place_runs_only_if_it_is_added(db, api):
    jobs = queue_of(db, max_attempts=5, dead="dead")
    player = Player(jobs)
    job, run = sleep_after(player, jobs, "price", "by post")
    run.passes(step("price"))
    run.start(step("by courier", tries=1))
    assert run.outcome().error
    run.end()
    error = wait_dead(api, job)["error"].splitlines()[0]
    assert all(word in error.lower() for word in ("by courier", "by post", "added"))

    db.open("queue", name="dead")("queue.retry")
    run = player.next()
    run.start(step("by courier") | {"added": True})
    run.functions("by courier")[0].answer()
    run.results()
    run.step("after it")
    run.end()
    wait_completed(api)


@pytest.mark.parametrize("passed", [step("b"), sleep("nap")], ids=["last step", "pause"])
def test_a_run_may_skip_what_is_finished(db, passed):
    jobs = queue_of(db)
    _, run = sleep_after(Player(jobs), jobs, "a", "b")
    run.passes(passed)
    run.step("new")


def test_a_step_after_the_pause_also_shows_the_place(db):
    jobs = queue_of(db, max_attempts=5)
    player = Player(jobs)
    _, run = sleep_after(player, jobs, "a")
    run.passes(sleep("nap"))
    run.step("b")
    run.end(fail="a hiccup")
    run = player.next()
    run.passes(step("b"))
    run.step("new")


# ---- locks


def lock(db, key):
    return {"op": "lock", "name": key, "client": db}


@PAUSES
def test_a_sleep_or_wait_under_the_run_s_own_lock_makes_a_dead_letter(db, api, pause):
    jobs, job = begin(db, max_attempts=5)
    run = Player(jobs).next()
    run.passes(lock(db, "staging"))
    run.start(pause)
    assert run.outcome().error
    run.end()
    letter = wait_dead(api, job)
    assert "staging" in letter["error"] and "order key" in letter["error"] and not steps_of(letter)


def test_other_locks_forbid_no_sleep(db, api):
    db("lock", key="leader")
    jobs, job = begin(db)
    player = Player(jobs, concurrency=2)
    run = player.next()
    jobs("queue.push", value="neighbour")
    player.next().passes(lock(db, "of the neighbour"))
    run.passes(lock(db, "released"))
    run.passes({"op": "unlock", "name": "released"})
    run.suspends(sleep("nap"))
    wait_state(api, job, "delayed")


# ---- what only the last run commits


@pytest.mark.parametrize("mistake", ["set_result", "restart"])
def test_a_step_can_neither_set_the_job_s_result_nor_restart_it(db, api, mistake):
    jobs, job = begin(db, results=600)
    run = Player(jobs).next()
    assert "step" in run.fail_step("report", **{mistake: "42 orders"})
    run.reraise()
    assert not steps_of(wait_dead(api, job))


# ---- the step of an error


def test_a_job_s_error_names_the_step_that_has_ended_its_attempt(db, api):
    jobs = queue_of(db, max_attempts=1, dead="dead")
    player = Player(jobs)

    def error_after(act, **ending):
        job, run = jobs("queue.push", value="x"), player.next()
        run.step("first")
        act(run)
        run.end(**ending or {"raise": True})
        error = wait_dead(api, job)["error"]
        assert len(error.encode()) <= 1024
        return error.splitlines()

    for act, ending, text in [
        (lambda run: run.fail_step("row 7", fail="no number"), {}, "no number"),
        (lambda run: run.fail_step("row 7", 2, fail="no number"), {}, "no number"),
        (lambda run: run.fail_for_good("row 7", fail="no number"), {}, "no number"),
        (lambda run: run.fail_step("row 7", fail="é" * 2000), {}, "éé"),
        (lambda run: run.fail_step("row 7"), {"fail": "wrapped"}, "wrapped"),
        (lambda run: run.fail_step("row 7"), {"dead": "hopeless"}, "hopeless"),
    ]:
        lines = error_after(act, **ending)
        assert text in lines[0] and lines[-1] == "In step 'row 7'"

    def recover(run):
        run.fail_step("retried")
        run.step("retried")
        run.fail_for_good("optional")
        run.step("instead")

    assert not any("In step" in line for line in error_after(recover, fail="outside"))

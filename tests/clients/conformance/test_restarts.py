"""Restarts, messages, and what else an ack does with the signals that its run has not read."""

import pytest

from . import reading
from .proxy import has
from .runs import Player, find, sleep, step, wait, wait_completed, wait_dead
from .test_job_features import queue_of
from .test_jobs import EFFECT
from .test_steps import begin, signal
from .test_steps_faults import end_lease


def send_message(jobs, data, name="notice"):
    jobs("queue.signal_by_key", order_key="ada", name=name, data=data, start="first")


def test_a_restart_commits_the_tx_and_keeps_only_the_unread_signals(db, api):
    jobs, job = begin(db, results=600, keep_runs=600)
    for data in 1, 2:
        signal(jobs, job, "go", data)
    player = Player(jobs)
    run = player.next()
    run.step("answer")
    assert run.passes(wait("go")) == 1
    run.end(calls=EFFECT, restart=b"\xff", value="no result yet")

    run = player.next()
    assert (run.value, run.attempt, reading.counter(api, "effects")) == (b"\xff", 1, 1)
    assert db("cache.get", key=f"jobs/result/{job}") is None
    run.step("answer")
    assert run.passes(wait("go")) == 2
    run.end(restart=True)
    for value, next_value in (b"\xff", ""), ("", None):  # these runs have no steps
        run = player.next()
        assert run.value == value and "journal" not in find(api, job)
        run.end(**{"value": "done"} if next_value is None else {"restart": next_value})
    assert jobs("queue.result", id=job, wait=600) == {"value": "done"}
    assert [one["outcome"] for one in jobs("queue.runs")] == ["completed", *["restarted"] * 3]


def test_a_restart_counts_only_if_the_handler_then_returns(db, api):
    jobs, job = begin(db, max_attempts=2)
    player = Player(jobs)
    player.next().end(restart="new", fail="a hiccup")
    run = player.next()
    run.start(step("too late"), restart="new")
    assert "restart" in run.error().lower()
    run.end()
    assert wait_dead(api, job)["value"] == "x"


@pytest.mark.expiry
def test_a_late_ack_that_the_next_attempt_sends_keeps_its_restart_and_signals(db, api, proxy):
    jobs, job = begin(db, max_attempts=9)
    for data in 1, 2:
        signal(jobs, job, "go", data)
    player = Player(jobs, concurrency=2)
    run = player.next()
    run.step("answer")
    run.passes(wait("go"))
    end_lease(api, proxy)
    proxy.wait_for(lambda request: request.has("/queue/pop") and request.status == 200, 2)
    run.end(calls=EFFECT, restart="new")
    if (run := player.next()).value == "x":  # Go runs the handler again
        run.passes(step("answer"))
        run.passes(wait("go"))
        run.end(calls=EFFECT, restart="new")
        run = player.next()
    assert (run.value, run.passes(wait("go")), reading.counter(api, "effects")) == ("new", 2, 1)


def test_a_message_starts_its_job_and_one_that_comes_late_starts_it_again(db, api):
    jobs = queue_of(db, max_attempts=7)
    options = {"start": b"\xff", "priority": 3, "headers": {"tenant": "acme"}}
    jobs("queue.signal_by_key", order_key="ada", name="notice", data=1, **options)
    (item,) = api.all_items("jobs")
    assert (item["priority"], item["headers"]) == (3, {"tenant": "acme"})
    assert [queue["max_attempts"] for queue in db("queues", prefix="jobs")] == [7]
    player = Player(jobs)
    run = player.next()
    assert run.passes(wait("notice")) == 1
    run.suspends(wait("notice", 0))
    run = player.next()
    assert [run.passes(wait("notice", 0)) for _ in range(2)] == [1, None]
    send_message(jobs, 2)
    run.end(calls=EFFECT)
    run = player.next()
    assert (run.value, run.passes(wait("notice"))) == (b"\xff", 2)
    run.end(calls=EFFECT)
    wait_completed(api, 2)
    assert reading.counter(api, "effects") == 2


def test_a_step_sends_a_message_with_its_tx(db, api):
    message = {"op": "signal_by_key", "order_key": "ada", "name": "go", "data": 1, "start": ""}
    Player(begin(db)[0]).next().step("a", calls=[message | {"queue": queue_of(db, name="new")}])
    (item,) = api.all_items("new", journal="true")
    assert item["journal"] == [{"signal": "go", "value": "1", "start": True}]


@pytest.mark.parametrize("calls", [[], EFFECT], ids=["plain", "with a tx"])
def test_a_message_that_the_handler_does_not_know_makes_a_dead_letter(db, api, calls):
    jobs = queue_of(db, dead="dead")
    send_message(jobs, 1, name="notcie")
    (item,) = api.all_items("jobs")
    player = Player(jobs)
    player.next().end(calls=calls)
    assert "notcie" in wait_dead(api, item["job"])["error"]
    player.stop()
    assert reading.counter(api, "effects") == 0


@pytest.mark.parametrize("loop", ["a successor", "a series"])
@pytest.mark.parametrize("is_late", [False, True])
def test_a_loop_that_would_lose_a_signal_makes_a_dead_letter(db, api, loop, is_late):
    jobs, job = begin(db, max_attempts=5)
    signal(jobs, job, "notice", 1)
    player, calls = Player(jobs), EFFECT
    run = player.next()
    run.passes(wait("notice"))
    if loop == "a series":
        run.suspends(wait("notice", 0))
        run = player.next()
        assert [run.passes(wait("notice", 0)) for _ in range(2)] == [1, None]
    else:
        calls = [*EFFECT, {"op": "push", "queue": jobs, "value": "next", "delay": 600}]
    if is_late:
        signal(jobs, job, "notice", 2)
    run.end(calls=calls)
    if is_late:
        assert "restart" in wait_dead(api, job)["error"].lower()
    else:
        wait_completed(api)
    player.stop()
    assert reading.counter(api, "effects") == (not is_late)


def test_other_signals_end_with_their_job_whose_run_shows_them(db, api):
    jobs, job = begin(db, keep_runs=600)
    for person in "bob", "eve":
        signal(jobs, job, "approval", person)
    run = Player(jobs).next()
    run.passes(wait("approval", 0))
    run.fail_for_good("book", fail="no room")
    run.step("undo", result="a secret")
    run.end()
    wait_completed(api)
    (past,) = jobs("queue.runs")
    journal = [{name: value for name, value in one.items() if value} for one in past["journal"]]
    assert journal[2].pop("error").endswith("no room")
    approval = {"signal": "approval"}
    steps = [{"step": "#failed book"}, {"step": "undo"}]
    assert journal == [approval, approval | {"unread": True}, *steps]


def test_a_job_that_has_read_no_signal_keeps_its_plain_ack(db, api, proxy):
    run = Player(begin(db)[0]).next()
    run.step("a")
    run.passes(sleep("nap", 0))
    run.end()
    wait_completed(api)
    (ack,) = proxy.seen(has("/queue/ack"))
    assert ack.json.keys() == {"key", "id"}

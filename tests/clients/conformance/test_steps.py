"""Steps, sleeps, waits and signals, and the mistakes that handlers make with them."""

import json
import threading
import time

import pytest

from harness.client import expect

from . import reading
from .driver import NAMES, also_green
from .proxy import has, hold
from .runs import (
    Player,
    find,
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

DAY = 86400
RECEIPT = {"text": 'é\n"<\u2028😀', "numbers": [1, -2.5, 2**53 - 1], "none": None, "#failed": True}


def begin(db, max_attempts=1, **settings):
    """Returns a queue, and the id of its job."""
    jobs = queue_of(db, max_attempts=max_attempts, dead="dead", **settings)
    return jobs, jobs("queue.push", value="x")


def signal(jobs, job, name, data=True, **options):
    jobs("queue.signal", id=job, name=name, data=data, **options)


# ---- the course of a job


@also_green
def test_each_run_continues_where_the_last_one_has_ended(db, api, driver):
    jobs, job = begin(db, keep_runs=600, results=600)
    player, began = Player(jobs), time.time()
    run = player.next()
    assert run.step("charge", result=RECEIPT, calls=EFFECT) == RECEIPT
    assert reading.counter(api, "effects") == 1
    run.suspends(sleep("cool off", DAY), calls=EFFECT)
    assert DAY - 600 < wait_state(api, job, "delayed")["due"] < DAY + 1

    signal(jobs, job, "#skip")
    run = player.next()
    assert run.passes(step("charge")) == RECEIPT
    run.passes(sleep("cool off", DAY))
    run.suspends(wait("packed", DAY))
    journal = wait_state(api, job, "delayed")["journal"]
    names = [entry.get("step") or entry["signal"] for entry in journal]
    assert names == ["charge", "#sleep cool off", "#skip", "#wait 1 packed"]
    assert json.loads(journal[0]["value"]) == RECEIPT
    assert all(
        began - 1 < int(one["value"]) / 1000 - DAY < time.time() + 1 for one in journal[1::2]
    )

    signal(jobs, job, "packed", {"number": 7})
    run = player.next()
    assert run.attempt == 1 and run.passes(step("charge")) == RECEIPT
    run.passes(sleep("cool off", DAY))
    assert run.passes(wait("packed", DAY)) == {"number": 7}
    assert run.step("mail") is None
    run.end(calls=EFFECT, value="done")
    assert jobs("queue.result", id=job, wait=600) == {"value": "done"}
    player.stop()
    assert reading.counter(api, "effects") == 2, "job.tx commits once, at the end"
    assert [one["outcome"] for one in jobs("queue.runs")] == ["completed"]
    assert not driver.log()


def test_one_job_passes_through_all_libraries(everyone, api):
    """Each one finds the results, sleeps, timeouts and signals of those before it."""
    job = begin(everyone[0])[1]

    def catch_up(run, names):
        for name in names:
            assert run.passes(step(name)) == RECEIPT | {"by": name}
            run.passes(sleep(name))
            assert run.passes(wait("go")) is None
            assert run.passes(wait("go")) == [name, RECEIPT]
        return run

    for number, db in enumerate(everyone):
        jobs, name, earlier = queue_of(db), NAMES[number], NAMES[:number]
        player = Player(jobs)
        run = catch_up(player.next(), earlier)
        run.step(name, result=RECEIPT | {"by": name}, calls=EFFECT)
        own = [step(name), sleep(name), wait("go"), wait("go")]
        for passed in (2, 3):
            run.suspends(own[passed - 1])
            signal(jobs, job, "#skip")
            run = catch_up(player.next(), earlier)
            assert [run.passes(action) for action in own[:passed]][1:] == [None] * (passed - 1)
        run.suspends(own[3])
        player.stop()
        signal(jobs, job, "go", [name, RECEIPT])
    catch_up(Player(queue_of(everyone[0])).next(), NAMES).end()
    wait_completed(api)
    assert reading.counter(api, "effects") == len(NAMES)


def test_a_sleep_ends_by_itself(db, api):
    player = Player(begin(db)[0])
    run, began = player.next(), time.time()
    run.start(sleep("nap", 0.3))
    while is_suspension(run.outcome()):
        run.reraise()
        run = player.next()
        run.start(sleep("nap", 0.3))
    assert run.ask.results == [None] and time.time() - began > 0.29
    run.passes(sleep("overdue", -5))
    run.end()
    wait_completed(api)


@pytest.mark.extra
def test_only_its_time_ends_a_sleep_which_may_exceed_the_longest_delay(db, api):
    jobs, job = begin(db)
    player = Player(jobs)
    for wake in (lambda: jobs("queue.now", ids=[job]), lambda: signal(jobs, job, "stray")):
        player.next().suspends(sleep("trial", 90 * DAY))
        assert wait_state(api, job, "delayed")["due"] > 29 * DAY
        wake()
    player.next().suspends(sleep("trial", 0))  # the first run has set its end
    assert steps_of(wait_state(api, job, "delayed")) == ["#sleep trial"]


def test_a_skip_ends_only_the_present_sleep(db):
    jobs, job = begin(db)
    signal(jobs, job, "#skip")
    player = Player(jobs)
    player.next().suspends(sleep("first"))
    db("tx", calls=[{"op": "signal", "queue": jobs, "id": job, "name": "#skip", "data": 1}] * 2)
    run = player.next()
    run.passes(sleep("first"))
    run.suspends(sleep("second"))


@pytest.mark.extra
def test_new_code_may_add_drop_and_reorder_steps(db, api):
    player = Player(begin(db, max_attempts=2)[0])
    run = player.next()
    for name in ("a", "dropped", "b"):
        run.step(name, result=name)
    run.end(fail="a deploy follows")
    run = player.next()
    run.step("new")
    assert [run.passes(step(name)) for name in "ba"] == ["b", "a"]
    run.end()
    wait_completed(api)


def test_a_dead_letter_keeps_its_steps_and_gets_signals(db, api):
    jobs, job = begin(db)
    player = Player(jobs)
    run = player.next()
    run.step("a", result=1)
    run.end(fail="broken")
    assert steps_of(wait_dead(api, job)) == ["a"]
    signal(jobs, job, "go", 2)
    db.open("queue", name="dead")("queue.retry")
    run = player.next()
    assert (run.passes(step("a")), run.passes(wait("go"))) == (1, 2)


# ---- signals


def test_waits_take_their_signals_in_order_and_a_repeated_one_once(db, api):
    jobs, job = begin(db)
    signal(jobs, job, "approved", 0, unique="event 1")
    signal(jobs, job, "other", "")
    again = {"op": "signal", "queue": jobs, "id": job, "name": "approved"}
    db("tx", calls=[again | {"data": 9, "unique": "event 1"}, again | {"data": False}, *EFFECT])
    signal(jobs, job, "approved", False)
    run = Player(jobs).next()
    assert [json.dumps(run.passes(wait("approved"))) for _ in range(3)] == ["0", "false", "false"]
    assert run.passes(wait("other")) == ""
    run.suspends(wait("approved"))
    assert steps_of(wait_state(api, job, "delayed")) == ["#wait 4 approved"]


def test_a_signal_after_a_timeout_goes_to_the_next_wait(db):
    jobs, job = begin(db)
    player = Player(jobs)
    player.next().suspends(wait("go", 0))
    run = player.next()
    assert run.passes(wait("go", 0)) is None
    run.suspends(wait("go"))
    signal(jobs, job, "go", "late")
    run = player.next()
    assert [run.passes(wait("go")) for _ in range(2)] == [None, "late"]


@pytest.mark.parametrize("timeout", [0, 600])
@pytest.mark.extra
def test_a_wait_gets_a_signal_that_came_during_a_step(db, timeout):
    jobs, job = begin(db)
    player = Player(jobs)
    run = player.next()
    (page,) = run.begin("page")
    signal(jobs, job, "stop", "pressed")
    page.answer()
    run.results()
    run.suspends(wait("stop", timeout))
    run = player.next()
    run.passes(step("page"))
    assert run.passes(wait("stop", timeout)) == "pressed"


def test_a_signal_that_cannot_arrive_is_an_error(db, api):
    jobs, job = begin(db)
    for wrong in ({"data": None}, {"name": ""}, {"name": "é" * 201}):
        jobs.fails("queue.signal", **{"id": job, "name": "go", "data": 1} | wrong)
    assert "journal" not in find(api, job)
    jobs("queue.remove", ids=[job])
    jobs.fails("queue.signal", "NotFound", id=job, name="go", data=1)
    late = {"op": "signal", "queue": jobs, "id": job, "name": "go", "data": 1}
    error = db.fails("tx", "JobEnded", calls=[*EFFECT, late])
    assert error.call == 1 and not error.is_a("NotFound") and "optional" in error.message.lower()
    assert reading.counter(api, "effects") == 0
    db("tx", calls=[*EFFECT, late | {"optional": True}])
    assert reading.counter(api, "effects") == 1


def test_a_handler_s_signal_to_an_ended_job_refuses_its_ack(db, api):
    """A later attempt may find that job's successor, so the worker must not drop the signal."""
    jobs, ended = begin(db)
    jobs("queue.remove", ids=[ended])
    job = jobs("queue.push", value="x")
    late = {"op": "signal", "queue": jobs, "id": ended, "name": "go", "data": 1}
    Player(jobs).next().end(calls=[*EFFECT, late])
    wait_dead(api, job)
    assert reading.counter(api, "effects") == 0


# ---- attempts


def test_each_step_gets_all_attempts(db, api):
    jobs, job = begin(db, max_attempts=3)
    player, attempts = Player(jobs), []
    run = player.next()
    for number, name in enumerate("abc"):
        for _ in range(2):
            attempts.append(run.attempt)
            run.fail_step(name)
            run.reraise()
            run = player.next()
            for earlier in "abc"[:number]:
                run.passes(step(earlier))
        attempts.append(run.attempt)
        if name != "c":
            run.step(name)
    run.fail_step("c", fail="hopeless")
    run.reraise()
    assert attempts == [1, 2, 3] * 3
    assert "hopeless" in wait_dead(api, job)["error"]


def test_a_step_resets_the_pause_after_a_failure(db, api):
    jobs, job = begin(db, max_attempts=9)
    for _ in range(2):
        jobs.open("queue.pop")("job.nack")
    run = Player(jobs, retry_delay=1000).next()
    assert run.attempt == 3
    run.step("a")
    run.end(fail="a hiccup")
    assert 900 < wait_state(api, job, "delayed")["due"] <= 1000


def test_a_name_that_changes_earns_no_attempts(db, api, driver):
    jobs, job = begin(db, max_attempts=3)
    player = Player(jobs)
    for attempt in (1, 2, 3):
        run = player.next()
        run.step(f"charge {attempt}")
        assert run.attempt == attempt
        run.end(fail="broken")
    wait_dead(api, job)
    assert any("stable" in line and "charge 2" in line for line in driver.log().splitlines())


@pytest.mark.extra
def test_a_sleep_whose_name_changes_gets_a_warning(db, api, driver):
    jobs, job = begin(db)
    player = Player(jobs)
    player.next().suspends(sleep("nap 1"))
    signal(jobs, job, "#skip")
    player.next().suspends(sleep("nap 2"))
    assert any("stable" in line and "nap 2" in line for line in driver.log().splitlines())


@pytest.mark.extra
def test_sleeps_and_waits_neither_use_nor_renew_attempts(db, api):
    jobs, job = begin(db, max_attempts=3)
    player, passed = Player(jobs), []

    def next_run():
        run = player.next()
        for action in passed:
            run.passes(action)
        return run

    for attempt in (1, 2, 3):
        for action in (sleep(f"nap {attempt}"), wait("never")):
            next_run().suspends(action)
            signal(jobs, job, "#skip")
            passed.append(action)
        run = next_run()
        assert run.attempt == attempt
        run.end(fail="broken")
    wait_dead(api, job)


# ---- errors that a handler catches


def test_a_failed_step_may_be_tried_again(db, api):
    db("set", key="taken", value="1")
    run = Player(begin(db)[0]).next()
    assert "declined" in run.fail_step("charge", calls=EFFECT, fail="declined")
    run.fail_step("charge", calls=[*EFFECT, {"op": "create", "key": "taken", "value": "2"}])
    assert "conflict" in run.ask.error["type"].lower()
    run.step("charge", calls=EFFECT)
    run.step("mail")
    run.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.extra
def test_a_handler_may_catch_the_error_of_a_step_and_return(db, api):
    run = Player(begin(db)[0]).next()
    run.fail_step("charge")
    run.end(calls=EFFECT)
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


def test_a_handler_that_collects_errors_and_refusals_may_postpone_its_job(db):
    player = Player(begin(db)[0])
    run = player.next()
    for _ in range(2):
        run.fail_step("first mail")
    for _ in range(2):
        run.refuses(step("second mail"))
    run.end(postpone=0)
    assert player.next().attempt == 1


def after_failure(action):
    def continue_anyway(run):
        run.fail_step("card")
        return run.refuses(action)

    return continue_anyway


def twice(action):
    def repeat(run):
        if action["op"] == "step":
            run.step(action["name"])
        else:
            run.passes(action)
        return run.refuses(action)

    return repeat


MISTAKES = {
    "a step after a failed one": (after_failure(step("invoice")), "card"),
    "a sleep after a failed step": (after_failure(sleep("nap")), "card"),
    "a wait after a failed step": (after_failure(wait("go")), "card"),
    "a step's name twice": (twice(step("mail")), "mail"),
    "a sleep's name twice": (twice(sleep("nap", -1)), "nap"),
    "an empty name": (lambda run: run.refuses(step("")), "name"),
    "a long name": (lambda run: run.refuses(sleep("é" * 201)), "name"),
    "a reserved name": (lambda run: run.refuses(step("#sleep a")), "name"),
    "a negative number of tries": (lambda run: run.refuses(step("a", -1)).lower(), "tries"),
    "a reserved signal": (lambda run: run.refuses(wait("#skip")), "name"),
}


def test_a_refusal_fails_the_attempt_even_if_it_is_caught(db, api):
    jobs = queue_of(db, max_attempts=1, dead="dead")
    player = Player(jobs)
    for mistake, (make, cause) in MISTAKES.items():
        job, run = jobs("queue.push", value="x"), player.next()
        assert cause in make(run), mistake
        run.refuses(step("later"))
        run.end(calls=EFFECT)
        assert cause in wait_dead(api, job)["error"].lower(), mistake
    assert reading.counter(api, "effects") == 0


def test_a_handler_cannot_ack_after_a_refusal(db, api):
    jobs, job = begin(db)
    run = Player(jobs).next()
    twice(step("mail"))(run)
    run.end(ack=True)
    wait_dead(api, job)


@pytest.mark.extra
def test_a_name_may_have_400_bytes(db):
    player, name = Player(begin(db)[0]), "é" * 200
    run = player.next()
    run.step(name)
    run.suspends(wait(name, 0))
    run = player.next()
    run.passes(step(name))
    assert run.passes(wait(name, 0)) is None
    run.suspends(sleep(name))


def test_the_tx_of_the_job_is_refused_inside_a_step(db, api):
    jobs, job = begin(db)
    run = Player(jobs).next()
    assert "tx" in run.fail_step("a", job_calls=EFFECT).lower()
    run.reraise()
    assert not steps_of(wait_dead(api, job)) and reading.counter(api, "effects") == 0


# ---- what cannot be stored


@pytest.mark.parametrize(
    "answer",
    [{"unstorable": True}, pytest.param({"result": "x" * 5_000_000}, marks=pytest.mark.long)],
    ids=["no JSON", "too large"],
)
def test_a_result_that_cannot_be_stored_makes_a_dead_letter_at_once(db, api, answer):
    jobs, job = begin(db, max_attempts=5)
    player = Player(jobs)
    run = player.next()
    run.begin("report")[0].answer(calls=EFFECT, **answer)
    assert run.outcome().error
    run.end()
    assert "report" in wait_dead(api, job)["error"]
    player.stop()
    assert reading.counter(api, "effects") == 0


def test_a_sleep_that_does_not_fit_the_journal_makes_a_dead_letter(db, api):
    jobs = queue_of(db, max_attempts=5, dead="dead")
    jobs("queue.create")
    journal = [{"step": str(number), "value": "1"} for number in range(50_000)]
    pushed = api.post("/queue/push", {"key": "jobs", "value": "x", "journal": journal})
    run = Player(jobs).next()
    assert run.passes(step("49999")) == 1
    run.start(sleep("nap"))
    assert run.outcome().error
    run.end()
    assert "nap" in wait_dead(api, expect(pushed, 200).json["job"])["error"]


# ---- side by side


@also_green
def test_steps_run_side_by_side(db, api):
    run = Player(begin(db)[0]).next()
    for ask in reversed(run.begin("a", "b", "c")):
        ask.answer(result=ask.step, calls=EFFECT)
    assert run.results() == ["a", "b", "c"]
    run.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 3


@pytest.mark.parametrize("ending", [{"raise": True}, {}], ids=["fails", "returns"])
def test_a_step_that_outlasts_its_handler_is_recorded(db, api, ending):
    jobs, job = begin(db, max_attempts=2)
    player = Player(jobs)
    run = player.next()
    hotel, flight = run.begin("hotel", "flight")
    hotel.answer(fail="booked out")
    run.error()
    run.end(**ending)
    db("set", key="meanwhile", value="1")  # an ack or a nack would be sent before this write
    assert find(api, job)["state"] == "leased"
    flight.answer(result=7, calls=EFFECT)
    run = player.next()
    assert run.attempt == 2 and run.passes(step("flight")) == 7
    assert reading.counter(api, "effects") == 1


@pytest.mark.parametrize("action", [sleep("nap"), wait("go")], ids=["sleep", "wait"])
def test_a_sleep_or_wait_beside_a_step_is_refused(db, api, action):
    jobs, job = begin(db)
    run = Player(jobs).next()
    failing, running = run.begin("failing", "running")
    failing.answer(fail="so that the handler continues")
    run.error()
    run.step("failing")
    assert action["op"] in run.refuses(action)
    running.answer()
    run.end()
    assert sorted(steps_of(wait_dead(api, job))) == ["failing", "running"]


def test_a_race_of_two_waits_is_refused(db, api, proxy):
    jobs, job = begin(db)
    proxy.always(has("/queue/step"), hold(is_refused := threading.Event()))
    run = Player(jobs).next()
    assert "wait" in run.refuses(wait("yes"), wait("no"))
    is_refused.set()
    run.end()
    assert "wait" in wait_dead(api, job)["error"]

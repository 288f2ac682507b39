"""Steps that may fail for good: `tries` and StepFailed."""

import json

import pytest

from harness import quotas
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE, also_green
from .proxy import drop_answer, has
from .runs import (
    Player,
    find,
    sleep,
    step,
    steps_of,
    wait,
    wait_completed,
    wait_dead,
    wait_state,
)
from .test_full import FULL
from .test_job_features import queue_of
from .test_jobs import EFFECT
from .test_stalls import ON_A_LOOP
from .test_steps import begin, signal
from .test_steps_faults import stop_during, take_away

LINE = 'the "hotel" is down: é😀'


def retry_dead_letters(db):
    assert db.open("queue", name="dead")("queue.retry") == 1


# ---- the course of a failure


@also_green
def test_the_last_error_is_final_and_stays_once_the_handler_continues(db, api, driver):
    jobs, job = begin(db, max_attempts=2)
    player, error = Player(jobs), {"fail": f"{LINE}\nits details", "calls": EFFECT}
    for _ in range(3):
        run = player.next()
        assert LINE in run.fail_step("book", 4, **error)
        run.end(calls=EFFECT)  # to catch an earlier error does not end the job
    run, logged = player.next(), len(driver.log())
    message, tries = run.fail_for_good("book", 4, **error), [f"#try {n} book" for n in (1, 2, 3)]
    assert steps_of(find(api, job)) == tries
    until(lambda: "book" in driver.log()[logged:], "the worker warns", PATIENCE, 0.02)

    (undo,) = run.begin("undo")
    item = find(api, job)
    assert steps_of(item) == [*tries, "#failed book"]
    (line,) = {json.loads(entry["value"]) for entry in item["journal"]}
    assert line.endswith(LINE) and message.endswith(line)
    undo.answer()
    run.results()
    run.end(fail="a deploy follows, which drops the tries")

    run = player.next()
    assert run.has_failed(step("book")) == message
    run.passes(step("undo"))
    run.end(calls=EFFECT)
    wait_completed(api)
    assert reading.counter(api, "effects") == 1 and "stable" not in driver.log()


def test_each_library_counts_the_tries_and_keeps_the_failures_of_the_others(everyone, api):
    job = begin(everyone[0], max_attempts=2)[1]

    def play(db, act):
        player = Player(jobs := queue_of(db), retry_delay=1000)
        act(run := player.next())
        run.end(fail="the next library follows")
        player.stop()
        jobs("queue.now", ids=[job])

    def fail_and_undo(run):
        run.fail_for_good("book", len(everyone) + 1, fail=LINE)
        run.step("undo")

    for db in everyone:
        play(db, lambda run: run.fail_step("book", len(everyone) + 1))
    play(everyone[-1], fail_and_undo)
    for db in everyone:
        player = Player(jobs := queue_of(db))
        run = player.next()
        assert run.has_failed(step("book", 9)).endswith(LINE)
        run.end(postpone=1000)
        player.stop()
        jobs("queue.now", ids=[job])


def test_a_function_may_fail_for_good_at_once_and_a_sleep_or_wait_records_that(db, api):
    jobs = queue_of(db)
    player = Player(jobs)
    for tries, action, entry in [(None, sleep("a"), "#sleep a"), (5, wait("a"), "#wait 1 a")]:
        job, run = jobs("queue.push", value="x"), player.next()
        message = run.fail_for_good("pay", tries, final="declined", calls=EFFECT)
        run.suspends(action)
        assert steps_of(item := wait_state(api, job, "delayed")) == ["#failed pay", entry]
        assert item["journal"][0]["value"] == '"declined"' and message.endswith("declined")
        signal(jobs, job, "#skip")
        run = player.next()
        assert run.has_failed(step("pay", tries)) == message
        run.passes(action)
        run.end()
    wait_completed(api, 2)
    assert reading.counter(api, "effects") == 0


def test_a_failure_that_passes_makes_a_dead_letter_whose_retry_has_one_try(db, api):
    jobs, job = begin(db, max_attempts=5)
    player = Player(jobs)
    run = player.next()
    run.fail_step("book", 2)
    run.reraise()
    for line in ("down", "still down"):
        run = player.next()
        run.fail_for_good("book", 2, fail=line)
        run.reraise()
        assert steps_of(item := wait_dead(api, job)) == ["#try 1 book"] and line in item["error"]
        retry_dead_letters(db)
    assert player.next().step("book", 2, result=7) == 7


def test_the_step_runs_again_unless_the_handler_has_continued(db, api):
    jobs = queue_of(db)
    jobs("queue.push", value="x")
    player = Player(jobs)
    for ending in ({"fail": "?"}, {"postpone": 0}, {}):
        run = player.next()
        run.fail_for_good("book")
        run.end(calls=EFFECT, **ending)
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.parametrize("obstacle", ["its error", "a neighbour's error"])
def test_a_failure_that_is_raised_again_makes_no_dead_letter_before_the_undo(db, api, obstacle):
    jobs, job = begin(db, max_attempts=2)
    player = Player(jobs)
    run = player.next()
    run.fail_for_good("book")
    if obstacle == "its error":
        run.fail_step("undo")
    else:
        run.fail_step("refund", 2)
        run.refuses(step("undo"))
    run.end(final="hopeless")
    run = player.next()
    run.has_failed(step("book", 1))
    run.step("undo")
    run.end(final="hopeless")
    assert "hopeless" in wait_dead(api, job)["error"]


# ---- attempts


def test_the_pause_after_an_error_follows_the_number_of_its_try(db, api):
    jobs, job = begin(db, max_attempts=9)
    for _ in range(3):
        jobs.open("queue.pop")("job.nack")
    player = Player(jobs, retry_delay=1000)
    for number in (1, 2, 3):
        run = player.next()
        run.fail_step("book", 5)
        run.reraise()
        assert 0 <= number * 1000 - wait_state(api, job, "delayed")["due"] < 100
        jobs("queue.now", ids=[job])


def test_the_step_after_a_failure_gets_all_attempts(db, api):
    jobs, job = begin(db, max_attempts=2)
    jobs.open("queue.pop")("job.nack")
    player = Player(jobs)
    run = player.next()
    run.fail_for_good("book")
    run.fail_step("undo")
    run.reraise()
    run = player.next()
    run.has_failed(step("book", 1))
    run.fail_step("undo")
    run.reraise()
    assert steps_of(wait_dead(api, job)) == ["#failed book"]
    retry_dead_letters(db)
    player.next().has_failed(step("book", 1))


@pytest.mark.parametrize("attempts", [pytest.param(1, marks=pytest.mark.extra), 3])
def test_tries_earn_no_attempts_if_there_is_only_one_or_their_name_changes(db, api, attempts):
    jobs, job = begin(db, max_attempts=attempts)
    player = Player(jobs)
    for attempt in range(attempts):
        run = player.next()
        run.fail_step(f"book {attempt}", 5)
        run.reraise()
    assert len(steps_of(wait_dead(api, job))) == attempts


# ---- what uses a try


def test_any_error_of_the_function_or_its_tx_uses_a_try(db, api, name):
    db("set", key="taken", value="1")
    refused = [*EFFECT, {"op": "create", "key": "taken", "value": "2"}]
    errors = [{"crash": "a bug"}, {"client": db, "held": refused}, {"calls": refused}]
    jobs = queue_of(db, max_attempts=2, dead="dead")
    player = Player(jobs)
    for error in errors + [{"cancel": True}] * (name == "go"):
        job, run = jobs("queue.push", value="x"), player.next()
        run.fail_step("book", 2, **error)
        run.reraise()
        run = player.next()
        run.fail_for_good("book", 2, **error)
        run.step("undo")
        assert steps_of(find(api, job)) == ["#try 1 book", "#failed book", "undo"], error
        run.end()
    assert reading.counter(api, "effects") == 0


def test_a_function_that_postpones_its_job_uses_no_try(db):
    player = Player(begin(db)[0])
    run = player.next()
    run.fail_step("book", 1, postpone=0, fail="busy")
    run.reraise()
    player.next().step("book", 1)


def test_an_error_after_a_neighbour_has_failed_the_attempt_uses_no_try(db, api):
    jobs, job = begin(db, max_attempts=2)
    player = Player(jobs)
    run = player.next()
    run.start(step("first", 2), step("early", 2), step("last", 1))
    first, *others = run.functions("first", "early", "last")
    first.answer(fail="down")
    run.error()
    for function in others:
        function.answer(fail="its group has cancelled it")
    run.reraise()
    player.next()
    assert steps_of(find(api, job)) == ["#try 1 first"]


@pytest.mark.expiry
@pytest.mark.parametrize("tries", [1, pytest.param(2, marks=pytest.mark.extra)])
def test_a_run_that_has_lost_its_lease_uses_no_try_and_undoes_nothing(db, api, proxy, tries):
    jobs, job = begin(db, max_attempts=9)
    run = Player(jobs).next()
    run.step("first")
    (late,) = run.begin("book", tries=tries)
    take_away(api, proxy)
    late.answer(fail="down")
    assert run.outcome().error
    run.refuses(step("undo"))
    assert steps_of(find(api, job)) == ["first"]


@pytest.mark.parametrize("error", ["fail", "final"])
def test_a_stop_uses_no_try_and_makes_no_dead_letter(db, api, error):
    """The stop may have caused an error. After StepFailed, it refuses the undo."""
    jobs, job = begin(db)
    work, run, (book,) = stop_during(jobs, [step("book", 1)], ["book"])
    book.answer(**{error: "hopeless"})
    if error == "final":
        run.failure()
        run.start(step("undo"))
    run.ends_at_stop(work, **{"final": "hopeless"} if error == "final" else {})
    assert steps_of(item := find(api, job)) == ["#failed book"] * (error == "final")
    assert (item["state"], item["attempts"]) == ("ready", 0)


@pytest.mark.long
def test_the_timeout_of_the_job_uses_no_try(db, api):
    player = Player(begin(db, max_attempts=2)[0], timeout=4, concurrency=4)
    run = player.next()
    (overdue,) = run.begin("book", tries=1)
    again = player.next()
    overdue.answer(fail="the timeout has cancelled it")
    run.error()
    run.reraise()
    again.step("book", 1)


# ---- side by side


@pytest.mark.parametrize("name", ON_A_LOOP)
def test_a_failure_waits_for_the_running_steps(db, api):
    """Promise.all and gather would let the handler undo what is still running."""
    jobs, job = begin(db)
    run = Player(jobs).next()
    *failing, flight = run.begin("car", "hotel", "flight", tries=1)
    for function in failing:
        function.answer(fail="booked out")
    assert run.is_waiting(db)
    flight.answer()
    run.failure()
    run.step("undo")
    assert steps_of(find(api, job)) == ["flight", "#failed car", "#failed hotel", "undo"]


@pytest.mark.parametrize("name", ON_A_LOOP)
def test_so_does_a_failure_from_an_earlier_run(db, api):
    """That run may have ended before it could record the failure of a neighbour."""
    jobs, journal = queue_of(db), [{"step": "#failed hotel", "value": '"booked out"'}]
    jobs("queue.create")
    player = Player(jobs)
    for names in (["flight", "hotel"], ["hotel", "flight"]):
        expect(api.post("/queue/push", {"key": "jobs", "value": "x", "journal": journal}), 200)
        run = player.next()
        run.start(*(step(name, 1) for name in names))
        (flight,) = run.functions("flight")
        assert run.is_waiting(db), names
        flight.answer()
        run.failure()
        run.end()


def test_a_failure_inside_a_step_does_not_wait_for_that_step(db, api):
    run = Player(begin(db)[0]).next()
    run.begin("trip")[0].answer(do=[step("hotel", 1), step("flight")], settle=True)
    hotel, flight = run.functions("hotel", "flight")
    hotel.answer(fail="booked out")
    flight.answer()
    run.failure()
    run.end(result="without a hotel")  # this ends the function of the outer step
    assert run.results() == ["without a hotel"]


def test_the_errors_inside_a_step_that_has_failed_do_not_prevent_the_undo(db, api):
    """A library that cannot tell which step was inside the other needs a second run."""
    player = Player(begin(db, max_attempts=2)[0])
    run = player.next()
    run.begin("trip", tries=1)[0].answer(do=[step("hotel"), step("car")])
    hotel, car = run.functions("hotel", "car")
    hotel.answer(fail="booked out")
    run.error()
    run.reraise()  # this ends the function of the outer step
    db("set", key="meanwhile", value="1")  # the outer step usually fails first
    car.answer(fail="booked out")
    run.failure()
    run.start(step("undo"))
    if run.next().error:
        run.reraise()
        run = player.next()
        run.has_failed(step("trip", 1))
        run.begin("undo")


def test_a_failure_stays_if_the_error_of_another_step_refuses_the_undo(db, api):
    """A library may not know that this step was inside the one that has failed for good."""
    jobs, job = begin(db)
    run = Player(jobs).next()
    run.start(step("trip", 1), step("hotel"), settle=True)
    for function in run.functions("trip", "hotel"):
        function.answer(fail="booked out")
    run.outcome()
    assert "hotel" in run.refuses(step("undo"))
    assert steps_of(find(api, job)) == ["#failed trip"]


# ---- space and outages


def test_both_entries_wait_for_space(db, api, three, driver):
    jobs = queue_of(db, max_attempts=2, dead="dead")
    job, player = jobs("queue.push", value="x" * 30_000), Player(jobs)

    def without_space(act, entries):
        quotas.limit(three.nodes[0], api, queue_bytes=10_000)
        act()

        def is_refused():
            return driver.log().count("retrying the commit") > len(entries)

        until(is_refused, "the entry is refused", PATIENCE, 0.02)
        assert run.arrivals.empty() and steps_of(find(api, job)) == entries
        quotas.limit(three.nodes[0], api, queue_bytes=1_000_000)

    run = player.next()
    (book,) = run.begin("book", tries=2)
    without_space(lambda: book.answer(fail="down"), [])
    assert "down" in run.error()
    run.reraise()
    run = player.next()
    run.fail_for_good("book", 2)
    without_space(lambda: run.start(step("undo")), ["#try 1 book"])
    run.functions("undo")
    assert steps_of(find(api, job)) == ["#try 1 book", "#failed book"]


@pytest.mark.extra
def test_both_entries_outlast_a_full_cache_and_a_lost_answer(db, api, proxy):
    jobs, job = begin(db, max_attempts=2)
    for fault in (FULL, drop_answer):
        for entry in (b"#try", b"#failed"):
            proxy.on(lambda request, entry=entry: entry in request.body, fault)
    player = Player(jobs)
    run = player.next()
    assert "down" in run.fail_step("book", 2, fail="down")
    run.reraise()
    run = player.next()
    run.fail_for_good("book", 2)
    run.step("undo")
    assert steps_of(find(api, job)) == ["#try 1 book", "#failed book", "undo"]
    assert all(rule.used for rule in proxy.rules)


@pytest.mark.extra
def test_nothing_is_undone_if_a_stop_ends_the_wait_for_space(db, api, proxy):
    jobs, job = begin(db, max_attempts=2)
    player = Player(jobs)
    run = player.next()
    run.fail_for_good("book")
    proxy.always(has("/queue/step"), FULL)
    run.start(step("undo"))
    proxy.wait_for(has("/queue/step"), 2)
    player.work.start("stop")
    run.ends_at_stop(player.work)
    assert not steps_of(item := find(api, job)) and item["state"] == "ready"


# ---- journals of earlier releases


def test_a_failure_wins_over_a_later_result_of_its_step(db, api):
    """A library of 1.2.0 knows no failures, so it runs the step again and adds its result."""
    jobs, job = begin(db, max_attempts=9)
    player = Player(jobs)
    run = player.next()
    run.fail_for_good("book", 2, final=LINE)
    run.suspends(sleep("before the undo"))
    player.stop()

    signal(jobs, job, "#skip")
    lease = expect(api.pop("jobs", wait=30, lease=600), 200).json["id"]
    result = {"key": "jobs", "id": lease, "lease": 600, "step": "book", "value": "7"}
    expect(api.post("/queue/step", result), 200)
    expect(api.nack("jobs", lease), 200)
    assert {"#failed book", "book"} <= set(steps_of(find(api, job)))
    assert Player(jobs).next().has_failed(step("book", 2)).endswith(LINE)

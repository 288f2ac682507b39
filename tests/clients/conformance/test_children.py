"""Jobs that call other jobs, and `drain`, which runs such workflows in a test."""

import json

import pytest

from harness.client import expect
from harness.wait import until

from .driver import PATIENCE
from .runs import (
    Player,
    call,
    call_many,
    find,
    sleep,
    step,
    steps_of,
    wait,
    wait_completed,
    wait_dead,
    wait_state,
)

DAY = 86400


@pytest.fixture
def jobs(db):
    return db.open("queue", name="jobs", max_attempts=2, dead="dead")


@pytest.fixture
def kids(db):
    return db.open("queue", name="kids", max_attempts=2, dead="kids.dead")


def start(api, jobs, action, **options):
    """Returns a parent that waits for the children of this action, and its worker."""
    job, player = jobs("queue.push", value="parent", **options), Player(jobs)
    player.next().suspends(action)
    wait_state(api, job, "delayed")
    return job, player


def end_child(api, verb="ack", **fields):
    """Plays the next child over HTTP, and returns its pop."""
    child = expect(api.post("/queue/pop", {"key": "kids", "lease": 600}), 200).json
    expect(api.post(f"/queue/{verb}", {"key": "kids", "id": child["id"]} | fields), 200)
    return child


def failure_of(run, action):
    run.has_failed(action)
    return run.ask.error["results"], run.ask.error["errors"]


def wait_no_children(api):
    def is_clean():
        batches = expect(api.get_path("/queue/batch/list"), 200).data
        return not batches and not api.all_items("kids")

    until(is_clean, "no batch and no child is left", PATIENCE, 0.02)


def test_a_call_pushes_once_and_returns_what_the_handlers_have_returned(api, jobs, kids):
    results = {"object": {"n": [1]}, "text": "9", "number": 9, "nothing": None}
    many, one = call_many("many", kids, results), call("one", kids, {"n": 1}, priority=3)
    job, player = start(api, jobs, many, fair_key="acme")
    jobs("queue.signal", id=job, name="unrelated", data=1)
    player.next().suspends(many)
    assert [child["fair_key"] for child in api.all_items("kids")] == ["acme"] * 4

    def answer(ask):
        ask.answer(**{} if ask.value == "nothing" else {"result": results[ask.value]})

    work = kids.start("queue.work", answer, concurrency=2)
    run = player.next()
    work.stop()
    assert run.passes(call_many("many", kids, reversed(results))) == results
    run.suspends(one)
    child = end_child(api, result="[7]")
    assert (json.loads(child["value"]), child["priority"]) == ({"n": 1}, 3)
    run = player.next()
    assert [run.passes(many), run.passes(one)] == [results, [7]]
    assert run.passes(call_many("none", kids, [])) == {}
    assert steps_of(find(api, job))[:4] == ["#call many", "many", "#call one", "one"]
    wait_no_children(api)
    run.end()
    wait_completed(api)


def test_a_failure_stays_once_the_handler_continues(api, jobs, kids):
    action = call_many("work", kids, "abcd")
    job, player = start(api, jobs, action)
    good = end_child(api, result="1")["value"]
    dead = end_child(api, "nack", dead=True, error="no courier\nits stack")["value"]
    silent = end_child(api)["value"]
    jobs("queue.signal", id=job, name="#skip", data=True)
    (late,) = set("abcd") - {good, dead, silent}
    failure = {good: 1}, {dead: "dead: no courier", silent: "no result", late: "timeout"}
    run = player.next()
    assert failure_of(run, action) == failure
    run.suspends(sleep("before the undo", 0.01))
    wait_no_children(api)
    assert failure_of(player.next(), action) == failure


def test_a_failure_that_passes_makes_a_dead_letter_whose_retry_continues(db, api, jobs, kids):
    action = call("ship", kids, "parcel")
    job, player = start(api, jobs, action)
    child = end_child(api, "nack", dead=True, error="no courier")["job"]
    run = player.next()
    run.has_failed(action)
    run.reraise()
    error = wait_dead(api, job)["error"]
    assert child in error and "no courier" in error
    db.open("queue", name="kids.dead")("queue.retry")
    assert end_child(api, result='"sent"')["job"] == child
    db.open("queue", name="dead")("queue.retry")
    assert player.next().passes(action) == "sent"


@pytest.mark.expiry
def test_a_call_times_out(api, jobs, kids):
    action = call_many("work", kids, "a", timeout=0.05)
    jobs("queue.push", value="parent")
    (player := Player(jobs)).next().suspends(action)
    assert failure_of(player.next(), action) == ({}, {"a": "timeout"})


def test_a_cancel_ends_a_call_and_removes_its_children(api, jobs, kids):
    action = call("ship", kids, "parcel")
    job, player = start(api, jobs, action)
    assert jobs("queue.cancel", id=job) == "requested"
    run = player.next()
    run.is_cancelled(action)
    wait_no_children(api)
    run.suspends(undo := call("undo", kids, "refund"))
    end_child(api, result="true")
    run = player.next()
    run.is_cancelled(action)
    assert run.passes(undo) is True
    assert steps_of(find(api, job)) == ["#call ship", "#cancelled #call ship", "#call undo", "undo"]


def test_a_child_whose_result_cannot_reach_its_parent_becomes_a_dead_letter(api, jobs, kids):
    answers = {"huge": {"result": "x" * 256 * 1024}, "odd": {"unstorable": True}}
    action, attempts = call_many("work", kids, answers), {}
    _, player = start(api, jobs, action)

    def answer(ask):
        attempts[ask.value] = ask.attempt
        ask.answer(**answers[ask.value])

    kids.start("queue.work", answer, concurrency=1, retry_delay=0)
    results, errors = failure_of(player.next(), action)
    assert not results and [error[:6] for error in errors.values()] == ["dead: "] * 2
    assert attempts["huge"] == 1


def test_calls_that_could_not_end_are_refused(api, jobs, kids):
    job, player = jobs("queue.push", value="parent", order_key="k"), Player(jobs)
    run = player.next()
    assert "order key" in run.refuses(call("behind", jobs, "x", order_key="k"))
    run.reraise()
    run = player.next()
    run.begin("outer")[0].answer(do=[call("inner", kids, "x")])
    inner = run.next()
    assert "callmany" in inner.error["message"].lower().replace("_", "")
    inner.answer(**{"raise": True})
    run.error()
    run.reraise()
    assert not steps_of(wait_dead(api, job)) and not api.all_items("jobs")
    assert kids("queue.length")["ready"] == 0


def test_a_new_call_on_another_path_makes_a_dead_letter(api, jobs, kids):
    job, player = jobs("queue.push", value="parent"), Player(jobs)
    run = player.next()
    run.step("by post")
    run.suspends(wait("go"))
    jobs("queue.signal", id=job, name="go", data=1)
    run = player.next()
    run.start(call("by courier", kids, "parcel"))
    assert run.outcome().error
    run.end()
    assert "by post" in wait_dead(api, job)["error"] and kids("queue.length")["ready"] == 0


def test_a_copy_of_a_parent_has_lost_its_children_and_leaves_them_alone(api, jobs, kids):
    action = call("ship", kids, "parcel")
    job, player = start(api, jobs, action)
    expect(api.push("jobs", "copy", journal=find(api, job)["journal"]), 200)
    copy = player.next()
    assert failure_of(copy, action) == ({}, {"ship": "lost"})
    copy.step("continue")
    copy.end()
    end_child(api, result="1")
    assert player.next().passes(action) == 1


def test_a_call_never_gets_the_results_of_a_later_call(api, jobs, kids):
    """During a deploy, old and new code take turns."""
    old = call("price", kids, "in euros")
    job, player = start(api, jobs, old)
    jobs("queue.signal", id=job, name="unrelated", data=1)
    player.next().suspends(new := call("check", kids, "for fraud"))
    until(lambda: len(api.all_items("kids")) == 1, "the first child is removed", PATIENCE, 0.02)
    end_child(api, result="0")
    run = player.next()
    assert failure_of(run, old) == ({}, {"price": "lost"})
    run.suspends(sleep("later", 0.01))
    assert player.next().passes(new) == 0


@pytest.mark.parametrize("result", [None, {"id": 7}])
def test_a_call_does_not_take_the_result_of_a_step_with_its_name(api, jobs, kids, result):
    job, player = jobs("queue.push", value="parent"), Player(jobs)
    run = player.next()
    run.step("ship", result=result)
    run.suspends(sleep("until the deploy", 0.01))
    run = player.next()
    run.start(call("ship", kids, "parcel"))
    assert run.outcome().error
    run.end()
    assert "between a step and a call" in wait_dead(api, job)["error"]


def test_a_step_does_not_take_the_results_of_a_call_with_its_name(api, jobs, kids):
    job, player = start(api, jobs, action := call("ship", kids, "parcel"))
    end_child(api, result="7")
    run = player.next()
    run.passes(action)
    run.suspends(sleep("until the deploy", 0.01))
    run = player.next()
    run.start(step("ship"))
    assert run.outcome().error
    run.end()
    assert "between a step and a call" in wait_dead(api, job)["error"]


def drain(db, scripts, queues, **options):
    """`scripts` has the actions for each value. Returns how each job has ended, in that order."""
    runs, ends = {}, []

    def play(ask):
        value, actions = runs.setdefault(ask.run or ask.number, (ask.value, []))
        if ask.step:
            return ask.answer()
        if not ask.run:
            actions += scripts[value]
        if ask.error and not ask.error.get("errors"):
            return ask.answer(**{"raise": True})
        if actions and not ask.error:
            return ask.answer(do=[actions.pop(0)])
        ends.append((value, ask.error["errors"] if ask.error else ask.results[0]))
        return ask.answer(result="done")

    db.start("drain", play, queues=queues, **options).result()
    return ends


def test_drain_skips_time_in_its_order(db, jobs, kids):
    scripts = {
        "3 days": [sleep(str(day), DAY) for day in range(3)],
        "5 days": [sleep(str(day), DAY) for day in range(5)],
        "40 days": [sleep("long", 40 * DAY), step("then")],
        "early": [call("ship", kids, "3 days", timeout=4 * DAY)],
        "late": [call("ship", kids, "5 days", timeout=4 * DAY)],
        "patient": [wait("review", DAY), call("ship", kids, "40 days")],
    }
    for value in ("patient", "late", "early"):
        jobs("queue.push", value=value, delay=3600)
    ends = [end for end in drain(db, scripts, [jobs, kids]) if "days" not in end[0]]
    assert ends == [("early", "done"), ("late", {"ship": "timeout"}), ("patient", "done")]


def test_drain_raises_the_first_error_unless_it_may_retry(db, api, jobs):
    def fail(ask):
        ask.answer(fail="a bug")

    first = jobs("queue.push", value="1")
    assert "a bug" in db.start("drain", fail, queues=[jobs]).error().message
    assert find(api, first)["attempts"] == 1
    db.start("drain", fail, queues=[jobs], retry=True).result()
    assert "a bug" in find(api, first, "dead")["error"]
    jobs("queue.push", value="2", delay=DAY)
    jobs("queue.pause")
    db.start("drain", fail, queues=[jobs]).result()


def test_drain_does_not_end_a_call_with_the_delay_of_a_retry(db, api, jobs, kids):
    action = call("ship", kids, "a day", timeout=2 * DAY)
    job, player = start(api, jobs, action)
    player.stop()
    jobs("queue.now", ids=[job])
    lease = expect(api.post("/queue/pop", {"key": "jobs", "lease": 600}), 200).json["id"]
    expect(api.post("/queue/nack", {"key": "jobs", "id": lease, "delay": 600}), 200)
    scripts = {"parent": [action], "a day": [sleep("long", DAY)]}
    assert drain(db, scripts, [jobs, kids])[-1] == ("parent", "done")

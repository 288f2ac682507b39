"""Steps meet timeouts, lost leases, outages, stops and a lack of space."""

import json
import time

import pytest

from fake_server import NO_LEADER
from harness import quotas, timing
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, also_green
from .proxy import drop_answer, has, reply, with_json
from .runs import (
    PARKING,
    Player,
    branch,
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
from .test_full import FULL, fill
from .test_job_features import queue_of
from .test_jobs import EFFECT
from .test_schedules import wait_logged
from .test_steps import begin, signal


def end_lease(api, proxy):
    """Lets the lease of the last step's job end, without its worker's knowledge."""
    lease = {"key": "jobs", "id": proxy.seen(has("/queue/step"))[-1].json["do"][0]["id"]}
    expect(api.post("/queue/extend", lease | {"lease": 0.001}), 200)


def take_away(api, proxy):
    """Another worker gets the job. Returns its lease."""
    end_lease(api, proxy)
    popped = api.post("/queue/pop", {"key": "jobs", "lease": 600, "wait": 30})
    return {"key": "jobs", "id": expect(popped, 200).json["id"]}


# ---- timeouts and leases


@pytest.mark.long
def test_the_timeout_applies_to_each_run_and_records_no_running_step(db, api):
    jobs, job = begin(db, max_attempts=2)
    player = Player(jobs, timeout=4, concurrency=4)
    run = player.next()
    run.step("a")
    (overdue,) = run.begin("b")
    again = player.next()
    assert again.attempt == 2 and "timeout" in find(api, job)["error"]
    overdue.answer(calls=EFFECT)
    run.error()
    run.reraise()
    again.passes(step("a"))
    again.step("b", calls=EFFECT)
    again.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.expiry
def test_a_late_step_is_recorded_if_the_same_worker_gets_the_job_again(db, api, proxy):
    jobs, job = begin(db, max_attempts=9, lease=600)
    for _ in range(2):  # the first step then resets the attempt's number, but only in the handler
        jobs.open("queue.pop")("job.nack")
    player = Player(jobs, concurrency=2)
    run = player.next()
    run.step("first")
    (late,) = run.begin("late")
    end_lease(api, proxy)
    until(lambda: find(api, job)["attempts"] == 4, "the worker pops it again", PATIENCE, 0.02)
    late.answer(result=7, calls=EFFECT)
    run.error()
    run.reraise()
    run = player.next()
    run.passes(step("first"))
    assert run.passes(step("late")) == 7 and run.attempt == 1
    run.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.long
@pytest.mark.timing
def test_a_step_that_blocks_its_worker_for_longer_than_the_lease_runs_once(db, api, proxy):
    """It also outlasts the lease of the next attempt, which the worker's waiting pop has got."""
    player = Player(begin(db, max_attempts=9, lease=1)[0], concurrency=4)
    run = player.next()
    proxy.wait_for(has("/queue/pop"), 2)
    run.begin("charge")[0].answer(block=3, calls=EFFECT)
    if run.outcome().error:
        run.reraise()
        run = player.next()
        run.passes(step("charge"))
    run.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


@pytest.mark.expiry
@pytest.mark.parametrize(
    ("late", "other"),
    [
        ("step", "postpones"),
        pytest.param("step", "steps", marks=pytest.mark.long),
        ("ack", "steps"),
    ],
)
def test_late_work_is_dropped_once_another_worker_has_had_the_job(db, api, proxy, late, other):
    """Either way, the next attempt has the number of the very next one."""
    player = Player(begin(db, max_attempts=9, lease=600)[0])
    run = player.next()
    run.step("first")
    if late == "step":
        (function,) = run.begin("late")
        lease = take_away(api, proxy)
        function.answer(calls=EFFECT)
        run.error()
        run.end()
    else:
        lease = take_away(api, proxy)
        run.end(calls=EFFECT)
        proxy.wait_for(lambda request: request.has("/queue/ack") and request.status)
    if other == "steps":
        entry = {"lease": 600, "step": "other", "value": "1", "renew": True}
        expect(api.post("/queue/step", lease | entry), 200)
    expect(api.post("/queue/nack", lease | {"counts": other == "steps"}), 200)
    run = player.next()
    assert run.attempt == 2
    assert not proxy.seen(has("/queue/extend")), "without a stall, the lease keeps its length"
    run.step("late")
    run.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 0


def test_no_step_follows_the_removal_of_its_job(db, api):
    jobs, job = begin(db)
    run = Player(jobs).next()
    jobs("queue.remove", ids=[job])
    run.fail_step("a", calls=EFFECT)
    run.refuses(step("a"))
    assert reading.counter(api, "effects") == 0


# ---- outages


def test_a_lost_answer_repeats_only_the_commit(db, api, proxy):
    run = Player(begin(db)[0]).next()
    proxy.on(has("/queue/step"), drop_answer, times=2)
    assert run.step("a", result=1, calls=EFFECT) == 1
    assert reading.counter(api, "effects") == 1


@pytest.mark.long
@pytest.mark.parametrize("is_applied", [False, True])
def test_a_finished_step_outlasts_an_outage(connect, api, proxy, is_applied):
    run = Player(begin(connect(timeout=4), lease=600)[0]).next()
    proxy.on(has("/queue/step"), drop_answer, times=int(is_applied))
    proxy.always(has("/queue/step"), reply(NO_LEADER))
    run.begin("a")[0].answer(result=1, calls=EFFECT)

    def has_given_up_once():
        return len({request.key for request in proxy.seen(has("/queue/step"))}) > 1

    until(has_given_up_once, "the commit is repeated under a new key", PATIENCE, 0.05)
    proxy.heal()
    assert run.results() == [1]
    run.end()
    wait_completed(api)
    assert reading.counter(api, "effects") == 1


# ---- stops


def stop_during(jobs, actions, names):
    """Stops a worker while these steps of the actions run. Returns it, its run, and their asks."""
    player = Player(jobs, blind=False, concurrency=2)
    run = player.next()
    jobs("queue.push", value="it reports the stop")
    witness = player.next()
    run.start(*actions)
    functions = run.functions(*names)
    player.work.start("stop")
    assert witness.ask.stopping.wait(PATIENCE)
    witness.end()
    return player.work, run, functions


def refuse_a_neighbour(jobs, proxy):
    """The stop refuses a step while another one runs. Returns the ask of that one, too."""
    actions = [branch(step("a"), step("refused")), step("running", tries=2)]
    work, run, (first, running) = stop_during(jobs, actions, ["a", "running"])
    first.answer()
    proxy.wait_for(lambda request: request.has("/queue/step") and request.status)
    return work, run, running


@also_green
def test_a_worker_that_stops_finishes_its_step_and_hands_the_job_on(db, api, driver):
    jobs, job = begin(db)
    work, run, (running,) = stop_during(jobs, [step("a")], ["a"])
    running.answer(calls=EFFECT)
    run.results()
    run.start(step("b", tries=1))
    run.ends_at_stop(work)
    assert steps_of(item := find(api, job)) == ["a"] and item["state"] == "ready"
    assert reading.counter(api, "effects") == 1 and not driver.log()
    assert Player(jobs).next().attempt == 1


@pytest.mark.parametrize("name", [name for name in NAMES if name in PARKING])
def test_a_stop_releases_the_locks_of_the_handler_that_it_abandons(db, api):
    jobs, _ = begin(db)
    actions = [branch({"op": "lock", "name": "account", "client": db}, step("a"), step("b"))]
    work, run, (running,) = stop_during(jobs, actions, ["a"])
    running.answer()
    run.ends_at_stop(work)
    assert not db("locks", prefix="")


@pytest.mark.parametrize("name", [name for name in NAMES if name not in PARKING])
@pytest.mark.parametrize(("ending", "error"), [({"dead": "undone"}, "undone"), ({}, "Suspended")])
def test_a_handler_that_catches_the_stop_makes_a_dead_letter(db, api, ending, error):
    """It may have undone the finished steps, so the job must not continue."""
    jobs, job = begin(db, max_attempts=5)
    work, run, (running,) = stop_during(jobs, [step("a")], ["a"])
    running.answer()
    run.results()
    run.start(step("b"))
    assert is_suspension(run.outcome())
    run.end(**ending)
    work.result()
    assert error in wait_dead(api, job)["error"]


def test_a_step_that_the_stop_refuses_waits_for_the_running_ones(db, api, proxy):
    """An errgroup or a TaskGroup would cancel them at its error."""
    jobs, job = begin(db)
    work, run, running = refuse_a_neighbour(jobs, proxy)
    assert run.is_waiting(db)
    running.answer()
    run.ends_at_stop(work)
    assert steps_of(item := find(api, job)) == ["a", "running"] and item["state"] == "ready"


@pytest.mark.parametrize("name", [name for name in NAMES if name in PARKING])
def test_the_error_of_a_neighbour_does_not_reach_a_stopped_handler(db, api, proxy):
    jobs, job = begin(db)
    work, run, running = refuse_a_neighbour(jobs, proxy)
    assert run.is_waiting(db)
    running.answer(final="its pool was closed")
    run.ends_at_stop(work)
    assert {"state": "ready", "attempts": 0}.items() <= find(api, job).items()


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.parametrize("name", [name for name in NAMES if name != "js"])
def test_all_refused_steps_together_wait_for_less_than_the_grace_of_kubernetes(db, api, proxy):
    jobs, job = begin(db)
    work, run, running = refuse_a_neighbour(jobs, proxy)
    began = time.monotonic()
    for later in "bcd":
        assert is_suspension(run.outcome())
        run.start(step(later))
    assert is_suspension(run.outcome())
    timing.expect_below(time.monotonic() - began, 15, "the wait for the running step")
    running.answer(fail="its group has cancelled it")
    run.reraise()
    work.result()
    assert steps_of(item := find(api, job)) == ["a"] and item["state"] == "ready"


def test_a_running_step_may_fail_its_job_after_the_stop_has_refused_another(db, api, proxy):
    jobs, job = begin(db, max_attempts=5)
    work, run, running = refuse_a_neighbour(jobs, proxy)
    db("set", key="meanwhile", value="1")  # the refusal comes before this write has ended
    running.answer(dead="fraud")
    if db.driver.name not in PARKING:
        assert run.outcome().error
        run.reraise()
    work.result()
    assert "fraud" in wait_dead(api, job)["error"]


# ---- space


def test_a_finished_step_waits_for_space(db, api, three, driver):
    jobs, job = begin(db)
    quotas.limit(three.nodes[0], api, queue_bytes=10_000)
    run = Player(jobs).next()
    run.begin("a")[0].answer(result="r" * 30_000, calls=EFFECT)
    wait_logged(driver, "retrying the commit")
    jobs.fails("queue.signal", "QuotaExceeded", id=job, name="go", data="x" * 30_000)
    quotas.limit(three.nodes[0], api, queue_bytes=1_000_000)
    assert run.results() == ["r" * 30_000]
    assert reading.counter(api, "effects") == 1


def test_a_conflict_of_a_step_s_own_call_fails_it_also_in_a_repeated_commit(db, api, proxy):
    """Only a conflict of the step's entry shows that an earlier copy has committed."""
    db("set", key="taken", value="1")
    jobs, job = begin(db)
    run = Player(jobs).next()
    proxy.on(has("/queue/step"), FULL)
    run.fail_step("a", calls=[*EFFECT, {"op": "create", "key": "taken", "value": "2"}])
    assert "conflict" in run.ask.error["type"].lower() and len(proxy.seen(has("/queue/step"))) == 2
    run.reraise()
    assert not steps_of(wait_dead(api, job))


@pytest.mark.parametrize("cause", ["space", pytest.param("outage", marks=pytest.mark.long)])
def test_a_stop_that_ends_the_wait_of_a_commit_is_no_error_for_the_handler(db, api, proxy, cause):
    """It would undo its steps, and the next attempt would continue after them."""
    jobs, job = begin(db)
    proxy.always(has("/queue/step"), FULL if cause == "space" else reply(NO_LEADER))
    player = Player(jobs)
    run = player.next()
    run.begin("a")[0].answer()
    proxy.wait_for(has("/queue/step"), 2)
    player.work.start("stop")
    run.ends_at_stop(player.work)
    assert not steps_of(letter := wait_dead(api, job)) and "In step 'a'" in letter["error"]


def test_a_stop_that_ends_the_wait_of_a_sleeps_commit_is_no_error_either(db, api, proxy):
    jobs, job = begin(db)
    proxy.always(has("/queue/step"), FULL)
    player = Player(jobs)
    run = player.next()
    run.start(sleep("nap", 100))
    proxy.wait_for(has("/queue/step"), 2)
    player.work.start("stop")
    run.ends_at_stop(player.work)
    assert not steps_of(wait_dead(api, job))


@pytest.mark.long
@pytest.mark.extra
def test_the_timeout_ends_the_wait_for_space(db, api, proxy):
    jobs, job = begin(db)
    proxy.always(has("/queue/step"), FULL)
    run = Player(jobs, timeout=4).next()
    run.begin("a")[0].answer()
    run.error()
    run.end()
    assert not steps_of(wait_dead(api, job))


@pytest.mark.extra
def test_the_pushes_of_a_step_pass_where_a_producer_is_refused(db, api, three):
    quotas.limit(three.nodes[0], api, queue_bytes=40_000)
    fill(api, "jobs", 2000)
    push = {"op": "push", "queue": db.open("queue", name="mails"), "value": "x" * 100}
    Player(queue_of(db)).next().step("a", calls=[push])
    assert reading.items(api, "mails") == (1, 0, 0)


def crowded(request, answer):
    if request.call != "/queue/pop" or answer.status != 200:
        return answer
    body = json.loads(answer.body)
    for job in body.get("items", [body]):
        job["crowded"] = True
    return with_json(answer, body)


def test_a_crowded_job_does_not_begin_but_one_that_has_begun_continues(db, api, proxy, driver):
    jobs, job = begin(db)
    proxy.change_answer = crowded
    player = Player(jobs)
    for action in (step("a"), sleep("nap")):
        player.next().suspends(action)
    run = player.next()
    pops = proxy.seen(lambda request: request.has("/queue/pop") and request.status == 200)
    nacks = proxy.seen(has("/queue/nack"))
    assert all(nack.at - pop.at > 0.9 for pop, nack in zip(pops[:2], nacks, strict=True))
    assert driver.log().count("space") == 1 and "journal" not in find(api, job)

    proxy.change_answer = lambda request, answer: answer
    run.suspends(step("a"))
    run = player.next()
    assert run.attempt == 1
    run.step("a")
    run.suspends(wait("go"))
    wait_state(api, job, "delayed")
    proxy.change_answer = crowded
    signal(jobs, job, "go")
    run = player.next()
    run.passes(step("a"))
    run.passes(wait("go"))
    run.step("b")


@pytest.mark.long
def test_a_backlog_that_fills_a_quota_ends_by_itself(db, api, three):
    """Only woken jobs free space, so new ones must leave enough for signals and last steps."""
    quotas.limit(three.nodes[0], api, queue_bytes=50_000)
    count, jobs = len(fill(api, "jobs", 600)), queue_of(db)
    ids = {item["value"]: item["job"] for item in api.all_items("jobs")}
    player, waiting, charged = Player(jobs), [], set()
    for _ in range(count):
        while True:
            run = player.next()
            if run.value in charged:
                break
            run.start(step("charge"))
            if (ask := run.next()).step:
                charged.add(run.value)
                ask.answer(result="r" * 40, calls=EFFECT)
                run.results()
                run.suspends(wait("packed"))
                waiting.append(run.value)
            else:
                assert is_suspension(ask)
                run.reraise()
            if not ask.step or len(charged) == count:
                while waiting:
                    signal(jobs, ids[waiting.pop()], "packed")
        run.passes(step("charge"))
        run.passes(wait("packed"))
        run.step("mail")
        run.end()
    wait_completed(api, count)
    assert reading.counter(api, "effects") == count and "space" in db.driver.log()

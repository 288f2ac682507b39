"""Order keys, and a queue's limit on leased jobs."""

import contextlib
import functools
import math
import random
import threading

import pytest

from fake_server import NO_LEADER
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE
from .proxy import (
    delay,
    drop_answer,
    has,
    hold,
    replace_answer,
    reply,
)
from .test_firewalls import SCRIPT, has_script
from .test_job_features import queue_of
from .test_refusals import page
from .test_storm import JOBS
from .test_warnings import warnings

is_push = has("/queue/push")
unawaited = pytest.mark.parametrize("name", [name for name in NAMES if name in ("asyncio", "js")])


def push_all(db, jobs, pairs: list[tuple[str, str]]) -> None:
    calls = [{"op": "push", "queue": jobs, "order_key": key, "value": text} for key, text in pairs]
    for begin in range(0, len(calls), 500):
        db("tx", calls=calls[begin:][:500])


def shown(jobs, state: str) -> list[tuple[str, str]]:
    return [(item.get("order_key"), item["value"]) for item in jobs("queue.items", state=state)]


def test_a_retry_keeps_the_later_jobs_of_its_key_waiting(db):
    jobs = queue_of(db)
    jobs("queue.push", value="1", order_key="é")
    push_all(db, jobs, [("é", "2")])
    jobs("queue.push", value="plain", delay=600)
    assert (shown(jobs, "blocked"), shown(jobs, "delayed")) == ([("é", "2")], [(None, "plain")])
    for counts in (jobs("queue.length"), *db("queues", prefix="")):
        assert (counts["ready"], counts["blocked"]) == (1, 1)
    work = jobs.start("queue.work", concurrency=4, retry_delay=0.1)
    for value, outcome in (("1", {"fail": "not yet"}), ("1", {}), ("2", {})):
        job = work.next()
        assert job.value == value
        job.answer(**outcome)
    assert "badrequest" in jobs.fails("queue.push", value="x", order_key="k" * 481).kinds


def test_a_schedule_and_a_consumer_group_give_their_jobs_a_key(db, api):
    jobs = queue_of(db, topics=["orders.*"], order_by_topic=True)
    jobs("queue.create")
    db("publish", topic="orders.7", data=1)
    expect(api.set("jobs/schedule/n", "1000000000000"), 200)
    jobs.start("queue.schedule", name="n", cron="0 0 1 1 *", value="x", order_key="orders.7")
    until(lambda: shown(jobs, "blocked") == [("orders.7", "x")], "it is blocked", PATIENCE, 0.05)


def test_the_settings_stay_until_they_are_removed(db):
    def stored_after(**settings) -> tuple[int, bool]:
        db.open("queue", name="jobs", **settings)("queue.push", value="x")
        (listed,) = db("queues", prefix="")
        return listed.get("max_leased") or 0, bool(listed.get("order_by_topic"))

    assert stored_after(max_leased=1, order_by_topic=True) == stored_after(lease=600) == (1, True)
    assert queue_of(db)("queue.pop") and not queue_of(db)("queue.pop")
    assert stored_after(order_by_topic=False) == (1, False)
    assert stored_after(max_leased=0) == (0, False)


def test_a_move_takes_blocked_jobs_along_and_warns_of_those_that_stay(db, driver):
    jobs, other = queue_of(db), queue_of(db, name="other")
    other("queue.create")
    free = [("free", str(number)) for number in range(1100)]
    push_all(db, jobs, [("held", "x")] * 38 + free)
    jobs("queue.pop")
    assert jobs("queue.move", to="other") == len(free)
    assert shown(other, "ready") + shown(other, "blocked") == free
    (line,) = warnings(driver, "blocked")
    assert "37 blocked" in line or "blocked=37" in line


@unawaited
def test_pushes_with_one_key_keep_the_order_of_their_calls(db, proxy):
    """They use two objects of one queue, which has yet to be created."""
    queues = [queue_of(db), db.open("queue", name="jobs")]
    for fault in (delay(request_by=0.2), reply(NO_LEADER), drop_answer):
        proxy.on(is_push, fault)
    values = [str(number) * (5000 if number == 10 else 1) for number in range(30)]
    pushes = [
        queues[number % 2].start("queue.push", value=value, order_key="k")
        for number, value in enumerate(values)
    ]
    ids = [push.result() for push in pushes]
    items = queues[0]("queue.items") + queues[0]("queue.items", state="blocked")
    assert [(item["id"], item["value"]) for item in items] == list(zip(ids, values, strict=True))


def push_burst(db, jobs, values):
    """Returns the calls when they have ended."""
    pushes = [(jobs, "queue.push", {"value": value, "order_key": "k"}) for value in values]
    calls = db.driver.start_burst(pushes)
    assert all(call.ended.wait(PATIENCE) for call in calls)
    return calls


def values_in_line(jobs):
    return [value for _, value in shown(jobs, "ready") + shown(jobs, "blocked")]


@unawaited
@pytest.mark.parametrize("status", [400, 403, 406, 413])
@pytest.mark.parametrize("place", [0, 5])
def test_a_push_that_a_firewall_refuses_fails_alone(db, proxy, status, place):
    jobs, values = queue_of(db), list("abcdefgh")
    jobs("queue.create")
    proxy.always(has_script, reply(page(status)))
    pushes = push_burst(db, jobs, [*values[:place], SCRIPT, *values[place:]])
    pushes.pop(place).error("BadResponse")
    assert all(push.result() for push in pushes) and values_in_line(jobs) == values


@unawaited
@pytest.mark.parametrize("status", [403, 404, 413, 429])
def test_pushes_whose_success_a_proxy_has_replaced_are_not_made_again(connect, proxy, status):
    db = connect(endpoints=proxy.urls[:1])
    jobs = queue_of(db)
    jobs("queue.create")
    proxy.on(is_push, replace_answer(page(status)), times=4)
    push_burst(db, jobs, "abcdefgh")
    assert values_in_line(jobs) == list("abcdefgh")


@unawaited
def test_pushes_pass_a_proxy_that_lacks_the_path_of_pipelines(db, proxy):
    jobs = queue_of(db)
    proxy.on_pipeline(reply(page(404)), math.inf)
    assert all(push.result() for push in push_burst(db, jobs, "abcdefgh"))
    assert values_in_line(jobs) == list("abcdefgh")


@unawaited
def test_pushes_fill_a_queue_up_to_its_length(db):
    jobs = queue_of(db, max_length=3)
    pushes = push_burst(db, jobs, "abcdefgh")
    assert {push.error("QuotaExceeded").call for push in pushes[3:]} == {None}
    assert values_in_line(jobs) == list("abc")


@unawaited
def test_a_push_holds_up_only_its_own_key_and_only_until_it_fails(db, proxy):
    jobs = queue_of(db)
    proxy.on(is_push, hold(is_over := threading.Event()))
    refused = jobs.start("queue.push", value="x", order_key="a", delay=10**9)
    proxy.wait_for(is_push)
    later = jobs.start("queue.push", value="later", order_key="a")
    jobs("queue.push", value="other", order_key="b")
    is_over.set()
    refused.error("BadRequest")
    later.result()
    assert shown(jobs, "ready") == [("b", "other"), ("a", "later")]


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_effects_of_each_key_happen_once_and_in_order_under_kills(make_cluster, get_driver):
    keys, limit = [f"k{n}" for n in range(100)], 12
    rounds, per_round = max(JOBS // 1250, 2), 5  # jobs of each key
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    token, chance = cluster.create_key("order"), random.Random(random.random())
    endpoints = [f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes]
    leased, workers = set(), set()  # what was seen

    def handle(job) -> None:
        key, step = job.value.split()
        workers.add(job.driver.name)
        outcome = {"fail": "by chance"} if chance.random() < 0.1 else {}
        job.answer(calls=[{"op": "append", "key": key, "value": f"{step} "}], **outcome)

    def connect(name: str, is_own: bool):
        return get_driver(name, is_own).connect(endpoints=endpoints, token=token, timeout=120)

    def start_consumer(name: str):
        own = queue_of(connect(name, True), lease=4)
        return own.start("queue.work", handler=handle, concurrency=8, retry_delay=0.01)

    def has_at_most(count: float) -> bool:
        length = jobs("queue.length")
        leased.add(length["leased"])
        return sum(length[state] for state in ("ready", "leased", "delayed", "blocked")) <= count

    db = connect(NAMES[-1], False)
    jobs = queue_of(db, lease=4, max_leased=limit)
    jobs("queue.create")
    consumers = [start_consumer(name) for name in (NAMES if NAMES[1:] else NAMES * 2)]
    for part in range(rounds):
        numbers = range(part * per_round, (part + 1) * per_round)
        pairs = [(key, f"{key} {step}") for key in keys for step in numbers]
        push_all(db, jobs, pairs)
        until(functools.partial(has_at_most, len(pairs) * 0.9), "they work", 300, 0.02)
        victim = cluster.wait_leader() if part % 2 == 0 else chance.choice(cluster.nodes)
        victim.kill()
        (killed := consumers.pop(0).driver).kill()
        consumers.append(start_consumer(killed.name))
        victim.start()
    until(lambda: has_at_most(0), "all jobs are done", 300, 0.02)

    with contextlib.closing(cluster.wait_leader().client(token)) as api:
        effects = "".join(f"{step} " for step in range(rounds * per_round))
        assert reading.values(api) == dict.fromkeys(keys, effects)
    assert (max(leased), workers) == (limit, set(NAMES))
    for consumer in consumers:
        consumer.stop()


def test_the_jobs_of_one_key_are_listed_with_their_states(db):
    jobs = queue_of(db)
    push_all(db, jobs, [("é&", "1"), ("other", "x"), ("é&", "2"), ("other", "y"), ("é&", "3")])
    jobs.open("queue.pop")
    listed = [(item["value"], item["state"]) for item in jobs("queue.items", order_key="é&")]
    assert listed == [("1", "leased"), ("2", "blocked"), ("3", "blocked")]
    for state, values in ("blocked", ["y"]), ("ready", ["x"]), ("leased", []):
        found = jobs("queue.items", order_key="other", state=state)
        assert [item["value"] for item in found] == values
    until(lambda: jobs("queue.length")["oldest_blocked"] > 0, "a job has been blocked")
    assert db("queues", prefix="jobs")[0]["oldest_blocked"] > 0


def test_the_bounds_of_a_queue_stay_until_they_are_removed(db):
    def bounds(**settings):
        db.open("queue", name="jobs", **settings)("queue.create")
        (listed,) = db("queues", prefix="jobs")
        return listed.get("max_length"), listed.get("expire_after")

    assert bounds(max_length=1, expire_after=600) == bounds(lease=60) == (1, 600)
    jobs = db.open("queue", name="jobs")
    jobs("queue.push", value="x")
    assert jobs.fails("queue.push", "QuotaExceeded", value="y").reason == "max_length"
    assert bounds(max_length=0) == (None, 600) and bounds(expire_after=0) == (None, None)


def test_a_queue_counts_what_it_has_done(db, api):
    def listed():
        return db("queues", prefix="jobs")[0]

    api.queue_new("jobs")
    assert listed()["completed"] == 0 and listed().get("last_completed") is None
    for value in "abcd":
        api.push("jobs", value)
    for _ in range(2):
        api.nack("jobs", api.pop("jobs", lease=600).json["id"])
        api.pop("jobs")
    api.ack("jobs", api.pop("jobs", lease=600).json["id"])
    counts = {"pushed": 4, "completed": 3, "failed": 2, "timed_runs": 1, "waiting": 0}
    assert counts.items() <= listed().items()
    assert listed()["run_seconds"] == api.queue_length("jobs").json["run_seconds"]
    until(lambda: listed()["last_completed"], "the completion has an age")


@pytest.mark.expiry
def test_a_queue_counts_the_jobs_that_it_has_discarded(db):
    def discarded():
        return db("queues", prefix="jobs")[0]["discarded"]

    jobs = db.open("queue", name="jobs", expire_after=1)
    jobs("queue.create")
    assert discarded() == 0
    jobs("queue.push", value="late")
    until(lambda: discarded() == 1, "the job expires", PATIENCE)


def test_no_dead_removes_the_dead_letter_queue(db):
    def settings(**given):
        db.open("queue", name="jobs", **given)("queue.create")
        (listed,) = db("queues", prefix="jobs")
        return listed.get("dead"), listed.get("max_attempts")

    assert settings(dead="dead", max_attempts=3) == settings(no_dead=False) == ("dead", 3)
    assert settings(no_dead=True) == (None, None)

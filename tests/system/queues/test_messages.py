"""Signals by order key, and what an ack does with unread ones. tests/unit/cacheq/test_messages.c
draws them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness.calls import both_ways
from harness.client import NO_JOB, expect
from harness.journals import ack, postpone, shown, signal, signal_by_key, step
from harness.runs import runs
from harness.wait import until

MESSAGE = {"signal": "go", "value": "2", "start": True}


@pytest.fixture
def api(api):
    """With the queue `q`."""
    expect(api.queue_new("q", lease=600, keep_runs=600), 200)
    return api


def take(client):
    return expect(client.pop("q"), 200).json


def send_message(client, value="2"):
    return expect(signal_by_key(client, "k", value=value, start="first"), 200).json


def test_a_key_reaches_its_holder_and_then_its_own_dead_letter(api):
    expect(api.queue_new("other", lease=600, dead="q~dead"), 200)
    expect(api.push("other", "v", order_key="k"), 200)
    expect(api.nack("other", api.pop("other").json["id"], dead=True), 200)
    expect(signal_by_key(api, "k"), 404, "NOT_FOUND")
    assert "job" not in expect(signal_by_key(api, "k", optional=True), 200).json
    first, second = (api.push("q", "v", order_key="k").json["job"] for _ in range(2))
    assert signal_by_key(api, "k").json["job"] == first
    expect(api.nack("q", take(api)["id"], dead=True), 200)
    assert signal_by_key(api, "k").json["job"] == second
    expect(api.queue_remove("q", [second]), 200)
    assert signal_by_key(api, "k").json["job"] == first
    assert len(shown(api, first, "q~dead")["journal"]) == 2


def test_racing_messages_start_one_job(shared, api):
    def send(number):
        with closing(shared.client(api.token)) as client:
            return send_message(client, str(number))

    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(send, range(24)))
    assert sum(one.get("started", False) for one in answers) == 1
    assert {one["job"] for one in answers} == {(lease := take(api))["job"]}
    assert sorted(int(entry["value"]) for entry in lease["journal"]) == list(range(24))


def test_a_start_has_the_options_and_the_limits_of_a_push(api):
    options = {"priority": 3, "headers": {"a": "b"}, "fair_key": "f"}
    expect(api.queue_new("q", max_length=1), 200)
    expect(signal_by_key(api, "k", start="/w==", encoding="base64", **options), 200)
    expect(signal_by_key(api, "other", start="v"), 507, "QUOTA_EXCEEDED")
    send_message(api)
    wanted = options | {"value": "/w==", "encoding": "base64", "journal": [MESSAGE] * 2}
    assert wanted.items() <= take(api).items()


@both_ways
@pytest.mark.parametrize(
    ("fields", "word"),
    [
        ({}, "order_key"),
        ({"job": NO_JOB, "order_key": "k"}, "order_key"),
        ({"order_key": ""}, "order_key"),
        ({"job": NO_JOB, "start": "v"}, "start"),
        ({"order_key": "k", "start": "v", "optional": True}, "optional"),
        ({"order_key": "k", "priority": 1}, "start"),
    ],
)
def test_a_signal_needs_one_receiver(api, send, fields, word):
    answer = send(api, "/queue/signal", {"key": "q", "signal": "go", "value": "2"} | fields)
    assert word in expect(answer, 400, "BAD_REQUEST").json["message"]


def test_only_a_job_that_has_never_run_is_removed_in_place_of_a_signal(api):
    ran, new = (api.push("q", "v").json["job"] for _ in range(2))
    postpone(api, take(api))
    assert expect(signal(api, new, remove_unstarted=True), 200).json["removed"] == 1
    assert "removed" not in expect(signal(api, ran, remove_unstarted=True), 200).json
    assert [one["job"] for one in api.all_items("q")] == [ran]


@pytest.mark.parametrize("fields", [{}, {"taken": None}])
def test_a_restart_must_say_what_it_has_read(api, fields):
    """Otherwise each round would read the same signal again."""
    api.push("q", "v")
    ack = {"key": "q", "id": take(api)["id"], "restart": "v"}
    refusal = expect(api.post("/queue/ack", ack | fields), 400, "BAD_REQUEST")
    assert "taken" in refusal.json["message"]
    expect(api.post("/queue/ack", ack | {"taken": []}), 200)


def test_a_dead_letter_has_run_even_after_its_retry(api):
    job = api.push("q", "v").json["job"]
    expect(api.nack("q", take(api)["id"], dead=True), 200)
    assert "removed" not in expect(signal(api, job, remove_unstarted=True), 200).json
    expect(api.queue_move("q~dead"), 200)
    assert "removed" not in expect(signal(api, job, remove_unstarted=True), 200).json
    assert take(api)["job"] == job


@both_ways
def test_a_restart_keeps_the_job_and_its_unread_signals(api, send):
    job = api.push("q", "old", order_key="k").json["job"]
    expect(api.push("q", "next", order_key="k"), 200)
    lease = take(api)
    expect(step(api, lease, "a"), 200)
    for name in "read", "unread":
        expect(signal(api, job, name, unique="u"), 200)
    body = {"key": "q", "id": lease["id"], "taken": [1]}
    assert (
        expect(send(api, "/queue/ack", body | {"all_read": True}), 409).json["reason"] == "unread"
    )
    expect(send(api, "/queue/ack", body | {"restart": "new"}), 200)
    again = take(api)
    assert (again["job"], again["value"], again["attempt"]) == (job, "new", 1)
    assert again["journal"] == [{"signal": "unread", "unique": "u", "value": "2"}]
    [run] = runs(api, "q")
    assert (run["outcome"], run["value"]) == ("restarted", "old")
    assert [entry.get("unread", False) for entry in run["journal"]] == [False, False, True]


def test_a_message_that_comes_just_before_the_ack_restarts_its_job(api):
    send_message(api)
    lease = take(api)
    send_message(api, "3")
    expect(ack(api, lease, taken=[0]), 200)
    lease = take(api)
    assert (lease["value"], lease["journal"]) == ("first", [MESSAGE | {"value": "3"}])
    expect(ack(api, lease, taken=[0]), 200)
    expect(api.pop("q"), 404, "QUEUE_EMPTY")


@both_ways
@pytest.mark.parametrize("removes", [True, False])
def test_a_message_that_follows_a_cancel_restarts_its_job(api, send, removes):
    def remove(lease, **fields):
        return send(api, "/queue/ack", {"key": "q", "id": lease["id"], "remove": True} | fields)

    job = api.push("q", "old", order_key="k").json["job"]
    lease = take(api)
    expect(signal(api, job, "#cancel"), 200)
    send_message(api)
    for wrong in {"restart": "new", "taken": []}, {"result": "1"}:
        assert "'remove'" in expect(remove(lease, **wrong), 400).json["message"]
    expect(remove(lease, taken=[0], remove=removes), 200)
    lease = take(api)
    assert lease["journal"] == [MESSAGE]
    expect(remove(lease, taken=[0]), 200)
    assert [run["outcome"] for run in runs(api, "q")] == ["removed", "restarted"]


def test_a_late_message_never_finds_the_state_of_a_job_that_has_ended(api):
    send_message(api)
    for state in "one item", "two items":
        lease = take(api)
        expect(step(api, lease, "long", value=f'"{"x" * 20_000}"'), 200)
        expect(ack(api, lease, taken=[0], restart=state), 200)
        send_message(api)
    lease = take(api)
    assert lease["value"] == "two items"
    send_message(api, "3")
    expect(ack(api, lease, taken=[0]), 200)
    assert take(api)["value"] == "first"


def test_a_job_that_has_read_messages_gets_one_new_life_for_a_later_one(api):
    send_message(api)
    expect(ack(api, take(api), taken=[0], restart="idle"), 200)
    lease = take(api)
    send_message(api)
    postpone(api, lease)  # the signal is no news to the last run
    expect(ack(api, take(api)), 200)
    expect(ack(api, take(api)), 409, "LEASE_LOST")


@both_ways
def test_a_job_that_reads_no_message_becomes_a_dead_letter_that_names_it(api, send):
    job = send_message(api)["job"]
    expect(send(api, "/queue/ack", {"key": "q", "id": take(api)["id"]}), 409, "LEASE_LOST")
    [letter] = until(lambda: api.queue_items("q~dead").json.get("data"), "the job is buried")
    assert letter["job"] == job and '"go"' in letter["error"]
    assert send_message(api)["started"]


def test_such_a_job_is_the_only_lost_one_of_a_list(api):
    send_message(api)
    expect(api.push("q", "plain"), 200)
    ids = [take(api)["id"] for _ in range(2)]
    assert expect(api.ack("q", ids), 200).json["lost"] == ids[:1]
    assert [run["outcome"] for run in runs(api, "q")] == ["completed", "dead", "failed"]


@pytest.mark.parametrize("taken", [1, ["0"], [-1], [0.5], [55_000]])
def test_taken_has_only_places(api, taken):
    answer = ack(api, {"key": "q", "id": "1-1-1"}, taken=taken)
    assert "'taken'" in expect(answer, 400, "BAD_REQUEST").json["message"]

"""Order keys and max_leased over HTTP. tests/unit/cacheq/test_order_model.c has all rules."""

from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest

from harness.calls import both_ways
from harness.client import Answer, Client, expect
from harness.cluster import Cluster
from harness.maps import wait_for_pops
from harness.nemesis import wipe
from harness.node import Node
from harness.queues import Popper
from harness.restoring import back_up, restore
from harness.wait import until

LONG = 3600
Send = Callable[..., Answer]


@pytest.fixture
def jobs(api: Client) -> Client:
    expect(api.queue_new("q", lease=LONG, dead="dead"), 200)
    return api


def call(send: Send, client: Client, name: str, **fields: object) -> dict[str, Any]:
    found = expect(send(client, f"/queue/{name}", {"key": "q"} | fields), 200).json
    return found.get("results", [found])[0]


def values(client: Client, state: str, key: str = "q") -> str:
    return "".join(item["value"] for item in client.all_items(key, limit=1, state=state))


def settings(client: Client) -> tuple[int | None, bool | None]:
    [queue] = client.get_path("/queue/list", prefix="q").data
    return queue.get("max_leased"), queue.get("order_by_topic")


@both_ways
def test_the_jobs_of_a_key_come_one_at_a_time(jobs: Client, send: Send) -> None:
    key = "é" * 240
    for value, fields in zip(
        "abcd", ({}, {"priority": -1}, {"priority": 9}, {"delay": LONG}), strict=True
    ):
        call(send, jobs, "push", value=value, order_key=key, **fields)
    blocked = jobs.all_items("q", limit=1, state="blocked")
    shown = [(one["value"], one["order_key"], "due" in one) for one in blocked]
    assert shown == [("b", key, False), ("c", key, False), ("d", key, True)]
    assert jobs.all_items("q", job=blocked[0]["job"])[0]["state"] == "blocked"
    together = jobs.post("/transaction", {"do": [{"call": "/queue/length", "key": "q"}]})
    for length in (jobs.queue_length("q").json, *together.json["results"]):
        assert (length["length"], length["blocked"]) == (1, 3)

    for _ in range(2):  # the second pop repeats the first
        [item] = jobs.post("/queue/pop", {"key": "q", "count": 9}, key="once").json["items"]
        assert (item["value"], item["order_key"]) == ("a", key)
    call(send, jobs, "nack", id=item["id"], delay=LONG)
    expect(jobs.pop("q"), 404, "QUEUE_EMPTY")
    call(send, jobs, "nack", id=item["id"], dead=True)
    assert [one["order_key"] for one in jobs.all_items("dead")] == [key]
    call(send, jobs, "move", key="dead")
    assert (values(jobs, "ready"), values(jobs, "blocked")) == ("b", "cda")
    call(send, jobs, "ack", id=call(send, jobs, "pop")["id"])
    assert call(send, jobs, "pop", lease=0)["order_key"] == key
    assert (values(jobs, "delayed"), values(jobs, "blocked")) == ("d", "a")


@pytest.mark.parametrize("padding", [0, 1 << 20], ids=["one move", "two moves"])
def test_priorities_do_not_reorder_retried_dead_letters(jobs: Client, padding: int) -> None:
    priorities = [-9, 0, 3, 0, -1, 9]
    for priority in priorities:
        expect(jobs.push("q", "x" * padding, order_key="k", priority=priority), 200)
        expect(jobs.nack("q", jobs.pop("q").json["id"], dead=True), 200)
    while expect(jobs.queue_move("dead"), 200).json["more"]:
        pass
    assert [jobs.pop("q", lease=0).json.get("priority", 0) for _ in priorities] == priorities


def test_keys_and_places_stay_taken_after_a_restore(cluster: Cluster, node: Node) -> None:
    token = cluster.create_key("jobs")
    with closing(node.client(token)) as client:
        expect(client.queue_new("q", lease=LONG, max_leased=1), 200)
        for value, key in zip("abcd", "kkkl", strict=True):
            expect(client.push("q", value, order_key=key), 200)
        first = client.pop("q").json
        backup = back_up(node)
        expect(client.queue_purge("q"), 200)
    node.kill()
    wipe(node)
    restore(node, backup)
    cluster.start()
    with closing(node.client(token)) as client:
        expect(client.push("q", "e", order_key="k"), 200)
        expect(client.pop("q"), 404, "QUEUE_EMPTY")
        expect(client.ack("q", first["id"]), 200)
        assert (values(client, "ready"), values(client, "blocked")) == ("db", "ce")


def test_the_leader_unblocks_what_one_write_has_left(jobs: Client) -> None:
    push = {"call": "/queue/push", "key": "q", "value": ""}
    calls = [push | {"order_key": str(one % 500)} for one in range(1000)]
    expect(jobs.post("/transaction", {"do": calls}), 200)
    expect(jobs.ack("q", [one["id"] for one in jobs.pop("q", count=1000).json["items"]]), 200)
    until(lambda: jobs.queue_length("q").json["length"] == 500, "all keys continue")


def test_a_group_is_ordered_by_topic(jobs: Client) -> None:
    expect(jobs.queue_new("q", topics=["t.*"], order_by_topic=True), 200)
    for topic in ("t.a", "t.b", "t.a"):
        expect(jobs.publish(topic, 1), 200)
    expect(jobs.queue_new("q", order_by_topic=False), 200)
    expect(jobs.publish("t.a", 1), 200)
    assert [one.get("order_key") for one in jobs.all_items("q")] == ["t.a", "t.b", None]
    assert [one["order_key"] for one in jobs.all_items("q", state="blocked")] == ["t.a"]


@both_ways
def test_settings_stay_until_they_are_named(jobs: Client, send: Send) -> None:
    call(send, jobs, "new", max_leased=2, order_by_topic=True)
    for fields in (
        {},
        {"lease": 5},
        {"paused": True},
        {"max_leased": None, "order_by_topic": None},
    ):
        call(send, jobs, "new", **fields)
        assert settings(jobs) == (2, True)
    call(send, jobs, "new", max_leased=0)
    assert settings(jobs) == (None, True)
    expect(jobs.queue_new("missing", max_leased=1, create=False), 404, "QUEUE_NOT_FOUND")


@pytest.mark.expiry
def test_a_free_place_goes_to_a_waiter(shared_cluster: Cluster, jobs: Client) -> None:
    expect(jobs.queue_new("q", max_leased=2), 200)
    for value in "abcd":
        expect(jobs.push("q", value), 200)
    first, _ = jobs.pop("q", count=9).json["items"]
    popper = Popper(shared_cluster.nodes[0].client(jobs.token), 30, leases=True)
    wait_for_pops(shared_cluster, 1)
    assert jobs.queue_peek("q").json["value"] == "c"
    expect(jobs.ack("q", first["id"]), 200)
    third = expect(popper.join(), 200).json
    popper.client.close()
    expect(jobs.queue_new("q", max_leased=1), 200)
    expect(jobs.extend("q", third["id"], 0.001), 200)
    until(lambda: values(jobs, "ready") == "cd", "the lease ends")
    expect(jobs.extend("q", third["id"], LONG), 409, "LEASE_LOST")


@pytest.mark.parametrize(
    ("name", "field", "wrong"),
    [
        ("push", "order_key", ["", "x" * 481, 7, ["a"]]),
        ("new", "max_leased", [-1, 1_000_001, 1.5, "2", True]),
        ("new", "order_by_topic", [1, "true"]),
    ],
)
def test_a_refusal_names_the_field(jobs: Client, name: str, field: str, wrong: list) -> None:
    for value in wrong:
        body = {"key": "q", field: value} | ({"value": ""} if name == "push" else {})
        answer = expect(jobs.call("POST", f"/queue/{name}", body), 400, "BAD_REQUEST")
        assert answer.json["message"].startswith(f"'{field}' must")


def test_a_purge_of_one_key_does_not_delete_all(jobs: Client) -> None:
    expect(jobs.post("/queue/purge", {"key": "q", "order_key": "a"}), 400, "BAD_REQUEST")

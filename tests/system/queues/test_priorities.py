"""Which job comes when: priorities, unique names, dead nacks, and jobs that are made ready now."""

from unittest.mock import ANY

import pytest

from harness import metrics, quotas
from harness.calls import both_ways
from harness.client import expect
from harness.maps import wait_for_pops
from harness.queues import Popper, lengths
from harness.wait import until

LONG = 3600  # a lease or delay that outlasts the test


@pytest.fixture
def jobs(api):
    expect(api.queue_new("q", lease=LONG, max_attempts=2, dead="dead"), 200)
    return api


def result(answer):
    """Of a call that was sent alone or in a transaction."""
    found = expect(answer, 200).json
    return found["results"][0] if "results" in found else found


def push(client, value, key="q", **fields):
    return result(client.push(key, value, **fields))


def shown(client, *fields, key="q", **query):
    return [tuple(map(item.get, ("value", *fields))) for item in client.all_items(key, **query)]


# ---- priorities


@both_ways
def test_a_higher_priority_comes_first(jobs, send):
    pushed = list(zip("abcdefg", (0, -9, 9, 1, -1, 9, 0)))
    for value, priority in pushed:
        result(send(jobs, "/queue/push", {"key": "q", "value": value, "priority": priority}))
    order = [(value, it or None) for value, it in sorted(pushed, key=lambda one: -one[1])]
    for limit in (1, 2, 3, 100):
        assert shown(jobs, "priority", limit=limit) == order
    assert result(jobs.queue_peek("q"))["value"] == "c"
    first = result(send(jobs, "/queue/pop", {"key": "q", "lease": 0}))
    assert (first["value"], first["priority"]) == order[0]
    for _ in range(2):  # the second pop repeats the first
        pop = jobs.call("POST", "/queue/pop", {"key": "q", "count": 9}, {"Idempotency-Key": "k"})
        items = result(pop)["items"]
        assert [(item["value"], item.get("priority")) for item in items] == order[1:]
    acks = [result(jobs.ack("q", [item["id"] for item in items])) for _ in range(2)]
    assert acks[0] == acks[1] and acks[0]["lost"] == [] and lengths(jobs) == (0, 0, 0)


def test_a_job_keeps_its_priority(shared_cluster, jobs):
    popper = Popper(shared_cluster.nodes[0].client(jobs.token), 30, leases=True)
    wait_for_pops(shared_cluster, 1)
    job = push(jobs, "urgent", priority=3, delay=0.01)["job"]
    popped = result(popper.join())
    popper.client.close()
    assert (popped["job"], popped["priority"]) == (job, 3)
    push(jobs, "plain")
    push(jobs, "plain", key="dead")
    result(jobs.nack("q", popped["id"]))
    result(jobs.nack("q", result(jobs.pop("q"))["id"]))
    assert shown(jobs, "priority", key="dead") == [("urgent", 3), ("plain", None)]
    result(jobs.queue_move("dead", jobs=[job]))
    assert shown(jobs, "priority") == [("urgent", 3), ("plain", None)]


def test_oldest_shows_a_priority_that_starves(jobs):
    push(jobs, "low", priority=-1)
    until(lambda: jobs.queue_length("q").json["oldest"] > 0.05, "it has waited")
    calls = [{"call": "/queue/push", "key": "q", "value": "", "priority": it} for it in (0, 1)]
    calls += [{"call": "/queue/length", "key": "q"}]
    assert jobs.post("/transaction", {"do": calls}).json["results"][2]["oldest"] > 0.04


# ---- names


@both_ways
def test_a_name_has_one_job_until_that_is_handed_out(jobs, send):
    def again(value, **fields):
        body = {"key": "q", "value": value, "unique": "é" * 240} | fields
        return result(send(jobs, "/queue/push", body))

    first = again("first", delay=2 * LONG, priority=-2)
    assert "existed" not in first
    for fields, priority, due in [
        ({"delay": 3 * LONG, "priority": -3}, -2, 2 * LONG),
        ({"delay": 3 * LONG}, None, 2 * LONG),
        ({"delay": LONG}, None, LONG),
        ({"priority": 2}, 2, 0),
        ({"priority": 5, "delay": LONG}, 5, 0),
    ]:
        answer = again("later", **fields)
        assert (answer["job"], answer["existed"]) == (first["job"], True)
        [item] = jobs.all_items("q", job=first["job"])
        assert (item["value"], item["unique"]) == ("first", "é" * 240)
        assert item.get("priority") == priority and due - 60 < item.get("due", 0) <= due + 1
        assert answer["new_length"] == (due == 0) and sum(lengths(jobs)) == 1
    lease = result(jobs.pop("q"))["id"]
    assert "existed" not in again("during the run")
    result(jobs.nack("q", lease))
    assert shown(jobs, "unique") == [("first", None), ("during the run", "é" * 240)]


@pytest.mark.parametrize("delay", [0, LONG])
def test_a_name_ends_with_its_job(jobs, delay):
    assert "existed" not in push(jobs, "", key="dead", unique="name")
    for end in (
        lambda job: jobs.queue_remove("q", [job]),
        lambda job: jobs.queue_move("q", to="dead", jobs=[job]),
        lambda job: jobs.queue_purge("q"),
        lambda job: jobs.queue_delete("q"),
        lambda job: jobs.queue_length("q"),
    ):
        pushed = push(jobs, "", unique="name", delay=delay)
        assert "existed" not in pushed
        result(end(pushed["job"]))
        result(jobs.queue_new("q"))
    assert shown(jobs, "unique", key="dead") == [("", "name"), ("", None)]


def test_a_name_needs_no_prefix_and_its_second_push_no_quota(shared, tenant):
    api = tenant.alias(tenant.key(prefix="in/"))
    result(api.queue_new("in/q"))
    job = push(api, "", key="in/q", unique="out", delay=LONG)["job"]
    quotas.limit(shared, tenant.owner, queue_bytes=1)
    assert push(api, "x" * 1000, key="in/q", unique="out", priority=1, delay=60)["job"] == job
    quotas.expect_full(api.push("in/q", "", unique="other"), "queue_bytes")


# ---- dead nacks


@both_ways
def test_a_dead_nack_needs_no_max_attempts(jobs, send):
    result(jobs.queue_new("q", max_attempts=0))
    for value in "abc":
        push(jobs, value, priority=1)
    ids = [item["id"] for item in result(jobs.pop("q", count=3))["items"]]
    result(jobs.nack("q", ids[1]))
    result(jobs.nack("q", ids[2], delay=LONG))
    result(send(jobs, "/queue/nack", {"key": "q", "ids": ids, "dead": True, "error": "no user"}))
    found = shown(jobs, "priority", "attempts", "error", "from", key="dead")
    assert found == [(value, 1, 1, "no user", "q") for value in "abc"]
    expect(send(jobs, "/queue/nack", {"key": "q", "id": ids[0], "dead": True}), 409, "LEASE_LOST")

    nack = {"key": "dead", "id": result(jobs.pop("dead", lease=LONG))["id"], "dead": True}
    result(send(jobs, "/queue/nack", nack | {"dead": False}))
    assert lengths(jobs, "dead") == (3, 0, 0)
    result(send(jobs, "/queue/nack", nack))
    assert (lengths(jobs, "dead"), lengths(jobs, "dead~dead")) == ((2, 0, 0), (1, 0, 0))


# ---- a move to the same queue


@both_ways
def test_jobs_become_ready_now(jobs, send):
    named = [push(jobs, value)["job"] for value in ("hung", "nacked", "ready")]
    named += [push(jobs, "delayed", delay=LONG, unique="name", priority=1)["job"]]
    hung, nacked = (item["id"] for item in result(jobs.pop("q", count=2))["items"])
    result(jobs.nack("q", nacked, delay=LONG, error="down"))
    moved = result(send(jobs, "/queue/move", {"key": "q", "to": "q", "jobs": named * 2}))
    assert (moved["moved"], moved["more"]) == (3, False)
    assert shown(jobs, "attempts", "error", "unique") == [
        ("delayed", 0, None, "name"),
        ("hung", 1, None, None),
        ("nacked", 1, "down", None),
        ("ready", 0, None, None),
    ]
    expect(jobs.extend("q", hung, LONG), 409, "LEASE_LOST")
    expect(jobs.nack("q", nacked, delay=LONG), 409, "LEASE_LOST")
    assert push(jobs, "", unique="name")["job"] == named[3]


def test_a_lease_shows_how_long_it_is_held(node):
    def held():
        return metrics.read(root).get("queue_held_seconds", scope="root", queue="q")

    root = node.root()
    result(root.queue_new("q", lease=LONG))
    for value in ("hung", "quick"):
        push(root, value)
    assert held() == 0
    hung = result(root.pop("q"))["id"]
    until(lambda: held() > 0.2, "the job is held for a while")
    result(root.pop("q"))
    result(root.extend("q", hung, 2 * LONG))
    assert shown(root, "held", state="leased") == [("quick", ANY), ("hung", ANY)]
    assert 0.2 < root.all_items("q", state="leased")[1]["held"] <= held()
    result(root.nack("q", hung, delay=LONG))
    assert shown(root, "held", state="delayed") == [("hung", None)]
    root.close()


# ---- bad input


@both_ways
def test_bad_fields_are_refused(jobs, send):
    item, lease = {"key": "q", "value": ""}, {"key": "q", "id": "1-1-1"}
    for path, body, word in [
        *[("push", item | {"priority": it}, "priority") for it in (10, -10, 1.5, "1", True, 2**40)],
        *[("push", item | {"unique": it}, "unique") for it in ("é" * 241, True, 7)],
        ("nack", lease | {"dead": "dead"}, "dead"),
        ("nack", lease | {"dead": True, "delay": 1}, "delay"),
        ("nack", lease | {"dead": True, "counts": False}, "counts"),
        ("move", {"key": "q", "to": "q"}, "jobs"),
    ]:
        refusal = expect(send(jobs, f"/queue/{path}", body), 400, "BAD_REQUEST")
        assert f"'{word}'" in refusal.json["message"]
    expect(jobs.call("POST", "/queue/push", item | {"unique": ""}), 400, "BAD_REQUEST")
    assert lengths(jobs) == (0, 0, 0)
    result(jobs.call("POST", "/queue/push", item | {"priority": 1, "unique": "a"}))
    expect(jobs.call("POST", "/queue/nack", lease | {"dead": True}), 409, "LEASE_LOST")

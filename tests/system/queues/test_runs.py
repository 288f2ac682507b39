"""Past runs over HTTP. tests/unit/cacheq/test_promises.c checks at random what they record."""

import base64
from contextlib import closing

import pytest

from harness.client import expect
from harness.quotas import fill_queue, limit, use
from harness.runs import drain, kept_bytes, page, push_all, runs, story
from harness.wait import until

DAY = 86400


@pytest.fixture
def api(api):
    """With the queue `q`, which keeps its runs."""
    expect(api.queue_new("q", lease=600, keep_runs=DAY), 200)
    return api


def add(client, value="v", key="q", **fields):
    return expect(client.push(key, value, **fields), 200).json["job"]


def setting(client, key="q"):
    (queue,) = client.get_path("/queue/list", prefix=key).data
    return queue.get("keep_runs")


@pytest.mark.expiry
def test_each_attempt_has_a_run_with_all_that_a_new_push_needs(api):
    expect(api.queue_new("q", max_attempts=2, dead="dead"), 200)
    fields = {"encoding": "base64", "headers": {"a": "b"}, "priority": -3, "order_key": "k"}
    job = add(api, "/wA=", **fields)
    expect(api.nack("q", api.pop("q", consumer="web1").json["id"], counts=False), 200)
    expect(api.pop("q", consumer="web2", lease=0.05), 200)
    lease = expect(api.pop("q", 30, consumer="web3"), 200).json["id"]
    expect(api.nack("q", lease, error="<no server>"), 200)
    expect(api.queue_move("dead"), 200)
    lease = api.pop("q", consumer="web4").json["id"]
    for _ in range(2):
        expect(api.ack("q", lease), 200)

    answer = expect(page(api, "q"), 200).json
    assert [
        (run["outcome"], run["attempt"], run["consumer"], run.get("error"), "held" in run)
        for run in answer["data"]
    ] == [
        ("completed", 1, "web4", None, True),
        ("dead", 2, "web3", "<no server>", False),
        ("failed", 2, "web3", "<no server>", True),
        ("failed", 1, "web2", "lease ended", True),
    ]
    first = answer["data"][-1]
    assert first["held"] >= 0.05 and first["age"] > answer["oldest"] == first["ended_ago"]
    pushed = fields | {"job": job, "value": "/wA=", "bytes": 2}
    assert all(pushed.items() <= run.items() for run in answer["data"])
    assert "next" not in answer and page(api, "dead").json == {"data": []}


def test_a_pop_without_a_lease_keeps_the_value_that_it_returns(api):
    values = ["short", "long" * 2000]
    for value in values:
        add(api, value, headers={"h": value[:10]})
    expect(api.pop("q", lease=0, count=2, consumer="web1"), 200)
    assert [
        (run["value"], run["headers"], run["attempt"], run["consumer"], "held" in run)
        for run in reversed(runs(api, "q"))
    ] == [(value, {"h": value[:10]}, 1, "web1", False) for value in values]


def test_a_large_job_has_only_a_preview(api):
    add(api, "x" + "é" * 10000, headers={"a": "b"})
    add(api, base64.b64encode(b"\xff" * 20000).decode(), encoding="base64")
    drain(api, "q")
    binary, text = runs(api, "q")
    assert (text["preview"], text["bytes"]) == ("x" + "é" * 511, 20001)
    assert (base64.b64decode(binary["preview"]), binary["encoding"]) == (b"\xff" * 1024, "base64")
    assert not {"value", "headers", "encoding"} & text.keys()


def test_pages_continue_while_runs_are_added(api):
    job = add(api, "often")
    for number in range(5):
        expect(api.nack("q", api.pop("q").json["id"], error=str(number)), 200)
        expect(api.queue_remove("q", [add(api, "other")]), 200)
    assert [run["error"] for run in runs(api, "q", limit=2, job=job)] == list("43210")
    first = page(api, "q", limit=6).json
    drain(api, "q")
    rest = page(api, "q", limit=4, after=first["next"]).json
    assert [run["outcome"] for run in first["data"] + rest["data"]] == ["removed", "failed"] * 5
    assert "next" not in rest
    unknown = page(api, "q", job=add(api)).json
    assert unknown["data"] == [] and unknown["oldest"] >= rest["oldest"]


def test_a_page_of_large_runs_ends_early(api):
    for _ in range(6):
        expect(push_all(api, "q", ["v" * 16000] * 50), 200)
        drain(api, "q")
    assert len(page(api, "q", limit=1000).data) < 300 == len(runs(api, "q"))


def test_only_0_or_a_delete_ends_the_runs(api):
    job = add(api)
    drain(api, "q")
    add(api)
    expect(api.queue_purge("q"), 200)
    for settings in {"lease": 30}, {"keep_runs": None}, {"keep_runs": 31 * DAY}:
        expect(api.queue_new("q", **settings), 200)
    assert [run["job"] for run in runs(api, "q")] == [job] and setting(api) == 31 * DAY
    expect(api.queue_new("q", keep_runs=0), 200)
    assert setting(api) is None and page(api, "q").json == {"data": []}
    for end in lambda: api.queue_new("q", keep_runs=0), lambda: api.queue_delete("q"):
        expect(api.queue_new("q", keep_runs=DAY), 200)
        add(api)
        drain(api, "q")
        assert len(runs(api, "q")) == 1
        expect(end(), 200)
    expect(page(api, "q"), 404, "QUEUE_NOT_FOUND")
    expect(api.queue_new("q", keep_runs=DAY), 200)
    assert runs(api, "q") == []


def test_the_setting_works_in_a_transaction_and_a_pipeline(api):
    new = {"call": "/queue/new", "key": "new", "keep_runs": 90.5}
    push, pop = {"call": "/queue/push", "key": "new", "value": "v"}, {"call": "/queue/pop"}
    expect(api.call("POST", "/transaction", {"do": [new, push, pop | {"key": "new"}]}), 200)
    refusal = expect(api.post("/transaction", {"do": [push, new | {"keep_runs": "1d"}]}), 400)
    assert "'keep_runs'" in refusal.json["message"] and setting(api, "new") == 90.5
    calls = [
        {"call": "/queue/runs?key=new"},
        {"call": "/queue/new", "body": {"key": "q", "keep_runs": 7}},
        {"call": "/queue/new", "body": {"key": "new", "keep_runs": -1}},
    ]
    results = expect(api.post("/pipeline", {"do": calls}), 200).json["results"]
    assert [result["status"] for result in results] == [200, 200, 400]
    assert [run["outcome"] for run in results[0]["body"]["data"]] == ["completed"]
    assert (setting(api), setting(api, "new")) == (7, 90.5)


@pytest.mark.parametrize("value", [-1, 31 * DAY + 1, "60", "", True, False, [], {}])
def test_a_bad_setting_is_refused(api, value):
    for key in "q", "new":
        assert "'keep_runs'" in expect(api.queue_new(key, keep_runs=value), 400).json["message"]
    assert setting(api) == DAY
    expect(api.queue_length("new"), 404)


@pytest.mark.parametrize(
    ("name", "value"),
    [("job", ""), ("job", "18-1-1"), ("after", "j1"), ("after", -1), ("limit", 0), ("limit", 1001)],
)
def test_a_bad_parameter_is_named(api, name, value):
    assert f"'{name}'" in expect(page(api, "q", **{name: value}), 400).json["message"]


def test_nobody_sees_the_runs_of_another_tenant_or_prefix(shared, root, api):
    job = add(api, "secret")
    drain(api, "q")
    with closing(shared.client(root.create_key("other").json["key"])) as other:
        expect(page(other, "q"), 404, "QUEUE_NOT_FOUND")
        expect(other.queue_new("q", keep_runs=DAY), 200)
        assert page(other, "q", job=job).json == page(other, "q").json == {"data": []}

    def key_with(**limits):
        scope = api.get_path("/limits").json["scope"]
        token = expect(root.create_key("narrow", scope=scope, **limits), 200).json["key"]
        return closing(shared.client(token))

    with key_with(prefix="a/") as narrow:
        expect(page(narrow, "q"), 403)
        expect(narrow.queue_new("q", keep_runs=0), 403)
        expect(narrow.queue_new("a/q", keep_runs=DAY), 200)
        assert page(narrow, "a/q", job=job).json == {"data": []}
    with key_with(rights=["write"]) as writer, key_with(rights=["read"]) as reader:
        expect(page(writer, "q"), 403)
        assert story(reader, "q", job) == ["completed"]


def test_no_quota_counts_them(shared, api):
    expect(api.queue_new("q", keep_runs=0), 200)
    limit(shared, api, queue_bytes=20000)
    outcomes = []
    for keep_runs in 0, 0, DAY, DAY:  # the first turn makes the queue's record longer
        fill_queue(api, "q", "QUOTA_EXCEEDED")
        expect(api.queue_new("q", keep_runs=keep_runs), 200)
        outcomes.append((drain(api, "q"), use(api, "queue_bytes")))
    assert len(set(outcomes[1:])) == 1 and len(runs(api, "q")) == 2 * outcomes[-1][0]


def test_they_are_swept_when_their_time_is_up_or_their_tenant_is_deleted(cluster, node):
    with closing(node.root()) as root, closing(cluster.tenant("shop")) as client:
        for key in "brief", "long":
            expect(client.queue_new(key, keep_runs=DAY), 200)
            expect(push_all(client, key, ["v" * 40] * 1000), 200)
            drain(client, key)
        until(lambda: kept_bytes(root) == 2000 * 200, "each counts for its value and 160 bytes")
        expect(client.queue_new("brief", keep_runs=0.001), 200)
        until(lambda: kept_bytes(root) == 1000 * 200, "those of one queue have expired", 30)
        assert (len(runs(client, "brief")), len(runs(client, "long"))) == (0, 1000)
        expect(root.delete_key(client.token), 200)
        until(lambda: kept_bytes(root) == 0, "those of the tenant are swept", 30)

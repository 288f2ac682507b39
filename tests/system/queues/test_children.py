"""Batches that belong to a job. tests/unit/cacheq/test_children.c draws their lives."""

import pytest

from harness import batches
from harness.calls import both_ways
from harness.client import NO_JOB, expect
from harness.journals import ack, postpone, shown, step
from harness.wait import until


@pytest.fixture
def parent(api):
    """The lease of a job in `q` that has a step. The queue `c` is for its children."""
    for key in "q", "c":
        expect(api.queue_new(key, lease=600), 200)
    expect(api.push("q", "parent"), 200)
    lease = api.pop("q").json
    expect(step(api, lease, "a"), 200)
    return lease


def call(client, parent, count):
    batches.begin(client, "b", "q", parent=parent["job"])
    batches.push_parts(client, "c", "b", [str(one) for one in range(count)])
    expect(batches.write(client, "seal", "b"), 200)
    postpone(client, parent)


def results(client, limit=2):
    found, after = [], ""
    while after is not None:
        page = client.get_path("/queue/batch/results", key="b", limit=limit, after=after)
        found += [one.get("result") or one.get("error") or one for one in expect(page, 200).data]
        after = page.json.get("next")
    return found


def test_a_parent_wakes_with_what_each_child_has_left(api, parent):
    call(api, parent, 5)
    children = [api.pop("c").json for _ in range(5)]
    assert all(child["child"] and "batch" not in child for child in children)
    assert shown(api, parent["job"])["children"] == "b"
    assert shown(api, children[0]["job"], "c")["parent"] == {"queue": "q", "job": parent["job"]}
    assert api.get_path("/queue/batch/get", key="b").json["parent"] == parent["job"]
    expect(ack(api, children[4], result='{"a": null}'), 200)
    expect(ack(api, children[3]), 200)
    expect(api.nack("c", children[2]["id"], dead=True, error="boom"), 200)
    expect(api.queue_remove("c", [children[1]["job"]]), 200)
    assert results(api) == [{"open": True}, "removed", "dead: boom", "no result", '{"a": null}']
    assert [one["value"] for one in batches.failures(api, "b", limit=1)] == ["1", "2"]
    assert shown(api, parent["job"])["state"] == "delayed"
    expect(ack(api, children[0], result="0"), 200)
    again = expect(api.pop("q", wait=10), 200).json
    assert (again["job"], len(again["journal"])) == (parent["job"], 1)
    expect(api.pop("q"), 404, "QUEUE_EMPTY")

    expect(api.queue_move("c~dead"), 200)
    assert results(api)[2] == {"open": True}
    expect(ack(api, api.pop("c").json, result="2"), 200)
    assert results(api)[:3] == ["0", "removed", "2"]
    expect(ack(api, again), 200)
    expect(api.get_path("/queue/batch/get", key="b"), 404, "NOT_FOUND")


def test_a_parent_that_is_a_dead_letter_is_named_and_woken_there(api, parent):
    call(api, parent, 1)
    expect(api.post("/queue/move", {"key": "q", "to": "q", "jobs": [parent["job"]]}), 200)
    expect(api.nack("q", api.pop("q").json["id"], dead=True), 200)
    child = api.pop("c").json
    assert shown(api, child["job"], "c")["parent"] == {"queue": "q~dead", "job": parent["job"]}
    letter = api.pop("q~dead", lease=600).json
    expect(api.nack("q~dead", letter["id"], delay=600, counts=False), 200)
    expect(ack(api, child, result="1"), 200)
    assert expect(api.pop("q~dead", lease=600, wait=10), 200).json["job"] == parent["job"]


@pytest.mark.parametrize(
    "end",
    [
        lambda api, job: api.queue_remove("q", [job]),
        lambda api, _: api.post("/queue/purge", {"key": "q"}),
        lambda api, _: api.post("/queue/delete", {"key": "q"}),
        lambda api, _: batches.write(api, "delete", "b"),
    ],
    ids=["remove", "purge", "delete", "batch"],
)
def test_children_end_with_their_parent(api, parent, end):
    call(api, parent, 990)
    running = api.pop("c").json
    expect(end(api, parent["job"]), 200)
    until(lambda: api.queue_length("c").json["length"] == 0, "the children are removed")
    expect(step(api, running, "a"), 409, "LEASE_LOST")
    assert api.get_path("/queue/batch/list").data == []


@both_ways
def test_a_parent_has_a_step_and_one_batch(api, parent, send):
    def begin(key, job):
        return send(api, "/queue/batch/new", {"key": key, "then": "q", "parent": job})

    expect(begin("b", NO_JOB), 404, "NOT_FOUND")
    expect(begin("b", parent["job"]), 200)
    for job in parent["job"], api.push("q", "has no step").json["job"]:
        assert expect(begin("other", job), 409, "CONFLICT").json["reason"] == "parent"


def test_a_result_is_json_of_up_to_256_kib_and_only_children_have_one(api, parent):
    call(api, parent, 1)
    child, largest = api.pop("c").json, "1" * (256 << 10)
    expect(ack(api, child, result=largest + "1"), 400, "VALUE_TOO_LARGE")
    for fields in {"result": "no"}, {"result": 1}, {"result": "1", "restart": "v"}:
        assert "'result'" in expect(ack(api, child, **fields), 400).json["message"]
    expect(ack(api, child, result=largest), 200)
    assert results(api) == [largest]
    batches.begin(api, "plain")
    expect(api.get_path("/queue/batch/results", key="plain"), 409, "CONFLICT")


def test_a_child_cannot_have_the_order_key_of_a_job_that_waits_for_it(api):
    for key in "q", "c":
        expect(api.queue_new(key, lease=600), 200)
    expect(api.push("q", "grandparent", order_key="k"), 200)
    for queue, batch in ("q", "upper"), ("c", "lower"):
        lease = expect(api.pop(queue), 200).json
        expect(step(api, lease, "a"), 200)
        batches.begin(api, batch, queue, parent=lease["job"])
        refusal = expect(api.push("q", "child", order_key="k", batch=batch), 409, "CONFLICT")
        assert "order key" in refusal.json["message"]
        expect(api.push("c", "child", order_key=batch, batch=batch), 200)
    expect(api.push("c", "child", order_key="k", batch="lower"), 200)

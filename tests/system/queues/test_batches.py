"""Batches of jobs over HTTP. tests/unit/cacheq/test_promises.c checks their counts at random."""

import base64
import re
from contextlib import closing

import pytest

from harness.batches import begin, call, failures, final_job, progress, push_parts, step, write
from harness.client import expect
from harness.quotas import fill_queue, limit, use
from harness.wait import until


@pytest.fixture
def api(api):
    """With the queue `q`, and the batch `b` whose final job goes to `reports`."""
    expect(api.queue_new("q", lease=600, dead="dead"), 200)
    begin(api, "b")
    return api


def part(client, value, queue="q", batch="b", **fields):
    return expect(client.push(queue, value, batch=batch, **fields), 200).json["job"]


def test_each_part_is_counted_once_and_each_failure_has_its_reason(api):
    for queue in "other", "purged":
        expect(api.queue_new(queue), 200)
    part(api, "acked")
    assert api.all_items("q")[0]["batch"] == "b"
    popped = api.pop("q").json
    assert popped["batch"] == "b"
    expect(api.ack("q", popped["id"]), 200)
    jobs = {"dead: no mailbox": part(api, "died")}
    expect(api.nack("q", api.pop("q").json["id"], dead=True, error="no mailbox"), 200)
    jobs["removed"] = part(api, "v", delay=600)
    expect(api.queue_remove("q", [jobs["removed"]]), 200)
    jobs["moved"] = part(api, "v", priority=3)
    expect(api.queue_move("q", to="other"), 200)
    jobs["purged"] = part(api, "v", "purged", order_key="k")
    expect(api.queue_purge("purged"), 200)
    assert "batch" not in api.all_items("dead")[0] | api.all_items("other")[0]
    assert progress(api, "b") == ("filling", False, 0, 1, 4)
    expect(api.pop("reports"), 404, "QUEUE_EMPTY")

    expect(write(api, "seal", "b"), 200)
    assert final_job(api, error="batch: 4 failed")["value"] == "b"
    assert [(f["error"], f["job"]) for f in failures(api, "b", limit=3)] == list(jobs.items())
    expect(api.queue_move("dead"), 200)
    expect(api.pop("q", lease=0), 200)
    expect(write(api, "seal", "b"), 200)
    assert expect(write(api, "cancel", "b"), 200).json["cancelled"] is False
    assert progress(api, "b") == ("sealed", True, 0, 1, 4)
    assert api.queue_length("reports").json["pushed"] == 1
    assert expect(api.push("q", "late", batch="b"), 409).json["reason"] == "ended"


def test_a_whole_batch_fits_a_transaction_and_a_part_adds_one_after_its_ack(api):
    push = {"call": "/queue/push", "key": "q", "value": "v", "batch": "c"}
    calls = [step("new", "c", then="reports"), push, step("seal", "c")]
    assert expect(call(api, *calls, step("seal", "missing")), 404).json["call"] == 3
    expect(api.get_path("/queue/batch/get", key="c"), 404, "NOT_FOUND")
    assert expect(call(api, *calls), 200).json["results"][::2] == [{}, {}]
    expect(call(api, {"call": "/queue/ack", "key": "q", "id": api.pop("q").json["id"]}, push), 200)
    assert progress(api, "c") == ("sealed", False, 1, 1, 0)
    expect(api.pop("q", lease=0), 200)
    ack = {"call": "/queue/ack", "key": "reports", "id": final_job(api)["id"]}
    expect(call(api, ack, step("delete", "c")), 200)
    assert expect(call(api, push), 409).json["reason"] == "missing"
    expect(write(api, "delete", "c"), 200)


def test_a_cancel_removes_only_its_parts_and_keeps_little_of_them(api):
    part(api, "x" * 100, order_key="k")
    running = api.pop("q").json
    part(api, "€" * 100, order_key="k")
    expect(api.push("q", "stranger", order_key="k"), 200)
    assert expect(write(api, "cancel", "b"), 200).json["cancelled"] is True
    assert expect(api.push("q", "late", batch="b"), 409).json["reason"] == "cancelled"
    final_job(api, error="batch: cancelled")
    assert progress(api, "b") == ("cancelled", True, 0, 0, 2)
    kept = [(f["value"], f["bytes"], f["error"]) for f in failures(api, "b")]
    assert kept == [("x" * 64, 100, "cancelled"), ("€" * 21, 300, "cancelled")]
    expect(api.ack("q", running["id"]), 409, "LEASE_LOST")
    assert api.pop("q", wait=30).json["value"] == "stranger"


def test_a_failure_keeps_the_beginning_of_any_bytes(api):
    value = bytes(range(255, -1, -1)) * 5
    job = part(api, base64.b64encode(value).decode(), encoding="base64")
    expect(api.queue_remove("q", [job]), 200)
    (failure,) = failures(api, "b")
    assert base64.b64decode(failure["value"]) == value[:1024] and failure["bytes"] == 1280


def test_always_runs_the_final_job_of_an_incomplete_batch(api):
    begin(api, "c", always=True)
    expect(write(api, "cancel", "c"), 200)
    assert final_job(api)["value"] == "c"
    shown = {row["key"]: row.get("always") for row in api.get_path("/queue/batch/list").data}
    assert shown == {"b": None, "c": True}


def test_a_batch_without_a_seal_is_abandoned(api):
    begin(api, "c", seal_after=0.05)
    assert final_job(api, error="batch: abandoned")["value"] == "c"
    assert progress(api, "c") == ("abandoned", True, 0, 0, 0)


def test_batches_have_names_of_their_own_and_come_in_pages(api):
    names = ["q", "q" * 480]
    for name in names:
        begin(api, name)
    assert expect(write(api, "new", "q", then="other"), 409).json["reason"] == "exists"
    expect(api.queue_length("b"), 404)
    assert [row["key"] for row in api.get_path("/queue/list").data] == ["dead", "q", "reports"]
    first = api.get_path("/queue/batch/list", prefix="q", limit=1).json
    rest = api.get_path("/queue/batch/list", prefix="q", after=first["next"]).json
    assert [*first["data"], *rest["data"]] == [
        api.get_path("/queue/batch/get", key=name).json for name in names
    ]
    assert "next" not in rest and rest["data"][0]["then"] == "reports"


def test_the_parts_of_a_deleted_batch_run_on_as_plain_jobs(api):
    part(api, "old")
    expect(write(api, "delete", "b"), 200)
    begin(api, "b")
    assert "batch" not in api.all_items("q")[0] | api.pop("q", lease=0).json
    assert progress(api, "b") == ("filling", False, 0, 0, 0)


def test_a_cancel_removes_all_parts_of_a_batch_that_is_deleted_and_begun_again(api):
    push_parts(api, "q", "b", ["old"] * 1000)
    calls = step("cancel", "b"), step("delete", "b"), step("new", "b", then="reports")
    assert expect(call(api, *calls), 200).json["results"] == [{"cancelled": True}, {}, {}]
    assert [batch["key"] for batch in api.get_path("/queue/batch/list").data] == ["b"]
    part(api, "new")
    until(lambda: api.queue_length("q").json["length"] == 1, "the old parts are removed")
    assert progress(api, "b") == ("filling", False, 1, 0, 0)
    expect(api.pop("reports"), 404, "QUEUE_EMPTY")


def test_the_open_parts_come_in_pages_while_others_end(api):
    def page(**query):
        return api.get_path("/queue/batch/parts", key="b", **query)

    expect(api.queue_new("other"), 200)
    begin(api, "c")
    part(api, "v", "other", "c")
    assert page().json == {"data": []}
    places = [("q", {"order_key": "k"})] * 2 + [("q", {"delay": 600}), ("other", {"priority": 3})]
    parts = [{"queue": queue, "job": part(api, "v", queue, **how)} for queue, how in places]
    leased = api.pop("q").json
    assert page().json == {"data": parts}
    first = page(limit=1).json
    expect(api.ack("q", leased["id"]), 200)
    assert first["data"] == parts[:1]
    assert page(after=first["next"], limit=3).json == page().json == {"data": parts[1:]}
    assert "'after'" in expect(page(after="7"), 400).json["message"]


@pytest.mark.parametrize(
    ("field", "path", "body"),
    [
        ("then", "batch/new", {"key": "c"}),
        ("then", "batch/new", {"key": "c", "then": ""}),
        ("then", "batch/new", {"key": "c", "then": "r" * 476}),
        ("key", "batch/new", {"key": "c" * 481, "then": "r"}),
        *[("seal_after", "batch/new", {"key": "c", "then": "r", "seal_after": wrong})
          for wrong in (0, "5", 31 * 86400)],
        ("sealafter", "batch/new", {"key": "c", "then": "r", "sealafter": 5}),
        ("key", "batch/seal", {}),
        ("jobs", "batch/cancel", {"key": "b", "jobs": ["j1"]}),
        ("dry_run", "batch/delete", {"key": "b", "dry_run": True}),
        ("unique", "push", {"key": "q", "value": "v", "batch": "b", "unique": "u"}),
        ("batch", "purge", {"key": "q", "batch": "b"}),
    ],
)  # fmt: skip
def test_bad_input_names_its_field_and_changes_nothing(api, field, path, body):
    part(api, "v")
    before = api.get_path("/queue/batch/list").json, use(api, "queue_bytes")
    assert f"'{field}'" in expect(api.post(f"/queue/{path}", body), 400).json["message"]
    assert (api.get_path("/queue/batch/list").json, use(api, "queue_bytes")) == before


@pytest.mark.parametrize("wrong", [7, "", "b" * 481, "b\0", ["b"]])
def test_a_batch_that_is_no_name_is_refused(api, wrong):
    body = {"key": "q", "value": "v", "batch": wrong}
    assert "'batch'" in expect(api.call("POST", "/queue/push", body), 400).json["message"]


def test_a_key_with_a_prefix_reaches_nothing_outside_it(node):
    with closing(node.root()) as root:
        key = expect(root.create_key("wide"), 200).json
        narrow = expect(root.create_key("narrow", scope=key["id"], prefix="a:"), 200).json
    with closing(node.client(key["key"])) as wide, closing(node.client(narrow["key"])) as a:
        for queue in "a:q", "q":
            expect(wide.queue_new(queue), 200)
        expect(wide.queue_new("a:leaky", dead="dead"), 200)
        for name, then in ("b", "a:r"), ("a:b", "r"), ("a:b", "a:leaky"):
            expect(write(a, "new", name, then=then), 403)
            begin(wide, name, then)
            for verb in "seal", "cancel", "delete":
                expect(write(a, verb, name), 403)
            expect(a.push("a:q", "v", batch=name), 403)
            shown = [row.get("then") for row in a.get_path("/queue/batch/list").data]
            assert shown == {"a:r": [], "r": [None], "a:leaky": ["a:leaky"]}[then]
            part(wide, "v", "a:q", name)
            assert a.all_items("a:q")[0].get("batch") == (None if name == "b" else name)
            assert a.pop("a:q").json.get("batch") == (None if name == "b" else name)
            assert progress(wide, name) == ("filling", False, 0, 1, 0)
            expect(write(wide, "delete", name), 200)

        begin(wide, "a:wide", "a:r")
        part(a, "v", "a:q", "a:wide")
        expect(write(a, "cancel", "a:wide"), 403)
        expect(a.get_path("/queue/batch/failures", key="a:wide"), 403)
        expect(a.get_path("/queue/batch/parts", key="a:wide"), 403)
        expect(write(a, "seal", "a:wide"), 200)
        expect(wide.queue_new("a:own", dead="dead"), 200)  # a queue, not the batch
        begin(a, "a:own", "a:r")
        expect(wide.push("q", "secret", batch="a:own"), 403)
        part(wide, "v", "a:q", "a:own")
        assert len(a.get_path("/queue/batch/parts", key="a:own").data) == 1
        expect(write(a, "cancel", "a:own"), 200)
        assert final_job(a, "a:r", "batch: cancelled")["value"] == "a:own"
        assert len(failures(a, "a:own")) == 1


@pytest.mark.parametrize("full", ["QUOTA_EXCEEDED", "STORAGE_FULL"])
def test_a_batch_ends_however_full_the_memory_is(make_cluster, full):
    cluster = make_cluster(1, cache={"maxBytes": "64KiB"}).start()
    with closing(cluster.tenant("full")) as api:
        expect(api.queue_new("filler"), 200)
        before = use(api, "queue_bytes")
        expect(api.queue_new("q", lease=600, dead="dead"), 200)
        begin(api, "b")
        push_parts(api, "q", "b", ["v" * 500] * 3)
        expect(api.queue_delete("reports"), 200)
        if full == "QUOTA_EXCEEDED":
            limit(cluster.nodes[0], api, queue_bytes=20000)
        fill_queue(api, "filler", full)
        expect(write(api, "new", "c", then="q"), 507, full)
        expect(api.push("q", "", batch="b"), 507, full)
        expect(api.nack("q", api.pop("q").json["id"], dead=True), 200)
        for verb in "seal", "cancel":
            expect(write(api, verb, "b"), 200)
        assert (
            final_job(api, error="batch: cancelled")["value"] == "b"
            and len(failures(api, "b")) == 3
        )
        expect(write(api, "delete", "b"), 200)
        for queue in "q", "dead", "reports", "reports~dead":
            expect(api.queue_delete(queue), 200)
        expect(api.queue_purge("filler"), 200)
        assert use(api, "queue_bytes") == before


def test_the_metrics_show_batches_that_have_ended_and_no_queue_for_them(node):
    with closing(node.root()) as root:
        for name in "b", "c", "d":
            begin(root, name)
        expect(write(root, "seal", "b"), 200)
        final_job(root)
        ended_ago = root.get_path("/queue/batch/get", key="b").json["ended_ago"]
        text = root.call("GET", "/metrics").body.decode()
    shown = dict(re.findall(r"^insi_(\S+) (\S+)$", text, re.MULTILINE))
    assert ended_ago <= float(shown['batch_oldest_ended_seconds{scope="root"}']) < 600
    assert {
        'batches{scope="root",state="running"}': "2",
        'batches{scope="root",state="ended"}': "1",
        'stored_items{kind="batches"}': "3",
        'stored_items{kind="queues"}': "1",
        "queues_omitted": "0",
    }.items() <= shown.items()

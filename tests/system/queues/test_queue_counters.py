"""The counters of a queue in the API, the metrics and insic; and the other new fields of level 9."""

import re
from contextlib import closing

import pytest

from harness.client import expect
from harness.queues import Popper
from harness.restoring import back_up, restore
from harness.wait import until
from insic_tool import Tool


def counts(client, key="q"):
    row = expect(client.queue_length(key), 200).json
    return row["pushed"], row["completed"], row["failed"]


def test_only_new_jobs_count_as_pushed(api):
    for key in "q", "other":
        expect(api.queue_new(key, topics=["t", "t*"], max_length=4), 200)
    expect(api.publish("t", 1), 200)
    push = {"key": "q", "value": "v", "order_key": "k"}
    refused = [{"call": "/queue/push"} | push, {"call": "/queue/push"} | push | {"key": "missing"}]
    expect(api.post("/transaction", {"do": refused}), 404)
    for _ in range(2):
        expect(api.push("q", "v", unique="u", delay=600), 200)
        expect(api.call("POST", "/queue/push", push, {"Idempotency-Key": "once"}), 200)
    expect(api.post("/queue/push", push), 200)
    expect(api.post("/queue/push", push), 507)
    assert (counts(api), counts(api, "other")) == ((4, 0, 0), (1, 0, 0))


def test_a_removal_counts_only_if_it_says_so(api):
    expect(api.queue_new("q"), 200)
    for completed in False, None, True:
        body = {"key": "q", "jobs": [api.push("q", "v").json["job"]], "completed": completed}
        assert expect(api.post("/queue/remove", body), 200).json["removed"] == 1
        assert counts(api)[1] == (completed is True)
        expect(api.post("/queue/remove", body | {"completed": "yes"}), 400)
    assert counts(api) == (3, 1, 0)


@pytest.mark.parametrize("wrong", [-1, "5", True, [], 400 * 86400 + 1])
def test_a_wrong_expiry_delay_is_refused(api, wrong):
    expect(api.queue_new("q"), 200)
    body = {"key": "q", "value": "v", "expiry_delay": wrong}
    refusal = expect(api.call("POST", "/queue/push", body), 400)
    assert "'expiry_delay'" in refusal.json["message"]
    expect(api.push("q", "v", expiry_delay=600.5), 200)
    (kept,) = api.all_items("q")
    assert 500 < kept["expiry_delay"] < 601


def test_all_nodes_show_the_same_counters(make_cluster, tmp_path):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    token, (first, second, _) = cluster.create_key("jobs"), cluster.nodes
    with closing(first.client(token)) as client, closing(second.client(token)) as worker:
        expect(client.queue_new("q", lease=600), 200)
        expect(client.push("q", "v"), 200)
        for settle in client.nack, client.nack, client.ack:
            expect(settle("q", client.pop("q").json["id"]), 200)
        popper = Popper(worker, 60, leases=True)
        until(lambda: client.queue_length("q").json["waiting"], "the pop waits")
        wanted = {"pushed_total": 1, "completed_total": 1, "failed_total": 2, "waiting_pops": 1}
        wanted["run_seconds_total"] = client.queue_length("q").json["run_seconds"]
        wanted["timed_runs_total"] = 1
        for node in cluster.nodes:
            where = {"INSI_ENDPOINT": f"http://127.0.0.1:{node.http_port}", "INSI_API_KEY": token}
            run = Tool(tmp_path)("queue", "list", env=where)
            assert run.status == 0, run.error
            titles, row = run.text.splitlines()
            assert titles.split()[-4:] == ["COMPLETED", "FAILED", "LAST-COMPLETED", "WAITING"]
            assert re.search(r" 1 +2 +\d\S*s +1$", row)
            with closing(node.root()) as root:
                text = root.call("GET", "/metrics").body.decode()
            lines = re.findall(r'^insi_queue_(\w+)\{.*queue="q"\} (\S+)$', text, re.MULTILINE)
            assert wanted.items() <= {name: float(value) for name, value in lines}.items()
        expect(client.push("q", "v"), 200)
        expect(popper.join(), 200)


@pytest.mark.extra
def test_they_continue_after_a_restore(cluster, make_cluster):
    token = cluster.create_key("jobs")
    with closing(cluster.nodes[0].client(token)) as client:
        expect(client.queue_new("q", lease=600), 200)
        expect(client.push("q", "v"), 200)
        for settle in client.nack, client.ack:
            expect(settle("q", client.pop("q").json["id"]), 200)
        with closing(cluster.nodes[0].client(token)) as worker:
            popper = Popper(worker, 60, leases=True)
            until(lambda: client.queue_length("q").json["waiting"], "the pop waits")
            before, backup = client.queue_length("q").json, back_up(cluster.nodes[0])
            expect(client.push("q", "v"), 200)
            popper.join()
    restored = make_cluster(1)
    restore(restored.nodes[0], backup)
    with closing(restored.start().nodes[0].client(token)) as client:
        until(lambda: client.queue_length("q").json["waiting"] == 0, "the old pop has ended")
        expect(client.push("q", "v"), 200)
        after = client.queue_length("q").json
        assert counts(client) == (2, 1, 1) and after["run_seconds"] == before["run_seconds"]
        assert 0 < after["last_completed"] < 300

"""GET /metrics: what clients did is what is counted, whatever is restarted."""

import json
import os
import re
import signal
import time

import pytest

from harness import binaries, metrics
from harness.certificates import Authority
from harness.client import Client, expect
from harness.raw import Raw
from harness.subscriber import Stream, Subscriber
from harness.wait import until

COUNTERS = ("_total", "_count", "_sum", "_bucket")


def test_the_manual_explains_every_metric(root):
    with open(os.path.join(binaries.SOURCE, "docs/reference/metrics.md"), encoding="utf-8") as file:
        explained = set(re.findall(r"^\| (`.*?) \|", file.read(), re.M))
    names = {name for cell in explained for name in re.findall(r"`(\w+)`", cell)}
    seen = metrics.read(root)
    assert set(seen.families) <= names, "docs/reference/metrics.md lacks metrics"


def test_requests_are_counted_by_call_and_status(cluster, node):
    root, tenant = node.root(), cluster.tenant("shop")
    before = metrics.read(root)
    for number in range(7):
        expect(tenant.set(f"key{number}", "x" * 100), 200)
    for number in range(9):
        expect(tenant.get(f"key{number}"), 200 if number < 7 else 404)
    expect(tenant.post("/set", {"key": "a"}), 400)
    expect(tenant.call("GET", "/nothing"), 404)
    after = metrics.read(root)

    def grown(name, **labels):
        return after.get(name, **labels) - before.get(name, **labels)

    assert grown("http_requests_total", route="/set", status="200") == 7
    assert grown("http_requests_total", route="/set", status="400") == 1
    assert grown("http_requests_total", route="/get", status="200") == 7
    assert grown("http_requests_total", route="/get", status="404") == 2
    assert grown("http_requests_total", route="other", status="404") == 1
    assert grown("http_request_duration_seconds_count", route="/get") == 9
    assert grown("log_batch_entries_sum") == 7 + 1  # the first use of the key is recorded
    assert grown("apply_batch_entries_sum", worker="storage") == 7 + 1
    [scope] = [row["scope"] for row in expect(root.call("GET", "/admin/api/list"), 200).data]
    assert grown("scope_requests_total", scope=scope) == 17  # an unknown path has no scope
    assert 700 < grown("scope_request_bytes_total", scope=scope) < 1200
    assert grown("scope_response_bytes_total", scope=scope) > 700
    tenant.close()
    root.close()


def test_counters_survive_every_worker(cluster, node):
    root = node.root()
    for number in range(5):
        expect(root.set(f"key{number}", "value"), 200)
    for worker in ("gateway", "storage", "cacheq", "events", "raft"):
        before = metrics.read(root)
        root.close()
        node.restart_worker(worker, signal.SIGKILL)
        node.wait_ready()
        after = metrics.read(root)
        for name, rows in before.samples.items():
            if not name.endswith(COUNTERS):
                continue
            for labels, value in rows:
                assert after.get(name.removeprefix("insi_"), **labels) >= value, (name, labels)
        process = "gateway0" if worker == "gateway" else worker
        assert after.get("process_restarts_total", process=process) == 1
        assert after.get("http_requests_total", route="/set", status="200") == 5
    root.close()


@pytest.mark.extra
def test_a_cluster_shows_peers_commits_and_backups(make_cluster):
    cluster = make_cluster(3, raft={"electionTimeout": "3s"}).start()  # a slow fsync deposes nobody
    cluster.wait_voters()
    leader = cluster.wait_leader()
    root = leader.root()
    for number in range(5):
        expect(root.set(f"key{number}", "value"), 200)
    others = [node for node in cluster.nodes if node is not leader]

    def shows(client, name, expected, **labels):
        return lambda: metrics.read(client).get(name, **labels) == expected

    for node in others:
        until(shows(root, "peer_is_up", 1, peer=node.id), f"{node.id} is up")
    seen = metrics.read(root)
    assert seen.get("raft_is_leader") == 1
    assert seen.get("raft_commit_duration_seconds_count") > 0
    assert seen.get("raft_commit_duration_seconds_sum") > 0
    assert seen.get("log_bytes") > 0
    for process in ("raft", "storage", "cacheq", "events", "gateway0"):
        assert seen.get("process_memory_bytes", process=process) > 100_000
    assert "insi_backup_timestamp_seconds" not in seen.families
    expect(root.call("GET", "/admin/backup"), 200)
    seen = metrics.read(root)
    for name in ("backup", "snapshot"):
        until(
            lambda: abs(metrics.read(root).get(f"{name}_timestamp_seconds") - time.time()) < 60,
            f"the time of the {name} is shown",
        )
    others[0].kill()
    until(shows(root, "peer_is_up", 0, peer=others[0].id), "the leader misses the killed node")
    expect(root.set("key", "value"), 200)
    until(
        lambda: metrics.read(root).get("peer_lag_entries", peer=others[0].id) > 0, "it falls behind"
    )
    root.close()
    others[0].start()
    follower = others[1].root()
    before = metrics.read(follower).get("raft_leader_changes_total")
    leader.kill()
    until(
        lambda: metrics.read(follower).get("raft_leader_changes_total") > before,
        "a change of the leader is counted",
    )
    others[0].kill()
    until(shows(follower, "raft_has_leader", 0), "the last node has no leader")
    assert metrics.read(follower).get("raft_is_leader") == 0  # it answers without one
    follower.close()


def test_subscribers_and_deliveries(cluster, node):
    root = node.root()
    with Subscriber(node, root.token, "news") as first, Stream(node, root.token, "news") as second:
        for number in range(4):
            expect(root.publish("news", number), 200)
        assert first.wait(4) and second.wait(4)
        until(lambda: metrics.read(root).get("events_delivered_total") == 8, "all are counted")
        seen = metrics.read(root)
        assert seen.get("subscribers") == 2
        assert seen.get("http_requests_total", route="/events/subscribe", status="101") == 1
        assert seen.get("http_requests_total", route="/events/stream", status="200") == 1
        assert seen.get("stored_items", kind="events") == 4
    until(lambda: metrics.read(root).get("subscribers") == 0, "both have left")
    root.close()


def test_certificates_show_when_they_expire(make_cluster, tmp_path):
    authority = Authority(str(tmp_path / "ca"))
    tls = authority.sign(days=2) | {"peers": authority.sign("peer", days=9)}
    root = make_cluster(tls=tls).start().nodes[0].root()
    for name, days in (("certificate", 2), ("peer_certificate", 9)):
        left = metrics.read(root).get(f"{name}_expiry_timestamp_seconds") - time.time()
        assert abs(left - days * 86400) < 600
    root.close()


def test_items_of_queues_are_counted_by_state(cluster, node):
    root, tenant = node.root(), cluster.tenant("jobs")
    expect(tenant.queue_new("q", lease=600, max_attempts=1, dead="d"), 200)
    for delay in (0, 0, 0, 0, 600, 600):
        expect(tenant.push("q", "item", delay=delay), 200)
    items = expect(tenant.pop("q", count=3), 200).json["items"]
    expect(tenant.nack("q", items[0]["id"]), 200)
    for _ in range(2):
        expect(root.get_path("/queue/list"), 200)  # metrics do not wait until the map can be read
        found = metrics.read(root)
        names = ("leased_items", "delayed_items", "dead_items_total")
        assert [found.get(f"queue_{name}") for name in names] == [2, 2, 1]
        assert found.get("stored_items", kind="queue_items") == 2
        root.close()
        node.restart_worker("cacheq", signal.SIGTERM)
    root.close()
    tenant.close()


def test_only_the_root_token_or_the_admin_listener_shows_them(make_cluster):
    cluster = make_cluster()
    port = cluster.ports.take()
    cluster.settings.values["nodes"]["node0"]["adminBinding"] = f"127.0.0.1:{port}"
    cluster.rewrite()
    node = cluster.start().nodes[0]
    tenant = cluster.tenant("shop")
    assert expect(tenant.call("GET", "/metrics", base=""), 403).error_type == "FORBIDDEN"
    expect(Client(node.http_port).call("GET", "/metrics", base=""), 401)
    root, machine = node.root(), Client(port)
    assert metrics.read(root).get("node_info", node="node0") == 1
    assert metrics.read(root, base="/db/api/v1").get("node_info", node="node0") == 1
    assert metrics.read(machine).get("http_requests_total", route="/metrics", status="403") == 1
    expect(machine.call("GET", "/get?key=a"), 404)
    for client in (tenant, root, machine):
        client.close()


def test_insic_prints_them(insic, cluster, node):
    expect(node.root().get_path("/queue/list"), 200)  # some families need the map of cacheq
    seen = metrics.read(node.root())
    arguments = ("--config", cluster.config_path, "--root")
    run = insic(*arguments, "metrics")
    assert run.status == 0 and metrics.Metrics(run.text).families == seen.families
    run = insic(*arguments, "metrics", "insi_raft_term")
    assert run.text.splitlines()[1:] == ["# TYPE insi_raft_term gauge", "insi_raft_term 1"]
    run = insic(*arguments, "-o", "json", "metrics", "insi_process_restarts_total")
    assert json.loads(run.text)['insi_process_restarts_total{process="raft"}'] == 0


def test_a_body_that_is_refused_at_once_counts_too(cluster, node):
    with Raw(node.http_port) as client:
        client.send(b"POST /db/api/v1/set HTTP/1.1\r\nContent-Length: 999999999\r\n\r\n")
        assert client.answer().status == 413
    assert metrics.read(node.root()).get("http_requests_total", route="other", status="413") == 1


def test_pops_count_as_writes_per_second(node):
    root = node.root()

    def are_counted():
        for _ in range(10):
            assert root.pop("absent").status == 404
        return root.get_path("/admin/cluster").json["members"][0]["writes_per_second"] > 0

    until(are_counted, "the rate of writes", pause=0.1)
    root.close()

"""What a node answers before it knows the state of its cluster: it waits, or says 503."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import maps
from harness.client import Dropped, expect
from harness.wait import until

STALE = {"consistency": "stale"}


def health(node):
    client = node.client()
    try:
        return expect(client.call("GET", "/healthz"), 200).json
    except Dropped:
        return None
    finally:
        client.close()


def ask(node, token, call):
    client = node.client(token)
    try:
        return call(client)
    finally:
        client.close()


def ask_at_once(node, token, calls):
    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(lambda call: ask(node, token, call), calls))


def start_alone(cluster, node):
    """The node is down. Starts it while the others are down, too."""
    for other in cluster.followers(node):
        other.kill()
    position = node.log.size()
    node.start(wait=False)
    for worker in ("raft", "storage", "cacheq", "events", "gateway"):
        node.wait_worker_ready(worker, position)


@pytest.mark.gate
def test_a_key_that_was_revoked_while_a_node_was_down_never_writes_there(make_three):
    cluster = make_three(limits={"requestTimeout": "30s"})
    node, root = cluster.nodes[2], cluster.nodes[0].root()
    leaked = expect(root.create_key("leaked"), 200).json
    kept = expect(root.create_key("kept", scope=leaked["id"]), 200).json["key"]
    client = node.client(leaked["key"])
    expect(client.set("k", "before"), 200)
    client.close()
    assert node.stop() == 0
    until(lambda: root.revoke_key(leaked["key"]).status in (200, 404), "the key is revoked")
    root.close()
    start_alone(cluster, node)
    headers = {"Authorization": leaked["key"]}
    client.connection.request("POST", "/db/api/v1/set", '{"key":"k","value":"after"}', headers)
    for other in cluster.followers(node):
        other.start(wait=False)
    assert client.connection.getresponse().status == 401
    client.close()
    assert expect(ask(node, kept, lambda one: one.get("k")), 200).data == "before"


@pytest.mark.parametrize("how", ["stopped", "killed"])
def test_a_node_that_starts_alone_calls_nothing_absent(make_three, how):
    cluster = make_three()
    node, root = cluster.nodes[2], cluster.settings.root_token()
    token = cluster.create_key("early")
    level = health(cluster.nodes[0])["level"]
    for one in (token, root):
        client = node.client(one)
        expect(client.set("k", "v"), 200)
        expect(client.acquire("lock", ttl=600), 200)
        expect(client.queue_new("q"), 200)
        client.close()
    if how == "stopped":
        assert node.stop() == 0
    else:
        node.kill()
    other = cluster.nodes[0].root()
    late = until(lambda: other.create_key("late").json.get("key"), "a key is created")
    other.close()
    cluster.rewrite(limits={"requestTimeout": "4s"})  # from here on, requests wait in vain
    start_alone(cluster, node)

    assert health(node) == {"status": "ok", "level_known": False}
    assert until(lambda: cluster.status(node), "raft answers")["level"] is None
    metrics = expect(ask(node, root, lambda one: one.call("GET", "/metrics")), 200)
    assert b"cluster_level" not in metrics.body
    calls = [
        lambda one: one.get("k", **STALE),
        lambda one: one.lock_get("lock", **STALE),
        lambda one: one.queue_length("q", **STALE),
        lambda one: one.pop("q"),
        lambda one: one.post("/set", {"key": "k", "value": "w"}, key="once"),
    ]
    with ThreadPoolExecutor() as pool:
        unknown = pool.submit(ask, node, late, calls[0])
        for value, *others in pool.map(lambda one: ask_at_once(node, one, calls), (token, root)):
            expect(value, 200 if how == "stopped" else 503)  # only a clean map is kept
            for answer in others:
                expect(answer, 503, "NO_LEADER")
        expect(unknown.result(), 503, "NO_LEADER")

    for one in cluster.followers(node):
        one.start(wait=False)
    node.wait_ready()
    assert health(node) == {"status": "ok", "level": level}
    for one in cluster.followers(node):
        one.kill()
    until(lambda: cluster.ask(node, "/ping")["leader"] == "", "it has lost its leader")
    for answer in ask_at_once(node, token, calls[:3]):
        expect(answer, 200)
    expect(ask(node, "no such key", calls[0]), 401)


def test_stale_reads_miss_nothing_while_maps_are_rebuilt(three):
    node, root = three.followers(three.wait_leader())[0], three.nodes[0].root()
    for number in range(100):  # so that a replay takes many transactions
        expect(root.set(f"ballast/{number}", "v" * 100_000), 200)
    root.close()
    client = node.client(three.create_key("tenant"))
    expect(client.set("k", "v"), 200)
    expect(client.cache_set("k", "v", 600), 200)
    for lost in (["storage"], ["cacheq"], ["storage", "cacheq"]):
        position = node.log.size()
        maps.lose(node, *lost)

        def is_rebuilt(lost=lost, position=position):
            resumed = {line.fields["process"] for line in node.log.find("stream_resumed", position)}
            statuses = {client.get("k", **STALE).status, client.cache_get("k", **STALE).status}
            assert statuses <= {200, 503}
            return resumed >= set(lost) and statuses == {200}

        until(is_rebuilt, f"{lost} serve again", 30, 0)
    client.close()


def test_a_node_that_joins_again_asks_for_no_upgrade(make_three):
    cluster = make_three(limits={"requestTimeout": "30s"})
    node, root = cluster.nodes[2], cluster.nodes[0].root()
    cluster.allow("event=node_removed", "event=rebuild_ordered")
    cluster.wait_voters()
    level, client = health(node)["level"], node.root()
    expect(client.set("k", "its session is open"), 200)
    until(lambda: root.remove(node.id).status in (200, 404), "it is removed", 20, 0.1)
    until(lambda: "removed" in client.call("GET", "/readyz").json.get("message", ""), "it knows")
    address = cluster.settings.values["nodes"][node.id]["raftBinding"]

    def writes():
        assert health(node).get("level", level) == level
        answer = client.post("/set", {"key": "k", "value": "v"}, key="once")
        assert answer.error_type in (None, "NO_LEADER"), answer
        return answer.status == 200

    with ThreadPoolExecutor() as pool:
        pool.submit(root.join, node.id, address)
        until(writes, "it takes a keyed write", 30, 0)
    node.restart_worker("raft", signal.SIGKILL)
    until(writes, "it takes one after a restart of raft", 30, 0)
    client.close()
    root.close()

"""What docs/reference/go.md promises to users of the Go INSI. The requests are those of its client."""

import pathlib
import re
import signal
import subprocess

import pytest

from harness import binaries
from harness.client import expect, query
from harness.subscriber import Stream, Subscriber
from harness.wait import until

MANUAL = pathlib.Path(__file__).parents[3] / "docs/reference/go.md"
NO_LIMIT = 2**63 - 1
LIMITS = {
    "bytes_on_disk": 5000,
    "bytes_in_memory": 4000,
    "subscribers": 3,
    "rate_per_second_data_limit": 1000,
}
IGNORED = {"events_emitted": 1, "rate_per_second_event_limit": 1}


def send(node, token, method, path, body=None, **parameters):
    """The Go client sends a bare token, and a type even without a body."""
    client = node.client()
    headers = {"Authorization": token, "Content-Type": "application/json"}
    try:
        return client.call(method, query(path, **parameters), body, headers)
    finally:
        client.close()


def test_check_config_has_the_manuals_advice_for_each_setting(make_cluster):
    table = MANUAL.read_text().split("## Settings")[1].split("## Tokens")[0]
    rows = re.findall(r"^\| `(\S+)` \| (?:`(\S+)`|none)", table.replace("<id>", "node0"), re.M)
    cluster = make_cluster()
    for theirs, _ in rows:
        *sections, name = theirs.split(".")
        values = cluster.settings.values
        for section in sections:
            values = values.setdefault(section, {})
        values[name] = 1
    cluster.rewrite(publicBinding=1)
    command = [binaries.INSID, "--check-config", "--config", cluster.config_path]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=30)
    assert done.returncode == 2 and len(rows) == 11
    for theirs, ours in rows:
        advice = f"use {ours}" if ours else "remove it"
        assert f" {theirs}: a setting of the Go INSI: {advice}" in done.stderr
    assert " publicBinding: unknown key" in done.stderr


@pytest.mark.extra
def test_join_accepts_a_member_and_adds_a_removed_node_again(make_cluster):
    cluster = make_cluster(2).start()
    cluster.wait_voters()
    leader = cluster.wait_leader()
    other, root = cluster.followers(leader)[0], leader.root()
    address = cluster.settings.values["nodes"][other.id]["raftBinding"]
    cluster.allow("event=node_removed", "event=rebuild_ordered")
    expect(root.get_path("/join", followerId=other.id, followerAddr=address), 200)
    expect(root.get_path("/join", followerId=leader.id, followerAddr=address), 409)
    expect(root.remove(other.id), 200)
    cluster.wait_voters([leader.id], leader)
    expect(send(leader, root.token, "GET", "/join", followerId=other.id, followerAddr=address), 200)
    cluster.wait_voters(node=leader)
    root.close()


def test_join_names_what_is_missing_and_takes_no_head(root):
    assert "'followerId'" in expect(root.get_path("/join"), 400).json["message"]
    assert "'followerAddr'" in expect(root.get_path("/join", followerId="n"), 400).json["message"]
    assert root.call("HEAD", "/join").status == 405


def test_admin_calls_need_the_root_token(api):
    for path in "/join", "/admin/metrics/ops":
        expect(api.get_path(path), 403, "FORBIDDEN")
    for path in "limits/set", "limits/get", "insight/entity", "insight/entity_by_alias":
        expect(api.post(f"/admin/{path}", {"api_key": api.token}), 403, "FORBIDDEN")
    expect(api.post("/admin/insight/entities", {}), 403, "FORBIDDEN")


def test_rates_add_up_the_requests_of_all_gateways(make_cluster):
    node = make_cluster(gateway={"processes": 2}).start().nodes[0]
    token = node.root().token
    wanted = {"op_vs": 2, "op_cache": 0.6, "op_events": 0.4, "op_subscribers": 0.2, "op_blobs": 0}
    for _ in range(2):  # writes first: they may be slow, and rates count only recent requests
        expect(send(node, token, "POST", "/events", {"topic": "t", "data": 1}), 200)
    for path in ["/get"] * 10 + ["/cache/get"] * 3:
        expect(send(node, token, "GET", path, key="k"), 404)
    Subscriber(node, token, "t").close()

    def are_shown():
        rates = expect(send(node, token, "GET", "/admin/metrics/ops"), 200).json
        return rates.pop("op_system") > 0 and rates == wanted

    until(are_shown, "the rates", pause=0.1)


@pytest.mark.parametrize("path", ["/events/purge", "/events/shake"])
def test_purge_ends_the_subscribers_of_one_token_at_all_gateways(make_cluster, path):
    cluster = make_cluster(gateway={"processes": 3}).start()
    node = cluster.nodes[0]
    tokens = [cluster.create_key("first"), node.root().token, cluster.create_key("last")]
    kinds = [Subscriber] * 9 + [Stream]
    opened = {token: [kind(node, token, "t*") for kind in kinds] for token in tokens}
    node.restart_worker("events", signal.SIGKILL)
    for token, subscribers in opened.items():
        expect(send(node, token, "POST", "/events", {"topic": "t", "data": 1}), 200)
        for subscriber in subscribers:
            subscriber.wait(1)
        answer = expect(send(node, token, "POST", path), 200).json
        assert (answer["success"], answer["disconnected_sessions"]) == (True, 10)
        assert [subscriber.wait_closed() for subscriber in subscribers] == [1000] * 9 + [0]
        assert send(node, token, "POST", path).json["disconnected_sessions"] == 0
        for subscriber in subscribers:
            subscriber.close()


@pytest.mark.parametrize("path", ["/events/purge", "/events/shake"])
def test_a_visitor_cannot_disconnect_others_who_share_its_key(shared, tenant, path):
    page = tenant.key(rights=["read", "publish", "subscribe"])
    with Subscriber(shared, page.token, "t") as other:
        assert "'write'" in expect(page.call("POST", path), 403, "FORBIDDEN").json["message"]
        tenant.owner.publish("t", 1)
        other.wait(1)
    expect(tenant.key(rights=["write"], prefix="in/").call("POST", path), 200)


def test_purge_says_when_the_events_worker_does_not_answer(make_cluster):
    node = make_cluster(limits={"requestTimeout": "4s"}).start().nodes[0]
    node.signal_worker("events", signal.SIGSTOP)
    answer = send(node, node.root().token, "POST", "/events/purge")
    node.signal_worker("events", signal.SIGCONT)
    assert "events process" in expect(answer, 503, "NO_LEADER").json["message"]


def test_limits_are_set_shown_and_enforced(shared, root, api, token):
    def change(limits):
        expect(root.post("/admin/limits/set", {"api_key": token, "limits": limits}), 200)
        return expect(root.post("/admin/limits/get", {"api_key": token}), 200).json

    assert change({})["max_limits"] == dict.fromkeys(LIMITS | IGNORED, NO_LIMIT)
    expect(api.set("k", "v" * 3000), 200)
    expect(api.cache_set("k", "v" * 2000), 200)
    expect(api.queue_new("q"), 200)
    expect(api.push("q", "item"), 200)
    with Subscriber(shared, token, "t"):
        shown = change(LIMITS | IGNORED)
        assert shown == send(shared, token, "GET", "/limits").json
    assert shown["max_limits"] == LIMITS | dict.fromkeys(IGNORED, NO_LIMIT)
    assert (shown["limits"]["blob_bytes"], shown["limits"]["queue_bytes"]) == (5000, 4000)
    usage, use = shown["usage"], shown["use"]
    assert usage["bytes_on_disk"] == use["value_bytes"] > 3000 and usage["subscribers"] == 1
    assert usage["bytes_in_memory"] == use["cache_bytes"] + use["queue_bytes"] > 2000
    expect(api.set("more", "v" * 3000), 507, "QUOTA_EXCEEDED")
    assert change({"bytes_on_disk": NO_LIMIT})["limits"]["value_bytes"] is None
    expect(api.set("more", "v" * 3000), 200)
    expect(api.cache_set("more", "v" * 3000), 507, "QUOTA_EXCEEDED")


def test_bad_requests_name_their_fault(root, token):
    for path, body, named in [
        ("limits/get", {}, "'api_key'"),
        ("limits/set", {"api_key": token}, "'limits'"),
        ("limits/set", {"api_key": token, "limits": {"bytes": 1}}, "unknown name"),
        ("limits/set", {"api_key": token, "limits": {"subscribers": -1}}, "'subscribers'"),
        ("limits/set", {"api_key": root.token, "limits": {}}, "root token"),
        ("insight/entity_by_alias", {"alias": 1}, "'alias'"),
        ("insight/entities", {"offset": -1}, "'offset'"),
        ("insight/entities", {"limit": "1"}, "'limit'"),
    ]:
        assert named in expect(root.post(f"/admin/{path}", body), 400).json["message"]
    expect(root.post("/admin/limits/get", {"api_key": root.token}), 200)
    expect(root.delete_key(token), 200)
    expect(root.post("/admin/limits/get", {"api_key": token}), 404, "API_KEY_NOT_FOUND")


def test_an_entity_is_found_by_key_alias_and_id(shared, root):
    key = root.create_key("entity").json
    alias = send(shared, key["key"], "GET", "/alias/set").json
    expect(send(shared, alias["alias"], "POST", "/set", {"key": "k", "value": "v"}), 200)
    usage = send(shared, key["key"], "GET", "/limits").json
    entity = {"root_api_key": key["id"], "key_uuid": key["id"], "aliases": [alias["id"]]}
    wanted = {"entity": entity | {"data_scope_uuid": usage["scope"], "usage": usage}}
    for name in key["key"], key["id"], alias["alias"], alias["id"]:
        assert root.post("/admin/insight/entity", {"root_api_key": name}).json == wanted
        assert root.post("/admin/insight/entity_by_alias", {"alias": name}).json == wanted
    assert send(shared, key["key"], "POST", "/events/purge").json["key_uuid"] == key["id"]


@pytest.mark.extra
def test_a_follower_lists_each_entity_once(make_cluster):
    cluster = make_cluster(2, raft={"electionTimeout": "5s"}).start()  # no write may fail
    node = cluster.followers(cluster.wait_leader())[0]
    root = node.root()
    keys = [root.create_key("tenant").json for _ in range(300)]
    expect(root.post("/admin/api/revoke", {"id": keys.pop(3)["id"]}), 200)
    expect(root.delete_key(keys.pop(5)["key"]), 200)
    expect(send(node, keys[40]["key"], "GET", "/alias/set"), 200)
    expect(send(node, keys[40]["key"], "POST", "/cache/set", {"key": "k", "value": "v"}), 200)

    def page(offset, limit):
        body = {"offset": offset, "limit": limit}
        return expect(root.post("/admin/insight/entities", body), 200).json["entities"]

    whole = page(0, 0)
    assert sorted(entity["key_uuid"] for entity in whole) == sorted(key["id"] for key in keys)
    one = root.post("/admin/insight/entity", {"root_api_key": keys[40]["id"]}).json["entity"]
    assert one in whole and one["usage"]["usage"]["bytes_in_memory"] > 0
    for offset, limit in (0, 16), (7, 33), (280, 100), (298, 1):
        assert page(offset, limit) == whole[offset : offset + limit]
    root.close()


def test_only_the_go_list_of_blobs_ignores_a_star_and_a_limit_of_0(api):
    for key in "a*", "a1", "b":
        expect(api.call("PUT", f"/blobs/{key}", b"x" * 1000), 200)
    for prefix, keys in ("*", ["a*", "a1", "b"]), ("a*", ["a*", "a1"]), ("a**", ["a*"]):
        answer = api.get_path("/blob/iterate/prefix", prefix=prefix, offset=0, limit=0)
        assert expect(answer, 200).data == keys
    assert api.get_path("/blobs", prefix="*").data == []

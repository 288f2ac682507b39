"""A new scope has its limits from its first moment, and no restriction of a key is ignored."""

import base64
import re
import subprocess
from contextlib import ExitStack, closing

import pytest
import yaml

from harness import binaries, metrics
from harness.client import expect
from harness.quotas import fill_queue, shown
from harness.subscriber import Refused, Subscriber


def limits_of(node, created):
    with closing(node.client(expect(created, 200).json["key"])) as client:
        return {name: value for name, value in shown(client)["limits"].items() if value is not None}


def test_limits_come_with_the_first_key(shared, root):
    limits = {"value_bytes": 10, "cache_bytes": 20, "event_bytes": 3000, "subscribers": 0}
    created = root.create_key("trial", limits=limits, prefix="p/", expires_in=600)
    assert limits_of(shared, created) == limits
    with closing(shared.client(created.json["key"])) as client:
        expect(client.set("p/a", "1"), 507, "QUOTA_EXCEEDED")
        expect(client.cache_set("p/a", "1"), 507, "QUOTA_EXCEEDED")
        expect(client.get("a"), 403)
    assert limits_of(shared, root.create_key("free", limits=None)) == {}


@pytest.mark.parametrize(
    "fields",
    [
        {"limits": {"valuebytes": 1}},
        {"limits": {"value_bytes": -1}},
        {"limits": {"scope": "x"}},
        {"limits": {"requests_per_second": 0}},
        {"limits": [1]},
        {"limit": {"value_bytes": 1}},
        {"value_bytes": 1, "limits": {}},
        {"subscribers": 1},
        {"limits": {}, "scope": "0" * 32},
    ],
    ids=str,
)
def test_wrong_limits_create_nothing(root, fields):
    expect(root.create_key("never", **fields), 400)
    assert all(row["key_name"] != "never" for row in root.list_keys().data)


@pytest.mark.parametrize(
    "query", ["prefix=a", "x=%&rights=read", "expiresIn=5", "limits=%ff", "ttl=5", "topic=a"]
)
def test_a_restriction_in_the_query_is_refused(api, root, query):
    expect(root.post(f"/admin/api/create?{query}", {"key_name": "never"}), 400)
    expect(api.call("GET", f"/alias/set?{query}"), 400)


def test_a_restriction_in_the_body_of_an_alias_is_refused(api):
    for body in (b'{"prefix":"a"}', b'{"expires_in":5}', b"rights=read"):
        expect(api.call("GET", "/alias/set", body), 400)
    expect(api.call("GET", "/alias/set", b"{}"), 200)


def test_a_limit_in_the_wrong_place_is_refused(cluster, node):
    create, name = "/admin/api/create", {"key_name": "old"}
    with closing(node.root()) as root, closing(cluster.tenant("shop")) as tenant:
        for client, method, path, body in (
            (root, "POST", create, name | {"value_bytes": 1}),
            (root, "POST", create, name | {"requestsPerSecond": 1}),
            (root, "POST", create, name | {"hash": "3f2a9c1"}),
            (root, "POST", f"{create}?blob_bytes=1", name),
            (root, "GET", "/admin/api/list?hashes=1", None),
            (tenant, "GET", "/alias/set?subscribers=1", None),
        ):
            expect(client.call(method, path, body), 400)


def test_the_setting_fills_in_what_the_call_leaves_out(make_cluster):
    cluster = make_cluster(1, limits={"newScope": {"value_bytes": "1KiB", "subscribers": 0}})
    cluster.start()
    [node] = cluster.nodes
    [note] = node.log.wait_all("config_note")
    assert "limits.newScope.subscribers: 0 allows" in note.fields["reason"]
    command = [f"{binaries.BUILD}/insic", "--config", cluster.config_path, "--root", "ping"]
    assert not subprocess.run(command, capture_output=True, check=True).stderr
    with closing(node.root()) as root:
        first = root.create_key("first")
        assert limits_of(node, first) == {"value_bytes": 1024, "subscribers": 0}
        own = root.create_key("own", limits={"subscribers": None, "blob_bytes": 5})
        assert limits_of(node, own) == {"value_bytes": 1024, "blob_bytes": 5}
        expect(root.post("/admin/limits", {"scope": first.json["id"], "value_bytes": 7}), 200)
        second = root.create_key("second", scope=first.json["id"])
    node.kill()
    node.start()
    assert limits_of(node, second) == {"value_bytes": 7, "subscribers": 0}


@pytest.mark.extra
def test_with_the_templates_limits_a_flood_refuses_nobody_else(make_cluster):
    with open(f"{binaries.SOURCE}/cluster.yaml.example") as file:
        text = re.search(r"^  # newScope:.*\n(  #   .*\n)+", file.read(), re.MULTILINE)[0]
    cluster = make_cluster(1, limits=yaml.safe_load(re.sub("(?m)^  # ", "", text)))
    cluster.start()
    [node] = cluster.nodes
    with ExitStack() as stack:
        greedy, quiet = (stack.enter_context(closing(cluster.tenant(name))) for name in "gq")
        expect(greedy.queue_new("q"), 200)
        while greedy.push("q", "x" * 200_000).status == 200:
            pass
        fill_queue(greedy, "q", "QUOTA_EXCEEDED")
        with pytest.raises(Refused, match="503"):
            for _ in range(1000):
                stack.enter_context(Subscriber(node, greedy.token, "t"))
        expect(quiet.queue_new("q"), 200)
        expect(quiet.push("q", "x" * 200_000), 200)
        expect(quiet.cache_set("session", "x" * 200_000), 200)
        stack.enter_context(Subscriber(node, quiet.token, "t"))


def test_metrics_show_the_name_and_the_use_of_a_scope_without_limits(cluster, node):
    name = 'the "shop"\n'
    with closing(cluster.tenant(name)) as client, closing(node.root()) as root:
        expect(client.set("a", "1"), 200)
        scope = shown(client)["scope"]
        expect(root.create_key("later", scope=scope), 200)
        seen = metrics.read(root)
        assert seen.samples["insi_scope_info"] == [({"scope": scope, "name": name}, 1)]
        used = seen.get("scope_used_bytes", scope=scope, limit="value_bytes")
        assert used == shown(client)["use"]["value_bytes"] > 0


def test_the_root_token_is_also_accepted_without_base64(shared, root):
    with closing(shared.client(base64.b64decode(root.token).decode())) as client:
        assert expect(client.get_path("/ping"), 200).json["role"] == "root"
        expect(client.list_keys(), 200)

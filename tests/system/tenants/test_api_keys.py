"""The life of API keys and aliases: create, list, revoke, expire, delete."""

import hashlib
import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import datetime, timedelta

import pytest

from harness.client import BASE, expect
from harness.shell import Shell, scripts
from harness.subscriber import Subscriber
from harness.tenants import Tenant
from harness.wait import until
from harness.watcher import WatchSocket

MISTAKES = {
    "rights": [None, [], "read", ["Read"], ["read", 1]],
    "prefix": [None, "", 1, "a/*", "a\0", "x" * 481],
    "expires_in": [None, 0, -1, "60", 1e12],
    "scope": [None, "", "owner", "key_12"],
}
MISSPELT = "right Rights rigths permissions readOnly prefx perfix key_prefix expires_at ttl ex scopes"


def delete(tenant, **body):
    return tenant.root.post("/admin/api/delete", body)


def lasting_ids(rows):
    """Keys that other tests have left on the shared node can expire at any moment."""
    return [row["id"] for row in rows if not row.get("expires_at")]


def test_a_mistake_creates_no_key(root):
    before = {row["id"] for row in root.list_keys().data}
    for name, values in (MISTAKES | dict.fromkeys(MISSPELT.split(), ["x"])).items():
        for value in values:
            assert name in expect(root.create_key("n", **{name: value}), 400).json["message"]
    expect(root.create_key("n", rights=["read"], below="a/"), 400)
    for scope in ("1" * 32, "key_" + "1" * 24):
        expect(root.create_key("n", scope=scope), 404)
    assert {row["id"] for row in root.list_keys().data} <= before  # others may have expired


def test_the_list_describes_a_key_and_its_last_use(tenant):
    client = tenant.key(rights=["subscribe", "read"], prefix='ä"' * 160, expires_in=90)
    row = tenant.row(client)
    assert (row["rights"], row["prefix"]) == (["read", "subscribe"], 'ä"' * 160)
    created = datetime.fromisoformat(row["created_at"])
    assert datetime.fromisoformat(row["expires_at"]) - created == timedelta(seconds=90)
    assert row["last_used_at"] is None
    client.ping()
    used = until(lambda: tenant.row(client)["last_used_at"], "the use is recorded")
    assert used.endswith(":00:00.000Z")
    assert abs(datetime.fromisoformat(used) - created) < timedelta(hours=1)
    assert tenant.row(client) == row | {"last_used_at": used}


def test_the_data_outlives_its_last_key(tenant):
    tenant.owner.set("k", "v")
    expect(delete(tenant, id=tenant.owner.id, data=False), 400)
    expect(tenant.root.post("/admin/api/revoke", {"id": tenant.owner.id}), 200)
    expect(tenant.owner.set("k", "w"), 401)
    expect(tenant.root.revoke_key(tenant.owner.token), 404)
    assert [(row["id"], row["last_key_name"]) for row in tenant.rows()] == [(None, "owner")]
    heir = tenant.key()
    assert heir.get("k").data == "v" and [row["id"] for row in tenant.rows()] == [heir.id]
    expect(tenant.root.revoke_key(heir.token), 200)
    expect(delete(tenant, scope=tenant.scope), 200)
    assert tenant.rows() == []
    expect(delete(tenant, scope=tenant.scope), 404)
    expect(tenant.root.create_key("late", scope=tenant.scope), 404)


def test_a_key_inherits_from_the_key_that_names_its_scope(tenant):
    def restrictions(scope, **named):
        row = tenant.row(tenant.use(tenant.root.create_key("new", scope=scope, **named)))
        return row["rights"], row["prefix"], row["expires_at"]

    old = tenant.key(rights=["read"], prefix="public/", expires_in=600)
    end, everything = tenant.row(old)["expires_at"], tenant.row(tenant.owner)["rights"]
    assert restrictions(old.id) == restrictions(tenant.alias(old).id) == (["read"], "public/", end)
    assert restrictions(old.id, rights=everything, prefix="p") == (everything, "p", end)
    assert restrictions(old.id, expires_in=9000)[2] > end
    assert restrictions(tenant.scope) == (everything, "", None)


@pytest.mark.parametrize("by", ["key", "id", "scope"])
def test_shared_data_is_deleted_only_on_purpose(shared, tenant, by):
    other = tenant.key()
    named = {by: {"key": other.token, "id": other.id, "scope": tenant.scope}[by]}
    expect(other.set("k", "v"), 200)
    answer = expect(delete(tenant, **named), {"key": 200, "id": 400, "scope": 409}[by])
    assert other.ping().status == (401 if by == "key" else 200) and tenant.owner.get("k").data == "v"
    if by == "key":
        assert answer.json["data_kept"] is True
        shared.log.wait_for("data_kept", index=answer.json["index"])
        shared.log.wait_for("audit", index=answer.json["index"], scope=tenant.scope)
        named = {by: tenant.owner.token}
    expect(delete(tenant, **named, data=True), 200)
    assert [client.get("k").status for client in (tenant.owner, other)] == [401, 401]
    assert tenant.rows() == []


@pytest.mark.parametrize("end", ["revoked", pytest.param("expired", marks=pytest.mark.slow)])
def test_whatever_waits_ends_with_its_key(shared, tenant, end, patience):
    owner = tenant.owner
    owner.queue_new("q")
    owner.acquire("lock", ttl=600)
    index = owner.set("k", "v").index
    key = tenant.key(**({"expires_in": 5 * patience} if end == "expired" else {}))
    polling, popping, locking = (tenant.alias(key) for _ in range(3))
    with (
        ThreadPoolExecutor() as pool,
        Subscriber(shared, key.token, "t") as events,
        WatchSocket(shared, key.token, {"prefix": ""}) as watcher,
        Subscriber(shared, owner.token, "t") as other,
    ):
        waits = [
            pool.submit(polling.get, "k", after=index, wait=60),
            pool.submit(popping.pop, "q", wait=60, lease=60),
            pool.submit(locking.acquire, "lock", wait=60),
        ]
        for client in (polling, popping, locking):
            until(lambda client=client: tenant.row(client)["last_used_at"], "it has arrived")
        if end == "revoked":
            expect(tenant.root.revoke_key(key.token), 200)
        assert [wait.result().status for wait in waits] == [401] * 3
        assert events.wait_closed() == watcher.wait_closed() == 1008
        owner.publish("t", 1)
        other.wait(1)
    assert owner.push("q", "x").json["new_length"] == 1
    assert owner.lock_get("lock").json["waiting"] == 0
    until(lambda: len(tenant.rows()) == 1, "only the owner is left")


@pytest.mark.extra
@pytest.mark.parametrize("kind", ["key", "alias"])
def test_a_node_that_is_behind_takes_no_write_after_a_revocation(make_cluster, kind):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    leader = cluster.wait_leader()
    follower = cluster.followers(leader)[0]
    with Tenant(leader) as tenant:
        if kind == "key":
            client = tenant.key(follower)
        else:
            client = tenant.use(tenant.owner.get_path("/alias/set"), "alias", follower)
        cluster.rewrite(limits={"requestTimeout": "1s"})  # only for the node that is to give up
        follower.process.send_signal(signal.SIGHUP)
        follower.log.wait_for("config_reloaded")
        until(lambda: client.cache_set("k", "v").status == 200, "a write within that second")
        follower.signal_worker("storage", signal.SIGSTOP)
        try:
            if kind == "key":
                expect(tenant.root.revoke_key(client.token), 200)
            else:
                expect(tenant.owner.post("/alias/delete", {"alias": client.id}), 200)
            assert client.cache_set("k", "late").status in (401, 503)
        finally:
            follower.signal_worker("storage", signal.SIGCONT)
        until(lambda: client.cache_set("k", "late").status == 401, "the node has caught up")
        assert tenant.owner.cache_get("k").data == "v"
    cluster.wait_equal()


def test_a_client_need_not_wait_for_the_answer_to_its_revocation(tenant):
    first, second, root = tenant.key(), tenant.key(), tenant.root
    body, headers = json.dumps({"id": first.id}), {"Authorization": root.token}
    root.connection.request("POST", f"{BASE}/admin/api/revoke", body, headers)
    until(lambda: first.ping().status == 401, "the key has ended")
    root.close()
    expect(root.revoke_key(second.token), 200)


def test_a_deadline_survives_a_restart(node):
    with Tenant(node) as tenant:
        brief, lasting = tenant.key(expires_in=1), tenant.key(expires_in=600, rights=["read"])
        tenant.root.close()
        node.kill()
        node.start()
        until(lambda: len(tenant.rows()) == 2, "the key has expired")
        assert [client.set("k", "v").status for client in (brief, lasting)] == [401, 403]


# ---- aliases


def test_an_alias_can_do_no_more_than_its_key(tenant):
    key = tenant.key(rights=["read"], prefix="in/", expires_in=600)
    alias = tenant.alias(key)
    tenant.owner.set("in/a", "v")
    assert alias.get("in/a").data == "v"
    assert alias.get("out").status == alias.set("in/a", "w").status == 403
    row = tenant.row(alias)
    assert (row["alias_of"], row["expires_at"]) == (key.id, tenant.row(key)["expires_at"])
    for client in (alias, tenant.root):
        assert client.get_path("/alias/set").status == client.get_path("/alias/list").status == 403
        expect(client.post("/alias/delete", {"alias": alias.id}), 403)
    for client, other in ((tenant.owner, alias), (key, tenant.owner), (key, key)):
        expect(client.post("/alias/delete", {"alias": other.id}), 404)
    assert key.call("HEAD", "/alias/set").status == 405


def test_aliases_are_bounded_and_end_with_their_key(tenant):
    owner = tenant.owner
    first, second, *rest = (tenant.alias(owner) for _ in range(100))
    expect(owner.get_path("/alias/set"), 409)
    for name in (first.id, second.token):
        expect(owner.post("/alias/delete", {"alias": name}), 200)
    assert owner.get_path("/alias/list").json["aliases"] == sorted(alias.id for alias in rest)
    assert [client.ping().status for client in (first, second, rest[0])] == [401, 401, 200]
    listed, page = [], {"next": ""}
    while "next" in page:
        page = tenant.root.get_path("/admin/api/list", limit=3, after=page["next"]).json
        listed += lasting_ids(page["data"])
    assert listed == lasting_ids(tenant.root.list_keys().data)
    expect(delete(tenant, key=owner.token), 200)
    expect(rest[0].ping(), 401)


# ---- insic


def test_insic_manages_aliases_and_scopes(shared, tenant, insic):
    def run(client, *words):
        return insic("--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", client.token, *words)

    owner, root = tenant.owner, tenant.root
    made = json.loads(run(owner, "-o", "json", "alias", "add").text)
    assert run(owner, "alias", "list").text == made["id"] + "\n"
    assert run(owner, "alias", "delete", made["alias"]).text == "OK\n"
    assert run(root, "api", "revoke", owner.token).text == "OK\n"
    assert "(no keys)" in run(root, "api", "list").text.split(tenant.scope)[1].splitlines()[0]
    add = ("-o", "json", "api", "add", "n", "--scope", tenant.scope)
    assert run(root, *add, "--right", "read").status == 2
    made = json.loads(run(root, *add, "--rights", "read,publish").text)
    assert [(row["id"], row["rights"]) for row in tenant.rows()] == [(made["id"], ["read", "publish"])]
    assert "--data" in run(root, "api", "delete", tenant.scope).error
    assert run(root, "api", "delete", tenant.scope, "--data").text == "OK\n"


def test_the_guide_replaces_a_leaked_key(shared, root, tmp_path):
    shell = Shell(tmp_path, shared, root.token)
    old = json.loads(shell.run("insic -o json api add shop"))
    shell.run(f"insic --key {old['key']} set greeting hello")
    (replace,) = scripts("guide/tenants.md")
    new = shell.run(f"ID={old['id']}\n{replace}").split("API Key:")[1].split()[0]
    assert shell.run(f"insic --key {new} get greeting") == "hello\n"
    assert "AUTHENTICATION_FAILED" in shell.run(f"! insic --key {old['key']} get greeting 2>&1")


def test_a_key_is_created_again_by_its_hash(root, shared):
    def hashes(**parameters):
        rows = expect(root.get_path("/admin/api/list", **parameters), 200).json["data"]
        return {row["id"]: row.get("hash") for row in rows}

    old = expect(root.create_key("old"), 200).json
    digest = hashes(hashes="true")[old["id"]]
    assert digest == hashlib.sha256(old["key"].encode()).hexdigest()
    assert set(hashes().values()) == set(hashes(hashes="false").values()) == {None}
    expect(root.call("GET", "/admin/api/list?hashes=1"), 400)
    for fields in {}, {"limits": {"value_bytes": 1}}, {"scope": old["id"]}:
        for taken in digest, digest[:24] + "0" * 40, "0" * 24 + digest[24:]:
            assert expect(root.create_key("new", hash=taken, **fields), 409).json["reason"] == "exists"
    for wrong in None, "", digest[1:], old["key"], 7:
        body = {"key_name": "new", "hash": wrong}
        expect(root.call("POST", "/admin/api/create", body), 400)

    expect(root.revoke_key(old["key"]), 200)
    new = expect(root.create_key("new", hash=digest, rights=["read"]), 200).json
    assert (new["id"], new["key"]) == (old["id"], "")
    with closing(shared.client(old["key"])) as client:
        assert (client.ping().json["entity"], client.ping().json["rights"]) == ("new", "read")


def test_one_of_several_hashes_with_the_same_id_wins(shared):
    def create(digest):
        with closing(shared.root()) as root:
            return root.create_key("rival", hash=digest).status

    head = os.urandom(12).hex()
    with ThreadPoolExecutor(8) as pool:
        statuses = pool.map(create, [f"{head}{number:040}" for number in range(8)])
    assert sorted(statuses) == [200] + [409] * 7

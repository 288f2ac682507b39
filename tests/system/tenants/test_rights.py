"""Rights and prefixes of API keys and short-lived tokens. The first tests take their calls from
routes.c, so they also try a call that is added later. If it has new kinds of fields, add them to
`fields` or `send`."""

import pathlib
import re

import pytest

from harness import binaries, routes
from harness.blob_form import BLOB, END, field, post
from harness.client import NO_JOB, expect, query
from harness.subscriber import Refused, Stream, Subscriber
from harness.wait import until
from harness.watcher import WatchSocket

SOURCE = pathlib.Path(binaries.SOURCE)
RIGHTS = ["read", "write", "publish", "subscribe"]
NEEDS = {
    "MAY_READ": "read",
    "MAY_WRITE": "write",
    "MAY_TAKE": "read and write",
    "MAY_PUBLISH": "publish",
    "MAY_SUBSCRIBE": "subscribe",
    "BY_CALL": "the rights of its calls",
    "ANY_TOKEN": "any token",
    "APIKEY": "an API key or an alias",
    "MAIN_KEY": "a key that is not an alias",
    "ROOT": "the root token",
    "ROOT_OR_ADMIN": "the root token, or `adminBinding`",
    "ANYBODY": "no token",
}
ROUTES = sorted({(row.method, row.path, NEEDS[row.right]) for row in routes.rows()})
STREAMS = ("/watch", "/events/subscribe", "/events/stream")
NAMELESS = ("/events/purge", "/events/shake")  # they take no key or topic
OF_DATA = [route for route in ROUTES if route[2].split()[0] in RIGHTS and route[1] not in NAMELESS]


def is_list(path):
    return path.endswith(("/iterate/prefix", "/list", "/blobs"))


def fields(path, name):
    """A body that is valid for the call, with this name wherever a key or topic can be."""
    if path == "/check":
        return {"key": name, "exists": False}
    if path == "/delete/prefix":
        return {"prefix": name}
    if path == "/queue/batch/new":
        return {"key": name, "then": name}
    names = {"key": name, "topic": name, "keys": ["in/a", name]}
    names["items"] = [{"key": key, "value": "1"} for key in names["keys"]]
    values = {"value": "1", "new_value": "1", "delta": 1, "data": 1, "id": "1-1-1", "lease": 600}
    values["jobs"] = [NO_JOB]
    if path in ("/queue/step", "/queue/signal"):
        values |= {"step": "a", "signal": "a", "job": NO_JOB}
    if path.endswith("/cas"):
        values["old_value"] = "1"
    row = next(row for row in routes.rows() if row.path == path)
    taken = {*row.fields, *(row.names("other_names") if row.method == "POST" else ())}
    return {field: value for field, value in (names | values | {"fence": 1}).items() if field in taken}


def target(path, name):
    row = next(row for row in routes.rows() if row.path == path)
    field = "prefix" if is_list(path) else "key"
    return query(path, **{field: name}) if field in row.names("other_names") else path


def subscribe(node, client, path, name):
    kind = {"/watch": WatchSocket, "/events/subscribe": Subscriber, "/events/stream": Stream}[path]
    try:
        with kind(node, client.token, {"key": name} if path == "/watch" else name):
            return 200
    except Refused as refused:
        return refused.status


def send(client, method, path, name):
    if path == "/blobs/":
        return client.blob(method, name)
    if path == "/blob/set":
        return post(client, field("key", name.encode()) + BLOB + END)
    if method == "GET":
        return client.call(method, target(path, name))
    return client.call(method, path, fields(path, name))


def statuses(node, client, method, path, name):
    """Of the call alone, and in a pipeline and a transaction if it can be in one."""
    if path in STREAMS:
        return {subscribe(node, client, path, name)}
    found = set() if path == "/check" else {send(client, method, path, name).status}
    call = {"call": path, "body": fields(path, name)}
    if method == "GET":
        call = {"call": target(path, name)}
    (inner,) = client.pipeline(call)
    if path != "/check" and b"is not a call" not in inner.body:
        found.add(inner.status)
    answer = client.post("/transaction", {"do": [{"call": path} | fields(path, name)]})
    return found if b"is not a call" in answer.body else found | {answer.status}


# ---- every call


def test_the_table_of_rights_agrees_with_the_routes():
    section = (SOURCE / "docs/reference/http.md").read_text().split("### Rights\n")[1].split("\n#")[0]
    table = {
        (call, needs)
        for needs, calls in re.findall(r"^\| (.*?) \| (.*) \|$", section, re.M)
        for call in re.findall(r"`(.*?)`", calls)
    }
    paths = [path for _, path, _ in ROUTES]
    assert table == {
        (f"{method} {path}" if paths.count(path) > 1 else re.sub("(?<=^/admin/).*", "…", path), needs)
        for method, path, needs in ROUTES
    }


@pytest.fixture(params=["key", "token"])
def narrowed(request, tenant):
    """Makes a client with a restricted API key, or with a short-lived token of a free one."""
    return getattr(tenant, request.param)


def test_every_call_needs_its_rights_and_no_others(shared, narrowed):
    without = {right: narrowed(rights=list(set(RIGHTS) - {right})) for right in RIGHTS}
    for method, path, needs in OF_DATA:
        for right, client in without.items():
            found = statuses(shared, client, method, path, "a")
            assert found == {403} if right in needs else found <= {200, 404, 409}, (path, right)
    assert "'read'" in expect(without["read"].pop("a"), 403, "FORBIDDEN").json["message"]


def test_every_call_stays_within_the_prefix(shared, narrowed):
    client = narrowed(prefix="in/")
    for method, path, _ in OF_DATA:
        assert statuses(shared, client, method, path, "in/a") <= {200, 404, 409}, path
        for name in ["out/a", "IN/a", "in0"] + ([] if is_list(path) else ["in"]):
            assert statuses(shared, client, method, path, name) == {403}, (path, name)


def test_a_token_with_topics_can_only_subscribe_to_them(shared, tenant):
    client = tenant.token(topics=["in/a"])
    for method, path, needs in ROUTES:
        if needs in ("any token", "no token", "the rights of its calls"):
            continue
        assert statuses(shared, client, method, path, "in/b") == {403}, path
        allowed = {200} if needs == "subscribe" else {403}
        assert statuses(shared, client, method, path, "in/a") == allowed, path


def test_a_token_has_no_call_of_keys_or_of_root(shared, tenant):
    client = tenant.token()
    for method, path, needs in ROUTES:
        if "key" in needs or "root" in needs:
            assert statuses(shared, client, method, path, "a") == {403}, path


@pytest.mark.parametrize("end", ["expired", "revoked", "alias's key revoked", "deleted", "forged"])
def test_a_token_that_has_ended_gets_401_everywhere(shared, tenant, end):
    key = tenant.key()
    signer = tenant.alias(key) if "alias" in end else key
    client = tenant.token(signer, expires_in=1 if end == "expired" else 3600)
    if end == "forged":
        client.token = client.token[:-43] + tenant.token(prefix="p").token[-43:]
    elif end == "deleted":
        expect(tenant.root.post("/admin/api/delete", {"id": key.id, "data": True}), 200)
    elif "revoked" in end:
        expect(tenant.root.post("/admin/api/revoke", {"id": key.id}), 200)
    until(lambda: client.get("a").status == 401, "the token ends")
    for method, path, needs in ROUTES:
        if needs != "no token" and path not in STREAMS:
            assert send(client, method, path, "a").status == 401 or path == "/check", path
    for path in STREAMS:
        assert subscribe(shared, client, path, "a") == 401, path


def test_every_list_shows_only_the_prefix(tenant, narrowed):
    def timeless(answer):
        return re.sub(rb'"(ttl|oldest|ended_ago)":[\d.]+', b"", answer.body)

    client = narrowed(prefix="in/")
    for name in ("a", "in", "in/a", "in/b", "in0", "z"):
        for method, path, needs in OF_DATA:
            if needs == "write" and "delete" not in (method + path).lower():
                send(tenant.owner, method, path, name)
    for path in [path for _, path, _ in OF_DATA if is_list(path)]:
        inside = tenant.owner.get_path(path, prefix="in/")
        assert len(inside.data) == 2 and len(tenant.owner.get_path(path).data) == 6, path
        for parameters in ({}, {"prefix": ""}, {"prefix": "i"}, {"after": "0"}, {"limit": 2}):
            found = client.get_path(path, **parameters)
            assert timeless(found) == timeless(inside), (path, parameters)
        assert client.get_path(path, after="in0").data == [], path


# ---- other ways to a key


@pytest.mark.parametrize("of", [{"of": "cache"}, {"of": "atomics"}, None])
def test_checks_of_every_kind_are_bounded(tenant, of):
    check = of | {"key": "out", "exists": False} if of else {"lock": "out", "fence": 1}
    calls = [{"call": "/set", "key": "in/a", "value": "1"}, {"call": "/check"} | check]
    for client in (tenant.key(prefix="in/"), tenant.key(rights=["write"])):
        assert expect(client.post("/transaction", {"do": calls}), 403).json["call"] == 1
    expect(tenant.owner.get("in/a"), 404)


def test_wide_patterns_get_the_part_within_the_prefix(shared, tenant):
    token = tenant.key(prefix="in/").token
    first = tenant.owner.publish("old", "old").index
    tenant.owner.set("old", "1")
    with Subscriber(shared, token, "*", first - 1) as events:
        with WatchSocket(shared, token, {"prefix": ""}) as watcher:
            for name in ("in", "out", "in/a"):
                tenant.owner.publish(name, name)
                tenant.owner.set(name, "1")
            watcher.wait_map({"in/a": "1"})
        events.wait(1)
        assert events.data == ["in/a"]
    for kind, pattern in ((Subscriber, "out*"), (WatchSocket, {"prefix": "out"})):
        with pytest.raises(Refused) as refused:
            kind(shared, token, pattern)
        assert refused.value.status == 403


def test_dead_letters_cannot_leave_the_prefix(tenant):
    client = tenant.key(prefix="in/")
    expect(client.queue_new("in/q", max_attempts=1, dead="out"), 403)
    expect(client.queue_new("in/q", lease=60, max_attempts=1, dead="in/dead"), 200)
    expect(client.push("in/q", "x"), 200)
    lease = client.pop("in/q").json["id"]
    expect(tenant.owner.queue_new("in/q", dead="secret"), 200)
    push = {"call": "/queue/push", "key": "in/q", "value": "x"}
    for answer in (
        client.nack("in/q", lease),
        client.push("in/q", "x"),
        client.pop("in/q", wait=5),
        client.post("/transaction", {"do": [push]}),
    ):
        assert b"'dead'" in expect(answer, 403).body and b"secret" not in answer.body
    assert tenant.owner.queue_length("secret").json["length"] == 0


def test_dead_letters_cannot_fill_a_queue_that_the_key_may_not_write(tenant):
    client = tenant.key(prefix="in/")
    expect(client.queue_new("in/early", dead="in/middle"), 200)
    expect(client.queue_new("in/middle", dead="in/b"), 200)
    expect(tenant.owner.queue_new("in/b", dead="secret"), 200)
    new = {"call": "/queue/new", "key": "in/a", "max_attempts": 1, "dead": "in/b"}
    for answer in (
        client.queue_new("in/a", max_attempts=1, dead="in/b"),
        client.queue_new("in/a", max_attempts=1, dead="in/early"),
        client.post("/transaction", {"do": [new]}),
        client.push("in/early", "x"),
        client.push("in/early", "x", lock="in/l", fence=1),
    ):
        assert b"'dead'" in expect(answer, 403).body and b"secret" not in answer.body
    expect(tenant.owner.queue_length("in/a"), 404)
    expect(tenant.owner.queue_new("in/b", dead="in/middle"), 200)  # a ring within the prefix
    expect(client.push("in/early", "x"), 200)


def test_a_chain_of_dead_queues_has_a_bound(tenant):
    client = tenant.key(prefix="in/")
    calls = [{"call": "/queue/new", "key": f"in/{n}", "dead": f"in/{n + 1}"} for n in range(256)]
    expect(tenant.owner.post("/transaction", {"do": calls}), 200)
    expect(client.push("in/1", "x"), 200)
    assert b"too long" in expect(client.push("in/0", "x"), 403).body


def test_the_id_of_a_lease_reaches_no_other_queue(tenant):
    for name in ("in/q", "out"):
        tenant.owner.queue_new(name, lease=60)
    tenant.owner.push("out", "x")
    expect(tenant.key(prefix="in/").ack("in/q", tenant.owner.pop("out").json["id"]), 409)


def test_only_equal_keys_replay_each_other(tenant):
    def bump(client, name="in/n"):
        return client.post("/bump", {"key": name, "value": 1}, key="once")

    assert bump(tenant.owner, "out").json == bump(tenant.key(), "out").json
    expect(bump(tenant.key(prefix="in/"), "out"), 403)
    expect(bump(tenant.key(rights=["read"]), "out"), 403)
    assert [bump(tenant.key(prefix="in/")).json["value"] for _ in range(2)] == ["1", "1"]
    assert bump(tenant.key(rights=["write"])).json["value"] == "2"

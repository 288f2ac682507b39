"""Endpoints, tokens and TLS, and nodes of release 0.3.0."""

import dataclasses
import json
import subprocess

import pytest

from fake_server import Answer, FakeServer, refusal
from harness import binaries
from harness.certificates import Authority
from harness.client import BASE, expect

from . import reading
from .driver import GREEN, NAMES, Failed
from .proxy import has, is_any, reply, reset, with_json, without_header, without_parameter


@pytest.mark.also_insic
def test_endpoints_and_token_come_from_the_environment(get_driver, name, proxy, token, api):
    proxy.cut(0)
    driver = get_driver(name, INSI_ENDPOINT=",".join(proxy.urls), INSI_API_KEY=token)
    driver.connect()("set", key="k", value="1")
    assert reading.values(api) == {"k": "1"}


def test_one_url_has_nodes_and_token(get_driver, name, proxy, token, api):
    proxy.cut(0)
    start = f"insi://:%{ord(token[0]):02X}{token[1:]}@"
    nodes = ";".join(proxy.urls).replace("http://", "insi://")
    driver = get_driver(name, INSI_ENDPOINT=nodes, INSI_API_KEY="wrong")
    driver.connect(endpoints=[nodes.replace("insi://", start, 1)])("set", key="a", value="1")
    driver.connect(endpoints=[f"{start}/1?prefix=shop:"])("set", key="b", value="2")
    driver.connect(endpoints=["insi://:wrong@"], token=token)("set", key="c", value="3")
    assert reading.values(api) == {"a": "1", "b": "2", "c": "3"}


def test_under_insic_test_a_url_with_a_token_must_name_its_node(get_driver, name, proxy, token):
    own, other = (url.replace("http://", f"insi://:{token}@") for url in proxy.urls[:2])
    variables = {"INSI_ENDPOINT": proxy.urls[0], "INSI_API_KEY": token, "INSI_TEST_ROOT": "root"}
    driver = get_driver(name, **variables)
    for urls in ([other], [own, other], [f"insi://:{token}@", proxy.urls[1]]):
        with pytest.raises(Failed, match="INSI_TEST_ANY_URL=1"):
            driver.connect(endpoints=urls)
    allowed = own, own.replace("127.0.0.1", "localhost"), other.replace(f":{token}@", "")
    for url in (*allowed, f"insi://:{token}@"):
        driver.connect(endpoints=[url])("set", key="k", value="1")
    driver = get_driver(name, **variables, INSI_TEST_ANY_URL="1")
    driver.connect(endpoints=[other])("set", key="k", value="1")


@pytest.mark.also_insic
def test_an_endpoint_may_have_the_base_path(connect, proxy, api):
    expect(api.set("k", "1"), 200)
    for end in ("/", BASE, f"{BASE}/"):
        assert connect(endpoints=[proxy.urls[0] + end])("get", key="k")["value"] == "1"


@pytest.mark.parametrize("answering", ["a node", "another server"])
def test_a_wrong_path_does_not_read_as_a_missing_key(connect, proxy, tmp_path, answering):
    if answering == "another server":
        proxy.always(is_any, reply(Answer(404, b"<h1>404</h1>", {"content-type": "text/html"})))
    db = connect(endpoints=[f"{proxy.urls[0]}/wrong"])
    error = "NoSuchCall" if answering == "a node" else "BadResponse"
    for op in ("get", "cache.get", "counter.get", "blobs.stat"):
        db.fails(op, error, key="k")
    db.fails("cache.touch", error, key="k", ttl=60)
    db.fails("blobs.get", error, key="k", file=str(tmp_path / "copy"))
    db.open("queue", name="jobs").fails("queue.pop", error)


def test_errors_are_of_the_same_kinds(db, proxy):
    too_large = ("KEY_TOO_LONG", "VALUE_TOO_LARGE", "TTL_TOO_LONG", "BATCH_TOO_LARGE")
    for error in too_large:
        proxy.on(has("/set"), reply(refusal(400, error)))
        assert db.fails("set", error, key="k", value="1").kinds == ["badrequest"]
    limited = dataclasses.replace(refusal(429, "RATE_LIMITED"), headers={"retry-after": "3600"})
    proxy.on(has("/set"), reply(limited))
    assert db.fails("set", key="k", value="1").kinds == ["unavailable"]
    assert db.fails("counter.take", "Insufficient", key="k", amount="1").kinds == ["conflict"]
    assert db.fails("call", "NoSuchCall", path="/nowhere").kinds == []


@pytest.mark.also_insic
def test_a_redirect_is_not_followed(connect, proxy, servers):
    elsewhere = servers.enter_context(FakeServer())
    proxy.always(is_any, reply(Answer(307, b"{}", {"location": f"{elsewhere.url}{BASE}/set"})))
    db = connect(timeout=4)
    db.fails("get", key="k")
    db.fails("set", key="k", value="1")
    assert not elsewhere.asked


def test_tls_with_a_private_ca_and_a_backup(make_cluster, get_driver, tmp_path):
    tls = Authority(tmp_path / "ours").sign()
    other_ca = Authority(tmp_path / "other", "another CA").path("ca.crt")
    cluster = make_cluster(tls=tls).start()
    options = {
        "endpoints": [f"https://localhost:{cluster.nodes[0].http_port}"],
        "token": cluster.settings.root_token(),
    }
    for name in NAMES + GREEN:
        db = get_driver(name, NODE_EXTRA_CA_CERTS=tls["ca"]).connect(ca=tls["ca"], **options)
        mirror = db.open("mirror", prefix=name)
        assert mirror("mirror.read") == {}
        db("set", key=name, value="private")
        assert db("get", key=name)["value"] == "private"
        url = f"insis://localhost:{cluster.nodes[0].http_port}?ca={tls['ca']}"
        by_url = get_driver(name).connect(endpoints=[url], token=options["token"])
        assert by_url("get", key=name)["value"] == "private"

        backup = tmp_path / f"backup-{name}"
        db("admin.backup", file=str(backup))
        subprocess.run([binaries.INSIC, "backup", "--verify", backup], check=True)

        for trust in ({}, {"ca": other_ca}):
            stranger = get_driver(name).connect(timeout=4, **trust, **options)
            stranger.fails("set", key=name, value="intercepted")
        assert db("get", key=name)["value"] == "private"


# ---- release 0.3.0, as docs/operations/upgrade-old.md describes it

CONDITIONS = {"exists", "old_value", "index", "lock", "fence"}
IGNORED_BY_0_3 = {
    **dict.fromkeys(["/set", "/delete", "/append", "/atomic/add", "/atomic/delete"], CONDITIONS),
    **dict.fromkeys(["/cache/set", "/cache/delete", "/queue/push", "/events"], CONDITIONS),
    **dict.fromkeys(["/bump", "/cache/bump"], CONDITIONS | {"exact"}),
    "/atomic/new": {"value"},
    "/queue/nack": {"counts"},
}


def request_to_0_3(request):
    def known(call, body):
        ignored = IGNORED_BY_0_3.get(call, ())
        return {name: value for name, value in body.items() if name not in ignored}

    request = without_parameter(without_header(request, "prefer"), "ping")
    assert not request.slot
    if request.call == "/transaction":
        return with_json(request, {"do": [known(one["call"], one) for one in request.json["do"]]})
    if request.method == "POST":
        return with_json(request, known(request.call, request.json))
    return request


def answer_of_0_3(request, answer):
    for name in ("ping-interval", "insi-level"):
        answer.headers.pop(name, None)
    if answer.pieces or not answer.body:
        return answer
    body = json.loads(answer.body)
    body.pop("reason", None)
    if request.call == "/queue/pop" and request.json.get("count") == 1:
        body.pop("items", None)
    if request.call == "/healthz":
        body["level"] = 2
    return with_json(answer, body)


def test_nodes_of_0_3_0_hold_the_same_promises(db, api, proxy):
    proxy.change_request, proxy.change_answer = request_to_0_3, answer_of_0_3
    assert db("get", key="k") is None
    assert db("cache.get", key="k") is None
    db("create", key="k", value="1")
    db.fails("create", "Conflict", key="k", value="2")

    update = db.start("update", key="k")
    ask = update.next()
    expect(api.set("k", "2"), 200)
    ask.answer(value="stale")
    update.next().answer(value="3")
    update.result()
    assert db.open("mirror", prefix="")("mirror.read") == {"k": "3"}

    db("counter.set", key="stock", amount="5")
    assert reading.counter(api, "stock") == 5
    db.fails("counter.take", "Insufficient", key="stock", amount="6")
    take = {"op": "take", "key": "stock", "amount": "3"}
    db.fails("tx", "Insufficient", calls=[take, take])
    db.fails("tx", "Conflict", calls=[take, {"op": "create", "key": "k", "value": "x"}])

    jobs = db.open("queue", name="jobs")
    for value in "ab":
        jobs("queue.push", value=value)
    assert jobs("queue.pop")["value"] == "a"
    assert jobs.start("queue.work", concurrency=1).next().value == "b"


@pytest.mark.expiry
def test_what_a_node_of_0_3_0_would_ignore_is_not_sent(connect, api, proxy, tmp_path):
    expect(api.queue_new("jobs"), 200)
    (source := tmp_path / "source").write_bytes(b"x")
    proxy.change_answer = answer_of_0_3
    db = connect(timeout=1)
    jobs, put = db.open("queue", name="jobs"), {"key": "k", "file": str(source)}
    calls = [
        jobs.start("queue.pause"),
        jobs.start("queue.resume"),
        db.start("blobs.put", sha256=bytes(32), **put),
        db.start("blobs.put", cache_control="no-store", **put),
        db.start("blobs.put", content_disposition="inline", **put),
    ]
    for call in calls:
        call.error("UpgradePending", "Unavailable")  # the second wraps the first in Go
    assert proxy.seen() == proxy.seen(has("/limits"))  # asks for the level after a slow /healthz

    asked = len(proxy.seen(has("/healthz")))
    waiting = connect().open("queue", name="jobs").start("queue.pause")
    proxy.wait_for(has("/healthz"), asked + 2)
    proxy.change_answer = lambda request, answer: answer  # the upgrade is done
    waiting.result()
    assert api.queue_length("jobs").json["paused"]


def test_a_node_of_0_3_0_never_drops_a_condition(connect, api, proxy):
    expect(api.set("k", "1"), 200)
    expect(api.cache_set("k", "1"), 200)
    proxy.change_request, proxy.change_answer = request_to_0_3, answer_of_0_3
    db = connect(timeout=4)
    calls = [db.start(op, key="k", value="2", exists=False) for op in ("set", "cache.set")]
    calls += [db.start(op, key="k", old_value="2") for op in ("delete", "cache.delete")]
    for call in calls:
        call.error()
    assert (reading.values(api), api.cache_get("k").data) == ({"k": "1"}, "1")


WAYS_TO_HIDE = {
    "403": reply(Answer(403, b"Forbidden")),
    "login": reply(Answer(302, b"", {"location": "/login"})),
    "own text": reply(Answer(200, b"ok")),
    "own json": reply(Answer(200, b'{"status":"ok"}')),
    "no backend": reply(Answer(503, b"Service Unavailable")),
    "reset": reset,
}


@pytest.mark.parametrize("way", WAYS_TO_HIDE)
def test_a_client_learns_the_level_although_a_proxy_hides_healthz(connect, api, proxy, three, way):
    proxy.always(has("/healthz"), WAYS_TO_HIDE[way])
    for options in ({}, {"token": three.settings.root_token()}):
        connect(**options)("cache.set", key="page", value="1", evict=True)
        assert proxy.seen(has("/cache/set"))[-1].json["evict"] is True
    connect()("set", key="k", value="1", exists=False)
    connect().open("queue", name="jobs")("queue.push", value="x", priority=1)
    assert connect().open("queue", name="jobs")("queue.pop")["priority"] == 1


def test_an_old_node_whose_healthz_is_hidden_gets_no_mark_and_no_condition(db, proxy):
    proxy.always(has("/healthz"), WAYS_TO_HIDE["403"])
    proxy.change_answer = answer_of_0_3
    for key in "ab":
        db("cache.set", key=key, value="1", evict=True)
    assert [sent.json.get("evict") for sent in proxy.seen(has("/cache/set"))] == [None, None]
    assert len(proxy.seen(has("/healthz"))) == 1
    db.fails("set", "BadResponse", key="k", value="1", exists=False)
    assert not proxy.seen(has("/set"))


def test_a_call_goes_to_the_node_that_has_it(connect, api, proxy):
    expect(api.set("k", "1"), 200)
    old = {0, 1, 2}
    lacking = reply(refusal(404, "NOT_FOUND", "no such path"))
    proxy.always(lambda request: request.node in old, lacking)
    connect().fails("get_many", "NoSuchCall", keys=["k"])
    assert [request.node for request in proxy.seen()] == [0, 1, 2]

    proxy.cut(2)  # a node that is down does not make the call last until its timeout
    connect().fails("get_many", "NoSuchCall", keys=["k"])

    old = {0}
    assert connect()("get_many", keys=["k"])[0]["value"] == "1"
    assert connect()("delete_prefix", prefix="k") == 1


@pytest.mark.expiry
def test_a_range_comes_from_a_node_that_knows_ranges(connect, db, api, proxy):
    def to_mixed_cluster(request):
        if request.node not in old:
            return request
        for name in ("from", "to", "reverse", "details"):
            request = without_parameter(request, name)
        return without_header(request, "prefer")

    expect(api.batchset([(key, "x") for key in "abc"]), 200)
    proxy.change_request, proxy.change_answer = to_mixed_cluster, answer_of_0_3
    old = {0, 1, 2}
    assert len(db("list", prefix="")) == 3
    connect(timeout=1).fails("list", "UpgradePending", "Unavailable", prefix="", reverse=True)

    old = {0, 1}
    for options, keys in (({"reverse": True}, "cba"), ({"start": "b"}, "bc"), ({"end": "b"}, "a")):
        assert [entry["key"] for entry in connect()("list", prefix="", **options)] == list(keys)

"""Endpoints, tokens and TLS."""

import dataclasses
import subprocess

import pytest

from fake_server import Answer, FakeServer, answer, refusal
from harness import binaries
from harness.certificates import Authority
from harness.client import BASE, expect

from . import reading
from .driver import GREEN, NAMES, Failed
from .proxy import has, is_any, reply


@pytest.mark.also_insic
def test_endpoints_and_token_come_from_the_environment(get_driver, name, proxy, token, api):
    proxy.cut(0)
    driver = get_driver(name, INSI_ENDPOINT=",".join(proxy.urls), INSI_API_KEY=token)
    driver.connect()("set", key="k", value="1")
    assert reading.values(api) == {"k": "1"}


@pytest.mark.also_insic
def test_one_url_has_nodes_and_token(get_driver, name, proxy, token, api):
    proxy.cut(0)
    start = f"insi://:%{ord(token[0]):02X}{token[1:]}@"
    nodes = ";".join(proxy.urls).replace("http://", "insi://")
    driver = get_driver(name, INSI_ENDPOINT=nodes, INSI_API_KEY="wrong")
    driver.connect(endpoints=[nodes.replace("insi://", start, 1)])("set", key="a", value="1")
    driver.connect(endpoints=[f"{start}/0"])("set", key="b", value="2")
    driver.connect(endpoints=["insi://:wrong@"], token=token)("set", key="c", value="3")
    assert reading.values(api) == {"a": "1", "b": "2", "c": "3"}


@pytest.mark.parametrize("suffix", ["/2", "?prefix=shop:", "?key_prefix=shop:", "?prefix:shop"])
def test_a_url_that_would_not_keep_sites_apart_is_refused(connect, proxy, suffix):
    with pytest.raises(Failed, match="URL"):
        connect(endpoints=[proxy.urls[0].replace("http://", "insi://") + suffix])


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


def test_a_client_asks_for_nothing_but_its_calls(db, proxy):
    db("set", key="k", value="1", exists=False)
    db("cache.set", key="k", value="1", evict=True)
    db.open("queue", name="jobs", keep_runs=60)("queue.push", value="x", headers={"a": "b"})
    calls = [request.call for request in proxy.requests if request.call != "/readyz"]
    assert calls == ["/set", "/cache/set", "/queue/new", "/queue/push"]


def test_a_call_goes_to_the_node_that_has_it(connect, api, proxy):
    expect(api.set("k", "1"), 200)
    old = {0, 1, 2}
    lacking = reply(answer(404, error_type="NOT_FOUND", message="no", reason="path"))
    proxy.always(lambda request: request.node in old, lacking)
    connect().fails("get_many", "NoSuchCall", keys=["k"])
    assert [request.node for request in proxy.seen()] == [0, 1, 2]

    proxy.cut(2)  # a node that is down does not make the call last until its timeout
    connect().fails("get_many", "NoSuchCall", keys=["k"])

    old = {0}
    assert connect()("get_many", keys=["k"])[0]["value"] == "1"
    assert connect()("delete_prefix", prefix="k") == 1

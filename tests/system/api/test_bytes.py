"""Values that are not text: base64 in every call, response and frame."""

import base64
import json
import random
import subprocess
from contextlib import closing

import pytest

from harness.certificates import Authority
from harness.client import BASE, expect
from harness.subscriber import Stream, Subscriber
from harness.wait import until
from harness.watcher import WatchStream

MIB = 1 << 20
NOISE = random.Random(1).randbytes(MIB)
VALUES = {
    "empty": b"",
    "one": b"\xff",
    "overlong": b"\xc0\x80",
    "surrogate": b"\xed\xa0\x80",
    "all": bytes(range(256)),
    "text": bytes(range(128)) + "ü€𝄞".encode(),
    "large": NOISE,
    "long-text": "a€𝄞ü\n".encode() * 40_000,
    "last-byte": b"a" * 400_000 + b"\xc3",
}
each_value = pytest.mark.parametrize("value", VALUES.values(), ids=VALUES)


def encoded(**values):
    texts = {name: base64.b64encode(value).decode() for name, value in values.items()}
    return texts | {"encoding": "base64"}


def check(holder, name, value):
    """The object shows the value as text if it is text, and otherwise in base64."""
    try:
        wanted = {name: value.decode()}
    except UnicodeDecodeError:
        wanted = encoded(**{name: value})
    is_right = {key: holder[key] for key in holder.keys() & {name, "encoding"}} == wanted
    assert is_right, str(holder)[:200]


def write(client, path, key="k", **values):
    return client.post(path, {"key": key} | encoded(**values))


@each_value
@pytest.mark.parametrize("base, of", [("", "values"), ("/cache", "cache")])
def test_values_and_cache_entries(api, shared, token, base, of, value):
    expect(write(api, f"{base}/setnx", value=b"\xfe"), 200)
    expect(write(api, f"{base}/cas", old_value=value, new_value=value), 409)
    expect(write(api, f"{base}/cas", old_value=b"\xfe", new_value=value), 200)
    check(api.get_path(f"{base}/get", key="k").json, "data", value)
    check(api.get_path(f"{base}/iterate/prefix", values="true").data[0], "value", value)
    with WatchStream(shared, token, {"key": "k", "of": of}) as watcher:
        watcher.wait(1)
        check(watcher.frames[0]["changes"][0], "value", value)


def test_each_item_of_a_batch_has_its_own_encoding(api):
    items = [{"key": key} | encoded(value=value) for key, value in VALUES.items()]
    items.append({"key": "plain", "value": "/w==", "encoding": None})
    expect(api.post("/batchset", {"items": items}), 200)
    for key, value in (VALUES | {"plain": b"/w=="}).items():
        check(api.get(key).json, "data", value)


def test_appended_bytes_can_complete_a_character(api):
    assert write(api, "/append", value=b"\xc3").json["length"] == 1
    check(api.get("k").json, "data", b"\xc3")
    assert write(api, "/append", value=b"\xbc").json["length"] == 2
    check(api.get("k").json, "data", "ü".encode())


@each_value
def test_queue_items(api, value):
    expect(api.queue_new("k"), 200)
    for _ in range(2):
        expect(write(api, "/queue/push", value=value), 200)
    check(api.queue_peek("k").json, "value", value)
    check(api.pop("k").json, "value", value)
    check(api.pop("k", count=2, lease=60).json["items"][0], "value", value)


@each_value
def test_events(api, shared, token, value):
    event = {"topic": "a\nb"} | encoded(data=value)
    with Stream(shared, token, "*") as live:
        index = expect(api.post("/events", event), 200).index
        expect(api.post("/transaction", {"do": [event | {"call": "/events"}]}), 200)
        with Subscriber(shared, token, "*", after=index - 1) as late:
            for subscriber in (live, late):
                subscriber.wait(2)
                for frame in subscriber.events:
                    assert frame["topic"] == "a\nb"
                    check(frame, "data", value)


@each_value
def test_transactions_and_checks(api, value):
    expect(api.queue_new("k"), 200)
    writes = ("/set", "/cache/set", "/queue/push", "/check")
    reads = {"/get": "data", "/cache/get": "data", "/queue/peek": "value", "/queue/pop": "value"}
    calls = [{"call": path, "key": "k"} | encoded(value=value) for path in writes]
    calls += [{"call": path, "key": "k"} for path in reads]
    results = expect(api.post("/transaction", {"do": calls}), 200).json["results"]
    for result, name in zip(results[len(writes) :], reads.values(), strict=True):
        check(result, name, value)
    expect(api.post("/transaction", {"do": [calls[3] | encoded(value=b"\xfe")]}), 409)


def test_large_results_over_http2(make_cluster, tmp_path):
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(tls=tls).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    with closing(node.client(token)) as client:
        expect(write(client, "/set", value=NOISE), 200)
    curl = ["curl", "-s", "--http2", "--cacert", tls["ca"], "-H", f"Authorization: Bearer {token}"]
    curl += ["-d", json.dumps({"do": [{"call": "/get", "key": "k"}] * 8}), "-w", "%{stderr}%{http_version}"]
    curl.append(f"https://localhost:{node.http_port}{BASE}/transaction")
    leaving = subprocess.run([*curl, "--max-filesize", "1"], capture_output=True, timeout=30, check=False)
    assert leaving.returncode == 63, "it leaves after the headers"
    staying = subprocess.run(curl, capture_output=True, timeout=30, check=True)
    results = json.loads(staying.stdout)["results"]
    assert (staying.stderr, len(results)) == (b"2", 8)
    for result in results:
        check(result, "data", NOISE)


@pytest.mark.extra
def test_values_of_many_steps_reach_every_node(make_cluster):
    cluster = make_cluster(3, limits={"maxValue": "11MiB", "requestTimeout": "20s"}).start()
    for value in (NOISE * 10, "€".encode() * MIB, b"a" * 2 * MIB + b"\x80"):
        with closing(cluster.nodes[0].root()) as client:
            expect(write(client, "/set", value=value), 200)
        for node in cluster.nodes:
            with closing(node.root()) as client:
                check(client.get("k").json, "data", value)


def test_limits_count_the_decoded_bytes(api):
    expect(write(api, "/set", value=NOISE * 4), 200)
    too_large = NOISE * 4 + b"x"
    expect(write(api, "/set", value=too_large), 400, "VALUE_TOO_LARGE")
    expect(api.post("/events", {"topic": "t"} | encoded(data=too_large)), 400, "VALUE_TOO_LARGE")
    event = {"call": "/events", "topic": "t"} | encoded(data=bytes(MIB))
    expect(api.post("/transaction", {"do": [event] * 2}), 413, "PAYLOAD_TOO_LARGE")


def test_bad_base64_is_refused(api):
    padded_piece = "A" * 65535 + "=AAAA"
    for text in ("A", "/w", "A===", "====", "AA=A", "/w==/w==", "-_-_", "AAA\n", "AAü", 5, padded_piece):
        for path, name, value in ("/set", "key", "value"), ("/events", "topic", "data"):
            body = {name: "k", value: text, "encoding": "base64"}
            assert "string of base64" in expect(api.post(path, body), 400).json["message"]
            calls = [{"call": "/set", "key": "k", "value": ""}, body | {"call": path}]
            assert expect(api.post("/transaction", {"do": calls}), 400).json["call"] == 1
    expect(api.get("k"), 404)


def test_an_encoding_is_never_ignored(api):
    item = {"key": "k", "value": "/w=="}
    for path, body, message in (
        ("/set", item | {"encoding": "hex"}, "must be 'base64'"),
        ("/set", item | {"Encoding": "base64"}, "did you mean 'encoding'"),
        ("/batchset", {"items": [item], "encoding": "base64"}, "each item of 'items'"),
        ("/transaction", {"do": [item | {"call": "/set"}], "encoding": "base64"}, "each item of 'do'"),
    ):
        assert message in expect(api.post(path, body), 400).json["message"]


def test_the_owner_of_a_lock_stays_text(api):
    assert write(api, "/lock/acquire", owner=b"\xff").json["unknown_field"] == "encoding"


# ---- insic

ALL = VALUES["all"]


@pytest.fixture
def run(insic, shared, token):
    """Runs insic against the shared node, with ALL on stdin, and returns its stdout."""
    insic.environment = {"INSI_ENDPOINT": f"http://127.0.0.1:{shared.http_port}", "INSI_API_KEY": token}

    def run_one(words, stdin=ALL):
        done = insic(*words.split(), stdin=stdin)
        assert (done.status, done.err) == (0, b"")
        return done.out

    return run_one


def test_insic_takes_and_prints_bytes(run):
    for words in ("set k old", "cas k old -", "append k -", "cache set k -", "queue new k"):
        run(words)
    assert run("get k --raw") == ALL * 2 and run("cache get k") == ALL + b"\n"
    check(json.loads(run("-o json get k")), "data", ALL * 2)
    assert run("cache iterate k --values") == b"k\t" + ALL + b"\n"
    assert run('transaction [{"call":"/cache/get","key":"k"}]') == ALL + b"\n"
    run("cache cas k - new")
    assert run("cache get k") == b"new\n"
    for _ in range(3):
        run("queue push k -")
    assert run("queue peek k --raw") == run("queue pop k --raw") == ALL
    assert run("queue pop k --count 2 --raw") == ALL * 2


def test_insic_exports_and_imports_bytes(run):
    items = [{"key": key} | encoded(value=value) for key, value in VALUES.items()]
    run("batchset -", json.dumps(items).encode())
    exported = run("export")
    run("batchdelete -", json.dumps(list(VALUES)).encode())
    run("import -", exported)
    assert all(run(f"get {key} --raw") == value for key, value in VALUES.items())


def test_insic_follows_bytes(run, insic):
    run("set k -")
    index = json.loads(run("-o json publish t -"))["index"]
    for words, wanted in (
        ("watch k", b"set\tk\t" + ALL + b"\n"),
        ("watch k -- cat", ALL),
        (f"subscribe t --after {index - 1}", b"Received event on topic 't': " + ALL + b"\n"),
    ):
        with insic.start(*words.split()) as running:
            until(lambda: running.out == wanted, words)
    assert insic("publish", "t", "-", "--json", stdin=b'"\xff"').status == 2

"""Ranges of keys, /batchget and /lock/list, over HTTP and in insic."""

import base64
import concurrent.futures
import json
import re
from contextlib import closing

import pytest

from fake_server import DROP, FakeServer, answer
from harness import quotas
from harness.calls import KINDS, each_kind, fill
from harness.client import expect
from harness.wait import until

KEYS = ["a", "b/1", "b/2", "b/3", "b0", "c" * 480, "\U0010ffff"]
MIB = 1 << 20


def page(api, of="values", **parameters):
    return expect(api.get_path(KINDS[of][0] + "/iterate/prefix", **parameters), 200).json


def walk(api, of="values", **parameters):
    found = [page(api, of, **parameters)]
    while "next" in found[-1]:
        found.append(page(api, of, **parameters | {"after": found[-1]["next"]}))
    return [item for one in found for item in one["data"]]


def batchget(api, keys, **fields):
    return api.post("/batchget", {"keys": keys} | fields)


@pytest.fixture
def run(shared, api, insic):
    server = ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", api.token]
    return lambda *words: insic(*server, *words)


# ---- ranges


@each_kind
def test_bounds_select_the_same_keys_in_both_directions(api, of):
    fill(api, of, KEYS)
    for bounds, keys in [
        ({}, KEYS),
        ({"from": "", "to": "", "after": ""}, KEYS),
        ({"from": "b/2", "to": "b0"}, ["b/2", "b/3"]),
        ({"prefix": "b/", "from": "a", "to": "z"}, ["b/1", "b/2", "b/3"]),
        ({"prefix": "b/", "from": "c"}, []),
        ({"from": "b0", "to": "b/2"}, []),
        ({"from": "c" * 480}, KEYS[-2:]),
    ]:
        assert walk(api, of, limit=2, **bounds) == keys, bounds
        assert walk(api, of, limit=2, reverse="true", **bounds) == keys[::-1], bounds
    assert page(api, of, reverse="true", to="b0", offset=1, limit=2) == {
        "data": ["b/2", "b/1"],
        "next": "b/1",
    }
    assert page(api, of, reverse="true", prefix="b/", after="b/3", limit=2) == {
        "data": ["b/2", "b/1"]
    }


def test_bounds_never_widen_the_prefix_of_an_api_key(tenant):
    fill(tenant.owner, "values", KEYS)
    client, wide = tenant.key(prefix="b/"), {"from": "a", "to": "z"}
    assert walk(client, **wide) == ["b/1", "b/2", "b/3"]
    assert walk(client, reverse="true", after="z", **wide) == ["b/3", "b/2", "b/1"]
    assert walk(client, reverse="true", to="b/") == []


def test_details(api):
    index = expect(api.post("/set", {"key": "k", "value": "/w==", "encoding": "base64"}), 200).index
    item = {"key": "k", "index": index, "bytes": 1}
    assert walk(api, details="true") == [item]
    assert walk(api, details="true", values="true") == [
        item | {"value": "/w==", "encoding": "base64"}
    ]

    item = {"key": "k", "index": expect(api.atomic_add("k", 7), 200).index}
    assert walk(api, "atomics", details="true") == [item]
    assert walk(api, "atomics", details="true", values="true") == [item | {"value": 7, "text": "7"}]

    expect(api.post("/cache/set", {"key": "k", "value": "abc", "ttl": 900}), 200)
    for values, more in ("false", {}), ("true", {"value": "abc"}):
        [item] = walk(api, "cache", details="true", values=values)
        assert 0 < item.pop("ttl") <= 901 and item == {"key": "k", "bytes": 3} | more


def test_bad_parameters_are_refused_and_other_lists_have_no_ranges(api):
    for wrong in {"reverse": "1"}, {"details": "yes"}, {"limit": 10001}:
        expect(api.iterate(**wrong), 400, "BAD_REQUEST")
    for name in "from", "to":
        expect(api.iterate(**{name: "k" * 481}), 400, "KEY_TOO_LONG")
    for path in "/queue/list", "/blobs", "/lock/list":
        expect(api.get_path(path, limit=1001), 400, "BAD_REQUEST")
        expect(api.call("GET", path + "?reverse=true"), 400, "BAD_REQUEST")


def test_a_large_limit(api):
    keys = [f"{number:05}" for number in range(10_001)]
    fill(api, "values", keys)
    assert page(api, limit=10_000) == {"data": keys[:-1], "next": keys[-2]}
    assert walk(api, limit=10_000, reverse="true") == keys[::-1]


def test_insic_lists_ranges(api, run):
    fill(api, "values", ["a", "b", "c", "d"])
    index = api.get("b").index
    words = ["iterate", "prefix", "", "--from", "b", "--to", "d", "--reverse"]
    assert run(*words).text == "c\nb\n"
    assert run(*words, "1", "--details", "--values").text == f"b\t{index}\t1\n"
    fill(api, "cache", ["k"])
    assert re.fullmatch(r"k\t\d+(\.\d{1,3})?\n", run("cache", "iterate", "", "--details").text)
    fill(api, "atomics", [f"n{number:03}" for number in range(102)])
    assert len(run("atomic", "iterate", "n", "--reverse", "--to", "n101").text.split()) == 101


# ---- /batchget


@each_kind
def test_items_are_the_answers_of_single_reads(tenant, of):
    def without_ttl(item):
        assert item is None or of != "cache" or item.pop("ttl") > 0
        return item

    fill(tenant.owner, of, ["a", "b"])
    binary = {"key": "bytes", "value": "/w==", "encoding": "base64"}
    for path in "/set", "/cache/set":
        expect(tenant.owner.post(path, binary), 200)
    reader, keys = tenant.key(rights=["read"]), ["b", "none", "bytes", "a", "b"]
    singles = [reader.get_path(KINDS[of][0] + "/get", key=key) for key in keys]
    expected = [without_ttl(one.json if one.status == 200 else None) for one in singles]
    for path in "/batchget", "/batchget?consistency=stale":
        items = expect(reader.call("POST", path, {"keys": keys, "of": of}), 200).data
        assert [without_ttl(item) for item in items] == expected


def test_bad_batches_are_refused(api):
    for keys in [], "k", None, [1], [["k"]], [""], ["k\0"]:
        expect(batchget(api, keys), 400, "BAD_REQUEST")
    expect(batchget(api, ["k"], of="queues"), 400, "BAD_REQUEST")
    expect(batchget(api, ["k" * 481]), 400, "KEY_TOO_LONG")
    expect(batchget(api, ["k"] * 1001), 400, "BATCH_TOO_LARGE")
    expect(api.post("/batchget?consistency=any", {"keys": ["k"]}), 400, "BAD_REQUEST")
    expect(api.call("POST", "/batchget?of=cache", {"keys": ["k"]}), 400, "BAD_REQUEST")
    expect(api.post("/transaction", {"do": [{"call": "/batchget", "keys": ["k"]}]}), 400)


def test_the_largest_body_and_the_largest_answer(api):
    keys = [f"{number:03}" + "\x01" * 477 for number in range(1000)]  # 3 MB of JSON
    fill(api, "cache", keys[-1:])
    found = expect(batchget(api, keys, of="cache"), 200).data
    assert found[:-1] == [None] * 999 and found[-1]["data"] == "1"

    binary = {"value": base64.b64encode(b"\xff" * MIB).decode(), "encoding": "base64"}
    expect(api.post("/set", {"key": "bytes"} | binary), 200)
    expect(api.batchset([("text", "x" * MIB), ("one", "1"), ("empty", "")]), 200)
    keys = ["bytes", "none", "empty"] + ["text"] * 15
    singles = {key: api.get(key).json for key in set(keys)} | {"none": None}
    assert expect(batchget(api, keys), 200).data == [singles[key] for key in keys]
    expect(batchget(api, [*keys, "one"]), 413, "PAYLOAD_TOO_LARGE")


def test_all_keys_are_from_one_moment(shared, api):
    keys = [f"k{number}" for number in range(200)]

    def write():
        with closing(shared.client(api.token)) as writer:
            for version in range(30):
                expect(writer.batchset([(key, str(version)) for key in keys]), 200)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        while not writing.done():
            found = expect(batchget(api, keys), 200).data
            assert found == found[:1] * len(keys)
        writing.result()
    assert {item["data"] for item in batchget(api, keys).data} == {"29"}


def test_each_key_counts_for_the_limit_of_its_class(make_cluster):
    rates = {"cache": {"limit": 1, "burst": 1000}, "atomics": {"limit": 1, "burst": 5}}
    cluster = make_cluster(rateLimiters=rates).start()
    with closing(cluster.tenant("eager")) as client:
        expect(batchget(client, ["k"] * 6, of="atomics"), 400, "BATCH_TOO_LARGE")
        expect(batchget(client, ["k"] * 5, of="atomics"), 200)
        expect(batchget(client, ["k"] * 1000, of="cache"), 200)
        expect(batchget(client, ["k"] * 1000, of="cache"), 429, "RATE_LIMITED")
        expect(batchget(client, ["k"] * 1000), 200)
        quotas.limit(cluster.nodes[0], client, requests_per_second=50)
        expect(batchget(client, ["k"] * 51), 400, "BATCH_TOO_LARGE")


def test_insic_reads_several_keys(api, run):
    for of in KINDS:
        fill(api, of, ["a", "--b"])
    assert run("cache", "batchget", "--", "--b", "a").text == "--b\t1\na\t1\n"
    assert run("atomic", "batchget", "a", "none").text == "a\t1\nnone\t0\n"
    partly = run("--exit-codes", "batchget", "none", "a")
    assert (partly.status, partly.text) == (3, "a\t1\n") and "'none'" in partly.error
    assert json.loads(run("-o", "json", "batchget", "a").text) == batchget(api, ["a"]).json
    assert run("batchget", "a", "--b").status == 2


def test_insic_repeats_a_batchget_at_the_next_node(shared, api, insic):
    fill(api, "values", ["a"])
    with FakeServer(DROP) as broken:
        both = f"{broken.url},http://127.0.0.1:{shared.http_port}"
        assert insic("--endpoint", both, "--key", api.token, "batchget", "a").text == "a\t1\n"
        assert {request.path for request in broken.asked} == {"/db/api/v1/batchget"}


@pytest.mark.parametrize("words", [("atomic", "batchget", "a"), ("lock", "list")])
def test_insic_passes_over_a_node_that_lacks_the_call(shared, api, insic, run, words):
    with FakeServer(answer(404, error_type="NOT_FOUND", reason="path")) as old:
        assert "has no path" in insic.at(old, *words).error
        both = f"{old.url},http://127.0.0.1:{shared.http_port}"
        served = insic("--endpoint", both, "--key", api.token, *words)
    assert (served.status, served.text) == (0, run(*words).text)


# ---- /lock/list


@pytest.mark.expiry
def test_locks_with_their_holders_and_waiters(shared, api, run):
    def acquire(owner, key):
        with closing(shared.client(api.token)) as client:
            body = {"key": "b", "owner": owner, "wait": 60, "limit": 9}
            return expect(client.post("/lock/acquire", body, key), 200)

    def listed(**parameters):
        return expect(api.get_path("/lock/list", **parameters), 200).json

    expect(api.acquire("a", ttl=0.001), 200)
    fence = expect(api.acquire("b", ttl=900, owner="ada"), 200).json["fence"]
    for owner in "x", "y":
        expect(api.acquire("c", ttl=900, owner=owner, limit=2), 200)
    until(lambda: [lock["key"] for lock in listed()["data"]] == ["b", "c"], "the first lock ends")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waits = [pool.submit(acquire, "bob", None)]
        until(lambda: listed()["data"][0]["waiting"] == 1, "bob waits")
        waits.append(pool.submit(acquire, "eve", "once"))
        until(lambda: listed()["data"][0]["waiting"] == 2, "eve waits")

        first = listed(limit=1)
        assert first["data"][0]["holders"][0].pop("ttl") > 0
        holders = [{"owner": "ada", "fence": fence}]
        assert first == {"data": [{"key": "b", "holders": holders, "waiting": 2}], "next": "b"}
        for rest in listed(after="b"), listed(offset=1), listed(prefix="c"):
            [lock] = rest["data"]
            assert [holder["owner"] for holder in lock["holders"]] == ["x", "y"]
        line = expect(api.get_path("/lock/get", key="b", details="true"), 200).json["waiters"]
        assert [(one["owner"], one["wait"] > 0) for one in line] == [("bob", True), ("eve", True)]
        rows = [row.split() for row in run("lock", "list").text.splitlines()]
        assert [[*row[:2], row[4]] for row in rows] == [
            ["KEY", "WAITING", "OWNER"],
            ["b", "2", "ada"],
            ["c", "0", "x"],
            ["c", "0", "y"],
        ]
        expect(api.release("b", fence), 200)
        for wait in waits:
            wait.result()


def test_insic_still_takes_a_lock_with_the_name_list(run):
    assert run("lock", "list", "--", "printenv", "INSI_LOCK").text == "list\n"
    assert run("lock", "list", "--ttl", "1m", "--", "printenv", "INSI_LOCK").text == "list\n"
    assert run("lock", "list", "none").text.split() == ["KEY", "WAITING", "FENCE", "TTL", "OWNER"]

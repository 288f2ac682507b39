"""The cache: every row of the contract, every answer of it."""

import time

import pytest

from harness.client import Client, expect
from harness.wait import until
from harness.watcher import WatchSocket

VALUE_MAX = 4 << 20
TTL_MAX = 400 * 86400


# ---- set, get, delete


def test_what_was_set_is_there_with_the_time_it_has_left(api):
    expect(api.cache_set("greeting", "hello", 60), 200)
    answer = expect(api.cache_get("greeting"), 200).json
    assert set(answer) == {"data", "ttl"} and answer["data"] == "hello"
    assert 50 < answer["ttl"] <= 60


def test_the_time_left_runs_down_and_reading_does_not_prolong_it(api):
    expect(api.cache_set("key", "value", 30), 200)
    seen = []
    for _ in range(5):
        seen.append(expect(api.cache_get("key"), 200).json["ttl"])
        time.sleep(0.02)
    assert seen == sorted(seen, reverse=True) and seen[0] - seen[-1] > 0.07


@pytest.mark.expiry
def test_an_entry_is_gone_when_its_time_is_over(api, patience):
    begun = time.monotonic()
    expect(api.cache_set("short", "value", 0.4), 200)
    answered = time.monotonic()
    while True:
        asked = time.monotonic()
        answer = api.cache_get("short")
        if answer.status == 404:
            break
        assert expect(answer, 200).json["ttl"] <= 0.4
        assert asked < answered + 0.4 + 0.02
    assert time.monotonic() >= begun + 0.4 - 0.001
    assert answer.error_type == "NOT_FOUND" and "short" in answer.json["message"]


def test_a_set_replaces_value_and_time(api):
    first = expect(api.cache_set("key", "one", 1000), 200).index
    second = expect(api.cache_set("key", "two", 10), 200).index
    assert second > first
    answer = expect(api.cache_get("key"), 200).json
    assert answer["data"] == "two" and answer["ttl"] <= 10


def test_without_a_ttl_an_entry_gets_the_default(api):
    expect(api.cache_set("key", "value"), 200)
    assert 290 < expect(api.cache_get("key"), 200).json["ttl"] <= 300


def test_delete_removes_and_is_idempotent(api):
    expect(api.cache_set("key", "value", 60), 200)
    first = expect(api.cache_delete("key"), 200).index
    expect(api.cache_get("key"), 404, "NOT_FOUND")
    assert expect(api.cache_delete("key"), 200).index > first
    expect(api.cache_delete("never was"), 200)


@pytest.mark.parametrize("value", ["", "\0", "€ 😀", '"\\\n', "x" * 100_000])
def test_values_come_back_byte_for_byte(api, value):
    expect(api.cache_set("key", value, 60), 200)
    assert expect(api.cache_get("key"), 200).data == value


def test_the_cache_is_apart_from_values(api):
    expect(api.cache_set("key", "cached", 60), 200)
    expect(api.get("key"), 404, "NOT_FOUND")
    expect(api.set("key", "durable"), 200)
    assert expect(api.cache_get("key"), 200).data == "cached"
    expect(api.cache_delete("key"), 200)
    assert expect(api.get("key"), 200).data == "durable"


def test_a_stale_read_is_answered(api):
    expect(api.cache_set("key", "value", 60), 200)
    until(lambda: api.cache_get("key", consistency="stale").status == 200, "seen")
    expect(api.cache_get("key", consistency="odd"), 400, "BAD_REQUEST")


# ---- setnx, cas


@pytest.mark.expiry
def test_setnx_sets_what_is_absent_or_has_expired(api):
    expect(api.post("/cache/setnx", {"key": "lock", "value": "a", "ttl": 0.3}), 200)
    until(lambda: api.cache_get("lock").status == 404, "expired", timeout=5)
    expect(api.post("/cache/setnx", {"key": "lock", "value": "b", "ttl": 60}), 200)
    expect(api.post("/cache/setnx", {"key": "lock", "value": "c", "ttl": 60}), 409, "CONFLICT")
    assert expect(api.cache_get("lock"), 200).data == "b"


def test_cas_replaces_what_is_as_expected_and_its_time(api):
    body = {"key": "key", "old_value": "1", "new_value": "2", "ttl": 100}
    expect(api.post("/cache/cas", body), 409, "CONFLICT")
    expect(api.cache_set("key", "1", 10), 200)
    expect(api.post("/cache/cas", body | {"old_value": "other"}), 409, "CONFLICT")
    expect(api.post("/cache/cas", body), 200)
    answer = expect(api.cache_get("key"), 200).json
    assert answer["data"] == "2" and answer["ttl"] > 90


@pytest.mark.expiry
def test_cas_finds_nothing_once_it_has_expired(api):
    expect(api.cache_set("key", "1", 0.2), 200)
    until(lambda: api.cache_get("key").status == 404, "expired", timeout=5)
    expect(api.post("/cache/cas", {"key": "key", "old_value": "1", "new_value": "2"}), 409, "CONFLICT")


# ---- ttl


@pytest.mark.parametrize("ttl", [0.001, 0.25, 1, 1.5, TTL_MAX, float(TTL_MAX), 1e-9])
@pytest.mark.expiry
def test_times_that_are_taken(api, ttl):
    expect(api.cache_set("key", "value", ttl), 200)


@pytest.mark.parametrize("ttl", [0, -1, -0.5, 0.0, "60", "1m", True, [], {}])
def test_times_that_are_none(api, ttl):
    expect(api.cache_set("key", "value", ttl), 400, "BAD_REQUEST")
    expect(api.post("/cache/set", {"key": "key", "value": "value", "ttl": None}), 400, "BAD_REQUEST")
    expect(api.cache_get("key"), 404)


@pytest.mark.parametrize("ttl", [TTL_MAX + 0.001, TTL_MAX + 1, 1e9, 1e300, 9223372036854775807])
def test_times_beyond_the_limit_are_refused_with_the_limit(api, ttl):
    answer = expect(api.cache_set("key", "value", ttl), 400, "TTL_TOO_LONG")
    assert "cache.maxTTL" in answer.json["message"] and "34560000 seconds" in answer.json["message"]
    assert answer.json["max_ttl"] == TTL_MAX
    for path, body in [
        ("/cache/setnx", {"key": "k", "value": "v", "ttl": ttl}),
        ("/cache/cas", {"key": "k", "old_value": "v", "new_value": "w", "ttl": ttl}),
        ("/cache/bump", {"key": "k", "value": 1, "ttl": ttl}),
        ("/transaction", {"do": [{"call": "/cache/touch", "key": "k", "ttl": ttl}]}),
    ]:
        assert expect(api.post(path, body), 400, "TTL_TOO_LONG").json["max_ttl"] == TTL_MAX


# ---- what is refused


@pytest.mark.parametrize(
    "path, body",
    [
        ("/cache/set", {}),
        ("/cache/set", {"key": "k"}),
        ("/cache/set", {"value": "v"}),
        ("/cache/set", {"key": "k", "value": 1}),
        ("/cache/set", {"key": "", "value": "v"}),
        ("/cache/set", {"key": "a\0b", "value": "v"}),
        ("/cache/setnx", {"key": "k"}),
        ("/cache/cas", {"key": "k", "old_value": "a"}),
        ("/cache/delete", {}),
        ("/cache/delete", {"key": 1}),
    ],
)
def test_bodies_that_are_refused(api, path, body):
    expect(api.post(path, body), 400, "BAD_REQUEST")


def test_what_is_too_long(api):
    expect(api.cache_set("k" * 480, "v", 60), 200)
    assert expect(api.cache_get("k" * 480), 200).data == "v"
    expect(api.cache_set("k" * 481, "v", 60), 400, "KEY_TOO_LONG")
    expect(api.cache_get("k" * 481), 400, "KEY_TOO_LONG")
    expect(api.cache_set("k", "v" * VALUE_MAX, 60), 200)
    expect(api.cache_set("k", "v" * (VALUE_MAX + 1), 60), 400, "VALUE_TOO_LARGE")
    expect(api.get_path("/cache/get"), 400, "BAD_REQUEST")


@pytest.mark.parametrize("path", ["/cache/set", "/cache/delete", "/cache/setnx", "/cache/cas"])
def test_writes_are_posts(api, path):
    answer = expect(api.get_path(path), 405, "METHOD_NOT_ALLOWED")
    assert answer.headers["Allow"] == "POST"
    expect(api.post("/cache/get", {}), 405, "METHOD_NOT_ALLOWED")


def test_a_token_is_needed_and_scopes_are_apart(shared, shared_cluster, api):
    expect(api.cache_set("key", "mine", 60), 200)
    stranger = Client(shared.http_port, shared_cluster.create_key("stranger"))
    expect(stranger.cache_get("key"), 404, "NOT_FOUND")
    stranger.token = "insi_" + "x" * 43
    expect(stranger.cache_get("key"), 401, "AUTHENTICATION_FAILED")
    expect(stranger.cache_set("key", "v", 60), 401, "AUTHENTICATION_FAILED")
    stranger.token = None
    expect(stranger.cache_get("key"), 401, "AUTHENTICATION_FAILED")
    stranger.close()


# ---- walking


@pytest.mark.expiry
def test_a_walk_shows_what_has_not_expired_in_byte_order(api):
    for name in ("a:2", "a:10", "b:1", "a:1"):
        expect(api.cache_set(name, name.upper(), 60), 200)
    expect(api.cache_set("a:short", "x", 0.1), 200)
    until(lambda: api.cache_get("a:short").status == 404, "expired", timeout=5)

    def walk(**parameters):
        return expect(api.get_path("/cache/iterate/prefix", **parameters), 200).json

    assert walk(prefix="a:") == {"data": ["a:1", "a:10", "a:2"]}
    assert walk(prefix="a:", limit=2) == {"data": ["a:1", "a:10"], "next": "a:10"}
    assert walk(prefix="a:", limit=2, after="a:10") == {"data": ["a:2"]}
    assert walk(prefix="a:", offset=1, limit=1) == {"data": ["a:10"], "next": "a:10"}
    assert walk(prefix="b", values="true") == {"data": [{"key": "b:1", "value": "B:1"}]}
    assert walk(prefix="c") == {"data": []}
    assert walk() == {"data": ["a:1", "a:10", "a:2", "b:1"]}
    expect(api.get_path("/cache/iterate/prefix", limit=10001), 400, "BAD_REQUEST")


# ---- limits of the node


@pytest.mark.expiry
def test_the_cache_is_bounded_and_expired_bytes_come_back(make_cluster):
    cluster = make_cluster(cache={"maxBytes": "1MiB"}).start()
    client = cluster.nodes[0].client(cluster.create_key("full"))
    value = "v" * 100_000
    for number in range(9):
        expect(client.cache_set(f"long{number}", value, 60), 200)
    expect(client.cache_set("short", value, 60), 200)
    expect(client.cache_set("more", value, 60), 507, "STORAGE_FULL")
    expect(client.cache_get("more"), 404)
    expect(client.cache_set("short", value, 0.2), 200)
    until(lambda: client.cache_get("short").status == 404, "expired", timeout=5)
    expect(client.cache_set("more", value, 60), 200)
    expect(client.cache_set("long0", value, 60), 200)  # in the place of what is there
    expect(client.cache_set("again", value, 60), 507, "STORAGE_FULL")
    expect(client.cache_delete("long1"), 200)
    expect(client.cache_set("again", value, 60), 200)
    client.close()


def test_requests_of_the_cache_are_limited_by_themselves(make_cluster):
    cluster = make_cluster(rateLimiters={"cache": {"limit": 1, "burst": 2}}).start()
    client = cluster.nodes[0].client(cluster.create_key("limited"))
    begun, taken = time.monotonic(), 2
    expect(client.cache_set("key", "value", 60), 200)
    expect(client.cache_get("key"), 200)
    while (answer := client.cache_get("key")).status == 200:  # one more for each second
        taken += 1
        assert taken <= 2 + time.monotonic() - begun
    expect(answer, 429, "RATE_LIMITED")
    assert int(answer.headers["Retry-After"]) >= 1
    expect(client.set("key", "value"), 200)
    expect(client.atomic_add("n", 1), 200)
    expect(client.queue_new("q"), 200)
    client.close()


@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.expiry
def test_entries_outlast_restarts_with_their_remaining_time(cluster, node, end):
    client = node.client(cluster.create_key("restart"))
    sent = time.monotonic()
    expect(client.cache_set("long", "value", 100), 200)
    begun = time.monotonic()
    expect(client.cache_set("short", "value", 1.0), 200)
    node.restart_worker("cacheq", 9)
    passed = time.monotonic() - begun
    answer = expect(client.cache_get("long"), 200).json
    assert answer["data"] == "value" and answer["ttl"] <= 100 - passed + 1
    client.close()
    getattr(node, end)()
    node.start()
    client = node.client(client.token)
    passed = time.monotonic() - begun
    answer = expect(client.cache_get("long"), 200).json
    assert 100 - (time.monotonic() - sent) - 2 < answer["ttl"] <= 100 - passed + 1
    until(lambda: client.cache_get("short").status == 404, "expired", timeout=5)
    client.close()


# ---- bump


def test_a_bump_counts_until_the_deadline_of_the_first(api):
    first = expect(api.cache_bump("hits", 2, 60), 200).json
    assert first == {"index": first["index"], "value": "2", "ttl": 60}
    second = expect(api.cache_bump("hits", "3", 1000), 200).json
    assert second["value"] == "5" and 0 < second["ttl"] <= 60 and second["index"] > first["index"]
    answer = expect(api.cache_get("hits"), 200).json
    assert answer["data"] == "5" and answer["ttl"] <= second["ttl"]
    assert expect(api.cache_bump("hits", -9), 200).json["value"] == "0"
    assert 290 < expect(api.cache_bump("other", 1), 200).json["ttl"] <= 300


@pytest.mark.expiry
def test_a_bump_begins_again_after_the_deadline(api):
    expect(api.cache_bump("hits", 7, 0.2), 200)
    until(lambda: api.cache_get("hits").status == 404, "the end of the entry")
    assert expect(api.cache_bump("hits", 1, 30), 200).json["value"] == "1"


def test_bumps_that_are_refused(api):
    expect(api.cache_set("text", "seven", 60), 200)
    expect(api.cache_bump("text", 1), 409, "NOT_A_NUMBER")
    expect(api.cache_set("full", str(2**63 - 1), 60), 200)
    expect(api.cache_bump("full", 1), 409, "OVERFLOW")
    expect(api.cache_bump("n", 1.5), 400, "BAD_REQUEST")
    expect(api.cache_bump("n", 1, 0), 400, "BAD_REQUEST")
    expect(api.cache_bump("n", 1, 10**9), 400, "TTL_TOO_LONG")
    expect(api.post("/cache/bump", {"key": "n", "value": 1, "ex": 5}), 400, "BAD_REQUEST")


def test_touch_sets_the_time_to_live_and_keeps_the_value(api):
    touch = {"key": "k", "ttl": 600}
    assert expect(api.post("/cache/touch", touch), 404, "NOT_FOUND").json["reason"] == "key"
    expect(api.cache_set("k", "v", ttl=60), 200)
    assert set(expect(api.post("/cache/touch", touch), 200).json) == {"index"}
    entry = api.cache_get("k").json
    assert entry["data"] == "v" and 500 < entry["ttl"] <= 600
    expect(api.post("/cache/touch", touch | {"ttl": 0}), 400, "BAD_REQUEST")
    expect(api.post("/cache/touch", touch | {"ttl": 10**9}), 400, "TTL_TOO_LONG")

    calls = [{"call": "/cache/touch", "key": key, "ttl": 30} for key in ("k", "none")]
    assert expect(api.post("/transaction", {"do": calls}), 404).json["call"] == 1
    assert api.cache_get("k").json["ttl"] > 500
    expect(api.post("/transaction", {"do": calls[:1]}), 200)
    assert api.cache_get("k").json["ttl"] <= 30


@pytest.mark.parametrize("size", [1, 100_000])
def test_a_watcher_gets_the_ttl_of_a_touch(shared, api, size):
    expect(api.cache_set("k", "v" * size, ttl=60), 200)
    with WatchSocket(shared, api.token, {"key": "k", "of": "cache"}) as watcher:
        watcher.wait_map({"k": "v" * size})
        index = expect(api.post("/cache/touch", {"key": "k", "ttl": 600}), 200).index
        until(lambda: watcher.last >= index, "the watcher gets the touch")
        change = [change for frame in watcher.frames for change in frame["changes"]][-1]
        assert change["value"] == "v" * size and change["ttl"] > 500

"""Cache entries with "evict", and remembered acks, give way to other data."""

from contextlib import closing

import pytest

from harness import merged, metrics
from harness.client import expect
from harness.quotas import CACHE_ENTRY, expect_full, limit, use
from harness.wait import until
from harness.watcher import WatchSocket

LIMIT = 64 << 10
PAGE = "x" * 4000


def put(client, key, value="1", path="/cache/set", **fields):
    return client.post(path, {"key": key, "value": value, "evict": True, **fields})


def keys(client):
    return expect(client.get_path("/cache/iterate/prefix", limit=1000), 200).data


def is_evictable(client, key):
    """As all four reads show it."""
    read = {"do": [{"call": "/cache/get", "key": key}]}
    shown = [
        expect(client.cache_get(key), 200).json,
        client.post("/batchget", {"of": "cache", "keys": [key]}).data[0],
        client.get_path("/cache/iterate/prefix", prefix=key, details="true").data[0],
        client.post("/transaction", read).json["results"][0],
    ]
    assert all(0 < one["ttl"] <= 300 for one in shown), shown
    (evict,) = {one.get("evict") for one in shown}
    return evict is True


@pytest.fixture
def small(make_cluster):
    return make_cluster(cache={"maxBytes": "64KiB"}).start()


def test_each_call_of_a_merged_pipeline_evicts_as_it_would_alone(small):
    names = [f"page/{number:02}" for number in range(50)]
    with closing(small.tenant("tenant")) as client:
        for name in names:
            expect(put(client, name, PAGE), 200)
        kept = keys(client)
        assert 0 < len(kept) < len(names)
        writes = [merged.call("/cache/set", key=name, value=PAGE, evict=True) for name in names]
        merged.indexes(merged.merge(client, writes))
        assert keys(client) == kept


def test_a_cas_keeps_evict_and_without_ttl_the_expiry(api):
    for evict in True, False:
        expect(api.post("/cache/set", {"key": "k", "value": "0", "ttl": 200, "evict": evict}), 200)
        for old, fields, ttl in ("0", {}, 200), ("1", {"ttl": 50}, 50):
            swap = {"key": "k", "old_value": old, "new_value": "1"} | fields
            expect(api.post("/cache/cas", swap), 200)
            assert ttl - 40 < api.cache_get("k").json["ttl"] <= ttl
            assert is_evictable(api, "k") == evict
    for key, reason in ("k", "differs"), ("none", "missing"):
        answer = api.post("/cache/cas", {"key": key, "old_value": "", "new_value": "2"})
        assert expect(answer, 409).json["reason"] == reason


def test_touch_and_bump_keep_an_entry_evictable_and_other_writes_do_not(api):
    expect(put(api, "k", path="/cache/setnx"), 200)
    expect(put(api, "k", path="/cache/setnx"), 409)
    expect(api.post("/cache/touch", {"key": "k"}), 200)
    expect(api.cache_bump("k", 1), 200)
    assert is_evictable(api, "k")
    for path, body in [
        ("/cache/set", {"value": "1"}),
        ("/cache/set", {"value": "1", "evict": False}),
    ]:
        expect(put(api, "k", exists=True), 200)
        assert is_evictable(api, "k")
        expect(api.post(path, {"key": "k", **body}), 200)
        assert not is_evictable(api, "k")
    assert "'evict'" in expect(put(api, "k", evict="yes"), 400).json["message"]


def test_a_quota_evicts_the_oldest_write_and_watchers_learn_it(shared, api, token):
    limit(shared, api, cache_bytes=3 * (CACHE_ENTRY + 2))
    expect(api.cache_set("a", "1", 10), 200)
    expect(put(api, "c", ttl=300), 200)
    expect(put(api, "b", ttl=200), 200)
    with WatchSocket(shared, token, {"of": "cache", "prefix": ""}) as watcher:
        watcher.wait_map(dict.fromkeys("abc", "1"))
        expect_full(put(api, "d", "x" * 200), "cache_bytes")
        refused = [{"call": "/cache/set", "key": "d", "value": "1"}]
        refused += [{"call": "/check", "key": "missing", "exists": True}]
        expect(api.post("/transaction", {"do": refused}), 409)
        assert keys(api) == ["a", "b", "c"]
        index = expect(api.cache_set("d", "1"), 200).index
        watcher.wait_map(dict.fromkeys("abd", "1"))
        frame = next(one for one in watcher.frames if one.get("index") == index)
        assert {"key": "c", "deleted": True, "evicted": True} in frame["changes"]
    assert use(api, "cache_bytes") == 3 * (CACHE_ENTRY + 2)


def test_a_watcher_gets_a_large_evictable_value(shared, api, token):
    with WatchSocket(shared, token, {"of": "cache", "prefix": ""}) as watcher:
        watcher.wait_map({})
        expect(put(api, "large", PAGE * 2), 200)
        watcher.wait_map({"large": PAGE * 2})


def test_a_full_page_cache_stops_nobody(small):
    node = small.nodes[0]
    with (
        closing(node.client(small.create_key("site"))) as site,
        closing(node.client(small.create_key("billing"))) as billing,
        closing(node.root()) as root,
    ):
        expect(put(billing, "rates", ttl=60), 200)
        for number in range(40):
            expect(put(site, f"page/{number:02}", PAGE), 200)
        assert keys(site) == [f"page/{number}" for number in range(25, 40)]
        expect(site.cache_set("session", PAGE), 200)
        expect(billing.queue_new("q", max_attempts=1, dead="dead"), 200)
        for _ in range(5):
            expect(billing.push("q", PAGE), 200)
        for _ in range(5):
            expect(billing.nack("q", billing.pop("q", lease=60).json["id"], error="e" * 1000), 200)
        assert [len(one["error"]) for one in billing.queue_items("dead").data] == [1000] * 5
        assert keys(billing) == ["rates"]

        pages = len(keys(site)) - 1
        expect(billing.push("q", "x" * 50_000), 507, "STORAGE_FULL")
        shown = metrics.read(root)
        assert shown.get("cache_evictions_total") == 40 - pages
        assert shown.get("cache_used_bytes") <= LIMIT
        assert shown.get("cache_spare_bytes") == use(billing, "cache_bytes") + pages * (
            CACHE_ENTRY + len("page/00") + len(PAGE)
        )


@pytest.mark.extra
def test_a_node_warns_when_unevictable_entries_take_half_of_the_cache(small):
    node = small.nodes[0]
    with closing(small.tenant("site")) as site, closing(node.root()) as root:

        def warnings_with(sessions: int) -> int:
            for number in range(sessions):
                expect((site, root)[number % 2].cache_set(str(number), PAGE), 200)
            size = sessions * (CACHE_ENTRY + 1 + len(PAGE))
            until(lambda: metrics.read(root).get("cache_unevictable_bytes") == size, "sum", 30, 0.2)
            warning = "cache_mostly_unevictable"
            return len(node.log.wait_all(warning, at_least=int(sessions > 7), limit_bytes=LIMIT))

        expect(put(site, "page", PAGE * 2), 200)
        expect(site.queue_new("q"), 200)
        expect(site.push("q", PAGE * 2), 200)
        assert [warnings_with(sessions) for sessions in (7, 8, 9)] == [0, 1, 1]


def test_acks_give_way_the_oldest_first(small):
    node = small.nodes[0]
    pushes = {"do": [{"call": "/queue/push", "key": "q", "value": ""}] * 200}
    with closing(node.client(small.create_key("busy"))) as busy, closing(node.root()) as root:
        expect(busy.queue_new("q", lease=60), 200)
        ids = []
        while len(ids) < LIMIT // 9:
            expect(busy.post("/transaction", pushes), 200)
            ids += [item["id"] for item in expect(busy.pop("q", count=200), 200).json["items"]]
            index = expect(busy.post("/queue/ack", {"key": "q", "ids": ids[-200:]}), 200).index
        expect(busy.cache_set("k", "x" * (LIMIT // 2)), 200)
        assert expect(busy.ack("q", ids[-1]), 200).index == index
        expect(busy.ack("q", ids[0]), 409, "LEASE_LOST")
        shown = metrics.read(root)
        assert shown.get("cache_used_bytes") <= LIMIT
        assert 0 < shown.get("queue_acks_dropped_total") < len(ids)

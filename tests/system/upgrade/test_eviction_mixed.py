"""What gives way in a full cache, before and after the cluster reaches level 4."""

from contextlib import closing

from harness.client import expect
from harness.wait import until

STRICT = {"Prefer": "handling=strict"}
PAGE = {"value": "x" * 4000, "evict": True}


def test_evict_is_ignored_until_level_4(make_old):
    upgrade = make_old(new=1, level=3, cache={"maxBytes": "16KiB"})
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("pages"))) as client:
        expect(client.queue_new("q", lease=600), 200)
        for value in "ab":
            expect(client.push("q", value), 200)
        first, second = (expect(client.pop("q"), 200).json["id"] for _ in range(2))
        acked = expect(client.ack("q", first), 200).index
        for path in ("/cache/set", "/cache/setnx"):
            body = {"key": path} | PAGE
            expect(client.call("POST", path, body, STRICT), 503, "UPGRADE_PENDING")
            together = {"do": [{"call": path} | body]}
            expect(client.call("POST", "/transaction", together, STRICT), 503, "UPGRADE_PENDING")
            expect(client.post(path, body), 200)
            assert "evict" not in expect(client.cache_get(path), 200).json
        expect(client.post("/cache/set", {"key": "0"} | PAGE), 200)
        expect(client.post("/cache/set", {"key": "1"} | PAGE), 507, "STORAGE_FULL")
        upgrade.cluster.wait_equal()

        for node in upgrade.nodes[1:]:
            upgrade.install(node)
        upgrade.wait_level()
        for key in "012":
            expect(client.call("POST", "/cache/set", {"key": key} | PAGE, STRICT), 200)
        assert client.get_path("/cache/iterate/prefix").data == ["/cache/set", "/cache/setnx", "2"]
        expect(client.ack("q", second), 200)
        assert expect(client.ack("q", first), 200).index == acked
        upgrade.cluster.wait_equal()


def test_delayed_jobs_of_release_0_3_still_fit_when_they_are_due(make_old):
    upgrade = make_old(count=1, level=2, cache={"maxBytes": "64KiB"})
    (node,) = upgrade.nodes
    token = upgrade.cluster.create_key("delays")
    push = {"call": "/queue/push", "key": "q", "value": "0123456789", "delay": 5}
    with closing(node.client(token)) as client:
        expect(client.queue_new("q"), 200)
        expect(client.post("/transaction", {"do": [push] * 600}), 200)
    upgrade.install(node)
    upgrade.wait_level()
    with closing(node.client(token)) as client:
        until(lambda: client.queue_length("q").json["length"] == 600, "all are due", pause=0.1)
        expect(client.cache_set("k", "v"), 200)

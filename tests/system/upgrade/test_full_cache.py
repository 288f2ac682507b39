"""A cache that release 0.5.0 has filled, before and after the cluster reaches level 5."""

from contextlib import closing

from harness.client import expect
from harness.quotas import fill_queue

STRICT = {"Prefer": "handling=strict"}
FOLLOW_UPS = {
    "/queue/new": {"key": "next", "follow_up": True},
    "/queue/push": {"key": "q", "value": "v", "follow_up": True},
    "/events": {"topic": "t", "data": 1, "follow_up": True},
}


def finish(upgrade):
    upgrade.cluster.wait_equal()
    for node in upgrade.nodes[1:]:
        upgrade.install(node)
    upgrade.wait_level()


def test_a_backlog_drains_from_level_5_on(make_old):
    upgrade = make_old(new=1, level=4, cache={"maxBytes": "32KiB"})
    with (
        closing(upgrade.nodes[0].client(upgrade.cluster.create_key("busy"))) as busy,
        closing(upgrade.nodes[0].client(upgrade.cluster.create_key("small"))) as small,
    ):

        def pass_on(job):
            push = {"call": "/queue/push", "key": "done", "value": job["value"] * 2}
            ack = {"call": "/queue/ack", "key": "q", "id": job["id"]}
            return busy.post("/transaction", {"do": [ack, push]})

        expect(busy.queue_new("q", lease=600, topics=["t"]), 200)
        expect(busy.queue_new("done"), 200)
        fill_queue(busy, "q", "STORAGE_FULL")
        jobs = expect(busy.pop("q", count=1000), 200).json["items"]
        expect(pass_on(jobs[0]), 507, "STORAGE_FULL")
        expect(busy.queue_new("q", dead="dead"), 507, "STORAGE_FULL")
        expect(small.cache_set("k", "v"), 507, "STORAGE_FULL")
        for path, body in FOLLOW_UPS.items():
            expect(busy.post(path, body), 507, "STORAGE_FULL")
            expect(busy.call("POST", path, body, STRICT), 503, "UPGRADE_PENDING")
            together = {"do": [{"call": path} | body]}
            expect(busy.call("POST", "/transaction", together, STRICT), 503, "UPGRADE_PENDING")

        finish(upgrade)
        expect(busy.push("q", "v"), 507, "STORAGE_FULL")
        expect(busy.queue_new("q", dead="dead"), 200)
        expect(small.cache_set("k", "v"), 200)
        for path, body in FOLLOW_UPS.items():
            expect(busy.call("POST", path, body, STRICT), 200)
        for job in jobs:
            expect(pass_on(job), 200)
        assert busy.queue_length("done").json["length"] == len(jobs)
        upgrade.cluster.wait_equal()


def test_old_entries_are_evicted_first_and_by_their_deadlines(make_old):
    upgrade = make_old(new=1, level=4, cache={"maxBytes": "16KiB"})
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("pages"))) as client:

        def keys_after(key):
            """Later letters have nearer deadlines. Three entries fit."""
            page = {"key": key, "value": "x" * 5000, "ttl": 300 * (110 - ord(key)), "evict": True}
            expect(client.post("/cache/set", page), 200)
            return "".join(client.get_path("/cache/iterate/prefix").data)

        assert [keys_after(key) for key in "abcd"] == ["a", "ab", "abc", "abd"]
        finish(upgrade)
        assert [keys_after(key) for key in "efgh"] == ["abe", "aef", "efg", "fgh"]
        upgrade.cluster.wait_equal()

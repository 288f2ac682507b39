"""Nodes of 0.6.0 have a smaller limits.maxValue and cache.maxTTL by default."""

from contextlib import closing

from harness.client import expect

LARGE, MONTH = "x" * (4 << 20), 30 * 86400


def test_an_older_leader_stores_and_serves_what_it_would_refuse(make_old):
    upgrade = make_old(new=1, level=5)
    upgrade.lead(upgrade.nodes[1])
    with closing(upgrade.nodes[0].root()) as new, closing(upgrade.nodes[1].root()) as old:
        expect(old.set("k", LARGE), 400, "VALUE_TOO_LARGE")
        expect(old.cache_set("k", "v", MONTH), 400, "TTL_TOO_LONG")

        expect(new.set("k", LARGE[1:]), 200)
        expect(new.append("k", "x"), 200)
        expect(new.cache_set("k", "v", MONTH), 200)
        expect(new.queue_new("q"), 200)
        expect(new.push("q", LARGE), 200)
        assert old.get("k").data == old.pop("q", lease=60).json["value"] == LARGE
        assert old.cache_get("k").json["ttl"] > MONTH - 600
    upgrade.cluster.wait_equal()

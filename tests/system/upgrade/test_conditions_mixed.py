"""Conditions at a node of this release, while the others run an earlier one."""

from contextlib import closing

import pytest

from harness.client import NO_JOB, expect
from harness.wait import until

OF_LEVEL_3 = [
    ("/set", {"key": "new", "value": ""}, {"If-None-Match": "*"}),
    ("/bump", {"key": "n", "value": 1, "exact": True}, {}),
    ("/cache/bump", {"key": "n", "value": 1, "exact": True}, {}),
    ("/atomic/new", {"key": "n", "value": 1}, {}),
    ("/cache/touch", {"key": "k"}, {}),
    ("/delete/prefix", {"prefix": "none"}, {}),
    ("/delete/prefix", {"prefix": "none", "of": "cache"}, {}),
    ("/queue/new", {"key": "idle", "paused": False}, {}),
    ("/queue/new", {"key": "idle", "create": False}, {}),
    ("/queue/nack", {"key": "idle", "ids": ["1-1-1"]}, {}),
    ("/queue/extend", {"key": "idle", "ids": ["1-1-1"], "lease": 1}, {}),
    ("/queue/move", {"key": "idle"}, {}),
    ("/queue/remove", {"key": "idle", "jobs": [NO_JOB]}, {}),
    ("/queue/purge", {"key": "idle"}, {}),
    ("/bump", {"key": "m", "value": 1, "exact": True, "exists": False}, {}),
    ("/transaction", {"do": [{"call": "/atomic/new", "key": "m", "value": 1}]}, {}),
    ("/transaction", {"do": [{"call": "/delete", "key": "none", "exists": False}] * 501}, {}),
]


@pytest.mark.expiry
def test_level_2_holds_or_refuses_each_condition(make_old):
    upgrade = make_old(new=1, level=2)
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("conditions"))) as client:
        held = {"lock": "l", "fence": client.acquire("l", ttl=600).json["fence"]}
        expect(client.queue_new("idle"), 200)
        for path in ("/set", "/cache/set"):
            body = {"key": "k", "value": "3", "exists": False} | held
            expect(client.post(path, body, "once"), 200)
            assert expect(client.post(path, body), 409).json["reason"] == "exists"
            expect(client.post(path, body | {"fence": 1}), 409, "LOCK_LOST")
        for path, body, headers in OF_LEVEL_3:
            expect(client.call("POST", path, body, headers), 503, "UPGRADE_PENDING")

        # New reads need no level.
        expect(client.set("a", "1"), 200)
        assert client.iterate(reverse="true").data == ["k", "a"]
        assert client.post("/batchget", {"keys": ["k"], "of": "cache"}).data[0]["data"] == "3"
        assert [lock["key"] for lock in client.get_path("/lock/list").data] == ["l"]

        # These have another result at level 3.
        swap = {"key": "none", "old_value": "", "new_value": ""}
        for path in ("/cas", "/cache/cas", "/delete"):
            assert expect(client.post(path, swap), 409).json["reason"] == "differs"
        client.queue_new("q")
        assert "job" not in expect(client.push("q", "x"), 200).json
        lease = client.pop("q", lease=0.01).json["id"]
        until(lambda: client.queue_length("q").json["length"], "the lease ends")
        expect(client.nack("q", lease, delay=600, error="is left out"), 200)
        assert client.queue_items("q").data == [{"value": "x", "bytes": 1, "attempts": 1}]
        assert "oldest" not in client.queue_length("q").json
        expect(client.nack("q", lease, counts=False), 503, "UPGRADE_PENDING")
        upgrade.cluster.wait_equal()

        for node in upgrade.nodes[1:]:
            upgrade.install(node)
        upgrade.wait_level()
        for path, body, headers in OF_LEVEL_3:
            expect(client.call("POST", path, body, headers), 200)
        assert expect(client.post("/cas", swap), 409).json["reason"] == "missing"
        again = client.post(
            "/cache/set", {"key": "k", "value": "3", "exists": False} | held, "once"
        )
        assert "Idempotency-Replayed" in expect(again, 200).headers
        upgrade.cluster.wait_equal()


def test_level_1_refuses_conditions(make_old):
    upgrade = make_old(new=1, level=1, limits={"maxValue": "4MiB"})
    with closing(upgrade.nodes[0].client(upgrade.cluster.create_key("conditions"))) as client:
        for value in ("small", "x" * 3_000_000):
            body = {"key": "k", "value": value, "exists": False}
            expect(client.post("/set", body), 503, "UPGRADE_PENDING")
        expect(client.get("k"), 404)

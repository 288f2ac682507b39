"""Idempotent writes across the raise to level 4, which brings slots and shares."""

from contextlib import closing

from harness.client import expect
from harness.idempotency import BUMP, calls, expect_replay, first_time, send

PLACES = 8
WRITES = [
    ("/bump", BUMP),
    ("/append", {"key": "pieces", "value": "x" * 2_000_000}),
    ("/transaction", calls({"call": "/cache/bump"} | BUMP, {"call": "/cache/get", "key": "page"})),
    ("/queue/ack", {"key": "q", "ids": [f"1-{number}-1" for number in range(100)]}),
]


def test_a_retry_across_the_raise_is_answered_again(make_old):
    upgrade = make_old(new=1, level=3, limits={"maxIdempotencyKeys": PLACES, "maxValue": "8MiB"})
    token, firsts = upgrade.cluster.create_key("busy"), {}
    new, old, _ = upgrade.nodes
    with closing(new.client(token)) as client, closing(old.client(token)) as old_client:
        expect(client.queue_new("q"), 200)
        expect(client.cache_set("page", "x" * 1000), 200)
        for path, body in WRITES:
            assert (
                expect(send(client, path, body, 1), 503, "UPGRADE_PENDING").headers["Insi-Level"]
                == "3"
            )
            for key, sender in ("at the new node", client), ("at the old node", old_client):
                firsts[path, key] = first_time(sender.post(path, body, key))
        for number in range(PLACES):
            expect(client.post("/events", {"topic": "t", "data": 1}, f"k{number}"), 200)
        with closing(new.client(upgrade.cluster.create_key("quiet"))) as quiet:
            expect(quiet.post("/events", {"topic": "t", "data": 1}, "k"), 429)  # no shares yet
            upgrade.cluster.wait_equal()

            for node in upgrade.nodes[1:]:
                upgrade.install(node)
            upgrade.wait_level()
            expect(quiet.post("/events", {"topic": "t", "data": 1}, "k"), 200)

    with closing(old.client(token)) as client:
        for (path, key), first in firsts.items():
            expect_replay(client.post(path, dict(WRITES)[path], key), first)
        assert (client.get("n").data, client.cache_get("n").data) == ("4", "2")
        for path, body in WRITES:
            first = first_time(send(client, path, body, 1))
            assert int(first.headers["Insi-Level"]) >= 4
            expect_replay(send(client, path, body, 1), first)
    upgrade.cluster.wait_equal()

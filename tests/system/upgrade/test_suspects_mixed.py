"""Queues of release 0.7.0 get suspects, lists by key and bounds when the cluster reaches level 7."""

from contextlib import closing

from upgrading import RELEASES, expect_stop, outrun

from harness.calls import STRICT
from harness.client import expect
from harness.quotas import use
from harness.wait import until

HOUR = 3600


def crash(client):
    """Lets the leases of both jobs end. Returns them as they were popped."""
    items = expect(client.pop("q", count=9, lease=0.05, consumer="c"), 200).json["items"]
    until(lambda: client.queue_length("q").json["leased"] == 0, "the leases end")
    return [(item["value"], item.get("suspect", False)) for item in items]


def test_node_by_node_and_back(make_old):
    upgrade = make_old(level=6, raft={"snapshotLogSize": "64KiB"})
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")
    unsuspected = [("a", False), ("b", False)]
    with closing(first.client(token)) as client:
        expect(client.queue_new("q"), 200)
        expect(client.queue_new("keyed", lease=HOUR, dead="dead"), 200)
        for value in "ab":
            expect(client.push("q", value), 200)
        for value in "wxyz":
            expect(client.push("keyed", value, order_key="k"), 200)
        lease = expect(client.pop("keyed"), 200).json["id"]
        expect(client.post("/queue/nack", {"key": "keyed", "id": lease, "dead": True}), 200)
        expect(client.pop("keyed"), 200)
        assert [crash(client) for _ in range(2)] == [unsuspected] * 2

    upgrade.install(first)
    upgrade.install(second)
    with closing(first.client(token)) as client:
        for setting in ("max_length", "expire_after"):
            expect(client.queue_new("q", **{setting: 9}), 503, "UPGRADE_PENDING")
            expect(client.queue_new("q", **{setting: 0}), 200)
        expect(client.queue_items("keyed", order_key="k"), 503, "UPGRADE_PENDING")
        assert [crash(client) for _ in range(2)] == [unsuspected] * 2
        refusal = client.call("POST", "/queue/pop", {"key": "keyed", "consumer": "c"}, STRICT)
        assert expect(refusal, 404, "QUEUE_EMPTY").json["reason"] == "blocked"
        assert "oldest_blocked" not in client.queue_length("keyed").json
        expect(client.push("keyed", "!", order_key="k"), 200)
    cluster.wait_equal()

    # The old release reads a snapshot of the new one, and its maps.
    expect_stop(last)
    cluster.wait_leader([first, second])
    outrun(cluster, last, token)
    for node in (last, first):
        upgrade.install(node, RELEASES[6])
        cluster.wait_equal()
        with closing(node.client(token)) as client:
            assert [one["value"] for one in client.all_items("keyed", state="blocked")] == list(
                "yz!"
            )

    upgrade.install(first)
    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(token)) as client:
        assert crash(client) == unsuspected
        upgrade.install(first, kill=True)
        assert [crash(client) for _ in range(2)] == [[("a", True)], [("b", True)]]
        for queue, wanted in (("keyed", "xyz!"), ("dead", "w")):
            assert [one["value"] for one in client.all_items(queue, order_key="k")] == list(wanted)
        blocked_for = client.queue_length("keyed").json["oldest_blocked"]
        assert 0 < blocked_for < client.all_items("keyed", state="blocked")[-1]["age"]
        expect(client.queue_new("keyed", expire_after=1), 200)
        until(lambda: client.queue_length("dead").json["length"] == 4, "the blocked jobs expire")
        for queue in ("q", "keyed", "dead"):
            expect(client.queue_delete(queue), 200)
        until(lambda: use(client, "queue_bytes") == 0, "nothing counts")
    cluster.wait_equal()

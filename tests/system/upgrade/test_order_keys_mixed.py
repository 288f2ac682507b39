"""Queues of release 0.6.0 get order keys and max_leased when the cluster reaches level 6."""

from collections.abc import Callable
from contextlib import closing

from upgrading import RELEASES, Upgrade, expect_stop, outrun

from harness.client import expect
from harness.quotas import use
from harness.wait import until

HOUR = 3600
NEW_CALLS = [
    ("/queue/push", {"key": "q", "value": "first", "order_key": "k"}),
    ("/queue/push", {"key": "q", "value": "second", "order_key": "k"}),
    ("/queue/new", {"key": "q", "max_leased": 2}),
    ("/queue/new", {"key": "q", "order_by_topic": True, "topics": ["k"]}),
]


def test_node_by_node_and_back(make_old: Callable[..., Upgrade]) -> None:
    upgrade = make_old(level=5, raft={"snapshotLogSize": "64KiB"})
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")
    with closing(first.client(token)) as client:
        expect(client.queue_new("q", lease=HOUR), 200)
        for value in ("leased", "old"):
            expect(client.push("q", value, unique=value), 200)
        lease = expect(client.pop("q"), 200).json["id"]

    upgrade.install(first)
    upgrade.install(second)
    with closing(first.client(token)) as client:
        for path, body in NEW_CALLS:
            expect(client.post(path, body), 503, "UPGRADE_PENDING")
        expect(client.queue_new("q", max_leased=0, order_by_topic=False), 200)
        expect(client.push("q", "plain", order_key=""), 200)
        answer = client.post("/transaction", {"do": [{"call": "/queue/length", "key": "q"}]})
        assert answer.json["results"][0]["blocked"] == 0
    cluster.wait_equal()

    # The old release reads a snapshot of the new one, and its maps.
    expect_stop(last)
    cluster.wait_leader([first, second])
    outrun(cluster, last, token)
    for node in (last, first):
        upgrade.install(node, RELEASES[5])
        cluster.wait_equal()
        with closing(node.client(token)) as client:
            assert [one["value"] for one in client.all_items("q")] == ["old", "plain"]

    upgrade.install(first)
    upgrade.install(last)
    upgrade.wait_level()
    with closing(last.client(token)) as client:
        for path, body in NEW_CALLS:
            expect(client.post(path, body), 200)
        upgrade.install(first, kill=True)
        for value in ("old", "plain", "first", "second"):  # the old lease takes the other place
            [item] = expect(client.pop("q", count=9), 200).json["items"]
            assert item["value"] == value
            expect(client.ack("q", item["id"]), 200)
        expect(client.ack("q", lease), 200)
        expect(client.queue_delete("q"), 200)
        until(lambda: use(client, "queue_bytes") == 0, "nothing counts")
    cluster.wait_equal()

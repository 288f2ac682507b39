"""Upgrades of clusters whose tmpfs is as full as an earlier release lets it get."""

import itertools

import pytest
from upgrading import Upgrade

from harness import disk
from harness.client import expect
from harness.publisher import publish_all
from harness.wait import until


@pytest.fixture
def old_on_tmpfs(make_cluster, request):
    """Makes a started cluster of the release of a level; each node has a tmpfs of so many MiB."""

    def make(count, level, mib, timeout="15s"):
        cluster = make_cluster(count, limits={"requestTimeout": timeout})
        try:
            made = disk.small_tmpfs(cluster, [mib] * count)
        except disk.Unavailable as reason:
            pytest.skip(f"needs mounts of its own (root): {reason}")
        for one, node in zip(made, cluster.nodes):
            request.addfinalizer(one.close)
            request.addfinalizer(node.clean_up)
        return Upgrade(cluster, level=level)

    return make


@pytest.mark.parametrize("level", [2, 3])
def test_full_queues_can_be_worked_off_and_filled_again(old_on_tmpfs, level):
    """Small items of 0.3.0 grow to three times their size when they are leased."""
    upgrade = old_on_tmpfs(1, level, 20)
    node, client = upgrade.nodes[0], upgrade.cluster.tenant("tenant")
    publish_all(node, client.token, "t", ["x" * 20_000] * 300)  # events take all of their part
    expect(client.queue_new("q", lease=600), 200)
    pushes, pushed = {"do": [{"call": "/queue/push", "key": "q", "value": "0123456789"}] * 1000}, 0
    while (answer := client.post("/transaction", pushes)).status == 200:
        pushed += 1000
    expect(answer, 507, "STORAGE_FULL")
    assert pushed > 0
    client.close()

    upgrade.install(node)
    upgrade.wait_level()
    batches = []
    while (answer := client.pop("q", count=1000)).status == 200:
        batches.append([item["id"] for item in answer.json["items"]])
    expect(answer, 404)
    assert sum(map(len, batches)) == pushed
    for ids in batches:
        assert expect(client.post("/queue/ack", {"key": "q", "ids": ids}), 200).json["lost"] == []
    expect(client.post("/transaction", pushes), 200)
    client.close()


def test_a_cluster_that_a_full_tmpfs_has_stopped_recovers(old_on_tmpfs):
    """0.4.0 remembers the lost ids of each ack, and no limit counts them."""
    upgrade = old_on_tmpfs(3, 3, 16, "2s")
    cluster, client = upgrade.cluster, upgrade.cluster.tenant("tenant")
    cluster.allow("event=apply_held")
    expect(client.queue_new("q"), 200)
    expect(client.push("q", "job"), 200)
    numbers = itertools.count()

    def is_stuck():
        client.post("/queue/ack", {"key": "q", "ids": ["1-1-1"] * 1000}, f"key{next(numbers)}")
        return any(node.log.find("apply_held", process="cacheq") for node in cluster.nodes)

    until(is_stuck, "cacheq stops", 120, 0)
    client.close()

    cluster.rewrite(limits={"requestTimeout": "15s"})
    for node in cluster.nodes:
        upgrade.install(node, kill=node is cluster.nodes[1], wait=False)
    for node in cluster.nodes:
        node.wait_ready()
    upgrade.wait_level()
    assert expect(client.pop("q"), 200).json["value"] == "job"
    until(lambda: client.cache_set("k", "v").status == 200, "all nodes have sent their new limit")
    expect(client.publish("t", 1), 200)
    cluster.wait_equal()
    client.close()

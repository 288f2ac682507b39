"""Node by node to another release, under load: nothing that was acknowledged is lost, all nodes come
to the same state, and a lower level rises once, after the last node."""

import os
import random
import time

import pytest
from upgrading import LAST, SMALL, SUPPORTED, Contents, WaitingPop, outrun

from harness import binaries, seeds
from harness.client import expect
from harness.nemesis import Nemesis
from harness.publisher import Publishers
from harness.subscriber import Follower
from harness.workload import Workload

SECONDS = float(os.environ.get("INSI_TEST_UPGRADE_SECONDS", "15"))  # of faults at random


def order(upgrade, first):
    """All nodes, the leader first or last."""
    leader = upgrade.cluster.wait_leader()
    others = upgrade.cluster.followers(leader)
    return [leader, *others] if first else [*others, leader]


@pytest.mark.slow
@pytest.mark.parametrize(
    "release, first",
    [
        *(pytest.param(one, False, id=f"{one.name}-leader-last") for one in SUPPORTED),
        pytest.param(LAST, True, id=f"{LAST.name}-leader-first", marks=pytest.mark.gate),
    ],
)
def test_node_by_node_under_writers(make_old, release, first):
    upgrade = make_old(release=release, **SMALL)
    cluster = upgrade.cluster
    contents, token = Contents(cluster), cluster.create_key("events")
    nodes = order(upgrade, first)
    with Workload(cluster, hopping=True, caches=False) as work:
        with Publishers(nodes, token, rate=60) as publishers:
            follower = Follower(nodes, token, "load/*", after=0)
            for turn, node in enumerate(nodes):
                pop = WaitingPop(cluster, nodes[turn - 1], token, f"waiting/{turn}")
                upgrade.check_level_is_old()
                upgrade.install(node)
                pop.feed(node, "to the other release, or from it")
                contents.check(node)
                work.wait_progress()
                publishers.wait_progress()
            upgrade.wait_level()
            work.wait_progress()
    publishers.check(follower)
    follower.close()
    for node in nodes:
        contents.check(node)
    work.check_only_crossings(most=12)
    work.check()


@pytest.mark.slow
@pytest.mark.timeout(360)
def test_half_way_any_node_may_die_and_any_may_lead(make_old):
    upgrade = make_old(**SMALL)
    cluster = upgrade.cluster
    contents = Contents(cluster)
    new, old = cluster.nodes[0], cluster.nodes[1]
    upgrade.install(new, kill=True)
    with Workload(cluster, caches=False) as work:
        for leader in (new, old):
            upgrade.lead(leader)
            for node in [*cluster.followers(leader), leader]:
                node.kill()
                work.wait_progress(cluster.followers(node))
                node.start()
                contents.check(node)
                work.wait_progress()
        upgrade.check_level_is_old()
        for node in cluster.nodes[1:]:
            upgrade.install(node, kill=True)
        upgrade.wait_level()
        work.wait_progress()
        contents.check(old)
    work.check()


@pytest.mark.slow
@pytest.mark.timeout(SECONDS * 3 + 180)
@pytest.mark.watchdog
@pytest.mark.parametrize("release", SUPPORTED)
def test_to_and_fro_among_faults(make_old, release):
    """Any node changes its release at any time, as long as one is left at the old one."""
    ended, seed = time.monotonic() + SECONDS, seeds.draw()
    while True:
        upgrade, chance = make_old(release=release, **SMALL), random.Random(seed)
        cluster, nemesis = upgrade.cluster, Nemesis(upgrade.cluster, seed, clocks=False)
        cluster.allow("event=rebuild_ordered", "event=node_removed")
        contents = Contents(cluster)
        with Workload(cluster, caches=False) as work:
            for _ in range(4):
                node = chance.choice(cluster.nodes)
                others_are_new = all(upgrade.is_new(one) for one in cluster.followers(node))
                back = upgrade.is_new(node) or others_are_new
                nemesis.tell(f"{node.id} gets the {'old' if back else 'new'} release")
                insid = release.insid if back else binaries.INSID
                upgrade.install(node, insid, chance.random() < 0.5)
                nemesis.together()
                work.wait_progress(each=2)
            upgrade.check_level_is_old()
            for node in chance.sample(cluster.nodes, 3):
                upgrade.install(node, kill=chance.random() < 0.5)
            upgrade.wait_level()
            work.wait_progress()
        work.check()
        contents.check(chance.choice(cluster.nodes))
        if time.monotonic() >= ended:
            break
        seed += 1


@pytest.mark.parametrize("old_leads", [True, False], ids=["old-to-new", "new-to-old"])
def test_a_snapshot_goes_from_one_release_to_the_other(make_old, old_leads):
    upgrade = make_old(**SMALL, cache={"maxBytes": "1MiB"})
    cluster = upgrade.cluster
    contents = Contents(cluster)
    old, new = cluster.nodes[:2]
    upgrade.install(new)
    leader, follower = (old, new) if old_leads else (new, old)
    upgrade.lead(leader)
    client = leader.client(contents.token)
    expect(client.push("queue", "x" * 2**20), 507)  # the queue stays as it was
    client.close()
    assert follower.stop() == 0
    outrun(cluster, follower, contents.token)
    position = follower.log.size()
    follower.start()
    follower.log.wait_for("snapshot_installed", position)
    contents.check(follower)
    cluster.wait_equal()
    upgrade.finish()
    contents.check(follower)
    cluster.wait_equal()


def test_machines_of_both_releases_found_one_cluster(make_old):
    """The new node is the first member. Alone it knows the new level, which would keep the others out."""
    upgrade = make_old(new=1)
    upgrade.check_level_is_old()
    upgrade.finish()

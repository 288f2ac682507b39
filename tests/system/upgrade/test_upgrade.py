"""Node by node to another release, under load: nothing that was acknowledged is lost, all nodes come
to the same state, and a lower level rises once, after the last node."""

import os
import random
import signal
import time

import pytest
from sagas import Sagas
from upgrading import (
    EARLIER,
    LAST,
    LEVEL,
    OLD,
    RECENT,
    TOO_OLD,
    Contents,
    WaitingPop,
    back_up,
    cut_log,
    outrun,
    write_until,
)

from harness import binaries, maps, seeds
from harness.client import expect
from harness.nemesis import Nemesis, wipe
from harness.publisher import Publishers
from harness.subscriber import Follower
from harness.restoring import index_shift
from harness.wait import until
from harness.workload import Workload

SECONDS = float(os.environ.get("INSI_TEST_UPGRADE_SECONDS", "15"))  # of faults at random
SMALL = {"raft": {"snapshotLogSize": "64KiB"}}  # so that snapshots are made all the time


def order(upgrade, first):
    """All nodes, the leader first or last."""
    leader = upgrade.cluster.wait_leader()
    others = upgrade.cluster.followers(leader)
    return [leader, *others] if first else [*others, leader]


def outgrow_log(node, token):
    """Writes until the node has deleted the first file of its log."""
    first = os.path.join(node.data, "log", f"{1:016x}.log")
    write_until(lambda: not os.path.exists(first), node, token, "x" * 20000)


@pytest.mark.slow
@pytest.mark.parametrize(
    "release, first",
    [
        pytest.param(EARLIER[0], False, id="leader-last"),
        pytest.param(EARLIER[0], True, id="leader-first"),
        *(pytest.param(one, True, id=one.name, marks=pytest.mark.gate) for one in RECENT),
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
                if release.level == 0:  # it reports neither its release nor its size
                    upgrade.wait_shown(node)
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
        client = new.client(contents.token)
        expect(client.append("later", "a"), 503, "UPGRADE_PENDING")
        expect(client.post("/bump", {"key": "once", "value": 1}, "key"), 503, "UPGRADE_PENDING")
        expect(client.get("once"), 404)
        items = expect(client.queue_length("queue"), 200).json["length"]
        for answer in (
            client.pop("queue", lease=5),
            client.pop("queue", wait=5, count=2),
            client.push("queue", "late", delay=1),
            client.queue_new("queue", lease=5),
            client.ack("queue", "1-1-1"),
            client.cache_bump("later", 1),
            client.acquire("later"),
            client.acquire("later", wait=5),
            client.release("later", 1),
            client.atomic_add("later", 1, exact=True),
        ):
            expect(answer, 503, "UPGRADE_PENDING")
        assert expect(client.queue_length("queue"), 200).json["length"] == items
        for node in cluster.nodes[1:]:
            upgrade.install(node, kill=True)
        upgrade.wait_level()
        work.wait_progress()
        assert expect(client.append("later", "b"), 200).json["length"] == 1
        for _ in range(2):
            answer = expect(client.post("/bump", {"key": "once", "value": 1}, "key"), 200)
            assert answer.json["value"] == "1"
        job = expect(client.pop("queue", lease=5), 200).json
        assert job["value"] == f"item {contents.popped}"
        expect(client.nack("queue", job["id"]), 200)
        contents.check(old)
        client.close()
    work.check()


@pytest.mark.slow
@pytest.mark.timeout(SECONDS * 3 + 180)
@pytest.mark.watchdog
def test_to_and_fro_among_faults(make_old):
    """Any node changes its release at any time, as long as one is left at the old one."""
    ended, seed = time.monotonic() + SECONDS, seeds.draw()
    while True:
        upgrade, chance = make_old(**SMALL), random.Random(seed)
        cluster, nemesis = upgrade.cluster, Nemesis(upgrade.cluster, seed, clocks=False)
        cluster.allow("event=rebuild_ordered", "event=node_removed")
        contents = Contents(cluster)
        with Workload(cluster, caches=False) as work:
            for _ in range(4):
                node = chance.choice(cluster.nodes)
                others_are_new = all(upgrade.is_new(one) for one in cluster.followers(node))
                back = upgrade.is_new(node) or others_are_new
                nemesis.tell(f"{node.id} gets the {'old' if back else 'new'} release")
                upgrade.install(node, OLD if back else binaries.INSID, chance.random() < 0.5)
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
    if follower is old:
        # 0.1.0 aborts if a snapshot of its own is due while it has applied more than it knows to be
        # committed. With the default snapshotLogSize, none is due.
        cluster.rewrite(raft={})
    position = follower.log.size()
    follower.start()
    follower.log.wait_for("snapshot_installed", position)
    contents.check(follower)
    cluster.wait_equal()
    for node in cluster.nodes:
        if not upgrade.is_new(node):
            upgrade.install(node)
    upgrade.wait_level()
    contents.check(follower)
    cluster.wait_equal()


def test_the_map_passes_between_the_releases_and_is_rebuilt_after_a_crash(make_old):
    """The old release knows storage's map only in the data folder."""
    upgrade = make_old()
    contents, node = Contents(upgrade.cluster), upgrade.cluster.nodes[1]
    for release in ((), (OLD,), ()):
        position = node.log.size()
        upgrade.install(node, *release)
        opened = node.log.wait_for("map_opened", position, process="storage")
        assert opened.fields["applied_index"] != "0"
        assert os.path.exists(f"{node.data}/values") == bool(release)
    upgrade.install(node, OLD, kill=True)
    contents.check(node)
    upgrade.cluster.wait_equal()


@pytest.mark.parametrize("release", [EARLIER[0], *RECENT])
def test_saved_maps_hide_no_write_of_a_release_that_does_not_keep_them(make_old, release):
    """0.5.0 removes the saved maps of cacheq and events. Older releases let them fall behind."""
    upgrade = make_old(release=release)
    contents, node = Contents(upgrade.cluster), upgrade.cluster.nodes[1]
    client = node.client(upgrade.cluster.create_key("pusher"))
    expect(client.queue_new("q"), 200)
    for count, insid in enumerate([binaries.INSID, release.insid, binaries.INSID], 1):
        client.close()
        upgrade.install(node, insid)
        assert expect(client.push("q", "job"), 200).json["new_length"] == count
        contents.check(node)
        upgrade.cluster.wait_equal()
    client.close()
    node.log.wait_for("map_copied", process="cacheq")


def test_a_node_is_set_back_while_its_values_are_copied(make_old, tmp_path):
    """The copy has kept old records in a database of the map that the old release does not know."""
    upgrade = make_old(raft={"snapshotLogSize": "4MiB"})
    cluster = upgrade.cluster
    contents, node = Contents(cluster), cluster.nodes[1]
    held = tmp_path / "held"
    environment = {"INSI_TEST_FAIL": f"copy_half:hold:{held}"}
    upgrade.install(node)
    node.log.wait_for("scrub_done")  # its snapshot must not be the one that is held
    upgrade.install(node, environment=environment)
    cluster.wait_equal()  # a node is ready before its events worker is
    for worker in ("cacheq", "events"):  # the copy of the values shall be the first
        node.signal_worker(worker, signal.SIGSTOP)
    write_until(held.exists, node, contents.token)
    client, last = node.client(contents.token), "value/ключ"
    expect(client.set(last, contents.values[last]), 200)
    client.close()
    assert maps.entries(node, "before") > 0
    for worker in ("cacheq", "events"):
        node.signal_worker(worker, signal.SIGCONT)
    upgrade.install(node, OLD)  # only a stop keeps the map
    contents.check(node)
    cut_log(node, contents.token, contents.events[-1])  # with snapshots of this map
    assert maps.entries(node, "before") > 0
    upgrade.install(node)
    until(lambda: maps.entries(node, "before") == 0, "the new release has removed the records")
    contents.check(node)
    cluster.wait_equal()


@pytest.mark.parametrize(
    "end, lost",
    [
        ("killed", {"storage", "cacheq", "events"}),
        ("stopped", {"cacheq", "events"}),  # their maps are on tmpfs
        ("without-power", {"storage", "cacheq", "events"}),
    ],
)
def test_a_node_alone_opens_its_data(make_old, end, lost):
    """Workers whose maps are lost load the snapshot and the log after it."""
    upgrade = make_old(1, **SMALL)
    contents, node = Contents(upgrade.cluster), upgrade.nodes[0]
    outgrow_log(node, contents.token)
    position, boot = node.log.size(), {}
    if end == "without-power":
        boot = {"INSI_TEST_BOOT_ID": "00000000-0000-4000-8000-000000000001"}
    upgrade.install(node, kill=end != "stopped", environment=boot)

    def loaded():
        return {line.fields["process"] for line in node.log.so_far("snapshot_loaded", position)}

    until(lambda: loaded() >= lost, "the lost maps are loaded")  # events may come after the node is ready
    assert loaded() == lost
    contents.check(node)
    upgrade.wait_level()
    node.kill()
    node.start()
    contents.check(node)


# ---- back again


@pytest.mark.skipif(LAST.level < LEVEL, reason="an upgrade from the last release raises the level")
def test_all_nodes_go_back_to_a_release_of_the_same_level(make_old):
    """The last release opens the log, the snapshots and the maps of a cluster that never ran it.
    Then the nodes are upgraded. Jobs continue their steps after each change."""
    upgrade = make_old(new=3, release=LAST, **SMALL)
    cluster = upgrade.cluster
    contents, sagas = Contents(cluster), Sagas(cluster)
    sagas.advance(cluster.nodes[0])
    for node in cluster.nodes:
        cut_log(node, contents.token, sagas.index)
    with Workload(cluster, caches=False) as work:
        for insid in LAST.insid, binaries.INSID:
            for node, kill in zip(cluster.nodes, (False, True, False)):
                upgrade.install(node, insid, kill)
                contents.check(node)
                upgrade.lead(node)
                sagas.advance(node)
                work.wait_progress()
    work.check()
    sagas.finish(cluster.nodes[0])
    upgrade.check_level_is_old()
    cluster.wait_equal()


def test_an_upgraded_node_does_not_start_with_the_old_release(make_old):
    upgrade = make_old(**SMALL)
    cluster = upgrade.cluster
    contents, node = Contents(cluster), cluster.nodes[1]
    for one in cluster.nodes:
        upgrade.install(one)
    upgrade.wait_level()
    cluster.allow(*TOO_OLD)
    for turn in range(2):  # with the raise in its log, and in its snapshots alone
        upgrade.install(node, OLD, wait=False)
        assert node.wait_exit() != 0
        upgrade.install(node)
        contents.check(node)
        if turn == 0:
            raised = int(node.log.wait_for("cluster_level").fields["since_index"])
            cut_log(node, contents.token, raised)
    cluster.wait_equal()


def test_an_old_release_with_an_empty_disk_is_kept_out(make_old):
    """It is the default leader, and would found a second cluster if nobody told it of this one."""
    upgrade = make_old(limits={"requestTimeout": "5s"})  # a read waits for it
    cluster = upgrade.cluster
    contents, node = Contents(cluster), cluster.nodes[0]
    for one in cluster.nodes:
        upgrade.install(one)
    upgrade.wait_level()
    assert node.stop() == 0
    wipe(node)
    position = node.log.size()
    node.insid = OLD
    node.start(wait=False)
    others = cluster.followers(node)
    leader = cluster.wait_leader(others, other_than=node)
    refused = until(lambda: leader.log.find("peer_refused"), "the leader names it", pause=0.05)[-1]
    assert refused.fields["fault"] == "old" and refused.fields["peer"] == node.id
    with Workload(cluster, others, caches=False) as work:
        until(lambda: node.log.find("cluster_found", position), "it hears of the cluster")
        work.wait_progress()
        client = node.client(contents.token)
        expect(client.get("set"), 503, "NO_LEADER")
        client.close()
    assert node.log.lacks("cluster_founded", position)
    upgrade.install(node)
    cluster.wait_voters()
    contents.check(node)
    work.check()


def test_machines_of_both_releases_found_one_cluster(make_old):
    """The new node is the first member. Alone it knows the new level, which would keep the others out."""
    upgrade = make_old(new=1)
    upgrade.check_level_is_old()
    for node in upgrade.nodes[1:]:
        upgrade.install(node)
    upgrade.wait_level()


def test_a_backup_of_the_old_level_is_restored(make_old, tmp_path):
    """One node has the new release already, and makes it. Only new nodes join the new cluster."""
    upgrade = make_old(new=1)
    contents = Contents(upgrade.cluster)
    first, *others = upgrade.nodes
    upgrade.check_level_is_old()
    backup = tmp_path / "backup"
    backup.write_bytes(back_up(first))
    for node in upgrade.nodes:
        node.kill()
    upgrade.cluster.allow("event=rebuild_ordered")
    for node in upgrade.nodes:
        wipe(node)
    first.start(options=["--restore", str(backup)])
    contents.check(first, shift=index_shift(first))
    for node in others:
        upgrade.install(node, wait=False)
    upgrade.cluster.wait_voters()
    upgrade.cluster.wait_equal()
    contents.check(others[0], shift=index_shift(first))

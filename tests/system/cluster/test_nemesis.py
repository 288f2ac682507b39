"""Faults of all kinds at random, several at once, again and again (harness/nemesis.py).

`make nemesis MINUTES=30` goes on for that long; INSI_TEST_SEED chooses the same faults once
more, though not the same moments.

Half of the time uses network namespaces, and half uses proxies. The seed also chooses between
reads by lease and by read index, and a snapshot every 16 KiB, 256 KiB or 64 MiB of log. The
judges check the history every 15 seconds."""

import os
import random
import time

import pytest

from harness import disk, seeds
from harness.bank import Bank
from harness.cache_load import CacheLoad
from harness.client import expect
from harness.damage import CLEAN
from harness.group_load import GroupLoad
from harness.job_load import JobLoad
from harness.nemesis import Nemesis
from harness.network import Unavailable
from harness.revocations import Revocations
from harness.wait import until
from harness.workload import Workload

SECONDS = float(os.environ.get("INSI_TEST_NEMESIS_SECONDS", "20"))
ROUND = 15.0  # seconds; then the history is judged and another begun
BRIEF = 10.0  # seconds of the case that is not long: a single round
DISK_MIB = 1024
ALLOWED = ["event=rebuild_ordered", "event=node_removed"]
ALLOWED += ["event=(apply_held|map_has_no_room|map_mark_failed)"]  # of a disk that others fill
ALLOWED += ["event=log_waits_for_room"]


def settings(chance):
    """Snapshots all the time, now and then or never; reads by lease or by asking."""
    chosen = {
        "snapshotLogSize": chance.choice(["16KiB", "256KiB", "64MiB"]),
        "reads": chance.choice(["readindex", "readindex", "unsafe-lease"]),
    }
    print(chosen)
    return chosen


def small_tmpfs(cluster, chance, request):
    """The cache fills the smallest of them within seconds. Only the largest has space for
    storage's map."""
    sizes = [chance.choice([40, 64, 200]) for _ in cluster.nodes]
    sizes[chance.randrange(len(sizes))] = 640
    print(f"tmpfs: {sizes} MiB")
    made = disk.small_tmpfs(cluster, sizes)
    for one in made:
        request.addfinalizer(one.close)
    for node in cluster.nodes:
        request.addfinalizer(node.clean_up)
        node.environment["INSI_TEST_RETURN_MS"] = "2000"  # maps also return during faults
    return made


def wait_for_room(client):
    """The last fault may have been a full disk. Nodes notice a moment later that it has room."""
    until(lambda: client.set("room", "1").status == 200, "writes are accepted again")
    client.close()


def run_round(cluster, nemesis, end):
    token = cluster.create_key("cache")
    groups = GroupLoad(cluster, steady=nemesis.chance.random() < 0.5)
    work = Workload(cluster, merges=True)
    with work, Bank(cluster) as bank, Revocations(cluster) as keys:
        jobs = JobLoad(cluster, merges=True)
        with jobs, groups, CacheLoad(cluster.nodes, token, 3) as cache:
            nemesis.full_tmpfs_everywhere(work, bank, jobs, groups, cache, keys)
            nemesis.step(work, bank, jobs, groups, cache, keys)  # even if that has used up the time
            while time.monotonic() < end:
                nemesis.step(work, bank, jobs, groups, cache, keys)
    wait_for_room(cluster.nodes[0].client(token))
    keys.check()
    bank.check()
    jobs.check()
    groups.check()
    work.check()
    root = cluster.nodes[0].root()
    expect(root.delete_key(token), 200)  # the next bank needs room for its queue
    expect(root.delete_key(groups.token), 200)
    root.close()


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.slow
@pytest.mark.parametrize(
    "place, seconds",
    [
        pytest.param("network", SECONDS, id="network"),
        pytest.param("proxies", SECONDS, id="proxies"),
        pytest.param("proxies", BRIEF, id="brief", marks=pytest.mark.timeout(600)),
    ],
)
@pytest.mark.watchdog
def test_whatever_happens_nothing_is_lost_and_all_go_on(make_cluster, place, seconds, request):
    seed = seeds.draw()
    try:
        cluster = make_cluster(3, raft=settings(random.Random(seed)), **{place: True})
    except Unavailable as reason:
        pytest.skip(f"needs a network of its own (root): {reason}")
    cluster.allow(*ALLOWED)
    tmpfs = small_tmpfs(cluster, random.Random(seed), request)
    try:
        disks = disk.small_disks(tmpfs, cluster.nodes, DISK_MIB)
    except disk.Unavailable as reason:
        pytest.skip(f"needs loop devices: {reason}")
    nemesis = Nemesis(cluster, seed, tmpfs, disks)
    cluster.start()
    cluster.wait_leader()
    ended = time.monotonic() + seconds
    while time.monotonic() < ended:
        run_round(cluster, nemesis, min(time.monotonic() + ROUND, ended))
    assert [node.scrub().stdout for node in cluster.nodes] == 3 * [CLEAN]

"""One node's disk becomes full: nothing is lost, nobody stops, and it goes on when there is
room."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import network
from harness.client import expect
from harness.disk import Disk, Unavailable
from harness.leading import lead
from harness.settings import PATIENT
from harness.wait import until
from harness.workload import Workload

DISK_MIB = 256
NEARLY_FULL_MIB = 56  # free: below the first floor, above the second
FULL = 3.0  # seconds


@pytest.fixture
def small(make_cluster, request):
    """(cluster, disk of node1): three nodes, started, of which node1 has a small disk."""
    try:
        cluster = make_cluster(3, limits=PATIENT, **getattr(request, "param", {}))
        node = cluster.nodes[1]
        disk = Disk(node.data)
        request.addfinalizer(disk.close)
        disk.tmpfs(DISK_MIB)
    except (Unavailable, network.Unavailable) as reason:
        pytest.skip(f"needs namespaces of its own (root): {reason}")
    node.prefix = [*disk.enter, *node.prefix]
    request.addfinalizer(node.clean_up)
    cluster.start()
    cluster.wait_leader()
    cluster.wait_voters()
    return cluster, disk


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_full_disk_refuses_writes_at_most_and_takes_them_again(small, role):
    cluster, disk = small
    full, other = cluster.nodes[1], cluster.nodes[2]
    client = other.root()
    target = full if role == "leader" else other
    if cluster.wait_leader() is not target:
        lead(target, asked=other)
    pids = [process.pid for process in full.all_processes()]
    with Workload(cluster) as work:
        begun = time.monotonic()
        disk.fill(NEARLY_FULL_MIB)
        time.sleep(FULL)  # the pause is part of the scenario
        assert client.get("k").status == 404, "reads go on"
        disk.empty()
        until(lambda: client.set("k", "v").status == 200, "writes go on", pause=0.05)
        work.wait_progress()
    bad = [one for one in work.ended(begun) if one.outcome != "ok" and one.error != "STORAGE_FULL"]
    assert not bad, [one.text() for one in bad[:5]]
    assert [process.pid for process in full.all_processes()] == pids
    client.close()
    work.check()


def test_a_full_disk_of_a_node_that_is_gone_refuses_nothing(small):
    cluster, disk = small
    full, other = cluster.nodes[1], cluster.nodes[2]
    client = other.root()
    if cluster.wait_leader() is full:
        lead(other)
    disk.fill(NEARLY_FULL_MIB)
    until(lambda: client.set("k", "1").status == 507, "writes are refused", pause=0.05)
    full.kill()
    until(lambda: client.set("k", "2").status == 200, "the others go on without it", pause=0.05)
    disk.empty()
    full.start()
    client.close()
    cluster.wait_equal()


@pytest.mark.parametrize("small", [{"network": True}], indirect=True)
def test_a_disk_is_freed_while_its_node_has_lost_the_leader(small):
    cluster, disk = small
    leader, full = cluster.nodes[:2]
    client = leader.root()
    if cluster.wait_leader() is not leader:
        lead(leader)
    disk.fill(NEARLY_FULL_MIB)
    until(lambda: client.set("k", "1").status == 507, "writes are refused", pause=0.05)
    since = full.log.size()
    cluster.network.cut(0, 1)
    full.log.wait_for("role_changed", since)
    disk.empty()
    cluster.network.heal()
    full.log.wait_for("writes_taken_again", since)
    full.wait_ready()  # a follower that does not answer limits nobody
    until(lambda: client.set("k", "2").status == 200, "writes are accepted", pause=0.05)
    client.close()


def test_promises_are_kept_and_room_is_freed_beside_a_full_disk(small):
    """Pops go on waiting at every node, and what deletes is taken from any client."""
    cluster, disk = small
    clients = [node.root() for node in cluster.nodes]
    for name in ("quiet", "fed"):
        expect(clients[0].queue_new(name), 200)
    expect(clients[0].push("fed", "1"), 200)
    expect(clients[0].set("old", "1"), 200)
    expect(clients[0].cache_set("old", "1"), 200)
    expect(clients[0].atomic_add("old", 1), 200)
    waiting = [node.root() for node in cluster.nodes]

    def wait_in_vain(client):
        begun = time.monotonic()
        expect(client.pop("quiet", wait=6, lease=0), 404, "QUEUE_EMPTY")
        assert time.monotonic() - begun > 5.9, "it did not wait on"

    with ThreadPoolExecutor(len(waiting)) as pool:
        pops = [pool.submit(wait_in_vain, client) for client in waiting]
        disk.fill(NEARLY_FULL_MIB)
        until(lambda: clients[0].set("new", "1").status == 507, "growth is refused", pause=0.05)
        for client in clients:
            expect(client.push("fed", "2"), 507, "STORAGE_FULL")
            expect(client.delete("old"), 200)
            expect(client.cache_delete("old"), 200)
            expect(client.post("/atomic/delete", {"key": "old"}), 200)
        assert expect(clients[1].pop("fed"), 200).json["value"] == "1"
        expect(clients[2].queue_delete("fed"), 200)
        for pop in pops:
            pop.result()
    for client in clients + waiting:
        client.close()

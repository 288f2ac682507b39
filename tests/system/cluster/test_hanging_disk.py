"""A node whose disk hangs still answers heartbeats. No change of the cluster may rely on it."""

import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import damage, disk, metrics, nemesis, volume, wal
from harness.client import expect
from harness.cluster import Cluster
from harness.copies import image
from harness.node import Node
from harness.wait import until
from harness.workload import Workload

NO_MAJORITY = "the voters that answer are no majority"


@pytest.fixture
def start(make_cluster: Callable[..., Cluster]) -> Callable[..., tuple]:
    """start(count): the cluster, its leader, and the others. Nobody writes, not even the leader."""

    def start(count: int, timeout: str = "12s") -> tuple:
        cluster = make_cluster(count, raft={"electionTimeout": "2s"})
        for node in cluster.nodes:
            volume.prepare_hang(node)
        leader = cluster.start().wait_leader()
        leader.log.wait_all("member_recorded", at_least=count)
        cluster.wait_equal()
        cluster.set_request_timeout(timeout, leader)
        return cluster, leader, *cluster.followers(leader)

    return start


def write(node: Node) -> None:
    with closing(node.root()) as root:
        until(lambda: root.set("key", "value").status == 200, f"{node.id} takes a write", 30)


@pytest.mark.parametrize("is_idle", [pytest.param(True, marks=pytest.mark.gate), False])
def test_no_healthy_voter_is_removed_beside_it(start: Callable, is_idle: bool) -> None:
    three, leader, healthy, sick = start(3, "1200ms")
    three.allow("event=node_removed")
    with volume.hanging(sick), closing(leader.root()) as root:
        if not is_idle:
            write(leader)
        assert NO_MAJORITY in expect(root.remove(healthy.id), 409, "CONFLICT").json["message"]
        write(leader)
        expect(root.remove(sick.id), 200)
        write(leader)
    three.wait_voters([leader.id, healthy.id], leader)


def test_insic_shows_the_refusal_however_long_requests_may_wait(start: Callable, insic) -> None:
    three, leader, healthy, sick = start(3, "1m")
    with volume.hanging(sick):
        run = insic("--config", three.config_path, "--root", "remove", healthy.id)
        assert run.status == 1 and NO_MAJORITY in run.error
        run = insic("--config", three.config_path, "ready")
        assert run.status == 1 and f"{sick.id}  not ready" in run.text
        write(leader)


@pytest.mark.gate
def test_it_is_not_ready_while_a_write_hangs(start: Callable, insic) -> None:
    """With two such followers nothing is committed, so their reads succeed."""
    three, leader, *sick = start(3, "1200ms")
    for node in sick:
        three.set_request_timeout("1200ms", node)

    def named() -> set[str]:
        lines = insic("--config", three.config_path, "ready").text.splitlines()
        return {line.split()[0] for line in lines if "disk does not finish a write" in line}

    with volume.hanging(sick[0]), closing(leader.root()) as root:
        assert sick[0].is_ready()
        write(leader)
        until(lambda: named() == {sick[0].id}, "the follower that is behind names its disk")
        with volume.hanging(sick[1]):
            expect(root.set("key", "other"), 503)
            until(lambda: named() == {node.id for node in sick}, "both name their disks")
            shown = metrics.read(root)
            assert shown.get("raft_last_index") > shown.get("raft_commit_index")
    for node in sick:
        node.wait_ready()


def test_a_leader_does_not_rely_on_its_own_disk(start: Callable) -> None:
    three, leader, *others = start(3, "3s")
    with volume.hanging(leader), closing(leader.root()) as root:
        assert root.remove(others[0].id).status in (409, 503)
        write(three.wait_leader(others, other_than=leader))
    three.wait_voters()


def test_one_of_two_can_be_removed_although_nothing_is_committed(start: Callable) -> None:
    two, leader, sick = start(2)
    two.allow("event=node_removed")
    with volume.hanging(sick), closing(leader.root()) as root:
        expect(root.remove(sick.id), 200)
        write(leader)


def test_a_removal_beside_a_slow_disk_succeeds(start: Callable) -> None:
    three, leader, retired, slow = start(3)
    three.allow("event=node_removed")
    assert slow.stop() == 0
    slow.start(environment=disk.slow_syncs(1000), wait=False)
    with Workload(three, [leader]) as work, closing(leader.root()) as root:
        until(lambda: root.remove(retired.id).status == 200, "the removal", 60, pause=0.5)
        work.wait_progress(each=1)
    assert slow.stop() == 0


def test_a_removal_waits_for_a_disk_longer_than_a_write_does(start: Callable) -> None:
    """Each attempt needs a new proof, so a shorter wait would refuse them all."""
    three, leader, retired, slow = start(3, "5s")
    three.allow("event=node_removed")
    with closing(leader.root()) as root, ThreadPoolExecutor() as pool:
        with volume.hanging(slow):
            removal = pool.submit(root.remove, retired.id)
            time.sleep(6)  # a sync of 3 s that waits behind another
        expect(removal.result(), 200)


def test_a_transfer_to_it_holds_up_no_write(start: Callable) -> None:
    three, leader, _, sick = start(3, "3s")
    term = three.term(leader)
    with volume.hanging(sick), closing(leader.root()) as root:
        write(leader)
        assert "is behind" in expect(root.transfer(sick.id), 409, "CONFLICT").json["message"]
    assert three.term(leader) == term


def test_a_new_node_does_not_replace_a_member_that_is_needed(start: Callable) -> None:
    """The old machine can still come back."""
    three, leader, moved, sick = start(3)
    old_disk = three.scratch.file("old-disk")

    def has_proof() -> bool:
        return any(member["lag"] > 0 for member in three.status(leader)["members"])

    with volume.hanging(sick), three.excusing(moved):
        assert moved.stop() == 0
        image(moved, old_disk)
        nemesis.wipe(moved)
        moved.start(wait=False)
        until(has_proof, "the leader answers the new node", 30)
        assert moved.stop() == 0
        nemesis.wipe(moved)
        shutil.copytree(old_disk, moved.data, dirs_exist_ok=True)
        moved.start(wait=False)
        write(leader)
    assert leader.log.lacks("member_replaced")


@pytest.mark.parametrize("recovers", ["the file", "the disk"])
def test_a_damaged_member_keeps_its_place_while_it_is_needed(
    start: Callable, recovers: str
) -> None:
    three, leader, damaged, sick = start(3)
    three.allow(damage.LATE_REBUILD)
    assert damaged.stop() == 0
    segment = wal.segments(damaged)[0]
    offset = segment.batches()[0].payload
    segment.flip_bit(offset)
    with three.excusing(damaged):
        with volume.hanging(sick):
            damaged.start(wait=False)
            assert "check their disks" in damaged.log.wait_for("rejoin_waits", timeout=60).text
            if recovers == "the file":
                assert damaged.stop() == 0
                segment.flip_bit(offset)
                damaged.start(wait=False)
                write(leader)
        damaged.wait_ready(60)
    three.wait_voters()
    leader.log.expect_if(recovers == "the disk", "member_replaced")

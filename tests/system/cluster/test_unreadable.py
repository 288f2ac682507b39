"""A file that cannot be read is not damaged, unless an error of the device lasts."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from harness import damage, maps, volume, wal
from harness.client import expect
from harness.cluster import Cluster
from harness.leading import lead
from harness.node import Node
from harness.restoring import back_up
from harness.wait import until

UNREADABLE = "event=(log_refused|log_not_readable|snapshot_not_readable|snapshot_load_failed)"
long = pytest.mark.long


def fill(node: Node) -> None:
    """More than one segment."""
    with closing(node.root()) as root:
        expect(root.set("account", "balance=100"), 200)
        for _ in range(12):
            expect(root.set("filler", "x" * 900_000), 200)


def cut_log(*nodes: Node) -> None:
    fill(nodes[0])
    for number in range(2):
        with closing(nodes[0].root()) as root:
            expect(root.set("other", str(number)), 200)
        for node in nodes:
            back_up(node)
    for node in nodes:
        until(lambda node=node: not Path(node.data, "log", f"{1:016x}.log").exists(), "the cut")


def check_account(node: Node) -> None:
    with closing(node.root()) as root:
        assert expect(root.get("account"), 200).data == "balance=100"


def restart_prepared(*nodes: Node) -> None:
    for node in nodes:
        assert node.stop() == 0
        volume.prepare(node)
        node.start()


@pytest.fixture
def single(cluster: Cluster, node: Node) -> Node:
    cluster.allow(UNREADABLE)
    restart_prepared(node)
    return node


# ---- the scrub


@pytest.mark.varied
@pytest.mark.parametrize("files", ["log/*.log", "snapshots/*/manifest", "snapshots/*/*.mdb"])
def test_a_scrub_fails_if_it_may_not_read(cluster: Cluster, single: Node, files: str) -> None:
    cluster.allow("event=scrub_failed")
    back_up(single)
    with volume.denied(single, files):
        assert single.scrub().returncode == 1
    assert single.scrub().stdout == damage.CLEAN


def test_a_scrub_fails_while_the_whole_volume_is_down(cluster: Cluster, single: Node) -> None:
    cluster.allow("event=scrub_failed")
    back_up(single)
    with volume.failing_reads(single, "[ls]*/*"):
        assert single.scrub().returncode == 1
    assert single.scrub().stdout == damage.CLEAN


@pytest.mark.varied
@pytest.mark.parametrize(
    ("files", "event"),
    [("log/*.log", "log_not_readable"), ("snapshots/*/*.mdb", "snapshot_not_readable")],
)
def test_a_scrub_waits_for_an_error_to_pass(single: Node, files: str, event: str) -> None:
    back_up(single)
    with ThreadPoolExecutor() as pool:
        with volume.failing_reads(single, files):
            scrub = pool.submit(single.scrub)
            single.log.wait_for(event)
        assert scrub.result().stdout == damage.CLEAN


@long
def test_the_page_cache_does_not_hide_a_bad_sector(cluster: Cluster, single: Node) -> None:
    cluster.allow("event=log_check_failed")
    (segment,) = wal.segments(single)
    with volume.failing_reads(single, f"log/{Path(segment.path).name}", is_cached=True):
        assert single.scrub().stdout == damage.REPAIRED


# ---- a start


@long
def test_a_start_rewrites_a_segment_that_only_the_cache_has(cluster: Cluster, single: Node) -> None:
    cluster.allow("event=log_check_failed")
    fill(single)
    assert single.stop() == 0
    path = Path(wal.segments(single)[-1].path)
    inode = path.stat().st_ino
    with volume.failing_reads(single, "log/*.log", is_cached=True):
        check_account(single.start())
    assert path.stat().st_ino != inode


def test_a_saved_map_survives_an_error_that_passes(single: Node) -> None:
    fill(single)
    assert single.stop() == 0
    with volume.failing_reads(single, "values/values.mdb"):
        single.start(wait=False).log.wait_for("map_not_readable")
    single.wait_ready()
    assert single.log.lacks("map_discarded")


@long
@pytest.mark.parametrize("name", [f"{1:016x}.log", "floor"])
def test_a_lasting_error_is_cut_if_a_snapshot_covers_it(single: Node, name: str) -> None:
    fill(single)
    back_up(single)
    assert single.stop() == 0
    with volume.failing_reads(single, f"log/{name}"):
        single.start(wait=False).log.wait_for("log_damage_cut", timeout=60)
    single.wait_ready()
    check_account(single)


@long
def test_a_lasting_error_in_newer_entries_leads_to_a_rejoin(three: Cluster) -> None:
    node = three.nodes[0]
    fill(node)
    assert node.stop() == 0
    volume.prepare(node)
    with three.excusing(node):
        with volume.failing_reads(node, "log/*.log"):
            node.start(wait=False).log.wait_for("log_set_aside", timeout=90)
        node.wait_ready(60)
    check_account(node)


@long
def test_snapshots_come_back_after_a_long_outage_on_all_nodes(three: Cluster) -> None:
    three.allow(UNREADABLE, "event=(snapshot_damaged|snapshot_missing)")
    cut_log(*three.nodes)
    with ExitStack() as faults:
        for node in three.nodes:
            assert node.stop() == 0
            volume.prepare(node)
        for node in three.nodes:
            faults.enter_context(volume.failing_reads(node, "snapshots/*"))
            node.start(wait=False)
        for node in three.nodes:
            node.log.wait_for("snapshots_missing", timeout=90)
    for node in three.nodes:
        node.wait_ready(60)
        check_account(node)


@long
def test_a_worker_loads_its_snapshot_when_the_error_has_passed(single: Node) -> None:
    cut_log(single)
    assert single.stop() == 0
    maps.remove_saved(single)
    with volume.failing_reads(single, "snapshots/*/storage.mdb"):
        single.start(wait=False).log.wait_for("snapshot_not_readable")
    single.wait_ready()
    check_account(single)


# ---- a running leader


@pytest.mark.varied
@pytest.mark.parametrize("fault", ["failing", "flipped", "denied", "deleted"])
def test_a_leader_sends_a_snapshot_for_entries_that_it_cannot_read(
    three: Cluster, fault: str
) -> None:
    three.allow(UNREADABLE, "event=(log_check_failed|scrub_failed|rebuild_ordered)")
    leader, _, replaced = three.nodes
    fill(leader)
    restart_prepared(leader)  # it now has no entries in memory, and the first segment is closed
    lead(leader)
    assert replaced.stop() == 0
    shutil.rmtree(replaced.data)
    first, position = wal.segments(leader)[0], leader.log.size()
    name = f"log/{Path(first.path).name}"
    with ExitStack() as faults:
        if fault == "deleted":
            Path(first.path).unlink()
        elif fault == "flipped":
            first.flip_bit(first.batches()[1].payload)
        else:
            faults.enter_context(
                (volume.denied if fault == "denied" else volume.failing_reads)(leader, name)
            )
        check_account(replaced.start())
    leader.log.wait_for("log_not_readable", position)
    assert leader.log.lacks("role_changed", position)
    assert leader.scrub().returncode == 0
    leader.log.expect_if(fault in ("deleted", "flipped"), "log_check_failed")

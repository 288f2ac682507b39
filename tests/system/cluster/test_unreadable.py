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
from harness.restoring import back_up, restore, run_insid
from harness.wait import until

pytestmark = pytest.mark.repair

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


@pytest.mark.gate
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
    three.allow(damage.LATE_REBUILD)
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


# ---- marks


def test_a_replaced_cluster_stays_out_if_it_cannot_read_its_mark(three: Cluster) -> None:
    three.allow(UNREADABLE, "event=(cluster_replaced|raft_failed|child_gave_up)")
    *old, restored = three.nodes
    backup = back_up(restored)
    assert restored.stop() == 0
    shutil.rmtree(restored.data)
    restore(restored, backup, "--replace-cluster")
    restored.start()
    for node in old:
        until(Path(node.data, "replaced-by").exists, "it has met the new cluster", 30)
    for node in three.nodes:
        assert node.stop() == 0
    for node, fault in zip(old, (volume.denied, volume.failing_reads), strict=True):
        volume.prepare(node)
        position = node.log.size()
        with three.excusing(node), fault(node, "replaced-by"):
            assert node.start(wait=False).wait_exit(30) == 1
        assert node.log.wait_for("log_refused", position).fields["file"].endswith("/replaced-by")
        assert node.log.lacks("log_recovered", position)
        node.start(wait=False).log.wait_for("cluster_replaced", position)


@pytest.mark.varied
@pytest.mark.parametrize("name", ["begin-anew", "anew/whole", "log/sealed", "log/lost"])
def test_a_start_waits_for_a_mark_that_it_cannot_look_up(single: Node, name: str) -> None:
    with closing(single.root()) as root:
        expect(root.set("account", "balance=100"), 200)
    assert single.stop() == 0
    path = Path(single.data, name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(path)
    run = run_insid(single)
    assert run.returncode == 1 and f"file={path} ".encode() in run.stderr
    assert f"cannot read {name}".encode() in run_insid(single, "--diagnose").stdout
    path.unlink()
    check_account(single.start())


def test_files_that_were_set_aside_stop_only_a_node_without_a_log(single: Node) -> None:
    with closing(single.root()) as root:
        expect(root.set("account", "balance=100"), 200)
    assert single.stop() == 0
    log, damaged = Path(single.data, "log"), Path(single.data, "damaged")
    damaged.symlink_to(damaged)
    away = log.rename(log.with_name("away"))
    run = run_insid(single)
    assert run.returncode == 1 and f"file={damaged}/log/next ".encode() in run.stderr
    assert b"cannot read damaged/log/next" in run_insid(single, "--diagnose").stdout
    away.rename(log)
    check_account(single.start())
    single.log.wait_for("mark_not_readable", file=f"{damaged}/log/lost")


def test_other_marks_only_cause_a_warning(single: Node) -> None:
    assert single.stop() == 0
    names = "addresses", "found-anew-used", "log/clock"
    with ExitStack() as faults:
        for name in names:
            Path(single.data, name).touch()
            faults.enter_context(volume.denied(single, name))
        single.start(options=["--found-anew"]).log.wait_for("found_ignored")
    for name in names:
        single.log.wait_for("mark_not_readable", file=f"{single.data}/{name}")


def test_a_loss_of_unknown_kind_keeps_its_proof_and_is_repaired(three: Cluster) -> None:
    three.allow(damage.LATE_REBUILD)
    node = three.nodes[2]
    for one in three.nodes:
        assert one.stop() == 0
    Path(node.data, "log/lost").write_text("an outdated disk: ...")
    volume.prepare(node)
    with three.excusing(node), volume.failing_reads(node, "log/lost"):
        assert "cannot read log/lost" in node.start(wait=False).log.wait_for("rejoin_begun").text
        assert Path(node.data, "log-end").exists()
        for other in three.nodes[:2]:
            other.start(wait=False)
        node.log.wait_for("log_set_aside", timeout=30)
        node.wait_ready(60)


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

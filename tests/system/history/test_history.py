"""The history stays within its bounds, and never costs the node a write, a snapshot or a start."""

import os
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from harness import damage, rescue, restoring, seeds, wal
from harness.client import expect
from harness.load import Load
from harness.wait import until

MIB = 1 << 20
OFTEN = {"raft": {"snapshotLogSize": "2MiB"}}


def folder(node):
    return Path(node.data, "log/history")


def wholes(node):
    """The indexes of the whole snapshots, oldest first."""
    names = os.listdir(folder(node))
    found = [name.split(".")[0] for name in names if name.endswith(".storage.mdb")]
    return sorted(int(index) for index in found if f"{index}.manifest" in names)


def grow(client, mib):
    """The log grows, but not the data. Returns the last index."""
    return [expect(client.set("noise", "x" * MIB), 200).index for _ in range(mib)][-1]


def check_opens(cluster, node, before):
    with rescue.empty_node(cluster) as target:
        assert rescue.prepare_committed(target.nodes[0], node.data, before) is None


@pytest.mark.extra
@pytest.mark.parametrize("place", ["history_file_removed", "history_trim_begun"])
@pytest.mark.varied
def test_it_is_trimmed_to_its_size_although_raft_is_killed_meanwhile(make_cluster, place):
    cluster = make_cluster(history={"maxAge": "1h", "maxBytes": "32MiB"}, **OFTEN)
    cluster.allow("event=child_")
    killed = cluster.scratch.file("killed")
    node = cluster.start(environment={"INSI_TEST_FAIL": f"{place}:kill:{killed}"}).nodes[0]
    rescue.wait_history(cluster)
    [first] = wholes(node)
    with closing(node.root()) as root:
        grow(root, 36)
        until(lambda: grow(root, 1) and os.path.exists(killed), "raft is killed while it trims", 60)
        last = grow(root, 4)

    def is_trimmed():
        names = os.listdir(folder(node))
        oldest = min(int(name.split(".")[0]) for name in names if not name.endswith(".log"))
        size = damage.counted(node, "history_bytes")
        # If snapshots have lagged, the node's own files exceed the size. Those always stay.
        own = {*os.listdir(folder(node).parent), *os.listdir(Path(node.data, "snapshots"))}
        is_least = len(wholes(node)) == 1 and all({n, n.split(".")[0]} & own for n in names)
        return oldest == wholes(node)[0] > first and (0 < size <= 32 * MIB or is_least)

    until(is_trimmed, "only whole snapshots within the size are left", 30, 0.1)
    assert not (folder(node) / "0000000000000001.log").exists()
    assert node.stop() == 0  # a snapshot that is under way may let it trim again
    for index in wholes(node)[0], min(wholes(node)[0] + 2, last), last:
        check_opens(cluster, node, index + 1)
    assert node.log.lacks("history_dropped")


@pytest.mark.extra
def test_it_is_trimmed_to_its_age_and_deleted_when_it_is_switched_off(make_cluster):
    cluster = make_cluster(history={"maxAge": "2s", "maxBytes": "1GiB"}).start()
    node = cluster.nodes[0]
    rescue.wait_history(cluster)
    with closing(node.root()) as root:
        deleted = expect(root.delete("secret"), 200).index
    restoring.back_up(node)  # makes a snapshot
    until(lambda: wholes(node)[0] >= deleted, "the first snapshot is dropped")
    until(lambda: damage.counted(node, "history_seconds") >= 2, "it reaches back", pause=0.1)
    assert cluster.status(node)["members"][0]["history_seconds"] >= 2
    assert node.log.lacks("history_short") and damage.counted(node, "history_short") == 0
    with rescue.empty_node(cluster) as target:
        assert rescue.prepare(target.nodes[0], node.data, deleted) == "too_old"

    assert node.stop() == 0
    cluster.rewrite(history={"maxAge": 0})
    node.start().log.wait_for("history_dropped", reason="off")
    until(lambda: not list(Path(node.data, "log").glob("history*")), "the folder is deleted")
    assert cluster.status(node)["members"][0]["history_seconds"] is None
    assert damage.counted(node, "history_bytes") == 0


def test_an_age_needs_a_size(make_cluster):
    run = restoring.run_insid(make_cluster(history={"maxAge": "1h"}).nodes[0])
    assert run.returncode == 2 and b"requires a history.maxBytes" in run.stderr


def test_a_size_without_an_age_gets_a_note(make_cluster):
    node = make_cluster(history={"maxBytes": "1GiB"}).nodes[0]
    run = subprocess.run(
        [node.insid, "--check-config", "--config", node.config_path],
        capture_output=True,
        check=True,
    )
    assert b"the history is off" in run.stderr


@pytest.mark.extra
def test_it_is_short_from_a_trim_until_it_reaches_its_age_again(make_cluster):
    cluster = make_cluster(history={"maxAge": "6s", "maxBytes": "1KiB"}).start()
    node = cluster.nodes[0]
    rescue.wait_history(cluster)
    assert node.log.lacks("history_short") and damage.counted(node, "history_short") == 0
    with closing(node.root()) as root:
        expect(root.set("a", "write"), 200)
    restoring.back_up(node)  # makes a snapshot
    node.log.wait_for("history_short", reason="maxBytes", wanted_seconds="6")
    until(lambda: damage.counted(node, "history_short") == 1, "the metric shows it")
    until(lambda: damage.counted(node, "history_short") == 0, "it has grown", 30, 0.1)
    assert damage.counted(node, "history_seconds") >= 6


def damaged_entry(node):
    segment = wal.segments(node)[-1]
    segment.flip_bit(damage.read(Path(segment.path)).rindex(b"precious"))


def damaged_segment_header(node):
    with closing(node.root()) as root:  # a search for a segment begins in the middle
        until(lambda: grow(root, 1) and len(wal.segments(node)) == 2, "a second segment", 60)
        grow(root, 1)
    wal.segments(node)[1].flip_bit(20)


def damaged_snapshot(node):
    damage.overwrite(folder(node) / f"{wholes(node)[-1]}.storage.mdb", 5000, b"damage")


@pytest.mark.varied
@pytest.mark.parametrize(
    "harm, found_by",
    [
        (damaged_entry, "scrub"),
        (damaged_entry, "start"),
        pytest.param(damaged_segment_header, "scrub", marks=pytest.mark.extra),
        (damaged_snapshot, "scrub"),
    ],
)
def test_points_after_a_repair_open(make_cluster, harm, found_by):
    cluster = make_cluster(**rescue.HISTORY).start()
    cluster.allow("event=(log_check_failed|log_refused|snapshot_damaged)")
    node = cluster.nodes[0]
    rescue.wait_history(cluster)
    [first] = wholes(node)
    with closing(node.root()) as root:
        expect(root.set("early", "precious"), 200)
    restoring.back_up(node)  # a start repairs only what a snapshot covers
    until(lambda: len(list(folder(node).glob("*.manifest"))) == 2, "the history knows of it")
    if found_by == "start":
        assert node.stop() == 0
        harm(node)
        node.start().log.wait_for("log_damage_cut")
    else:
        harm(node)
        assert "repaired" in node.scrub().stdout
    until(lambda: wholes(node)[-1] > first, "it keeps a later snapshot")
    with closing(node.root()) as root:
        expect(root.set("late", "write"), 200)
        check_opens(cluster, node, expect(root.delete("late"), 200).index)
    assert wholes(node)[0] == first


def test_a_copy_of_the_directory_without_hard_links_continues_its_history(make_cluster):
    cluster = make_cluster(**rescue.HISTORY).start()
    node = cluster.nodes[0]
    rescue.wait_history(cluster)
    assert node.stop() == 0
    shutil.copytree(folder(node), cluster.scratch.file("copy"))
    shutil.rmtree(folder(node))
    shutil.move(cluster.scratch.file("copy"), folder(node))
    node.start()
    rescue.wait_history(cluster)
    with closing(node.root()) as root:
        check_opens(cluster, node, expect(root.set("a", "write"), 200).index + 1)


def file_in_its_place(node):
    shutil.rmtree(folder(node))
    folder(node).write_text("links fail")


def damaged_manifest(node):
    manifest = next(folder(node).glob("*.manifest"))
    manifest.unlink()  # the snapshot keeps its own
    manifest.write_text("damage")


def snapshot_of_lost_entries(node):
    shutil.copy(next(folder(node).glob("*.manifest")), folder(node) / "4711.manifest")


@pytest.mark.varied
@pytest.mark.parametrize(
    "harm, reason",
    [(file_in_its_place, "link"), (damaged_manifest, "damaged"), (snapshot_of_lost_entries, "gap")],
)
def test_a_broken_history_is_dropped_and_the_node_starts(make_cluster, harm, reason):
    cluster = make_cluster(**rescue.HISTORY).start()
    node = cluster.nodes[0]
    rescue.wait_history(cluster)
    assert node.stop() == 0
    harm(node)
    node.start().log.wait_for("history_dropped", reason=reason)
    until(lambda: damage.counted(node, "history_short") == 1, "the metric shows the loss")
    with closing(node.root()) as root:
        expect(root.set("a", "write"), 200)
    until(lambda: not Path(node.data, "log/history.dropped").exists(), "it is deleted")


class Writes(Load):
    """Every write must succeed."""

    def __init__(self, node):
        self.node, self.count = node, 0
        super().__init__([self.write])

    def write(self):
        with closing(self.node.root()) as root:
            while not self.stopping.wait(0.01):
                expect(root.set("value", "x" * 100_000), 200)
                self.count += 1

    def wait_more(self):
        wanted = self.count + 30
        until(lambda: self.failures or self.count > wanted, "writes continue", 60)


@pytest.fixture
def crowded(make_cluster, disk_of):
    """A node whose history has 90 MiB of its own, on a disk of 400 MiB. Its snapshots and its log
    need about 20 MiB, and the guard refuses writes below 64 MiB."""
    cluster = make_cluster(limits={"requestTimeout": "20s"}, **rescue.HISTORY, **OFTEN)
    disk = disk_of(cluster, lambda made: made.ext4(cluster.scratch.file("disk"), 400))
    node = cluster.start().nodes[0]
    node.data = disk.path(node.id)
    rescue.wait_history(cluster)
    with closing(node.root()) as root:
        grow(root, 110)
    return cluster, node, disk


@pytest.mark.extra
@pytest.mark.root
def test_a_program_that_fills_the_disk_at_once_costs_only_the_history(crowded):
    cluster, node, disk = crowded
    cluster.allow("event=log_waits_for_room")
    with Writes(node) as writes:
        writes.wait_more()
        with open(disk.path("filler"), "wb") as filler:
            left = seeds.draw() % 8 * MIB + 4 * MIB
            os.posix_fallocate(filler.fileno(), 0, disk.free() - left - 8 * MIB)
        node.log.wait_for("history_dropped", reason="space")
        position = node.log.size()
        writes.wait_more()
        node.log.wait_for("snapshot_made", position)
    assert node.log.lacks("writes_refused")
    assert not folder(node).exists()
    disk.empty()
    node.log.wait_for("history_kept", position, 30)


@pytest.mark.root
@pytest.mark.extra
def test_a_disk_that_was_filled_while_the_node_was_stopped_costs_only_the_history(crowded):
    cluster, node, disk = crowded
    assert node.stop() == 0
    disk.fill()
    cluster.allow("event=(log_waits_for_room|apply_held|map_has_no_room)")
    node.start()
    with Writes(node) as writes:
        writes.wait_more()
    node.log.wait_for("history_dropped", reason="space")
    node.log.wait_for("history_waits_for_room")
    assert node.log.lacks("writes_refused")


@pytest.mark.root
@pytest.mark.extra
def test_a_history_that_outgrows_the_disk_is_trimmed_and_not_dropped(crowded):
    _, node, disk = crowded
    first = wholes(node)[0]
    disk.fill(leave_mib=130)  # less than twice the reserve
    until(lambda: wholes(node)[0] > first and disk.free() > 150 * MIB, "it is trimmed", 30)
    node.log.wait_for("history_short", reason="space")
    assert node.log.lacks("history_dropped")


@pytest.mark.root
@pytest.mark.extra
def test_a_rescue_on_the_same_disk_does_not_crowd_out_the_history_that_it_reads(crowded):
    cluster, node, disk = crowded
    first, last = wholes(node)[:2]  # a quarter of the disk's usable space lies between them
    disk.fill(leave_mib=215)
    with rescue.empty_node(cluster) as target:
        target.rewrite(dataDir=disk.path("rescue"))
        assert rescue.prepare_committed(target.nodes[0], node.data, last) == "no_space"
        assert os.listdir(disk.path("rescue")) == []
        assert rescue.prepare(target.nodes[0], node.data, first + 2) is None
    assert wholes(node)[0] == first
    check_opens(cluster, node, last)

"""The bytes that the log and the snapshots write to the disk, and free on it."""

import os
import re
import resource
import statistics
from contextlib import closing
from pathlib import Path

import pytest

from harness import processes
from harness.client import expect
from harness.node import Node
from harness.restoring import back_up
from harness.wait import until

HUGE = 10**12  # freeing this many bytes gradually would take over an hour
FOLIO_BYTES = max(16 << 10, resource.getpagesize())  # WAL_ZEROS_BYTES


def test_a_small_write_counts_as_one_small_folio(make_cluster) -> None:
    node = make_cluster().start().nodes[0]
    (raft,) = node.workers("raft")
    prepared = Path(node.data, "log/prepared")

    def written() -> int:
        return int(re.findall(r"\nwrite_bytes: (\d+)", Path(f"/proc/{raft.pid}/io").read_text())[0])

    def cost(value: str) -> int:
        before = written()
        expect(client.set("k", value), 200)
        return written() - before

    with closing(node.root()) as client:
        until(prepared.exists, "the next segment has its zeros")
        for _ in range(150):  # the log reaches that segment
            cost("v" * 60_000)
        until(prepared.exists, "no more zeros are written")
        assert statistics.median(cost("v") for _ in range(21)) <= FOLIO_BYTES


@pytest.mark.extra
def test_a_snapshot_writes_its_pages_once(make_cluster) -> None:
    """Pages that change after their writeback pile up until the last sync, and stall the log."""
    node = make_cluster().start().nodes[0]
    with closing(node.root()) as client:
        for batch in range(20):
            expect(client.batchset((f"{batch}/{n}", "v" * 1000) for n in range(1000)), 200)
    storage = node.worker("storage").pid
    before = processes.written_bytes(storage)
    back_up(node)
    (file,) = Path(node.data).glob("snapshots/*/storage.mdb")
    assert processes.written_bytes(storage) - before < 1.1 * file.stat().st_size


def outdate_a_snapshot(node: Node, data: str, size: int) -> Path:
    """Makes three snapshots, and pads the first to this size. Returns its file in removed/."""
    with closing(node.root()) as client:
        for value in "123":
            for key in "ab":
                expect(client.set(key, value * 3_000_000), 200)
            expect(client.get_path("/admin/backup"), 200)
            if value == "1":
                os.truncate(*Path(data).glob("snapshots/*/storage.mdb"), size)
    node.log.wait_for("snapshot_removed")
    return Path(data, "snapshots/removed/storage.mdb")


@pytest.mark.extra
def test_an_old_snapshot_is_deleted_completely(make_cluster) -> None:
    node = make_cluster().start().nodes[0]
    file = outdate_a_snapshot(node, node.data, 30_000_000)
    until(lambda: not file.parent.exists(), "it is deleted")


@pytest.mark.extra
def test_an_old_snapshot_shrinks_gradually_until_the_node_stops(make_cluster) -> None:
    node = make_cluster().start().nodes[0]
    file = outdate_a_snapshot(node, node.data, HUGE)
    until(lambda: file.stat().st_size < HUGE, "it shrinks")
    assert node.stop() == 0 and not file.parent.exists()


@pytest.mark.extra
def test_an_old_snapshot_is_deleted_at_once_if_space_becomes_short(make_cluster, disk_of) -> None:
    cluster = make_cluster()
    disk = disk_of(cluster, lambda disk: disk.tmpfs(256))
    node = cluster.start().nodes[0]
    file = outdate_a_snapshot(node, disk.path(os.path.relpath(node.data, disk.folder)), HUGE)
    until(lambda: file.stat().st_size < HUGE, "it shrinks")
    disk.fill(leave_mib=40)
    with closing(node.root()) as client:
        until(lambda: client.set("k", "v").status == 507, "the node notices that")
    until(lambda: not file.parent.exists(), "it is deleted")

"""What the release of each level has stored opens whole: its folders, backup and archive."""

import re
import socketserver
import struct
import threading
from contextlib import closing
from pathlib import Path

import pytest
from kinds import check_all
from samples import FIRST_ARCHIVE, FIRST_BACKUP, FOLDER

from harness import binaries, damage
from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import run_insid
from harness.wait import until

ROWS = Path(binaries.SOURCE, "RELEASES").read_text()
RELEASED = re.findall(r"(?m)^[\d.]+ +(\d+) ", ROWS)  # each of these must have a sample
SAMPLED = [re.search(r"\d+", file.name)[0] for file in FOLDER.glob("level-*")]
LEVELS = sorted(set(map(int, RELEASED + SAMPLED)))
FIRST_CHECKSUM = 6


def check(sample, node, level, name):
    tenant = sample.notes["tenants"][name]
    check_all(node, tenant["token"], level, tenant["kinds"])


@pytest.mark.parametrize("level", LEVELS)
def test_a_stopped_cluster_opens(unpack, level):
    """The first node has the state that the old release has computed. The second replays the log
    after its snapshot, and the third all of it. So equal hashes prove an equal replay."""
    sample = unpack(f"level-{level}", 3)
    cluster = sample.cluster
    last, middle, plain = cluster.nodes
    newest = {node: damage.snapshots(node)[-1].name for node in (last, middle)}
    cluster.start().wait_equal()
    loaded = {
        node: {line.fields["index"] for line in node.log.so_far("snapshot_loaded")}
        for node in cluster.nodes
    }
    assert loaded[last] <= {newest[last]}, "or it has opened its saved maps"
    assert (loaded[middle], loaded[plain]) == ({newest[middle]}, set())
    check(sample, middle, level, "early")
    check(sample, plain, level, "late")
    cluster.wait_equal()
    assert all(node.log.lacks("snapshot_installed") for node in cluster.nodes)


@pytest.mark.parametrize("level", LEVELS[FIRST_BACKUP:])
def test_a_backup_is_restored(unpack, level):
    """A lease from after the backup does not fit the same job when it is popped again."""
    sample = unpack(f"level-{level}", 1)
    node = sample.restore("backup", "--restore")
    early = sample.notes["tenants"]["early"]
    with closing(node.client(early["token"])) as client:
        expect(client.pop("later"), 200)
        expect(client.ack("later", early["later_lease"]), 409, "LEASE_LOST")
    check(sample, node, level, "early")


@pytest.mark.parametrize("level", LEVELS[FIRST_ARCHIVE:])
def test_an_archive_is_restored(unpack, level):
    sample = unpack(f"level-{level}", 1)
    node = sample.restore("archive", "--restore")
    check(sample, node, level, "early")
    check(sample, node, level, "late")


@pytest.mark.varied
@pytest.mark.parametrize("level", LEVELS[FIRST_BACKUP:][::-1])
def test_a_backup_opens_on_a_rescue_node(unpack, level):
    sample = unpack(f"level-{level}", 1)
    node = sample.restore("backup", "--rescue")
    with closing(node.client(sample.notes["tenants"]["early"]["token"])) as early:
        assert expect(early.get("a"), 200).data == "2"
        assert [job["value"] for job in early.all_items("jobs")] == ["returned", "waiting"]


def test_old_data_reach_the_lowest_level_while_a_member_is_down(unpack):
    sample = unpack("level-2", 3)
    cluster, (first, second, third) = sample.cluster, sample.cluster.nodes
    for node in first, second:
        node.start(wait=False)
    second.wait_ready()
    assert cluster.ask(second, "/healthz")["level"] == 12
    check(sample, second, 2, "early")
    third.start()
    until(lambda: cluster.ask(third, "/healthz")["level"] > 12, "the level rises further")
    check(sample, third, 2, "late")


@pytest.mark.varied
@pytest.mark.parametrize("level", LEVELS[:FIRST_CHECKSUM])
def test_an_old_map_gets_a_checksum(unpack, level):
    sample = unpack(f"level-{level}", 3)
    cluster, node = sample.cluster.start(), sample.cluster.nodes[0]
    node.log.wait_for("scrub_done", repairs=0)
    assert not cluster.log_problems()
    cluster.allow(*damage.REBUILD)
    damage.replace(damage.map_file(node), "значение".encode(), "знамение".encode())
    assert node.scrub().stdout == damage.REPAIRED
    check(sample, node, level, "late")


def test_no_restore_begins_beside_a_node_that_is_too_old_to_be_asked(unpack):
    """Such a node is known by its greeting. upgrade/test_too_old.py has a real one."""

    class OldNode(socketserver.BaseRequestHandler):
        def handle(self):
            self.request.sendall(struct.pack("<8sII16x", b"INSIPEER", 1, 11))

    sample = unpack("level-11", 2)
    node = sample.cluster.nodes[0]
    wipe(node)
    host, port = sample.cluster.settings.values["nodes"]["node1"]["raftBinding"].split(":")
    with socketserver.TCPServer((host, int(port)), OldNode) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            run = run_insid(node, "--restore", str(sample.folder / "backup"), "--exit")
        finally:
            server.shutdown()
    assert run.returncode == 1 and b"a release before 1.2.0 and may have a leader" in run.stderr

"""After the loss of its snapshots, a node of 1.0.0 takes the level for 0, and stores that."""

from contextlib import closing
from pathlib import Path

import pytest
from upgrading import RELEASES, Contents, expect_stop

from harness import damage, rescue
from harness.archives import Archive
from harness.client import expect
from harness.restoring import back_up, run_insid
from harness.snapshots import join_from_snapshot

LAST_AFFECTED = 10
HEADERS = {"tenant": "7"}


def make_stuck(cluster):
    node = join_from_snapshot(cluster)
    expect_stop(node)
    damage.remove_snapshots(node)
    node.start()
    back_up(node)
    assert cluster.ask(node, "/healthz")["level"] == damage.newest_level(node) == 0
    return node


def push_part(node, name):
    with closing(node.root()) as root:
        expect(root.queue_new(name), 200)
        expect(root.post("/queue/batch/new", {"key": name, "then": name}), 200)
        job = {"key": name, "value": "x", "headers": HEADERS, "batch": name}
        expect(root.post("/queue/push", job), 200)


def check_part(node, name):
    with closing(node.root()) as root:
        job = expect(root.pop(name), 200).json
    assert job["headers"] == HEADERS and job["batch"] == name


def test_a_stuck_node_heals_before_the_others_are_upgraded(make_old):
    upgrade = make_old(level=LAST_AFFECTED)
    contents = Contents(upgrade.cluster)
    node = make_stuck(upgrade.cluster)
    upgrade.install(node)
    push_part(node, "healed")
    check_part(node, "healed")
    contents.check(node)
    back_up(node)
    assert damage.newest_level(node) == LAST_AFFECTED
    upgrade.cluster.check_repaired()


@pytest.mark.varied
@pytest.mark.parametrize("flag", ["--rescue", "--restore"])
def test_the_backup_and_the_archive_of_a_stuck_node_are_whole(make_old, tmp_path, flag):
    cluster = make_old(level=LAST_AFFECTED).cluster
    node = make_stuck(cluster)
    archive = Archive(cluster, tmp_path, Path(RELEASES[LAST_AFFECTED]).with_name("insic"))
    for name in ("early", "late"):
        push_part(cluster.followers(node)[0], name)
        archive.catch_up("--target", node.id)
    (backup,) = archive.backups()
    assert b"INSISNP\n\1\0\0\0" in backup.read_bytes(), "its manifest has level 0"
    for source, names in ((backup, ["early"]), (tmp_path, ["early", "late"])):
        with rescue.empty_node(cluster) as restored:
            run = run_insid(restored.nodes[0], flag, str(source), "--exit")
            assert run.returncode == 0, run.stderr
            restored.start().check_repaired()
            for name in names:
                check_part(restored.nodes[0], name)

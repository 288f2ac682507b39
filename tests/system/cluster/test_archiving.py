"""An archive follows three nodes through their faults, and replaces them when all are lost."""

import random
import signal
from contextlib import closing
from pathlib import Path

import pytest

from harness import archive_trial, archives, rescue, restoring, seeds, states, wal
from harness.archives import Archive
from harness.client import Dropped, expect
from harness.nemesis import wipe
from harness.wait import until


def put(node, key):
    with closing(node.root()) as root:
        return expect(root.set(key, "value"), 200).index


def lose_all(cluster):
    """Only the first node's disk is lost for good."""
    cluster.allow("event=(cluster_replaced|cluster_differs|rebuild_ordered)")
    for node in cluster.nodes:
        node.kill()
    wipe(cluster.nodes[0])


def expect_old_nodes_to_yield(cluster):
    cluster.nodes[0].start()
    for node in cluster.nodes[1:]:
        node.start(wait=False)
    for node in cluster.nodes[1:]:
        node.log.wait_for("cluster_replaced", timeout=30)
        until(lambda node=node: node.worker_became_ready("gateway", node.started_at), "it serves")
        with closing(node.root()) as root:
            expect(root.set("second", "cluster"), 503)


@pytest.mark.gate
def test_all_machines_are_lost_and_two_return(three, tmp_path):
    archive, (first, *others) = Archive(three, tmp_path), three.nodes
    with archive.following():
        put(first, "early")
        for process in first.all_processes():
            process.signal(signal.SIGSTOP)
        last = put(three.wait_leader(others, other_than=first), "late")
        archive.wait_index(last)
        lose_all(three)
    assert len(archive.backups()) == 1
    run = restoring.run_insid(first, "--restore", tmp_path, "--exit")
    assert run.returncode == 0, run.stderr
    expect_old_nodes_to_yield(three)
    with closing(first.root()) as root:
        assert root.iterate_all() == ["early", "late"]
    assert put(first, "new") > last + 10**9


@pytest.mark.long
def test_a_backup_leaves_a_node_that_freezes(three, tmp_path):
    archive, first = Archive(three, tmp_path), three.nodes[0]
    first.worker("events").signal(signal.SIGSTOP)  # so its snapshot does not end
    archive.start()
    try:
        archive.wait(archive.logs, "entries arrive")
        assert not archive.backups()
        for process in first.all_processes():
            process.signal(signal.SIGSTOP)
        archive.wait(archive.backups, "another node sends the backup")
    finally:
        archive.kill()
        first.kill()


@pytest.mark.extra
def test_the_backup_of_a_rescue_node_makes_no_second_cluster(three, tmp_path):
    (tmp_path / "backup").write_bytes(restoring.back_up(three.nodes[0]))
    with rescue.rescue_node(three, tmp_path / "backup") as opened:
        backup = restoring.back_up(opened.nodes[0])
    lose_all(three)
    restoring.restore(three.nodes[0], backup)
    expect_old_nodes_to_yield(three)


def test_nothing_is_replayed_beside_a_cluster_with_a_leader(three, tmp_path):
    Archive(three, tmp_path).catch_up()
    first, *others = three.nodes
    assert first.stop() == 0
    wipe(first)
    three.wait_leader(others, other_than=first)
    for flags, status, text in ([], 1, b"has a leader"), (["--if-new"], 0, b"restore_skipped"):
        run = restoring.run_insid(first, "--restore", tmp_path, "--exit", *flags)
        assert run.returncode == status
        assert text in run.stderr
        assert b"archive_replaying" not in run.stderr


def test_a_leader_does_not_send_what_it_has_not_committed(make_three):
    """Its lease still lets it answer."""
    cluster = make_three(raft={"electionTimeout": "3s"})
    leader = cluster.wait_leader()
    last = put(leader, "committed")
    for node in cluster.followers(leader):
        node.kill()
    with closing(leader.root(0.1)) as root, pytest.raises(Dropped):
        root.set("never-committed", "x")
    segment = Path(wal.segments(leader)[-1].path)
    until(lambda: b"never-committed" in segment.read_bytes(), "its log has the write")
    cluster.set_request_timeout("1s", leader)

    def refuses():
        answer = root.get_path("/admin/log", **{"from": last})
        assert b"never-committed" not in answer.body
        return answer.status == 503

    with closing(leader.root()) as root:
        until(refuses, "it has lost its majority", 30, 0.2)


@pytest.mark.long
@pytest.mark.timeout(600)
def test_all_points_are_true_after_drawn_faults(make_cluster, tmp_path):
    cluster = archive_trial.make_three(make_cluster, tmp_path)
    archive_trial.Trial(cluster.start(), tmp_path).run(9)


@pytest.mark.long
@pytest.mark.parametrize(
    "plant, finding",
    [
        pytest.param(lambda entry: None, "is damaged", id="omitted"),
        pytest.param(lambda entry: entry._replace(payload=b""), "differs", id="skipped"),
        pytest.param(
            lambda entry: entry._replace(payload=entry.payload.replace(b"winner", b"losing")),
            "differs",
            id="uncommitted",
        ),
    ],
)
def test_that_trial_notices_a_planted_entry(cluster, node, tmp_path, plant, finding):
    archive = Archive(cluster, tmp_path / "archive")
    archive.catch_up()
    index = put(node, "winner")
    with archive_trial.Witness(cluster) as witness:
        witness.wait_progress()
    archive.catch_up()
    insid = states.insid_without_gateway(tmp_path)
    how = witness.seen, lambda _: insid, random.Random(seeds.draw()), 0
    archive_trial.check_points(archive, *how)
    archives.forge(archive.log_of(index), lambda one: plant(one) if one.at == index else one)
    with pytest.raises(AssertionError, match=finding):
        archive_trial.check_points(archive, *how)

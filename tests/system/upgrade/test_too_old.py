"""A node of this release beside a cluster below the lowest level."""

from contextlib import closing

import pytest
from upgrading import LAST, REFUSED, SUPPORTED, Contents, expect_stop

from harness import binaries
from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import back_up, run_insid
from harness.wait import until


def wait_unready(node, *words):
    def says_why():
        with closing(node.client()) as client:
            message = expect(client.get_path("/readyz"), 503).json["message"]
        return all(word in message for word in words)

    node.log.wait_for("node_ready", node.started_at)
    until(says_why, f"/readyz has {words}", 30, 0.1)


def test_one_new_node_says_what_to_do_and_can_go_back(make_old):
    upgrade = make_old(release=REFUSED, limits={"requestTimeout": "5s"})
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    contents = Contents(cluster)
    upgrade.install(node, wait=False)
    wait_unready(node, "before 1.2.0")
    detail = node.log.wait_for("peer_refused", fault="old").fields["detail"]
    assert "1.2.0" in detail and "stop all nodes" in detail and "node by node" in detail
    contents.check(upgrade.nodes[0])
    upgrade.install(node, REFUSED.insid)
    contents.check(node)
    for one in upgrade.nodes:
        expect_stop(one)
        one.insid = binaries.INSID
    cluster.start()
    contents.check(node)


@pytest.mark.parametrize("release", [REFUSED, LAST])
def test_no_new_cluster_replaces_the_running_one(make_old, release):
    upgrade = make_old(release=release)
    lost, other, _ = upgrade.nodes
    backup = back_up(lost)
    expect_stop(lost)
    lost.insid = binaries.INSID
    assert run_insid(lost, "--found-anew").returncode == 1
    wipe(lost)
    run = run_insid(lost, "--restore", "-", stdin=backup)
    assert run.returncode == 1 and b"nothing was changed" in run.stderr
    with closing(other.root()) as root:
        expect(root.set("key", "value"), 200)


def test_a_new_node_says_what_holds_the_level_back(make_old):
    """An older leader does not raise the level while a member is down."""
    upgrade = make_old(release=REFUSED, limits={"requestTimeout": "5s"})
    cluster, contents = upgrade.cluster, Contents(upgrade.cluster)
    *running, absent = cluster.nodes
    for node in cluster.nodes:
        expect_stop(node)
    cluster.rewrite(raft={"electionTimeout": "3s"})  # the leader outlasts a restart of its follower
    for node in running:
        upgrade.install(node, SUPPORTED[0].insid, wait=False)
    [node] = set(running) - {cluster.wait_leader(running)}
    upgrade.install(node, wait=False)
    wait_unready(node, f"level {REFUSED.level}", "member that is down", "remove")
    with closing(node.client(contents.token)) as client:
        assert "member that is down" in expect(client.set("set", "no"), 503).json["message"]
    upgrade.install(absent)
    node.wait_ready()
    contents.check(node)

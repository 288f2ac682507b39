"""insic reconcile: the members become those of a configuration, or stay as they are."""

import copy
import signal

import pytest

REMOVED = "event=node_removed"


@pytest.fixture
def reconcile(insic, tmp_path):
    """Runs the command with a file that has only the first nodes of a cluster."""

    def run(cluster, count, *flags, **values):
        settings = copy.copy(cluster.settings)
        nodes = dict(list(settings.values["nodes"].items())[:count])
        settings.values = {**settings.values, "nodes": nodes, **values}
        settings.write(str(tmp_path / "cluster.yaml"))
        return insic("--root", "reconcile", *flags)

    return run


def test_members_leave_and_return(three, reconcile, insic):
    three.allow(REMOVED, "event=rebuild_ordered")
    assert reconcile(three, 3, "--wait", "30s").text == "OK\n"
    insic("--root", "transfer", "node2")
    run = reconcile(three, 1, "--prepare", "--dry-run", "--wait", "30s")
    assert sorted(run.text.split("Would remove:")[1].split()) == ["node1", "node2"]
    three.wait_voters(timeout=0)
    run = reconcile(three, 1, "--prepare", "--wait", "30s")
    assert run.status == 0 and "Removed node1." in run.error and "Removed node2." in run.error
    run = reconcile(three, 3, "--dry-run", "--wait", "30s", "-o", "json")
    assert run.text == '{"join":["node1","node2"],"remove":[]}\n'
    three.wait_voters(["node0"], timeout=0)

    assert reconcile(three, 3, "--wait", "30s").status == 0
    three.wait_voters(timeout=0)


@pytest.mark.gate
def test_no_member_is_removed_while_one_that_stays_is_down(three, reconcile):
    three.nodes[1].stop()
    three.wait_leader([three.nodes[0], three.nodes[2]])
    for flags in ([], ["--prepare"]):
        run = reconcile(three, 2, *flags)
        assert run.status == 1 and "node1 does not respond" in run.error
    three.wait_voters(timeout=0)
    assert reconcile(three, 3).status == 1
    assert reconcile(three, 3, "--prepare").status == 0


def test_a_run_that_waits_does_not_undo_a_removal(three, insic):
    three.allow(REMOVED)
    three.nodes[1].stop()
    root = ["--config", three.config_path, "--root"]
    with insic.start(*root, "reconcile", "--wait", "1m") as waiting:
        waiting.wait_error("node1 does not respond")
        assert insic(*root, "remove", "node1").status == 0
        assert insic(*root, "remove", "node2").status == 0
        waiting.wait_error("node2 was removed meanwhile")
    three.wait_voters(["node0"], timeout=0)


def test_if_up_tells_a_cluster_that_is_off_from_one_that_may_run(three, reconcile):
    first, second, _ = three.nodes
    if_up = ["--prepare", "--if-up", f"http://127.0.0.1:{second.http_port}", "--timeout", "5s"]
    first.stop()
    run = reconcile(three, 1, *if_up)
    assert run.status == 1 and "node0 does not respond" in run.error

    second.signal_worker("gateway", signal.SIGSTOP)
    run = reconcile(three, 1, *if_up)
    second.signal_worker("gateway", signal.SIGCONT)
    assert run.status == 1

    second.stop()
    assert reconcile(three, 1, "--prepare").status == 1
    run = reconcile(three, 1, *if_up)
    assert run.status == 0 and "No node runs" in run.error


def test_if_up_gives_the_network_time_until_the_wait_ends(cluster, insic):
    (node,) = cluster.nodes
    node.stop()
    flags = ["--prepare", "--if-up", f"http://127.0.0.1:{node.http_port}", "--wait", "1m"]
    with insic.start("--config", cluster.config_path, "--root", "reconcile", *flags) as waiting:
        waiting.wait_error("Waiting: node0 does not respond")


def test_what_waiting_cannot_change_ends_it_at_once(cluster, reconcile):
    run = reconcile(cluster, 1, "--wait", "1h", instanceSecret="another secret, long enough")
    assert run.status == 1 and "token" in run.error
    assert reconcile(cluster, 1, "--target", "node0").status == 2
    assert reconcile(cluster, 1, "--wait", "soon").status == 2

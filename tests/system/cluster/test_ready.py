"""insic reports nodes that are down, frozen, learners, or not in its configuration."""

import os
import shutil
import signal
from contextlib import closing

import pytest

from harness import disk, metrics
from harness.client import expect
from harness.wait import until


def rows(run):
    return dict(line.split(None, 1) for line in run.text.splitlines()[1:])


def keep_only(cluster, nodes):
    """Takes the others out of the file. They stay voters."""
    values = cluster.settings.values
    values["nodes"] = {node.id: values["nodes"][node.id] for node in nodes}
    cluster.rewrite()


def test_another_node_is_not_taken_for_the_one_that_was_asked(insic, shared):
    """Both names lead to this machine, as if the file had the same wrong address for both."""
    binding = f"0.0.0.0:{shared.http_port}"
    path = insic.configure(binding, binding)
    with open(path, encoding="ascii") as file:
        insic.write("cluster.yaml", file.read().replace("127.0.0.1:3", "localhost:3"))
    run = insic("ready")
    assert run.status == 1 and rows(run) == {
        "node0": "ready",
        "node1": f"no response: node0 responds at http://localhost:{shared.http_port} instead",
    }
    run = insic("--key", "any", "--target", "node1", "ping")
    assert run.status == 1 and "instead of node1; set nodes.node1.httpAddress" in run.error


@pytest.mark.gate
def test_voters_that_are_not_in_the_file(insic, make_cluster):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    first, second, third = cluster.nodes
    keep_only(cluster, [first])
    first.stop()
    first.start()
    flags = ["--config", cluster.config_path]
    assert rows(insic(*flags, "ready", "--wait", "30s")) == {"node0": "ready"}

    third.kill()
    down = "not in the configuration: a voter that node0 cannot reach"
    until(lambda: rows(insic(*flags, "ready")) == {"node0": "ready", "node2": down}, "it is named")
    assert insic(*flags, "ready").status == 1
    assert insic(*flags, "--target", "node0", "ready", "--wait", "30s").status == 0

    second.kill()
    lost = ": node1, node2 do not answer or have lost their data"
    until(lambda: lost in insic(*flags, "ready").text, "both are named", 30)


@pytest.mark.timing
def test_the_one_node_that_responds_gives_the_reason(insic, make_cluster):
    """A node says NO_LEADER later than its third of --timeout allows."""
    cluster = make_cluster(3, limits={"requestTimeout": "2s"}).start()
    cluster.wait_voters()
    frozen = [process.pid for node in cluster.nodes[:2] for process in node.all_processes()]
    flags = ["--config", cluster.config_path, "--root", "--timeout", "5s"]
    for pid in frozen:
        os.kill(pid, signal.SIGSTOP)
    try:
        until(lambda: not cluster.nodes[2].is_ready(), "the third node has lost its leader")
        with (
            insic.start(*flags, "get", "k") as read,
            insic.start(*flags, "blob", "get", "k") as download,
            insic.start(*flags, "watch", "k") as stream,
        ):
            runs = [running.end(timeout=30) for running in (read, download, stream)]
        lost = ": node0, node1 do not answer or have lost their data"
        until(
            lambda: lost in insic(*flags, "--target", "node2", "ready").text, "both are named", 30
        )
    finally:
        for pid in frozen:
            os.kill(pid, signal.SIGCONT)
    for run in runs:
        assert run.status == 1 and run.error.endswith("(NO_LEADER)\n")


@pytest.mark.long
def test_a_node_that_cannot_keep_up_reports_that_it_is_a_learner(make_cluster):
    """Each of its syncs takes longer than an election timeout."""
    try:
        environment = disk.slow_syncs(1200)
    except disk.Unavailable as reason:
        pytest.skip(str(reason))
    cluster = make_cluster(3, raft={"electionTimeout": "1s"}).start()
    cluster.allow("event=rebuild_ordered")
    leader = cluster.wait_leader()
    new = cluster.followers(leader)[0]

    def reports(node):
        with closing(leader.root()) as writer, closing(node.root()) as client:
            expect(writer.set("key", "value"), 200)
            header = client.call("GET", "/healthz").headers.get("insi-learner")
            return header, metrics.read(client).get("raft_is_learner")

    assert new.stop() == 0
    shutil.rmtree(new.data)
    new.start(wait=False, environment=environment)
    leader.log.wait_for("member_replaced", timeout=60)
    until(lambda: reports(new) == ("true", 1), "it is a learner", 60)
    assert reports(leader) == (None, 0)
    new.kill()
    new.start()
    until(lambda: reports(new) == (None, 0), "it votes")
    cluster.wait_voters()

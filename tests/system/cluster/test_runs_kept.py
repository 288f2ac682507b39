"""Past runs outlive a killed leader, a restart of all nodes, a backup and an archive."""

from contextlib import closing

import pytest

from harness import rescue, restoring
from harness.archives import Archive
from harness.client import expect
from harness.runs import drain, kept_bytes, push_all, runs, story, without_times
from harness.wait import until


def fail_once(client):
    """Leaves a job that has failed, beside 500 completed ones."""
    expect(client.queue_new("q", lease=600, keep_runs=86400), 200)
    expect(push_all(client, "q", map(str, range(500))), 200)
    drain(client, "q")
    job = client.push("q", "invoice").json["job"]
    expect(client.nack("q", client.pop("q", consumer="web1").json["id"], error="no mail"), 200)
    return job, without_times(runs(client, "q"))


@pytest.mark.gate
def test_runs_continue_under_the_next_leader_and_after_a_restart(three):
    token, old = three.create_key("shop"), three.wait_leader()
    with closing(old.client(token)) as client:
        job, before = fail_once(client)
    old.kill()
    new = three.wait_leader(three.followers(old), other_than=old)
    with closing(new.client(token)) as client:
        assert without_times(runs(client, "q")) == before
        drain(client, "q")
    for node in three.followers(old):
        assert node.stop() == 0
    three.start()
    with closing(old.client(token)) as client, closing(old.root()) as root:
        assert without_times(runs(client, "q"))[1:] == before
        assert story(client, "q", job) == ["failed", "completed"]
        expect(client.queue_delete("q"), 200)
        until(lambda: kept_bytes(root) == 0, "the leader has them swept")
    three.wait_equal()


@pytest.mark.parametrize("source", ["backup", "archive"])
def test_the_story_of_a_job_continues_after_a_restore(cluster, source):
    archive = Archive(cluster, cluster.scratch.file("archive"))
    archive.catch_up()  # its backup is from before the runs
    with closing(cluster.tenant("shop")) as client:
        job, before = fail_once(client)
    archive.catch_up()
    backup = restoring.back_up(cluster.nodes[0])
    with rescue.empty_node(cluster) as target:
        (node,) = target.nodes
        if source == "backup":
            restoring.restore(node, backup)
        else:
            assert restoring.run_insid(node, "--restore", archive.folder, "--exit").returncode == 0
        target.start()
        with closing(node.client(client.token)) as client:
            assert without_times(runs(client, "q")) == before
            drain(client, "q")
            assert story(client, "q", job) == ["failed", "completed"]

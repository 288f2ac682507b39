"""Rate limits and batches outlive a killed leader, a backup and an archive."""

from contextlib import closing

import pytest

from harness import rescue, restoring
from harness.archives import Archive
from harness.batches import begin, call, failures, final_job, progress, push_parts, step, write
from harness.client import expect
from harness.wait import until

DAY = 86400


def kill_leader(three):
    """Returns the next one. The old one starts again."""
    old = three.wait_leader()
    old.kill()
    new = three.wait_leader(three.followers(old), other_than=old)
    old.start()
    return new


@pytest.mark.gate
def test_a_limit_and_a_cancel_continue_under_the_next_leader(three):
    token = three.create_key("import")
    with closing(three.wait_leader().client(token)) as client:
        expect(client.queue_new("q", lease=600, rate_limit=20, rate_per=DAY), 200)
        begin(client, "b")
        push_parts(client, "q", "b", ["v"] * 3000)
        first = client.pop("q", count=15).json["items"]
    with closing(kill_leader(three).client(token)) as client:
        rest = expect(client.pop("q", count=15), 200).json["items"]
        assert len(rest) == 5 and client.pop("q").json["reason"] == "rate_limit"
        expect(client.post("/queue/ack", {"key": "q", "ids": [job["id"] for job in first]}), 200)
        expect(write(client, "cancel", "b"), 200)
    with closing(kill_leader(three).client(token)) as client:
        assert final_job(client, error="batch: cancelled")["value"] == "b"
        assert progress(client, "b") == ("cancelled", True, 0, 15, 2985)
        assert len({failure["job"] for failure in failures(client, "b")}) == 2985
        assert client.queue_length("reports").json["pushed"] == 1
    three.wait_equal()


def test_the_cancel_of_a_deleted_batch_continues_under_the_next_leader(three):
    token = three.create_key("import")
    with closing(three.wait_leader().client(token)) as client:
        expect(client.queue_new("q"), 200)
        begin(client, "b")
        push_parts(client, "q", "b", ["v"] * 10000)
        expect(call(client, step("cancel", "b"), step("delete", "b")), 200)
    with closing(kill_leader(three).client(token)) as client:
        until(lambda: client.queue_length("q").json.get("length") == 0, "no part is left", 60)
        assert client.queue_length("reports").json["pushed"] == 0
    three.wait_equal()


@pytest.mark.parametrize("source", ["backup", "archive"])
def test_a_restored_batch_ends_and_a_restored_limit_holds(cluster, source):
    archive = Archive(cluster, cluster.scratch.file("archive"))
    archive.catch_up()  # its backup is from before the batch
    with closing(cluster.tenant("import")) as client:
        expect(client.queue_new("q", rate_limit=1, rate_per=DAY), 200)
        begin(client, "b")
        push_parts(client, "q", "b", ["done", "removed", "open"])
        expect(client.pop("q"), 200)
        expect(client.queue_remove("q", [client.all_items("q")[0]["job"]]), 200)
        expect(write(client, "seal", "b"), 200)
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
            assert progress(client, "b") == ("sealed", False, 1, 1, 1)
            assert expect(client.pop("q"), 404).json["reason"] == "rate_limit"
            expect(client.queue_new("q", rate_limit=2, rate_per=DAY), 200)
            assert client.pop("q").json["batch"] == "b"
            assert final_job(client, error="batch: 1 failed")["value"] == "b"
            assert [failure["value"] for failure in failures(client, "b")] == ["removed"]

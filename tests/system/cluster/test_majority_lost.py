"""Most nodes are lost for good: what the others say, and how one of them continues with its data."""

import os
import subprocess
import time

import pytest

from harness import binaries
from harness.client import Dropped, expect
from harness.manual import Manual
from harness.settings import SHORT
from harness.wait import until
from harness.writers import Writers


def refusal(node):
    """Why the node is not ready; "" if it is, or has just started."""
    client = node.client()
    try:
        return client.call("GET", "/readyz").json.get("message", "")
    except Dropped:
        return ""
    finally:
        client.close()


@pytest.mark.gate
def test_one_of_three_continues_and_old_members_stay_out(make_three):
    three = make_three(raft={"snapshotLogSize": "16KiB"}, limits=SHORT)  # with snapshots
    token = three.create_key("tenant")
    leader = three.wait_leader()
    burnt, old = three.followers(leader)
    with Writers(leader, token) as writers:
        leader.log.wait_for("log_cut")
        burnt.kill()
        old.kill()
        until(
            lambda: "has had no majority since 2" in refusal(leader),
            "the node says who is missing",
            30,
        )
    names = ", ".join(sorted([burnt.id, old.id]))
    root = leader.root()
    change = expect(root.remove(burnt.id), 503, "NO_LEADER").json["message"]
    root.close()
    for text in (refusal(leader), majority_lost(leader), status(leader), change):
        assert f": {names} do not answer or have lost their data; " in text
        assert f"in their logs whether they refuse {leader.id}" in text
        assert "runbook.md" in text and "--found-anew" not in text

    three.allow("event=cluster_replaced", "event=cluster_differs", "event=rebuild_ordered")
    mark = three.scratch.file("killed")
    leader.environment = {"INSI_TEST_FAIL": f"anew_log_replaced:kill:{mark}"}
    manual = Manual(three, "A majority lost", {"node2": leader, "node1": burnt})
    begun_us = time.time() * 1e6
    manual.run(0, 1, 2)
    assert os.path.exists(mark)
    client = leader.client(token)
    founded = leader.log.wait_all("cluster_founded_anew")
    assert len(founded) == 1
    writers.check(client)
    answer = expect(client.set("new", "1"), 200)
    assert begun_us < answer.index < time.time() * 1e6

    position = old.log.size()
    old.start(wait=False)
    old.log.wait_for("cluster_replaced", position, by=founded[0].fields["cluster"])
    until(lambda: "was replaced by a new one" in refusal(old), "it says so")
    manual.run(3)
    three.wait_voters([leader.id, burnt.id], leader)
    other = burnt.client(token)
    assert expect(other.get("new"), 200).data == "1"
    for node in (leader, burnt):
        node.kill()
    old.kill()
    old.start(wait=False)
    until(lambda: "was replaced by a new one" in refusal(old), "it remembers that")
    leader.start(wait=False, options=["--found-anew"])  # the flag is still in the command
    burnt.start()
    leader.wait_ready()
    leader.log.wait_for("found_ignored")
    assert len(leader.log.wait_all("cluster_founded_anew")) == 1
    diagnosis = Manual(three, "Diagnosing a node", {"node0": old}).run(0)
    assert f"{old.id} runs" in diagnosis and "its cluster was replaced" in diagnosis
    assert "--diagnose" in refusal(old)
    Manual(three, "A cluster was replaced", {"node1": old}).run(0, 1)
    three.wait_voters()
    three.wait_equal()
    assert leader.stop() == 0
    assert "allow-found-anew is done" in manual.run(4)
    assert not os.path.exists(os.path.join(leader.data, "found-anew-used"))
    for one in (client, other):
        one.close()


def majority_lost(node):
    node.log.wait_for("majority_lost")
    return node.log.wait_for("majority_lost").fields["reason"]


def status(node):
    command = [binaries.INSID, "ctl", "status", "--as", node.id, "--config", node.config_path]
    return subprocess.run(command, cwd=node.folder, capture_output=True, text=True, check=True).stdout

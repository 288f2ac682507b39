"""Consumer groups on three nodes: each event is a job exactly once, whatever is restarted."""

import json
import signal
from contextlib import closing

import pytest

from harness.client import expect
from harness.group_load import GroupLoad
from harness.nemesis import wipe
from harness.restoring import back_up, restore
from harness.snapshots import SMALL, outrun


@pytest.mark.gate
@pytest.mark.parametrize("steady", [False, pytest.param(True, marks=pytest.mark.long)])
def test_groups_come_and_go_while_workers_and_nodes_are_killed(three, steady):
    with GroupLoad(three, steady) as load:
        for name in ("events", "cacheq", "gateway"):
            three.wait_leader().restart_worker(name, signal.SIGKILL)
            load.wait_progress(each=10)
        leader = three.wait_leader()
        leader.kill()
        leader.start()
        load.wait_progress(each=10)
    load.check()


def test_a_group_outlives_a_snapshot_and_a_restore(make_three):
    def publish(node, data):
        """Returns the data of all jobs."""
        with closing(node.client(token)) as client:
            expect(client.publish("t", data), 200)
            return [json.loads(item["value"])["data"] for item in client.all_items("q")]

    three = make_three(**SMALL)
    token = three.create_key("groups")
    leader = three.wait_leader()
    absent, _ = three.followers(leader)
    assert absent.stop() == 0
    with closing(leader.client(token)) as client:
        expect(client.queue_new("q", topics=["t"]), 200)
    publish(leader, 1)
    outrun(three, token, absent)
    position = absent.log.size()
    absent.start()
    absent.log.wait_for("snapshot_installed", position)
    assert publish(absent, 2) == [1, 2]
    three.wait_equal()

    backup = back_up(three.wait_leader())
    with closing(leader.client(token)) as client:
        expect(client.queue_delete("q"), 200)  # the restore takes this back
    three.allow("event=cluster_replaced", "event=cluster_differs", "event=rebuild_ordered")
    for node in three.nodes:
        node.kill()
        wipe(node)
    restore(leader, backup)
    three.start()
    three.wait_voters()
    assert publish(absent, 3) == [1, 2, 3]
    three.wait_equal()

"""Slots on three nodes: they outlive a restart, a snapshot and a restore."""

from contextlib import closing

import pytest

from harness.client import expect
from harness.idempotency import BUMP, calls, expect_replay, first_time, send
from harness.nemesis import wipe
from harness.restoring import back_up, restore
from harness.snapshots import SMALL, outrun

EVENT = {"topic": "t", "data": 1}
WRITES = {
    "/bump": BUMP,
    "/cache/bump": BUMP,
    "/events": EVENT,
    "/transaction": calls({"call": "/cache/bump"} | BUMP, {"call": "/events"} | EVENT),
}


def write(node, token, number):
    with closing(node.client(token)) as client:
        return {path: first_time(send(client, path, body, number)) for path, body in WRITES.items()}


def check(node, token, number, firsts):
    with closing(node.client(token)) as client:
        for path, body in WRITES.items():
            expect_replay(send(client, path, body, number), firsts[path])
            expect(send(client, path, body, number - 1), 422, "KEY_REUSED")
        assert (client.get("n").data, client.cache_get("n").data) == ("2", "2")


@pytest.mark.gate
def test_slots_outlive_a_snapshot_a_restart_and_a_restore(make_three):
    three = make_three(**SMALL)
    token = three.create_key("slots")
    leader = three.wait_leader()
    absent, other = three.followers(leader)
    assert absent.stop() == 0
    firsts = write(leader, token, 2)
    check(other, token, 2, firsts)

    outrun(three, token, absent)
    position = absent.log.size()
    absent.start()
    absent.log.wait_for("snapshot_installed", position)
    three.wait_equal()
    check(absent, token, 2, firsts)

    other.kill()
    other.start()
    check(other, token, 2, firsts)
    three.wait_equal()

    backup = back_up(three.wait_leader())
    write(other, token, 3)  # the restore takes these back
    three.allow("event=cluster_replaced", "event=cluster_differs", "event=rebuild_ordered")
    for node in three.nodes:
        node.kill()
        wipe(node)
    restore(leader, backup)
    three.start()
    three.wait_voters()
    check(absent, token, 2, firsts)
    write(absent, token, 4)
    three.wait_equal()

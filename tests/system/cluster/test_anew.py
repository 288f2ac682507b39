"""A cluster that replaces another one keeps the outcomes that clients were told."""

import os
from contextlib import closing

import pytest

from harness import maps
from harness.claims import Claims, Orders
from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import index_shift
from harness.subscriber import Subscriber
from harness.wait import until
from harness.watcher import WatchSocket

ANEW = ["--found-anew"]


def lose_all(three):
    three.allow("event=rebuild_ordered")
    for node in three.nodes:
        if node.is_running():
            node.kill()


def join(three, founder):
    """Returns a node that has all its data from the founder."""
    node = three.followers(founder)[0]
    wipe(node)
    node.start()
    three.wait_equal([founder, node])
    return node


def test_writes_after_the_last_snapshot_keep_their_outcomes(three):
    leader = three.wait_leader()
    claims = Claims(three, leader)
    with closing(leader.client(claims.token)) as client:
        position = expect(client.publish("topic", "event"), 200).index
    lose_all(three)
    leader.start(options=ANEW)
    assert leader.log.so_far("cluster_founded_anew"), "it is not ready before"
    with closing(leader.client(claims.token)) as client:
        assert expect(client.acquire("new"), 200).json["fence"] > position + index_shift(leader)
    with Subscriber(leader, claims.token, "topic", after=position) as subscriber:
        subscriber.wait(2)
        assert subscriber.gaps and subscriber.indexes == [position + index_shift(leader)]
    with WatchSocket(leader, claims.token, {"key": "once"}, position) as watcher:
        watcher.wait_map({"once": "1"})
        assert watcher.frames[0]["reset"]
    for node in (leader, join(three, leader)):
        claims.check(node)


@pytest.mark.varied
@pytest.mark.parametrize(
    ("restores", "unsaved"),
    [(True, []), (False, []), (False, ["cacheq", "events"]), (False, ["storage"])],
    ids=["restore", "found-anew", "only-storage-saved", "storage-not-saved"],
)
def test_transactions_stay_whole(three, tmp_path, restores, unsaved):
    leader, orders, backup = three.wait_leader(), Orders(three), tmp_path / "backup"
    orders.place(leader)
    with closing(leader.root()) as root:  # this also makes a snapshot
        backup.write_bytes(expect(root.call("GET", "/admin/backup"), 200).body)
    if not restores:
        orders.place(leader)
    assert leader.stop() == 0
    for worker in unsaved:
        maps.remove_saved(leader, worker)
    lose_all(three)
    if restores:
        wipe(leader)
    leader.start(options=["--restore", str(backup)] if restores else ANEW)
    orders.check(leader)
    orders.place(leader)
    assert leader.stop() == 0
    leader.start()
    for node in (leader, join(three, leader)):
        orders.check(node)


@pytest.mark.varied
@pytest.mark.parametrize("point", ["seal_unwritten", "snapshot_parts_made", "anew_unmarked"])
def test_an_interrupted_founding_continues_only_on_request(three, point):
    """Meanwhile the lost nodes may have come back, and the new cluster would replace theirs."""
    leader = three.wait_leader()
    claims, held = Claims(three, leader), three.scratch.file("held")
    lose_all(three)
    leader.start(wait=False, options=ANEW, environment={"INSI_TEST_FAIL": f"{point}:hold:{held}"})
    until(lambda: os.path.exists(held), f"the node is at {point}", 30)
    leader.kill()
    three.allow("event=founding_anew_unfinished", "event=child_gave_up child=raft")
    leader.start(wait=False)
    assert leader.wait_exit() != 0
    leader.log.wait_for("founding_anew_unfinished")
    leader.start(options=ANEW)
    claims.check(leader)
    assert len(leader.log.wait_all("cluster_founded_anew")) == 1

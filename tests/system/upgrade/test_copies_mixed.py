"""Moves, new disks and clones, with the last release on one side."""

import shutil
from collections.abc import Callable

import pytest
from upgrading import LEVEL, RELEASES, Contents, Upgrade, expect_stop

from harness.copies import Copies
from harness.wait import until


@pytest.mark.parametrize("number", [0, 2], ids=["new among old", "old among new"])
def test_a_node_moves_and_then_gets_a_new_disk(make_old: Callable[..., Upgrade], number: int):
    upgrade = make_old(new=2 if number else 1, level=LEVEL - 1)
    cluster, node = upgrade.cluster, upgrade.nodes[number]
    contents = Contents(cluster)
    for loses_disk in (False, True):
        expect_stop(node)
        if loses_disk:
            shutil.rmtree(node.data)
        cluster.move_node(node)
        node.start()
        cluster.wait_voters(node=node)
        contents.check(node)


def test_a_clone_of_0_7_0_stays_refused(make_old: Callable[..., Upgrade]) -> None:
    """It does not understand the refusal, and keeps trying."""
    upgrade = make_old(new=2, level=6)
    leader, second, original = upgrade.nodes
    upgrade.lead(leader)
    with Copies(upgrade.cluster, [original]) as copies:
        contents = Contents(upgrade.cluster)
        clone = copies.nodes[0].start(wait=False)
        assert clone.insid == RELEASES[6]
        for node in (leader, second):
            node.log.wait_for("copy_refused", timeout=30)
        expect_stop(original)
        position = clone.log.size()
        until(lambda: clone.log.find("peer_down", position, peer=leader.id)[2:], "more refusals")
        assert leader.log.lacks("member_moved") and leader.log.lacks("member_replaced")
        contents.check(original.start())

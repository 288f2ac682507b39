"""Moves, new disks and clones, with an earlier release on one side."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from upgrading import RECENT, RELEASES, Contents, Release, Upgrade, expect_stop

from harness.copies import Copies
from harness.log import wait_for_any
from harness.wait import until

LAST_WITHOUT_RUNS = 7  # the log of this level does not record which process is a member


@pytest.mark.parametrize("release", RECENT)
@pytest.mark.parametrize("number", [0, 2], ids=["new among old", "old among new"])
def test_a_node_moves_and_then_gets_a_new_disk(
    make_old: Callable[..., Upgrade], number: int, release: Release
):
    upgrade = make_old(new=2 if number else 1, release=release)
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


def test_nothing_is_recorded_until_the_level_rises(make_old: Callable[..., Upgrade]) -> None:
    """Afterwards, a disk from before the upgrade is outdated, whichever release starts with it."""
    upgrade = make_old(level=LAST_WITHOUT_RUNS)
    cluster, (leader, second, last) = upgrade.cluster, upgrade.nodes
    contents = Contents(cluster)
    with Copies(cluster, [last]) as copies:
        (retired,) = copies.nodes
        for node in (leader, second):
            upgrade.install(node)
        upgrade.lead(leader)
        upgrade.install(second, RELEASES[LAST_WITHOUT_RUNS])
        contents.check(second)
        upgrade.install(second)
        assert all(node.log.lacks("member_recorded") for node in upgrade.nodes)
        upgrade.install(last)
        upgrade.wait_level()
        wait_for_any(upgrade.nodes, "member_recorded", member=last.id)
        contents.check(last)
        expect_stop(last)
        retired.start(wait=False).log.wait_for("node_not_let_in", timeout=30)
        upgrade.install(retired, wait=False)
        retired.log.wait_for("node_is_copy", timeout=30)
        contents.check(last.start())


def test_a_node_that_release_0_8_has_marked_as_a_copy_never_votes(
    make_old: Callable[..., Upgrade],
) -> None:
    """A clone keeps waiting. A member that was marked by mistake rejoins."""
    upgrade = make_old(level=7)
    cluster, original = upgrade.cluster, upgrade.nodes[2]
    cluster.allow("event=rebuild_ordered")
    contents = Contents(cluster)
    with Copies(cluster, [original]) as copies:
        clone = copies.nodes[0].start(wait=False)
        assert clone.wait_exit(30) == 1
        upgrade.install(clone, wait=False)
        assert "log/copy" in clone.log.wait_for("rejoin_begun").text
        assert clone.stop() == 0
        expect_stop(original)
        shutil.copy(Path(clone.data, "log/copy"), Path(original.data, "log"))
    upgrade.install(original)
    original.log.wait_for("log_set_aside")
    contents.check(original)

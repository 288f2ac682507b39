"""A node with a damaged log rejoins among nodes of an earlier release, and only such a node."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from upgrading import EARLIER, NEW, RECENT, Contents, Release, Upgrade, expect_stop

from harness import maps, wal
from harness.client import expect
from harness.restoring import back_up


@pytest.mark.parametrize("release", [EARLIER[0], *RECENT])
def test_a_node_rejoins_and_can_go_back(make_old: Callable[..., Upgrade], release: Release) -> None:
    upgrade = make_old(release=release)
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    cluster.allow("event=(log_refused|rebuild_ordered)")
    contents = Contents(cluster)
    expect_stop(node)
    segment = wal.segments(node)[0]
    segment.flip_bit(segment.batches()[0].payload)
    upgrade.install(node)
    node.log.wait_for("log_set_aside")
    cluster.wait_voters()
    upgrade.install(node, release.insid)
    contents.check(node)


@pytest.mark.extra
@pytest.mark.parametrize("release", RECENT)
@pytest.mark.parametrize("kill", [False, True])
def test_a_node_that_goes_back_and_returns_finds_no_loss(
    make_old: Callable[..., Upgrade], kill: bool, release: Release
) -> None:
    """The earlier release leaves the record of the log's end as it is."""
    upgrade = make_old(release=release)
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    contents = Contents(cluster)
    for insid in 2 * [NEW.insid, release.insid] + [NEW.insid]:
        upgrade.install(node, insid, kill=kill)
        upgrade.lead(node)
        back_up(node)  # which cuts its log
        contents.check(node)
    upgrade.check_level_is_old()
    assert node.log.lacks("rejoin_begun")
    with closing(node.root()) as root:
        expect(root.set("newest", "write"), 200)
    expect_stop(node)
    segment = wal.segments(node)[-1]
    segment.zero_from(Path(segment.path).read_bytes().index(b"newest"))
    maps.remove_saved(node)
    cluster.allow("event=(log_damaged|rebuild_ordered)")
    upgrade.install(node)
    assert "a lost end" in node.log.wait_for("rejoin_begun").text
    contents.check(node)
    cluster.check_repaired()

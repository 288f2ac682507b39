"""A node with a damaged log rejoins among nodes of an earlier release."""

from collections.abc import Callable

import pytest
from upgrading import LEVEL, RELEASES, Contents, Upgrade, expect_stop

from harness import wal


@pytest.mark.parametrize("level", [0, LEVEL - 1])
def test_a_node_rejoins_and_can_go_back(make_old: Callable[..., Upgrade], level: int) -> None:
    upgrade = make_old(level=level)
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    cluster.allow("event=(log_refused|rebuild_ordered)")
    contents = Contents(cluster)
    expect_stop(node)
    segment = wal.segments(node)[0]
    segment.flip_bit(segment.batches()[0].payload)
    upgrade.install(node)
    assert node.log.find("log_set_aside")
    cluster.wait_voters()
    upgrade.install(node, RELEASES[level])
    contents.check(node)

"""A slow leader hands over, but only to a member that is clearly faster."""

import signal
import time
from collections.abc import Callable
from contextlib import closing

import pytest

from harness import disk, metrics
from harness.client import expect
from harness.cluster import Cluster
from harness.leading import lead
from harness.node import Node
from harness.wait import until
from harness.workload import Workload


@pytest.fixture
def three(make_three: Callable[..., Cluster]) -> Cluster:
    """No delay in these tests counts as a stall, even on a busy machine."""
    return make_three(raft={"electionTimeout": "2s"})


def slow_down(node: Node, sync_ms: int) -> None:
    try:
        environment = disk.slow_syncs(sync_ms)
    except disk.Unavailable as reason:
        pytest.skip(str(reason))
    assert node.stop() == 0
    node.start(environment=environment)


@pytest.mark.gate
def test_a_leader_whose_storage_rarely_runs_hands_over(three: Cluster) -> None:
    leader = three.wait_leader()

    def throttle() -> bool:
        leader.signal_worker("storage", signal.SIGSTOP)
        time.sleep(0.6)
        leader.signal_worker("storage", signal.SIGCONT)
        return bool(leader.log.find("leader_slow"))

    with Workload(three, three.followers(leader)) as work:
        until(throttle, "the leader finds that it is slow", 60, pause=0.03)
        three.wait_leader(other_than=leader)
    work.check_no_errors()
    with closing(leader.root()) as client:
        assert metrics.read(client).get("raft_slow_handovers_total") == 1


@pytest.mark.long
def test_a_leader_with_a_slow_disk_chooses_the_fast_member(three: Cluster) -> None:
    leader, slow, fast = three.nodes
    slow_down(leader, 400)
    slow_down(slow, 200)
    lead(leader)
    with Workload(three, [fast]) as work:
        assert three.wait_leader(other_than=leader) is fast
    work.check_no_errors()
    leader.log.wait_for("leader_slow", member=fast.id)


@pytest.mark.long
def test_a_cluster_that_is_slow_everywhere_keeps_its_leader(three: Cluster) -> None:
    for node in three.nodes:
        slow_down(node, 200)
    leader = three.wait_leader()
    term = three.term(leader)
    with closing(leader.root()) as client:
        for _ in range(75):  # three times as long as a slow leader waits
            expect(client.set("key", "value"), 200)
    assert three.term(leader) == term

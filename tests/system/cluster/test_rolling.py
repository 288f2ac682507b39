"""Orderly stops and restarts under load: nobody's request fails, and nobody waits for an
election."""

import signal
import subprocess
import time

import pytest

from harness import binaries, timing
from harness.leading import lead, transfer
from harness.workload import Workload


@pytest.fixture
def election():
    """raft.electionTimeout, in seconds. Cases with the default of 1 s need a quiet machine."""
    return 1


@pytest.fixture
def three(make_three, election):
    return make_three(raft={"electionTimeout": f"{election}s"})


def ctl(cluster, node, *arguments):
    run = subprocess.run(
        [*node.prefix, binaries.INSID, "ctl", *arguments]
        + ["--as", node.id, "--config", cluster.config_path],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert run.returncode == 0, run.stdout + run.stderr


def stop_by_signal(_, node):
    assert node.stop() == 0


def stop_by_ctl(cluster, node):
    ctl(cluster, node, "stop")
    assert node.wait_exit() == 0


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.timing
@pytest.mark.parametrize(
    "stop, election, pause",
    [(stop_by_ctl, 1, 0), (stop_by_signal, 1, 0), (stop_by_signal, 2, 1.5)],
    ids=["ctl", "signal", "busy"],
)
def test_a_rolling_restart_of_all_nodes_fails_no_request(
    three, stop, election, pause, record_property
):
    """A restarted node cannot lead for an election timeout, and a leader that stops waits only
    1.3 s for it (handover.h). So a longer timeout needs a pause before the leader's turn."""
    with Workload(three, hopping=True) as work:
        leader = three.wait_leader()
        for node in [*three.followers(leader), leader]:
            if node is leader:
                time.sleep(pause)
            begun = time.monotonic()
            stop(three, node)
            work.wait_progress()
            timing.expect_below(work.slowest(begun), election, "they waited for an election")
            who = "the leader" if node is leader else "a follower"
            record_property(
                f"measured slowest request, planned stop of {who}",
                f"{work.slowest(begun) * 1000:.0f} ms",
            )
            node.start()
            three.wait_leader()
            work.wait_progress()
    work.check_only_crossings(most=6)
    work.check()


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("count", [3, 1])
def test_a_rolling_restart_of_all_workers_is_latency(three, count):
    """Each worker of each node, one after the other, as an operator upgrades programs."""
    with Workload(three) as work:
        leader = three.wait_leader()
        for node in [leader, *three.followers(leader)][:count]:
            for worker in ("storage", "cacheq", "events", "raft"):
                ctl(three, node, "restart", worker)
                work.wait_progress()
    work.check_no_errors()
    work.check()


@pytest.mark.varied
@pytest.mark.timing
@pytest.mark.parametrize("election, rounds", [(1, 3), (2, 1)])
def test_sigterm_to_the_leaders_raft_hands_over(three, election, rounds, record_property):
    with Workload(three) as work:
        for _ in range(rounds):
            leader, begun = three.wait_leader(), time.monotonic()
            leader.restart_worker("raft", signal.SIGTERM)
            work.wait_progress()
            survivors = three.followers(leader)
            record_property(
                "measured slowest request, SIGTERM to the leader's raft",
                f"{work.slowest(begun, survivors) * 1000:.0f} ms",
            )
            timing.expect_below(work.slowest(begun, survivors), election, "they waited for an election")
    work.check_no_errors()
    work.check()


@pytest.mark.varied
@pytest.mark.timing
@pytest.mark.parametrize("election, rounds", [(1, 6), (4, 3)])
def test_transfers_under_load_are_unseen(three, election, rounds):
    """A write waits for five syncs in a row, so other tests that keep the disk busy can delay it
    for as long as a default election."""
    for node in three.followers(three.wait_leader()):
        lead(node)  # succeeds once the node has run for an election timeout
    with Workload(three) as work:
        for turn in range(rounds):
            leader, begun = three.wait_leader(), time.monotonic()
            target = three.followers(leader)[turn % 2]
            transfer(three.nodes[turn % 3], target)
            assert three.wait_leader() is target
            work.wait_progress()
            timing.expect_below(work.slowest(begun), election)
    work.check_no_errors()
    work.check()

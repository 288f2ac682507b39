"""Links that are late, stand still, lie or break off, by proxies between the nodes."""

import random
import time

import pytest

from harness.wait import until
from harness.workload import Workload

ELECTION = 1.0  # raft.electionTimeout, the default
LONG_ELECTION = 2  # the same, where a busy machine must not cause an election


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("writes", [10, 3])
def test_messages_that_are_late(proxied, writes):
    with Workload(proxied) as work:
        proxied.proxies.set(delay=0.025, jitter=0.1)
        work.wait_progress(each=writes)
        proxied.proxies.clear()
        work.wait_progress()
    assert proxied.proxies.total("bytes") > 10_000, "the links do not lead through the proxies"
    work.check_no_errors()
    work.check()


@pytest.mark.extra
def test_messages_later_than_an_election(proxied):
    with Workload(proxied) as work:
        proxied.proxies.set(delay=2 * ELECTION)
        time.sleep(6 * ELECTION)
        proxied.proxies.clear()
        work.wait_progress()
    work.check()


@pytest.mark.varied
@pytest.mark.parametrize("rounds", [4, 1])
def test_links_that_stand_still(proxied, rounds):
    """What was under way comes when they go on, all at once: old votes, appends, read indexes."""
    with Workload(proxied) as work:
        for _ in range(rounds):
            leader = proxied.number(proxied.wait_leader())
            links = [link for link in proxied.proxies.links() if leader in link]
            proxied.proxies.set(links, stall=True)
            time.sleep(1.5 * ELECTION)
            proxied.proxies.set(links, stall=False)
            work.wait_progress()
    work.check()


def test_a_slow_link_costs_the_others_nothing(make_three):
    proxied = make_three(proxies=True, raft={"electionTimeout": f"{LONG_ELECTION}s"})
    with Workload(proxied, count=1) as work:
        leader = proxied.wait_leader()
        slow, quick = proxied.followers(leader)
        links = [link for link in proxied.proxies.links() if proxied.number(slow) in link]
        begun, term = time.monotonic(), proxied.term(leader)
        proxied.proxies.set(links, rate=2000)
        time.sleep(2.5 * LONG_ELECTION)  # so that the slow one would stand for election
        proxied.proxies.clear()
        work.check_no_errors([leader, quick], begun)
        assert proxied.term(leader) == term, "they had an election"
        work.wait_progress()
    work.check()


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("seconds", [6, 2])
def test_damaged_messages_are_dropped_and_told(proxied, seconds):
    """Whatever bit is inverted: nobody believes it, nobody ends, and the log says what was
    wrong."""
    positions = proxied.log_positions()
    pids = [process.pid for node in proxied.nodes for process in node.all_processes()]
    with Workload(proxied) as work:
        proxied.proxies.set(flip=20)
        time.sleep(seconds * ELECTION)
        until(lambda: proxied.proxies.total("flips") > 10, "bits are inverted", 60, 0.05)
        proxied.proxies.clear()
        work.wait_progress()
    flips = proxied.proxies.total("flips")
    assert pids == [process.pid for node in proxied.nodes for process in node.all_processes()]
    told = until(
        lambda: [line for node in proxied.nodes for line in faults(node, positions[node.id])],
        f"a line reports one of {flips} inverted bits",
    )
    assert len(told) < 60, "lines without bound"
    work.check()


def faults(node, position):
    return node.log.find("peer_refused", position)


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("rounds", [12, 4])
def test_links_that_break_off(proxied, rounds):
    chance = random.Random(7)
    with Workload(proxied) as work:
        for _ in range(rounds):
            links = chance.sample(proxied.proxies.links(), 2)
            proxied.proxies.set(links, cut=True)
            time.sleep(0.1)
            proxied.proxies.set(links, cut=False)
            time.sleep(0.2)
        work.wait_progress()
    work.check_no_errors()
    work.check()

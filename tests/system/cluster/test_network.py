"""Cables that are cut, one way or both, lossy ones, and connections that are reset."""

import random
import time

import pytest

from harness import seeds, timing
from harness.client import expect
from harness.settings import DEFAULT_REQUEST_SECONDS, PATIENT
from harness.workload import Workload

ELECTION = 1.0  # raft.electionTimeout, the default
LONG_ELECTION = 2  # the same, where a busy machine must not cause an election
REFUSAL = 2  # limits.requestTimeout while requests must fail; a leader steps down within it


def others(cluster, node):
    return [other for other in cluster.nodes if other is not node]


# ---- cut off


@pytest.mark.varied
@pytest.mark.timing
@pytest.mark.parametrize("rounds", [2, 1])
def test_a_leader_that_is_cut_off_is_latency_to_the_clients_of_others(networked, rounds):
    with Workload(networked) as work:
        for _ in range(rounds):
            leader, begun = networked.wait_leader(), time.monotonic()
            rest = others(networked, leader)
            networked.network.isolate(networked.number(leader))
            work.wait_progress(rest)
            networked.wait_leader(rest, other_than=leader)
            work.wait_progress(rest)
            networked.network.heal()
            work.wait_progress()
            work.check_no_errors(rest, begun)
            timing.expect_below(work.slowest(begun, rest), DEFAULT_REQUEST_SECONDS, "the failover")
    work.check()


@pytest.mark.timing
def test_a_node_that_is_cut_off_refuses_within_the_request_timeout(make_three):
    """And shows what it has to those who want that."""
    networked = make_three(network=True)
    leader = networked.wait_leader()
    client = networked.tenant("tenant", networked.number(leader))
    expect(client.set("k", "before"), 200)
    networked.network.isolate(networked.number(leader))
    rest = others(networked, leader)
    networked.wait_leader(rest, other_than=leader)
    elsewhere = rest[0].client(client.token)
    expect(elsewhere.set("k", "after"), 200)
    networked.set_request_timeout(f"{REFUSAL}s", leader)
    for call in (lambda: client.get("k"), lambda: client.set("k", "never")):
        begun = time.monotonic()
        answer = call()
        assert answer.status == 503, answer
        assert answer.error_type in ("NO_LEADER", "OUTCOME_UNKNOWN"), answer
        timing.expect_below(time.monotonic() - begun, REFUSAL + 1)
    assert expect(client.get("k", consistency="stale"), 200).data == "before"
    expect(client.call("GET", "/readyz"), 503)
    assert expect(elsewhere.get("k"), 200).data == "after"
    networked.set_request_timeout(PATIENT["requestTimeout"], leader)
    networked.network.heal()
    leader.wait_ready()
    assert expect(client.get("k"), 200).data == "after"
    for one in (client, elsewhere):
        one.close()


@pytest.mark.extra
def test_a_follower_that_is_cut_off_is_nothing_to_the_others(make_three):
    networked = make_three(network=True, raft={"electionTimeout": f"{LONG_ELECTION}s"})
    with Workload(networked) as work:
        leader = networked.wait_leader()
        follower = networked.followers(leader)[0]
        rest, begun, term = others(networked, follower), time.monotonic(), networked.term(leader)
        networked.network.isolate(networked.number(follower))
        time.sleep(2.5 * LONG_ELECTION)  # so that it would stand for election, if it could
        networked.network.heal()
        work.wait_progress()
        work.check_no_errors(rest, begun)
        assert networked.wait_leader() is leader and networked.term(leader) == term
    work.check()


@pytest.mark.extra
@pytest.mark.timing
def test_nodes_that_are_all_alone_take_no_writes_and_go_on_together(make_three):
    networked = make_three(network=True)
    leader = networked.wait_leader()
    client = networked.tenant("tenant", networked.number(leader))
    expect(client.set("k", "v"), 200)
    networked.wait_equal()
    for node in networked.nodes:
        networked.set_request_timeout(f"{REFUSAL}s", node)
    networked.network.part([0], [1], [2])
    for node in networked.nodes:
        one, begun = node.client(client.token), time.monotonic()
        answer = one.set("k", node.id)
        assert answer.error_type in ("NO_LEADER", "OUTCOME_UNKNOWN"), answer
        timing.expect_below(time.monotonic() - begun, REFUSAL + 1)
        assert expect(one.get("k", consistency="stale"), 200).data == "v"
        one.close()
        networked.set_request_timeout(PATIENT["requestTimeout"], node)
    networked.network.heal()
    networked.wait_leader()
    assert expect(client.get("k"), 200).data in ["v"] + [node.id for node in networked.nodes]
    with Workload(networked) as work:
        work.wait_progress()
    work.check()
    client.close()


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("cables", [3, 1])
def test_a_cable_between_two_nodes_that_is_cut(networked, cables):
    """The third hears both. Whoever leads, all are served: at worst after a new election."""
    with Workload(networked) as work:
        first = networked.number(networked.wait_leader())
        for turn in range(first, first + cables):
            a, b = turn % 3, (turn + 1) % 3
            networked.network.cut(a, b)
            networked.network.cut(b, a)
            time.sleep(2 * ELECTION)  # the pause is part of the scenario
            networked.network.heal()
            work.wait_progress()
    work.check()


# ---- one way


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("way", ["from the leader", "to the leader"])
def test_cuts_of_one_way_between_the_leader_and_all_others(networked, way):
    with Workload(networked) as work:
        leader, begun = networked.wait_leader(), time.monotonic()
        rest = others(networked, leader)
        for other in rest:
            ends = networked.number(leader), networked.number(other)
            networked.network.cut(*(ends if way == "from the leader" else ends[::-1]))
        networked.wait_leader(rest, other_than=leader)
        work.wait_progress(rest)
        networked.network.heal()
        work.wait_progress()
        work.check_no_errors(rest, begun)
    work.check()


@pytest.mark.long
def test_cuts_of_single_ways_at_random(networked):
    seed = seeds.draw()
    print(f"seed {seed}")
    chance = random.Random(seed)
    with Workload(networked) as work:
        for _ in range(8):
            for _ in range(chance.randrange(1, 4)):
                networked.network.cut(*chance.sample(range(3), 2))
            time.sleep(chance.random() * 2 * ELECTION)
            networked.network.heal()
            if chance.random() < 0.5:
                work.wait_progress()
        work.wait_progress()
    work.check()


@pytest.mark.long
def test_a_cable_that_comes_and_goes(networked):
    with Workload(networked) as work:
        leader = networked.wait_leader()
        for _ in range(20):
            networked.network.isolate(networked.number(leader))
            time.sleep(0.1)
            networked.network.heal()
            time.sleep(0.1)
        work.wait_progress()
    work.check()


# ---- lossy


@pytest.mark.extra
def test_resets_of_all_connections_are_latency(networked):
    with Workload(networked) as work:
        for _ in range(10):
            networked.network.reset()
            time.sleep(0.05)
            networked.network.heal()
            time.sleep(0.3)
        work.wait_progress()
    work.check_no_errors()
    work.check()


@pytest.mark.extra
@pytest.mark.parametrize("percent", [2, 15])
def test_lost_packets(networked, percent):
    with Workload(networked) as work:
        networked.network.lose(percent)
        time.sleep(5 * ELECTION)
        networked.network.heal()
        work.wait_progress()
    if percent == 2:
        work.check_no_errors()
    work.check()

"""Wall clocks that are wrong by hours, and set while nodes run: times to live stay right, dates follow
most of the machines."""

import datetime
import os
import time

import pytest

from harness.client import Dropped, expect
from harness.clocks import Clock, reboot
from harness.leading import lead
from harness.network import Unavailable
from harness.subscriber import Subscriber
from harness.wait import until

HOUR = 3600.0
EXACT = 0.3  # seconds, on a busy machine


class Entry:
    """A cache entry, and when it ends."""

    def __init__(self, cluster, ttl, key="key"):
        self.key, self.ttl = key, ttl
        self.client = cluster.nodes[0].root()
        begun = time.monotonic()
        expect(self.client.cache_set(key, "value", ttl), 200)
        self.earliest, self.latest = begun + ttl, time.monotonic() + ttl

    def check(self, node, stale=False):
        """What a node that answers says is right. True: it answered. stale: it may show nothing yet
        of what it has to load first."""
        client, asked = node.root(timeout=5), time.monotonic()
        try:
            answer = client.cache_get(self.key, **({"consistency": "stale"} if stale else {}))
        except Dropped:
            return False
        finally:
            client.close()
        now = time.monotonic()
        if answer.status == 503:
            return False
        if answer.status == 404:
            early = self.earliest - now
            assert stale or early < EXACT, f"{node.id}: gone {early:.3f} s early"
        else:
            left = expect(answer, 200).json["ttl"]
            assert self.earliest - now - EXACT < left < self.latest - asked + EXACT, answer.json
        return True


def dates(node):
    """{index: emitted_at, in seconds as time.time() has them} of all events of the topic, the last of
    which is published now."""
    client = node.root()
    last = expect(client.publish("t", 1), 200).index
    client.close()
    with Subscriber(node, node.settings.root_token(), "t", after=0) as subscriber:
        subscriber.wait_index(last)
        events = subscriber.events
    return {one["index"]: _seconds(one["emitted_at"]) for one in events}


def _seconds(text):
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def wait_date(node, ahead=0.0):
    """Until an event that is published now gets the time of now, or one so far ahead; all dates."""

    def are_right():
        found = dates(node)
        return found if abs(found[max(found)] - time.time() - ahead) < 2 else None

    return until(are_right, f"events have the date of now + {ahead:g} s", pause=0.2)


def in_order(found):
    return [found[index] for index in sorted(found)] == sorted(found.values())


# ---- one node


@pytest.mark.parametrize("ahead", [2 * HOUR, -2 * HOUR])
def test_a_clock_that_is_put_right_changes_dates_and_no_time_to_live(make_cluster, ahead):
    cluster = make_cluster(1)
    node = cluster.nodes[0]
    clock = Clock(cluster, node, ahead)
    node.start()
    entry = Entry(cluster, HOUR)
    first = wait_date(node, ahead)
    clock.set(0)
    found = wait_date(node)
    assert in_order(found)
    if ahead < 0:
        assert {index: found[index] for index in first} == first  # they keep their dates
    entry.check(node)
    until(lambda: node.log.find("cluster_time_differs"), "it is logged")
    for restart in range(2):  # of the node, then of its machine
        assert node.stop() == 0
        if restart:
            reboot(node)
        node.start()
        assert entry.check(node)
        assert in_order(wait_date(node))
        assert abs(dates(node)[max(found)] - found[max(found)]) < 0.001
        until(lambda: len(node.log.find("cluster_time_differs")) > restart + 1, "it is logged again")
    assert len(node.log.wait_all("cluster_time_differs", at_least=3)) == 3  # once for each start


def test_a_clock_that_is_set_while_the_node_is_stopped_ends_no_entry(make_cluster):
    cluster = make_cluster(1)
    node = cluster.nodes[0]
    clock = Clock(cluster, node)
    node.start()
    entry = Entry(cluster, HOUR)
    for ahead in [5 * HOUR, -5 * HOUR]:
        assert node.stop() == 0
        clock.set(ahead)
        node.start()
        assert entry.check(node)


# ---- three nodes


@pytest.fixture
def clocks(make_cluster):
    """(three nodes whose clocks are these seconds ahead, their clocks), started."""

    def make(*ahead, **options):
        try:
            cluster = make_cluster(3, **options)
        except Unavailable as reason:
            pytest.skip(f"needs a network of its own (root): {reason}")
        made = [Clock(cluster, node, by) for node, by in zip(cluster.nodes, ahead)]
        cluster.start()
        cluster.wait_voters()
        return cluster, made

    return make


def test_dates_are_those_of_most_machines_and_the_same_everywhere(clocks):
    cluster, _ = clocks(2 * HOUR, 0, 0)  # the first one founds the cluster, and leads
    for node in cluster.nodes:
        wait_date(node)
    # Until both others had joined, the date was the founder's, and their clocks differed from it.
    since = cluster.log_positions() | {cluster.nodes[0].id: 0}
    for leader in cluster.nodes:
        lead(leader, asked=cluster.nodes[0])
        for node in cluster.nodes:
            wait_date(node)
    found = [dates(node) for node in cluster.nodes]
    assert in_order(found[2])
    for index, date in found[0].items():
        assert found[1][index] == found[2][index] == date
    wrong = cluster.nodes[0]
    until(lambda: wrong.log.find("clock_differs"), "the node whose clock is wrong says so")
    told = [node.id for node in cluster.nodes for _ in node.log.so_far("clock_differs", since[node.id])]
    assert told == [wrong.id]


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("off", ["nodes", "machines"])
def test_cluster_time_goes_on_whoever_leads_whatever_the_clocks_say(clocks, off):
    """Two of three clocks are two hours ahead. These nodes lose all memory, and one of them leads."""
    cluster, _ = clocks(0, 2 * HOUR, 2 * HOUR)
    entry = Entry(cluster, 300)
    for _ in range(3):
        for node in cluster.nodes[1:]:
            node.kill()
            if off == "machines":
                reboot(node)
        for node in cluster.nodes[1:]:
            node.start(wait=False)
        for node in cluster.nodes[1:]:
            until(lambda: entry.check(node, stale=True), "it knows the time")
            node.wait_ready()
        for node in cluster.nodes:
            assert entry.check(node)


@pytest.mark.gate
def test_after_a_full_stop_one_clock_alone_does_not_make_time_jump(clocks):
    cluster, made = clocks(0, 0, -3 * HOUR)
    entry = Entry(cluster, 600)
    noted = [os.path.join(node.data, "log", "clock") for node in cluster.nodes]
    until(lambda: all(map(os.path.exists, noted)), "all have noted how wrong their clocks are")
    for node in cluster.nodes:
        node.kill()
        reboot(node)
    made[0].set(5 * HOUR)
    cluster.start()
    for node in cluster.nodes:
        assert entry.check(node)


@pytest.mark.expiry
def test_a_node_whose_first_packets_are_lost_reads_no_entry_before_it_knows_the_time(clocks):
    cluster, _ = clocks(0, 0, 0, network=True)
    entry, over = Entry(cluster, 60), Entry(cluster, 0.05, "over")
    for _ in range(3):
        leader = cluster.wait_leader()
        node = cluster.followers(leader)[0]
        node.kill()
        position = node.log.size()
        cluster.network.lose_dials(cluster.number(node))
        node.start(wait=False)
        until(lambda: node.log.find("peer_not_reached", position), "it cannot dial")
        cluster.network.heal()
        begun = time.monotonic()
        while not node.is_ready():
            entry.check(node, stale=True)
            over.check(node, stale=True)
        print(f"ready after {time.monotonic() - begun:.3f} s")
        assert entry.check(node) and over.check(node)

"""Copies of the database that watchers keep, whatever happens to the nodes (harness/mirrors.py).

`make nemesis` runs this for longer. INSI_TEST_SEED chooses the same faults once more, though
not the same moments.

Each round ends with a longer fault: a node is isolated, receives nothing, or its raft process is
frozen or dead. The streams that are open there must end while the fault lasts."""

import os
import random
import time

import pytest

from harness import seeds
from harness.mirrors import Mirrors
from harness.nemesis import Nemesis
from harness.network import Unavailable
from harness.truth import Truth

SECONDS = float(os.environ.get("INSI_TEST_NEMESIS_SECONDS", "6"))
ROUND = 15.0  # seconds; then all is judged and begun from scratch
ALLOWED = ["event=rebuild_ordered", "event=node_removed"]


def settings(chance):
    chosen = {
        "raft": {
            "snapshotLogSize": chance.choice(["16KiB", "256KiB", "64MiB"]),
            "reads": chance.choice(["readindex", "readindex", "unsafe-lease"]),
        },
        "watch": {"retention": chance.choice(["64KiB", "512KiB", "64MiB"])},
        "sessions": {
            "pingInterval": "10s",  # the time to answer; mirrors ask for more pings
            "sendBuffer": chance.choice(["1KiB", "16KiB", "256KiB"]),
        },
    }
    print(chosen)
    return chosen


def make(make_cluster, chance):
    """In a network of its own, if this machine allows that."""
    chosen = settings(chance)
    try:
        return make_cluster(3, network=True, **chosen)
    except Unavailable:
        return make_cluster(3, **chosen)


@pytest.mark.slow
@pytest.mark.watchdog
def test_mirrors_are_right_at_each_index(make_cluster):
    seed = seeds.draw()
    cluster = make(make_cluster, random.Random(seed))
    cluster.allow(*ALLOWED)
    nemesis = Nemesis(cluster, seed)
    cluster.start()
    cluster.wait_leader()
    ended = time.monotonic() + SECONDS
    while time.monotonic() < ended:
        judged = min(time.monotonic() + ROUND, ended)
        with Truth(cluster.nodes, cluster.create_key("mirrors"), seed, merges=True) as truth:
            with Mirrors(truth) as mirrors:
                mirrors.wait_progress()
                while time.monotonic() < judged:
                    nemesis.step(mirrors)
                mirrors.cut_off_a_node(cluster, nemesis.chance)
        mirrors.check()

#!/usr/bin/env python3
"""Compares the CPU time of a request, over a whole node, with that of another build.

    make released-build && python3 tests/bench/cost.py build/released/build [--rounds N]

Without another build, it compares confined workers with unconfined ones.

The two nodes take short turns on one core, so other load hits both alike. Each round starts them
again, because the layout of a process's memory matters too. A line has the mean of the rounds, and
twice its standard error."""

import argparse
import os
import random
import statistics
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "system"))

from bench import insid_of
from harness import binaries, processes
from harness.client import Answer, Client, expect
from harness.cluster import Cluster
from harness.node import Node

KEYS = [f"bench{number:06}" for number in range(10_000)]
VALUE = "v" * 64
TURN, TURNS = 10, 15  # requests in a turn; turns in a round

Call = Callable[[Client], Answer]
CALLS: dict[str, Call] = {
    "get": lambda client: client.get(random.choice(KEYS)),
    "set": lambda client: client.set(random.choice(KEYS), VALUE),
    "set of 64 KiB": lambda client: client.set("large", VALUE * 1024),
    "batchset of 100": lambda client: client.batchset((k, VALUE) for k in random.sample(KEYS, 100)),
    "cache/set": lambda client: client.cache_set(random.choice(KEYS), VALUE, 600),
    "push and pop": lambda client: expect(client.push("queue", VALUE), 200) and client.pop("queue"),
    "publish": lambda client: client.publish("topic", VALUE),
}


def start(stack: ExitStack, insid: str | None) -> tuple[Node, Client]:
    """None stands for this build, unconfined."""
    cluster = Cluster(1, insid=insid) if insid else Cluster(1, confine=None)
    stack.callback(cluster.finish)
    client = stack.enter_context(closing(cluster.start().tenant("bench")))
    expect(client.queue_new("queue"), 200)
    for first in range(0, len(KEYS), 1000):
        expect(client.batchset((key, VALUE) for key in KEYS[first : first + 1000]), 200)
    return cluster.nodes[0], client


def take_turn(node: Node, client: Client, call: Call) -> float:
    """Returns the CPU time of one request, in seconds."""
    pids = list(processes.tree(node.process.pid))
    before = sum(map(processes.exact_cpu_seconds, pids))
    for _ in range(TURN):
        expect(call(client), 200)
    return (sum(map(processes.exact_cpu_seconds, pids)) - before) / TURN


def run_round(other: str | None) -> dict[str, float]:
    """Returns how much more each call costs in this build, as a fraction."""
    builds, more = (other, binaries.INSID), {}
    with ExitStack() as stack:
        nodes = {insid: start(stack, insid) for insid in random.sample(builds, 2)}
        for name, call in CALLS.items():
            turns = [[take_turn(*nodes[insid], call) for insid in builds] for _ in range(TURNS)]
            more[name] = statistics.median(ours / theirs - 1 for theirs, ours in turns)
    return more


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("other", type=insid_of, nargs="?")
    parser.add_argument("--rounds", type=int, default=30)
    options = parser.parse_args()
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    rounds = [run_round(options.other) for _ in range(options.rounds)]
    for name in CALLS:
        more = [one[name] for one in rounds]
        error = statistics.stdev(more) / len(more) ** 0.5
        print(f"{name:16}{statistics.mean(more):+6.1%} ± {2 * error:.1%}")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""How many threads one request wakes, and its CPU time, in every process: prints a table.

    make bench-wakeups
    python3 tests/bench/wakeups.py [--check] [--rounds N] [--requests N]

One client sends one request after the other, to a cluster of three and to a single node. A thread
that was woken waits again when it is done, which the kernel counts as a voluntary context switch.
This number hardly depends on the machine or on other programs. The best of several rounds counts.

--check fails when a request wakes more threads than its bound. It stops after the first round in
which all requests keep their bounds."""

import argparse
import collections
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from harness import binaries, processes  # noqa: E402
from harness.client import expect  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.raw import Raw, request  # noqa: E402

# request: wake-ups in all nodes together, about a fifth above what is measured.
# Whoever makes a request cheaper lowers its bound.
BOUNDS = {
    "SET at the leader of three nodes": 28,
    "SET at a single node": 10,
    "GET at a follower": 6,
    "GET at the leader": 6,  # it asks a follower
    "GET at a single node": 1.2,
}
IDLE_SECONDS = 0.5

Cost = collections.namedtuple("Cost", "wakeups cpu_seconds")  # of one process
Sample = collections.namedtuple("Sample", "at threads cpu_seconds")


class Watch:
    """Measures the workers of these nodes. A node also wakes up when nobody asks it anything, for
    example for heartbeats. The constructor measures that, and it is subtracted later."""

    def __init__(self, nodes):
        self.pids = {
            (node, worker): node.worker(worker).pid for node in nodes for worker in binaries.WORKERS
        }
        self.idle = dict.fromkeys(self.pids, Cost(0, 0))
        before = self._sample()
        time.sleep(IDLE_SECONDS)
        self.idle = self._since(before, IDLE_SECONDS)

    def _sample(self):
        return Sample(
            time.monotonic(),
            {process: processes.thread_switches(pid) for process, pid in self.pids.items()},
            {process: processes.exact_cpu_seconds(pid) for process, pid in self.pids.items()},
        )

    def _since(self, before, share):
        """{process: its cost since that sample, divided by share}. A thread that has ended since
        then no longer counts."""
        now, costs = self._sample(), {}
        for process, threads in now.threads.items():
            known = before.threads[process]
            wakeups = sum(count - known.get(thread, 0) for thread, count in threads.items())
            cpu_seconds = now.cpu_seconds[process] - before.cpu_seconds[process]
            idle, seconds = self.idle[process], now.at - before.at
            costs[process] = Cost(
                max(0, wakeups - idle.wakeups * seconds) / share,
                max(0, cpu_seconds - idle.cpu_seconds * seconds) / share,
            )
        return costs

    def measure(self, work, requests):
        """{(node, worker): its cost for one request}"""
        before = self._sample()
        for _ in range(requests):
            work()
        return self._since(before, requests)


def total(costs):
    return Cost(*map(sum, zip(*costs.values())))


class Measurement:
    """Requests of one kind to one node: keeps the best round."""

    def __init__(self, what, node, message):
        self.what, self.node, self.message, self.best = what, node, message, None
        self.connection = Raw(node.http_port)

    def work(self):
        self.connection.send(self.message)
        expect(self.connection.answer(), 200)

    def run(self, watch, requests):
        costs = watch.measure(self.work, requests)
        if self.best is None or total(costs).wakeups < total(self.best).wakeups:
            self.best = costs

    def cells(self, is_asked):
        """The wake-ups in each kind of worker, of the node that was asked or of the others."""
        return [
            sum(
                cost.wakeups
                for (node, name), cost in self.best.items()
                if name == worker and (node is self.node) == is_asked
            )
            for worker in binaries.WORKERS
        ]

    def print(self):
        wakeups, cpu_seconds = total(self.best)
        ends = f"{wakeups:8.1f}{BOUNDS[self.what]:8}{cpu_seconds * 1000:8.2f} ms"
        print(f"{self.what:34}" + "".join(f"{cell:9.1f}" for cell in self.cells(True)) + ends)
        others = self.cells(False)
        if sum(others) >= 0.05:
            print(f"{'  other nodes':34}" + "".join(f"{cell:9.1f}" for cell in others))

    def is_over(self):
        return total(self.best).wakeups > BOUNDS[self.what]


def measure(count, choose, options):
    """choose(cluster) names what is measured: [(what, node, is it a SET)]."""
    cluster = Cluster(count).start()
    try:
        token = cluster.create_key("bench")
        body = b'{"key": "k", "value": "' + bytes(64).replace(b"\0", b"v") + b'"}'
        messages = {
            True: request("POST", "/set", token, body),
            False: request("GET", "/get?key=k", token),
        }
        measurements = [
            Measurement(what, node, messages[is_set]) for what, node, is_set in choose(cluster)
        ]
        measurements[0].work()  # so that the key exists
        cluster.wait_equal()
        watch = Watch(cluster.nodes)
        for _ in range(options.rounds):
            for one in measurements:
                one.run(watch, options.requests)
            if options.check and not any(one.is_over() for one in measurements):
                break
        for one in measurements:
            one.connection.close()
        return measurements
    finally:
        problems = cluster.finish()
        assert not problems, "\n".join(problems)


def single(cluster):
    node = cluster.nodes[0]
    return [("SET at a single node", node, True), ("GET at a single node", node, False)]


def three(cluster):
    leader = cluster.wait_leader()
    return [
        ("SET at the leader of three nodes", leader, True),
        ("GET at a follower", cluster.followers(leader)[0], False),
        ("GET at the leader", leader, False),
    ]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=10, help="of each request (10)")
    parser.add_argument("--requests", type=int, default=100, help="in each round (100)")
    parser.add_argument("--check", action="store_true", help="fail beyond a bound")
    options = parser.parse_args()
    measurements = [
        one
        for count, choose in ((3, three), (1, single))
        for one in measure(count, choose, options)
    ]
    heads = "".join(f"{worker:>9}" for worker in binaries.WORKERS)
    print(f"{'wake-ups for each request':34}{heads}{'all':>8}{'bound':>8}{'CPU':>11}")
    for one in measurements:
        one.print()
    over = [one.what for one in measurements if one.is_over()]
    if options.check and over:
        sys.exit(f"too many wake-ups: {', '.join(over)}")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""What transactions cost next to plain writes on this machine: prints a table, leaves nothing.

    make bench-transactions                   all of it
    python3 tests/bench/transactions.py [--seconds N] [--turns N] [--only PART] [--against BUILD]

The loads of a comparison run in turn, because the disk and other programs disturb all of them. Each
ratio is the median of the ratios within the turns. work.lua has the requests. The parts:

    batch    ten SETs as a transaction, next to /batchset of the same keys
    latency  a transaction over two workers, next to a SET, at one connection
    speed    transactions a second at 64 connections, on three nodes
    groups   a publish into ten consumer groups, next to a transaction of ten pushes; a plain
             publish beside 100 groups, next to one in a scope without groups
    refusals the workers' processor time for a refusal among 8,000 open writes, and among 100
    plain    SETs and publishes, next to those of another build; only with --against
"""

import argparse
import contextlib
import itertools
import os
import random
import statistics
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from bench import TURNS, Table, add_against, fill, load  # noqa: E402
from harness import binaries, processes, quotas  # noqa: E402
from harness.client import expect  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.wait import until  # noqa: E402

CONNECTIONS = 64
SIZES = ((1, "one node"), (3, "three nodes"))
SPEEDS = (  # what, call, the target
    ("over two workers", "two-workers", ">= 8,000"),
    ("over three workers", "three-workers", ""),
    ("over two workers, in turn with SETs", "mixed", ""),
    ("over two workers, one part refused", "refused", ""),
)
GROUPS = {  # ten take the topic "grouped", and the others have topics that resemble "plain"
    f"group{n}": ["grouped"] if n <= 10 else [f"{'plain'[: i % 6]}.{n}.{i}*" for i in range(16)]
    for n in range(1, 101)
}


@contextlib.contextmanager
def serving(options, count, insid=binaries.INSID):
    """Starts a cluster. Yields a function that prepares a load of its leader."""
    cluster = Cluster(count, insid=insid)

    def prepare(call, connections, groups=None):
        port = cluster.wait_leader().http_port

        def run(token=client.token):
            return load(port, ["insi", call, token], connections, options.seconds, call == "refused")

        def run_with_groups():
            """Removes the jobs afterwards, so that they do not disturb the next run."""
            with contextlib.closing(cluster.tenant("groups")) as owner:
                for queue, topics in groups.items():
                    expect(owner.queue_new(queue, topics=topics), 200)
                result = run(owner.token)
                for queue in groups:
                    expect(owner.queue_delete(queue), 200)
                until(lambda: quotas.use(owner, "queue_bytes") == 0, "jobs are removed", 120, 0.1)
            return result

        return run_with_groups if groups else run

    try:
        cluster.start().wait_voters()
        with contextlib.closing(cluster.tenant("bench")) as client:
            fill(client)
        yield prepare
    finally:
        for problem in cluster.finish():
            print(problem, file=sys.stderr)


def take_turns(options, attribute, *loads):
    """Returns for each load this attribute of its runs. The order is shuffled, so that no load
    always follows the same one. Every other turn reverses it, which cancels a steady drift."""
    values, order = {run: [] for run in loads}, []
    for turn in range(options.turns):
        order = order[::-1] if turn % 2 else random.sample(loads, len(loads))
        for run in order:
            values[run].append(getattr(run(), attribute))
    return values.values()


def add_comparison(table, what, values, base, unit, target="", target_ratio=""):
    ratios = [value / other for value, other in zip(values, base)]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    table.add(f"  {what}", statistics.median(values), unit, target=target)
    table.add(f"    ratio ({spread})", statistics.median(ratios), "", target=target_ratio)


def measure_batch(table, options):
    with serving(options, 1) as prepare:
        loads = prepare("batchset", CONNECTIONS), prepare("one-worker", CONNECTIONS)
        base, rates = take_turns(options, "rate", *loads)
    what = f"/batchset of ten keys, one node, {CONNECTIONS} connections"
    table.add(what, statistics.median(base), "/s")
    add_comparison(table, "as a transaction", rates, base, "/s", target_ratio="~ 1")


def measure_latency(table, options):
    for count, size in SIZES:
        with serving(options, count) as prepare:
            base, times = take_turns(options, "p50", prepare("set", 1), prepare("two-workers", 1))
        table.add(f"SET, {size}, 1 connection, p50", statistics.median(base), "ms")
        what = "transaction over two workers"
        add_comparison(table, what, times, base, "ms", target_ratio="<= 2")


def measure_speed(table, options):
    with serving(options, 3) as prepare:
        loads = [prepare(call, CONNECTIONS) for _, call, _ in SPEEDS]
        base, *others = take_turns(options, "rate", prepare("set", CONNECTIONS), *loads)
    table.add(f"SET, three nodes, {CONNECTIONS} connections", statistics.median(base), "/s")
    for (what, _, target), rates in zip(SPEEDS, others):
        add_comparison(table, f"transaction {what}", rates, base, "/s", target)


def measure_groups(table, options):
    def measure(what, other, *loads):
        base, rates = take_turns(options, "rate", *loads)
        table.add(f"{other}, {size}, {connections} at a time", statistics.median(base), "/s")
        add_comparison(table, what, rates, base, "/s", target_ratio=">= 1")

    for count, size in SIZES:
        with serving(options, count) as prepare:
            for connections in (1, CONNECTIONS):
                loads = [prepare(call, connections, GROUPS) for call in ("pushes", "publish-grouped")]
                measure("publish into ten groups", "transaction of ten pushes", *loads)
                loads = prepare("publish", connections), prepare("publish", connections, GROUPS)
                measure("beside 100 other groups", "plain publish", *loads)


def measure_refusals(table, options):
    def worker_seconds():
        workers = map(node.worker, ("storage", "cacheq", "events"))
        return sum(processes.exact_cpu_seconds(worker.pid) for worker in workers)

    def send(calls):
        with contextlib.closing(node.root(timeout=120)) as client:
            for answer in client.pipeline(*calls):
                expect(answer, 409)

    def run(pipelines, at_a_time):
        before = worker_seconds()
        with ThreadPoolExecutor(at_a_time) as pool:
            list(pool.map(send, pipelines))
        return SimpleNamespace(us=(worker_seconds() - before) * 1e6 / sum(map(len, pipelines)))

    cluster = Cluster(1, gateway={"processes": 1}, limits={"requestTimeout": "60s"})
    try:
        node = cluster.start().nodes[0]
        for what, path in (("one worker", "/set"), ("two workers", "/cache/set")):
            write = {"call": path, "key": "k", "value": "v"}
            check = {"call": "/check", "key": "missing", "exists": True}
            call = {"call": "/transaction", "body": {"do": [write, check]}}
            loads = partial(run, [[call] * 100] * 20, 1), partial(run, [[call] * 1000] * 8, 8)
            base, times = take_turns(options, "us", *loads)
            table.add(f"refusal, {what}, among 100 open writes", statistics.median(base), "us")
            add_comparison(table, "among 8,000", times, base, "us", target_ratio="<= 2")
    finally:
        for problem in cluster.finish():
            print(problem, file=sys.stderr)


def measure_plain(table, options):
    for count, size in SIZES:
        with serving(options, count, options.against) as theirs, serving(options, count) as ours:
            for call, connections in itertools.product(("set", "publish"), (1, CONNECTIONS)):
                loads = theirs(call, connections), ours(call, connections)
                base, rates = take_turns(options, "rate", *loads)
                what = f"{call} of the other build, {size}, {connections} at a time"
                table.add(what, statistics.median(base), "/s")
                add_comparison(table, "of this build", rates, base, "/s", target_ratio="~ 1")


PARTS = {
    "batch": measure_batch,
    "latency": measure_latency,
    "speed": measure_speed,
    "groups": measure_groups,
    "refusals": measure_refusals,
    "plain": measure_plain,
}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=int, default=1, help="of each load in each turn (1)")
    parser.add_argument("--turns", type=int, default=TURNS, help=f"of each comparison ({TURNS})")
    parser.add_argument("--only", choices=PARTS)
    add_against(parser)
    options = parser.parse_args()
    if min(options.seconds, options.turns) < 1:
        parser.error("--seconds and --turns must be at least 1")
    if options.only == "plain" and not options.against:
        parser.error("--only plain needs --against")
    table = Table()
    for name, measure in PARTS.items():
        if options.only in (None, name) and (name != "plain" or options.against):
            measure(table, options)
    table.print()


if __name__ == "__main__":
    main()

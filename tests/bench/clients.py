#!/usr/bin/python3
"""What the client libraries cost on this machine: prints tables, leaves nothing.

    make bench-clients                        all of it
    make bench-clients DRIVERS=go BENCH_ARGS='--only memory --calls 100000 --blob-mib 64'

One node with default settings. The programs of a comparison run in turn, and each ratio is the
median of the ratios within the turns. tests/clients/README.md describes the programs. The parts:

    calls    each library, next to a bare loop over its HTTP library
    jobs     its worker, next to those of BullMQ and RQ on a Redis that syncs each write
    memory   its private memory early and late in many reads, and with a small and a large blob
"""

import argparse
import contextlib
import functools
import json
import re
import statistics
import subprocess
import sys
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).parents[1] / folder) for folder in ("system", "clients")]

from conformance.driver import NAMES, command, environment
from servers import redis
from transactions import take_turns

from bench import TURNS, Table
from harness.client import expect
from harness.cluster import Cluster

VALUE = "x" * 100
CONCURRENCY = 16
# A worker whose pop waits takes up to a second to stop, which must not count as work.
SPARE_JOBS = 4 * CONCURRENCY
RIVALS = {"bullmq": "BullMQ", "rq": "RQ"}
TRIAL = 300  # calls or jobs, which show how many a program does in a second


class Run:
    """One run of a bench program. `memory` has samples of its private memory, in MiB."""

    def __init__(self, variables, name, mode, count, *arguments):
        self.memory = []
        with subprocess.Popen(
            command("bench", name, mode, count, *arguments),
            env=environment(**variables),
            stdout=subprocess.PIPE,
        ) as process:
            while process.returncode is None:
                status = Path(f"/proc/{process.pid}/status").read_text()
                self.memory += [int(kib) / 1024 for kib in re.findall(r"RssAnon:\s+(\d+)", status)]
                with contextlib.suppress(subprocess.TimeoutExpired):
                    output, _ = process.communicate(timeout=0.05)
        if process.returncode != 0:
            sys.exit(f"bench-{name} {mode} has ended with status {process.returncode}")
        self.rate = count / json.loads(output)["seconds"]


def sized(run, seconds):
    """run(count), with the count that takes about this long. A short run is slowed by its start,
    so a second one refines the estimate."""
    rate = run(max(TRIAL, int(run(TRIAL).rate * seconds / 2))).rate
    return functools.partial(run, max(TRIAL, int(rate * seconds)))


def median_ratio(values, others):
    return statistics.median(value / other for value, other in zip(values, others, strict=True))


def measure_calls(options, api, run):
    table = Table()
    for name in NAMES:
        for mode in ("get", "set"):
            for concurrency in (1, CONCURRENCY):

                def load(mode, count, name=name, concurrency=concurrency):
                    return run(name, mode, count, concurrency)

                ours = sized(functools.partial(load, mode), options.seconds)
                bare = functools.partial(load, f"bare-{mode}", *ours.args[-1:])
                rates, base = take_turns(options, "rate", ours, bare)
                table.add(
                    f"{name}: {mode}, {concurrency} at a time", statistics.median(rates), "/s"
                )
                table.add("  bare loop", statistics.median(base), "/s")
                table.add("  share of that", 100 * median_ratio(rates, base), "%", target=">= 85 %")
    table.print()


def measure_jobs(options, api, run):
    def work(name, count):
        expect(api.queue_new("bench"), 200)
        push = {"call": "/queue/push", "key": "bench", "value": VALUE}
        total = count + SPARE_JOBS
        for begin in range(0, total, 1000):
            expect(api.post("/transaction", {"do": [push] * min(1000, total - begin)}), 200)
        result = run(name, "work", count, CONCURRENCY)
        left = expect(api.queue_length("bench"), 200).json
        assert left["length"] <= SPARE_JOBS and left["leased"] == left["delayed"] == 0, (name, left)
        expect(api.queue_delete("bench"), 200)
        return result

    server = redis("--appendonly", "yes", "--appendfsync", "always").start()
    try:
        variables = {"REDIS_PORT": str(server.port)}
        loads = [functools.partial(work, name) for name in NAMES]
        loads += [
            lambda count, rival=rival: Run(variables, rival, "work", count, CONCURRENCY)
            for rival in RIVALS
        ]
        rates = list(take_turns(options, "rate", *(sized(load, options.seconds) for load in loads)))
    finally:
        server.stop()
    table, medians = Table(*RIVALS.values()), list(map(statistics.median, rates))
    for name, rate in zip(NAMES, medians, strict=False):
        table.add(f"{name}: jobs, {CONCURRENCY} at a time", rate, "/s", medians[len(NAMES) :])
    table.print()


def measure_memory(options, api, run):
    table = Table()
    for name in NAMES:
        samples = run(name, "get", options.calls, CONCURRENCY).memory
        quarter = max(len(samples) // 4, 1)
        early, late = max(samples[: 2 * quarter]), max(samples[-quarter:])
        table.add(f"{name}: {options.calls:,} reads, peak of the first half", early, "MiB")
        table.add("  of the last quarter", late, "MiB", target="the same")
        for mib, target in ((options.blob_mib / 8, ""), (options.blob_mib, "the same")):
            peak = max(run(name, "blob", int(mib * 2**20)).memory)
            table.add(f"  a blob of {mib:g} MiB up and down", peak, "MiB", target=target)
            expect(api.blob("DELETE", "bench"), 200)
    table.print()


PARTS = {"calls": measure_calls, "jobs": measure_jobs, "memory": measure_memory}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--only", choices=PARTS)
    parser.add_argument("--seconds", type=float, default=1, help="of each run in each turn (1)")
    parser.add_argument("--turns", type=int, default=TURNS, help=f"of each comparison ({TURNS})")
    parser.add_argument("--calls", type=int, default=1_000_000, help="for memory (1000000)")
    parser.add_argument("--blob-mib", type=int, default=1024, help="for memory (1024)")
    options = parser.parse_args()
    if min(options.seconds, options.turns, options.calls, options.blob_mib) <= 0:
        parser.error("all numbers must be above 0")

    cluster = Cluster(1, limits={"idleTimeout": "1h"})  # `api` waits while the programs run
    try:
        node = cluster.start().nodes[0]
        with contextlib.closing(cluster.tenant("bench")) as api:
            expect(api.set("bench", VALUE), 200)
            endpoint = f"http://{node.http_host}:{node.http_port}"
            run = functools.partial(Run, {"INSI_ENDPOINT": endpoint, "INSI_API_KEY": api.token})
            for name, measure in PARTS.items():
                if options.only in (None, name):
                    measure(options, api, run)
                    print(flush=True)
    finally:
        for problem in cluster.finish():
            print(problem, file=sys.stderr)


if __name__ == "__main__":
    main()

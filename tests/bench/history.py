#!/usr/bin/env python3
"""What a history costs the writes of one node, and how fast a rescue replays them.

    make bench-history BENCH_ARGS='[--only writes|rescue] [--seconds N]'

writes: two nodes are loaded in turn. The history of one is so small that it is trimmed meanwhile.
rescue: opens a tenth of a node's writes, and then all of them. The rates include its start."""

import argparse
import re
import subprocess
import sys
import time
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "system"))

from bench import Load, Table, add_load, fill, finish, load, median_runs
from harness import processes, rescue, restoring
from harness.client import Client, expect
from harness.cluster import Cluster
from harness.wait import until


def start(stack: ExitStack, max_bytes: str | None) -> tuple[Cluster, Client]:
    history = {"history": {"maxAge": "1h", "maxBytes": max_bytes}} if max_bytes else {}
    cluster = Cluster(1, raft={"snapshotLogSize": "8MiB"}, **history)
    stack.callback(finish, cluster)
    client = stack.enter_context(closing(cluster.start().tenant("bench")))
    if history:
        rescue.wait_history(cluster)
    fill(client)
    return cluster, client


def set_values(cluster: Cluster, client: Client, connections: int, seconds: int) -> Load:
    return load(cluster.nodes[0].http_port, ["insi", "set", client.token], connections, seconds)


def measure_writes(seconds: int) -> None:
    table = Table("without")
    with ExitStack() as stack:
        nodes = [start(stack, "32MiB"), start(stack, None)]
        for connections in 64, 1:
            ours, without = median_runs(
                [partial(set_values, *node, connections, seconds) for node in nodes]
            )
            add_load(table, "SET with history", connections, [ours], [without], ">= 0.97")
    table.print()


def peak_mib(pid: int) -> float:
    """The sum of the peaks of a process and its children."""
    kib = 0
    for one in processes.tree(pid):
        with suppress(OSError):  # it has ended
            status = Path(f"/proc/{one}/status").read_text()
            kib += sum(map(int, re.findall(r"VmHWM:\s+(\d+)", status)))
    return kib / 1024


def open_point(table: Table, source: Cluster, before: int) -> None:
    with rescue.empty_node(source) as target:
        node, begun = target.nodes[0], time.monotonic()
        options = ["--rescue", source.nodes[0].data, "--before", str(before), "--exit"]
        with subprocess.Popen(restoring.command(node, *options), stderr=subprocess.PIPE) as run:
            peaks = []
            until(lambda: peaks.append(peak_mib(run.pid)) or run.poll() is not None, "ends", 3600)
            logged = run.stderr.read().decode()
        entries = int(re.findall(r"rescue_prepared.* entries=(\d+)", logged)[0])
        node.start(wait=False).wait_ready(3600)
        seconds = time.monotonic() - begun
        workers = target.status(node)["node"]["workers"].values()
        assert all(worker["applied_index"] >= before - 1 for worker in workers)
        table.add(f"{entries:,} writes, until ready", entries / seconds, "/s", target=">= 30,000")
        table.add("  peak memory of --rescue", max(peaks), "MiB")
        table.add("  of the node", peak_mib(node.process.pid), "MiB")


def measure_rescue(seconds: int) -> None:
    table = Table()
    with ExitStack() as stack:
        cluster, client = start(stack, "100GiB")
        set_values(cluster, client, 256, 10 * seconds)
        last = expect(client.set("last", "write"), 200).index
        cluster.nodes[0].stop()
        for before in last // 10, last:
            open_point(table, cluster, before)
    table.print()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--only", choices=["writes", "rescue"])
    parser.add_argument("--seconds", type=int, default=2, help="of each turn")
    options = parser.parse_args()
    if options.only != "rescue":
        measure_writes(options.seconds)
    if options.only != "writes":
        measure_rescue(options.seconds)


if __name__ == "__main__":
    main()

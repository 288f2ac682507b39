#!/usr/bin/env python3
"""Measures an archiver's cost to three nodes, its lag, and the duration of a restore.

    make bench-archive BENCH_ARGS='[--only writes|restore] [--seconds N] [--connections N]'

writes: the nodes are loaded with and without an archiver, in turn.
restore: restores the first tenth of an archive's writes, and then all of them."""

import argparse
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "system"))

from bench import Table, fill, finish, load
from harness import processes, rescue, restoring
from harness.archives import Archive
from harness.client import Client, expect
from harness.cluster import Cluster

WEEK_SECONDS = 7 * 86400


def cpu_seconds(cluster: Cluster) -> float:
    pids = [pid for node in cluster.nodes for pid in processes.tree(node.process.pid)]
    return sum(map(processes.cpu_seconds, pids))


def write(cluster: Cluster, client: Client, connections: int, seconds: int) -> tuple[float, float]:
    """Returns the writes a second, and the nodes' microseconds for each."""
    used, first = cpu_seconds(cluster), expect(client.set("mark", ""), 200).index
    run = load(cluster.nodes[0].http_port, ["insi", "set", client.token], connections, seconds)
    writes = expect(client.set("mark", ""), 200).index - first
    return run.rate, (cpu_seconds(cluster) - used) / writes * 1e6


def lag_seconds(archive: Archive) -> float:
    """Called again at once, it meets the worst moment: just after a file was completed."""
    with closing(archive.cluster.nodes[0].root()) as root:
        index, begun = expect(root.set("probe", ""), 200).index, time.monotonic()
    archive.wait_index(index)
    return time.monotonic() - begun


def measure_writes(cluster: Cluster, client: Client, options: argparse.Namespace) -> None:
    work = cluster, client, options.connections, options.seconds
    ours, without, lags, peaks, files = [], [], [], [], []
    for turn in range(options.turns):
        without.append(write(*work))
        archive = Archive(cluster, cluster.scratch.file(f"turn{turn}"))
        with archive.following(), ThreadPoolExecutor() as pool:
            begun, before = time.monotonic(), len(archive.logs())
            writing = pool.submit(write, *work)
            while not writing.done():
                lags.append(lag_seconds(archive))
            ours.append(writing.result())
            files.append((len(archive.logs()) - before) / (time.monotonic() - begun))
            status = Path(f"/proc/{archive.process.pid}/status").read_text()
            peaks.append(int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) / 1024)
    rate, cost = map(statistics.median, zip(*ours, strict=True))
    plain_rate, plain_cost = map(statistics.median, zip(*without, strict=True))
    table = Table("without")
    table.add("SET with an archiver", rate, "/s", plain_rate, ">= 8,000")
    table.add("  the nodes' time for one", cost, "us", plain_cost, ">= 0.95", False)
    table.add("  longest wait for the archive", max(lags), "s", target="<= 10")
    table.add("  the archiver's peak memory", max(peaks), "MiB", target="<= 32")
    table.add("  in a week", statistics.median(files) * WEEK_SECONDS, "files")
    table.print()


def measure_restore(cluster: Cluster, client: Client, options: argparse.Namespace) -> None:
    table, archive = Table(), Archive(cluster, cluster.scratch.file("archive"))
    with archive.following():
        write(cluster, client, 256, 3 * options.seconds)
        lag_seconds(archive)
    [(first, last)], _ = archive.verify()
    size = sum(path.stat().st_size for path in archive.logs())
    table.add("a write in the archive", size / (last - first), "bytes")
    for count in (last - first) // 10, last - first:
        flags = ["--restore", archive.folder, "--before", str(first + count), "--exit"]
        with rescue.empty_node(cluster) as target:
            begun = time.monotonic()
            subprocess.run(restoring.command(target.nodes[0], *flags), check=True)
            table.add(f"restore of {count:,} writes", time.monotonic() - begun, "s")
    table.print()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--only", choices=["writes", "restore"])
    parser.add_argument("--seconds", type=int, default=12, help="of each turn")
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--connections", type=int, default=64)
    options = parser.parse_args()
    with ExitStack() as stack:
        cluster = Cluster(3)
        stack.callback(finish, cluster)
        client = stack.enter_context(closing(cluster.start().tenant("bench")))
        fill(client)
        if options.only != "restore":
            measure_writes(cluster, client, options)
        if options.only != "writes":
            measure_restore(cluster, client, options)


if __name__ == "__main__":
    main()

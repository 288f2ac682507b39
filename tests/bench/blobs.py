#!/usr/bin/python3
"""A large blob on three nodes: prints a table, leaves nothing.

    make bench-blobs
    python3 tests/bench/blobs.py [--mib N] [--follower] [--sync-ms N] [--bulk-rate SIZE]

curl uploads the blob, and downloads it again. The clients of small_clients.py read and write at all
nodes: beside each transfer, and beside the snapshots that the blob causes. They also run alone,
before and after all that. A shorter time alone would miss the machine's own hiccups, which decide a
p99. Private memory is the largest RssAnon of a process, without the page cache.

In a virtual machine, the host may take the processors away. A ratio says little unless this stolen
time is about the same beside the transfer and alone."""

import argparse
import collections
import filecmp
import multiprocessing
import os
import re
import subprocess
import tempfile
import time

from small_clients import BASE, at, run_small

# small_clients.py has put the harness on the path.
from bench import Table
from harness.cluster import Cluster
from harness.disk import slow_syncs

ALONE_S = 25
SAMPLE_S = 0.1


def stolen_seconds():
    """So far, for each processor."""
    with open("/proc/stat", encoding="ascii") as file:
        return int(file.readline().split()[8]) / os.sysconf("SC_CLK_TCK") / os.cpu_count()


class Bench:
    def __init__(self, cluster):
        self.nodes, self.token = cluster.nodes, cluster.create_key("bench")
        self.pids = [process.pid for node in self.nodes for process in node.all_processes()]
        self.private_kib = collections.Counter()

    def sample_memory(self):
        for pid in self.pids:
            with open(f"/proc/{pid}/status", encoding="ascii") as file:
                status = file.read()
            name, kib = re.search(r"Name:\s+(\S+).*RssAnon:\s+(\d+)", status, re.S).groups()
            self.private_kib[name] = max(self.private_kib[name], int(kib))

    def beside(self, is_over):
        """Returns the seconds until is_over(), and what the small clients met: the latencies of
        each kind, and the stolen time in percent."""
        out, end = multiprocessing.Queue(), multiprocessing.RawValue("d", float("inf"))
        small = multiprocessing.Process(target=run_small, args=(self.nodes, self.token, end, out))
        small.start()
        begin, stolen = time.monotonic(), stolen_seconds()
        while not is_over():
            self.sample_memory()
            time.sleep(SAMPLE_S)
        end.value = time.monotonic()
        latencies, statuses = out.get()
        small.join()
        assert set(statuses) <= {"get 200", "get 404", "set 200"}, statuses
        seconds = end.value - begin
        return seconds, {**latencies, "stolen": 100 * (stolen_seconds() - stolen) / seconds}

    def beside_command(self, *command):
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            result = self.beside(lambda: process.poll() is not None)
        assert process.returncode == 0, f"{command[0]} failed"
        return result

    def beside_snapshots(self):
        """The upload has made them due, and the last ones may still be under way."""
        due = time.monotonic() + 1

        def are_made():
            return all(
                len(node.log.so_far("snapshot_begun"))
                == len(node.log.so_far("snapshot_made") + node.log.so_far("snapshot_not_made"))
                for node in self.nodes
            )

        return self.beside(lambda: time.monotonic() > due and are_made())


def measure(table, cluster, node, content, mib):
    bench = Bench(cluster)
    url = f"http://{node.http_host}:{node.http_port}{BASE}/blobs/bench"
    curl = ["curl", "-fsS", "-H", f"Authorization: {bench.token}", url]
    _, before = bench.beside_command("sleep", str(ALONE_S))
    phases = (
        (f"upload of {mib} MiB", bench.beside_command(*curl, "-T", content)),
        (f"download of {mib} MiB", bench.beside_command(*curl)),
        ("until the snapshots are made", bench.beside_snapshots()),
    )
    _, after = bench.beside_command("sleep", str(ALONE_S))
    for name, (seconds, met) in phases:
        table.add(name, seconds, "s")
        for kind in ("get", "set"):
            p99, alone = at(met[kind], 0.99), at(before[kind] + after[kind], 0.99)
            table.add(f"  others' {kind.upper()} p99", p99, "ms", alone)
        stolen = (before["stolen"] + after["stolen"]) / 2
        table.add(f"  stolen time (alone: {stolen:.0f} %)", met["stolen"], "%")
    for name, kib in sorted(bench.private_kib.items()):
        table.add(f"private memory of {name}", kib / 1024, "MiB")
    with tempfile.NamedTemporaryFile() as copy:
        subprocess.run(curl, stdout=copy, check=True)
        assert filecmp.cmp(content, copy.name, shallow=False), "the download differs"


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--mib", type=int, default=1024)
    parser.add_argument("--follower", action="store_true", help="transfer through a follower")
    parser.add_argument("--sync-ms", type=int, help="make each sync of the disk this much slower")
    parser.add_argument("--bulk-rate", default=0, help="limits.bulkRate, such as 32MiB")
    options = parser.parse_args()
    environment = slow_syncs(options.sync_ms) if options.sync_ms else None
    limits = {"maxBlob": f"{options.mib}MiB", "bulkRate": options.bulk_rate}
    table, cluster = Table("alone"), Cluster(3, limits=limits)
    try:
        with tempfile.NamedTemporaryFile(buffering=0) as content:
            for _ in range(options.mib):
                content.write(os.urandom(1 << 20))
            os.fsync(content.fileno())
            leader = cluster.start(environment=environment).wait_leader()
            cluster.wait_voters()
            node = cluster.followers(leader)[0] if options.follower else leader
            measure(table, cluster, node, content.name, options.mib)
    finally:
        for problem in cluster.finish():
            print(problem)
    table.print()


if __name__ == "__main__":
    main()

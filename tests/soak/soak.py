#!/usr/bin/env python3
"""Fills, changes, deletes and expires data on real nodes for as long as told, with snapshots all the
time, and fails when a node's files take more than docs/operations/capacity.md promises at any moment.

    make soak MINUTES=30
    python3 tests/soak/soak.py [--minutes N] [--nodes 1|3] [--keys N] [--longest BYTES]
                               [--snapshot-log SIZE] [--max-memory SIZE] [--seed N]
"""

import argparse
import os
import random
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from harness import maps as harness_maps  # noqa: E402
from harness.client import expect  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.wait import until  # noqa: E402

LOAD = os.path.join(os.path.dirname(os.path.abspath(__file__)), "load.lua")
MIB = 1 << 20
PHASES = ("fill", "fill", "churn", "delete", "churn", "idle")  # a round of them
LOOK_SECONDS = 0.25
BATCH = 1000
BATCH_BYTES = 800_000  # below limits.maxBody
COPY_SECONDS = 10  # between two copies, which show how full the pages are
GRACE_SECONDS = 30  # in which deleted data may still take room
OWN = ("before", "changes")  # databases that are no part of the data
CHANGES = 64 * MIB  # watch.retention


def taken(path):
    """What a file or folder takes on its file system."""
    total = 0
    for folder, _, files in os.walk(path) if os.path.isdir(path) else [("", [], [path])]:
        for name in files:
            try:
                total += os.stat(os.path.join(folder, name)).st_blocks * 512
            except FileNotFoundError:
                pass  # it was removed just now
    return total


def ask(*command):
    run = subprocess.run(command, capture_output=True, text=True, check=False)
    return run.stdout if run.returncode == 0 else None


def copied_bytes(path):
    """The size of a compact copy of a map, without what is no part of the data.

    The copy must be quick, because the map cannot reuse pages while it is being read."""
    own = page_bytes(path, lambda name: name in OWN)
    if own is None:
        return None
    size = ask("nice", "-n-19", "bash", "-o", "pipefail", "-c", 'mdb_copy -n -c "$0" | wc -c', path)
    return size and max(0, int(size) - own)


def page_bytes(path, is_counted=lambda name: name not in OWN):
    """What the pages of a map take that hold data, or of other databases."""
    text = ask("mdb_stat", "-n", "-a", path)
    if text is None:
        return None
    total = 0
    for name, pages in re.findall(r"Status of (.*?)\n(.*?)(?=Status of|$)", text, re.S):
        if is_counted(name):
            total += sum(int(n) for n in re.findall(r"(?:Branch|Leaf|Overflow) pages: (\d+)", pages))
    return total * 4096


def counted_bytes(path):
    """What counts for cache.maxBytes."""
    text = ask("mdb_dump", "-n", "-s", "meta", path)
    found = text and re.search(" %s\n ([0-9a-f]{16})\n" % b"used_bytes".hex(), text)
    return int.from_bytes(bytes.fromhex(found.group(1)), "little") if found else 0


class Bound:
    """A number that must not pass another one, and the nearest that it came."""

    def __init__(self, name):
        self.name, self.worst, self.when, self.passed = name, 0.0, "", 0

    def check(self, value, limit, text):
        if value / limit > self.worst:
            self.worst, self.when = value / limit, text
        if value > limit:
            self.passed += 1
            print(f"PASSED {self.name}: {text}", flush=True)


def map_of(node, worker, name):
    """The path of the map that a worker of the node has open; the folder's name says nothing."""

    def opened():
        with open(f"/proc/{node.worker(worker).pid}/maps", encoding="utf-8") as lines:
            found = re.search(rf"(/\S+/{name})$", lines.read(), re.M)
        return found and found.group(1)

    return until(opened, f"{worker} of {node.id} has a map")


class Watch(threading.Thread):
    """Looks at a node's files again and again."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node = node
        self.stops = threading.Event()
        self.disk = Bound(f"{node.id}, maps, snapshots and log")
        self.memory = Bound(f"{node.id}, volatile.mdb")
        self.maps = [
            map_of(node, worker, name)
            for worker, name in (
                ("storage", "values.mdb"),
                ("cacheq", "volatile.mdb"),
                ("events", "events.mdb"),
            )
        ]
        self.text = ""
        self.seen = []  # (when, data, counted) of the last GRACE_SECONDS
        self.copied = 0.0  # when the fill was measured
        self.fill = [1.0, 1.0]

    def run(self):
        while not self.stops.wait(LOOK_SECONDS):
            self.look()

    def most(self, data, counted):
        """The most that there was lately: what is deleted takes room until the node has changed over
        to smaller files."""
        now = time.monotonic()
        self.seen = [seen for seen in self.seen if seen[0] > now - GRACE_SECONDS]
        self.seen.append((now, data, counted))
        return max(seen[1] for seen in self.seen), max(seen[2] for seen in self.seen)

    def data_bytes(self):
        """Of values and events, as compact copies would take it; None while a map is replaced.

        Even a short copy of the cache would make its small map outgrow the bound."""
        paths = self.maps[0], self.maps[2]
        pages = [page_bytes(path) for path in paths]
        if None in pages:
            return None
        if time.monotonic() > self.copied + COPY_SECONDS:
            copies = [copied_bytes(path) for path in paths]
            if None in copies:
                return None
            self.fill = [min(1, copy / size) for copy, size in zip(copies, pages)]
            self.copied = time.monotonic()
        return sum(int(size * fill) for size, fill in zip(pages, self.fill))

    def look(self):
        self.maps[0] = os.path.join(harness_maps.folder(self.node), "values.mdb")  # it may move
        counted = counted_bytes(self.maps[1])
        data = self.data_bytes()
        maps = [taken(path) for path in self.maps]
        snapshots = os.path.join(self.node.data, "snapshots")
        kept, log = taken(snapshots), taken(os.path.join(self.node.data, "log"))
        staged = sum(taken(os.path.join(os.path.dirname(path), "staged")) for path in self.maps)
        if data is None:
            return
        data += counted
        most_data, most_counted = self.most(data, counted)
        is_busy = staged > 0 or any(
            os.path.exists(os.path.join(snapshots, name)) for name in ("making", "incoming")
        )
        times = 7 if is_busy else 5
        total = sum(maps) + kept + log + staged
        self.text = (
            f"{self.node.id}: data {data // MIB} MiB, maps "
            + "+".join(str(size // MIB) for size in maps)
            + f", snapshots {kept // MIB}, log {log // MIB}, in all {total / max(1, data):.1f} times;"
            + f" volatile {maps[1] // MIB} with {counted // MIB} counted"
        )
        changes = CHANGES * (2 if staged > 0 else 1)
        self.disk.check(total, times * most_data + 300 * MIB + changes, self.text)
        self.memory.check(maps[1], 1.5 * most_counted + 32 * MIB, self.text)


class Bulk(threading.Thread):
    """Sets or deletes values a thousand at a time, beside the single requests."""

    def __init__(self, client, phase, options, seed):
        super().__init__(daemon=True)
        self.client, self.phase, self.options = client, phase, options
        self.chance = random.Random(seed)
        self.stops = threading.Event()

    def run(self):
        value = "v" * self.options.longest
        batch = min(BATCH, BATCH_BYTES // len(value))
        while self.phase in ("fill", "delete") and not self.stops.is_set():
            keys = [f"k{self.chance.randrange(self.options.keys)}" for _ in range(batch)]
            if self.phase == "delete":
                expect(self.client.batchdelete(keys), 200)
            else:
                sizes = [self.chance.randint(40, len(value)) for _ in keys]
                expect(self.client.batchset([(k, value[:n]) for k, n in zip(keys, sizes)]), 200)

    def stop(self):
        self.stops.set()
        self.join()


def run_phase(cluster, token, phase, seconds, options, chance):
    if phase == "idle":
        time.sleep(seconds)
        return
    node = chance.choice(cluster.nodes)
    keys = options.keys if phase != "fill" else chance.randint(options.keys // 10, options.keys)
    url = f"http://127.0.0.1:{node.http_port}/"
    arguments = [token, phase, str(keys), str(options.longest), str(chance.randrange(1 << 30))]
    command = ["wrk", "-t2", "-c64", f"-d{max(1, int(seconds))}s", "-s", LOAD, url, "--", *arguments]
    bulk = Bulk(node.client(token), phase, options, chance.random())
    bulk.start()
    run = subprocess.run(command, capture_output=True, text=True, check=True)
    bulk.stop()
    rate = re.search(r"Requests/sec:\s*(\S+)", run.stdout).group(1)
    failed = re.search(r"Non-2xx.*: (\d+)", run.stdout)
    print(f"  {phase}: {rate} requests a second, {failed.group(1) if failed else 0} without 200")


def soak(options):
    chance = random.Random(options.seed)
    print(f"seed {options.seed}")
    cluster = Cluster(
        options.nodes,
        raft={"snapshotLogSize": options.snapshot_log},
        cache={"maxBytes": "1GiB"},
        storage={"maxMemory": options.max_memory},
    ).start()
    client = cluster.tenant("soak")
    expect(client.queue_new("q"), 200)
    watches = [Watch(node) for node in cluster.nodes]
    for watch in watches:
        watch.start()
    end = time.monotonic() + options.minutes * 60
    phase_seconds = min(60, options.minutes * 60 / len(PHASES))
    while time.monotonic() < end:
        for phase in PHASES:
            run_phase(cluster, client.token, phase, phase_seconds, options, chance)
            for watch in watches:
                print("  " + watch.text, flush=True)
    for watch in watches:
        watch.stops.set()
        watch.join()
    client.close()
    bounds = [bound for watch in watches for bound in (watch.disk, watch.memory)]
    for bound in bounds:
        print(f"{bound.name}: {100 * bound.worst:.0f} % of what is allowed at most: {bound.when}")
    problems = [f"{bound.name}: passed {bound.passed} times" for bound in bounds if bound.passed]
    return problems + cluster.finish(bool(problems), "soak")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--minutes", type=float, default=30)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--keys", type=int, default=1_000_000, help="values, and cache entries")
    parser.add_argument("--max-memory", default="256MiB", help="storage.maxMemory")
    parser.add_argument("--longest", type=int, default=300, help="bytes of the longest values")
    parser.add_argument("--snapshot-log", default="64MiB", help="raft.snapshotLogSize")
    parser.add_argument("--seed", type=int, default=int(time.time()))
    problems = soak(parser.parse_args())
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())

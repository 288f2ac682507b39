#!/usr/bin/env python3
"""The numbers of docs/performance.md, measured on this machine: prints a table, leaves nothing.

    make bench                        all of it
    python3 tests/bench/bench.py [--seconds N] [--only speed|redis|restart|idle] [--no-etcd]

One node with default settings, keep-alive connections from wrk on the same machine. Where Debian's
etcd-server is installed, it does the same work beside it, over its HTTP/JSON gateway: compare
within one run only, for machines and their disks differ from hour to hour. redis: SETs that are on
the disk before their answer, in turn with those of a Redis that does the same (appendfsync always).
"""

import argparse
import contextlib
import csv
import os
import re
import signal
import statistics
import subprocess
import sys
import time
from functools import partial

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from harness import binaries, processes  # noqa: E402
from harness.client import Dropped, expect  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.wait import until  # noqa: E402
from servers import Etcd, redis  # noqa: E402

WORK = os.path.join(os.path.dirname(os.path.abspath(__file__)), "work.lua")
KEYS = 10_000
TURNS = 5  # of each of the servers that are loaded in turn
RESTART_ROUNDS = 5


class Table:
    """Rows of (what, value, for each of the others its value and the ratio to it, target)."""

    def __init__(self, *others):
        self.others = ("other build", *(others or ["etcd"]))
        pairs = [cell for name in self.others for cell in (name, "ratio")]
        self.head = ("", "INSI", *pairs, "target")
        self.rows = []

    def add(self, what, value, unit, others=None, target="", higher_is_better=True):
        """value: INSI's, or a list with that of each of builds(). others: the value of each of
        them, or of the only one; None where there is none."""
        value, *against = value if isinstance(value, list) else [value]
        theirs = others if isinstance(others, (list, tuple)) else [others]
        theirs = [*(against or [None]), *theirs]
        cells = []
        for number, _ in enumerate(self.others):
            other = theirs[number] if number < len(theirs) else None
            ratio = ""
            if value and other:
                times = value / other if higher_is_better else other / value
                ratio = f"{times:.1f}" if times >= 2 else f"{times:.2f}"
            cells += [show(other, unit), ratio]
        self.rows.append((what, show(value, unit), *cells, target))

    def print(self):
        rows = [self.head] + self.rows
        shown = [at for at in range(len(self.head)) if any(row[at] for row in self.rows)]
        rows = [tuple(row[at] for at in shown) for row in rows]
        widths = [max(len(row[at]) for row in rows) for at in range(len(shown))]
        for row in rows:
            cells = [
                cell.ljust(width) if at == 0 else cell.rjust(width)
                for at, (cell, width) in enumerate(zip(row, widths))
            ]
            print("  ".join(cells).rstrip())


def show(value, unit):
    if value is None:
        return ""
    number = f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
    return f"{number} {unit}".strip()


# ---- this build and another


def insid_of(build):
    insid = os.path.join(os.path.abspath(build), "insid")
    if not os.access(insid, os.X_OK):
        raise argparse.ArgumentTypeError(f"{build} has no program insid")
    return insid


def add_against(parser):
    text = "another build folder, which joins the comparisons (see make released-build)"
    parser.add_argument("--against", type=insid_of, metavar="BUILD", help=text)


def builds(options):
    """The insid of this build, and that of --against."""
    return [binaries.INSID, *filter(None, [options.against])]


@contextlib.contextmanager
def clusters_of(options, count, **settings):
    """Yields a running cluster and a tenant's client for each of builds()."""

    def start(insid):
        cluster = Cluster(count, insid=insid, **settings)
        stack.callback(finish, cluster)
        cluster.start().wait_voters()
        return cluster, stack.enter_context(contextlib.closing(cluster.tenant("bench")))

    with contextlib.ExitStack() as stack:
        yield [start(insid) for insid in builds(options)]


def finish(cluster):
    for problem in cluster.finish():
        print(problem, file=sys.stderr)


# ---- the disk


def fdatasync_ms(folder):
    """Median time of one 4 KiB write and fdatasync, in a file whose blocks exist already."""
    path = os.path.join(folder, "fdatasync")
    file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    os.pwrite(file, bytes(8 << 20), 0)
    os.fsync(file)
    times = []
    for n in range(1000):
        started = time.perf_counter()
        os.pwrite(file, os.urandom(4096), n % 2048 * 4096)
        os.fdatasync(file)
        times.append(time.perf_counter() - started)
    os.close(file)
    os.unlink(path)
    return statistics.median(times) * 1000


# ---- wrk


class Load:
    """The result of one run of wrk. No request may fail; with refused, every request must."""

    def __init__(self, text, refused=False):
        rate = re.search(r"Requests/sec:\s+([\d.]+)", text)
        latencies = dict(re.findall(r"(\d+)%\s+([\d.]+(?:us|ms|s|m))\b", text))
        errors = re.search(r"Socket errors: (?!connect 0, read 0, write 0,).*", text)
        failed = re.findall(r"Non-2xx or 3xx responses: (\d+)", text)
        expected = re.findall(r"(\d+) requests in", text) if refused else []
        if not rate or not {"50", "99"} <= set(latencies) or errors or failed != expected:
            raise RuntimeError(f"wrk says:\n{text}")
        self.rate = float(rate.group(1))
        self.p50, self.p99 = milliseconds(latencies["50"]), milliseconds(latencies["99"])


def milliseconds(text):
    number, unit = re.fullmatch(r"([\d.]+)(us|ms|s|m)", text).groups()
    return float(number) * {"us": 0.001, "ms": 1, "s": 1000, "m": 60_000}[unit]


def wrk(port, arguments, connections, seconds):
    """The command of one load."""
    threads = 2 if connections > 1 else 1
    return [
        "wrk",
        f"-t{threads}",
        f"-c{connections}",
        f"-d{seconds}s",
        "--latency",
        "-s",
        WORK,
        f"http://127.0.0.1:{port}/",
        "--",
        *arguments,
    ]


def load(port, arguments, connections, seconds, refused=False):
    command = wrk(port, arguments, connections, seconds)
    return Load(subprocess.run(command, capture_output=True, text=True, check=True).stdout, refused)


class RedisLoad:
    """The result of one run of redis-benchmark, with so many SETs."""

    def __init__(self, port, connections, requests):
        command = ["redis-benchmark", "-p", port, "-c", connections, "-n", requests]
        command += ["-t", "set", "-d", 64, "-r", KEYS, "--csv"]
        run = subprocess.run(map(str, command), capture_output=True, text=True, check=True)
        (row,) = csv.DictReader(run.stdout.splitlines())
        self.rate = float(row["rps"])
        self.p50, self.p99 = float(row["p50_latency_ms"]), float(row["p99_latency_ms"])


def median_runs(ours, *others):
    """Runs the loads of each build and of other servers in turn, as the disk and other programs
    disturb all. The others get this build's result of the turn. Returns the median run of each."""
    runs = []
    for turn in range(TURNS):
        step = -1 if turn % 2 else 1  # so that no build always follows another server
        own = [run() for run in ours[::step]][::step]
        runs.append([*own, *(run(own[0]) for run in others)])
    return [sorted(column, key=lambda run: run.rate)[TURNS // 2] for column in zip(*runs)]


def in_turn(clusters, call, connections, seconds, theirs):
    """median_runs() with wrk at the leaders of clusters_of()."""
    leaders = [(cluster.wait_leader().http_port, client.token) for cluster, client in clusters]
    loads = [partial(load, at, ["insi", call, key], connections, seconds) for at, key in leaders]
    return median_runs(loads, theirs)


# ---- what is measured


def fill(client):
    for start in range(0, KEYS, 1000):
        expect(
            client.batchset([(f"bench{n:06d}", f"{n:064d}") for n in range(start, start + 1000)]),
            200,
        )


def add_load(table, what, connections, ours, others, target="", target_p50=""):
    """Three rows. ours: the run of each build. others: the run of each, or None."""

    def row(name, attribute, unit, target="", higher_is_better=False):
        theirs = [other and getattr(other, attribute) for other in others]
        values = [getattr(run, attribute) for run in ours]
        table.add(name, values, unit, theirs, target, higher_is_better)

    many = f"{connections} connection{'s' if connections > 1 else ''}"
    row(f"{what}, {many}", "rate", "/s", target, True)
    row("  p50", "p50", "ms", target_p50)
    row("  p99", "p99", "ms")


def measure_speed(table, cluster, seconds, etcd):
    node = cluster.nodes[0]
    client = cluster.tenant("bench")
    fill(client)
    token = client.token
    client.close()
    table.add("fdatasync of 4 KiB, p50", fdatasync_ms(cluster.scratch.path), "ms")
    if etcd:
        load(etcd.port, ["etcd", "set"], 64, 2)  # its keys
    for call, connections, *targets in (
        ("get", 64, ">= 70,000"),
        ("set", 64, ">= 30,000"),
        ("get", 1),
        ("set", 1, "", "<= 0.6 ms"),
    ):
        ours = load(node.http_port, ["insi", call, token], connections, seconds)
        theirs = load(etcd.port, ["etcd", call], connections, seconds) if etcd else None
        add_load(table, call.upper(), connections, [ours], [theirs], *targets)


def measure_redis(table, clusters, seconds):
    other = redis("--appendonly", "yes", "--appendfsync", "always").start()
    for connections in (1, 128):
        *ours, theirs = in_turn(
            clusters,
            "set",
            connections,
            -(-seconds // TURNS),
            lambda run: RedisLoad(other.port, connections, int(run.rate * seconds / TURNS)),
        )
        target = ">= 0.8 times Redis" if connections > 1 else ""
        add_load(table, "durable SET", connections, ours, [None, theirs], target)
    other.stop()


def answers(client):
    try:
        return client.get("k").status == 200
    except Dropped:
        return False


def restart_seconds(worker):
    """From kill -9 until it serves, on a fresh node, so that no back-off is in it. For raft,
    storage and gateway: until a client has its answer; for the others: until they report ready.
    """
    cluster = Cluster().start()
    node = cluster.nodes[0]
    client = cluster.tenant("bench")
    expect(client.set("k", "v"), 200)
    position, process, started = node.log.size(), node.worker(worker), time.monotonic()
    process.signal(signal.SIGKILL)
    if worker == "gateway":
        client.close()
        process.wait_gone(5)
        until(lambda: answers(client), "an answer", 10, 0.001)
    elif worker in ("raft", "storage"):
        process.wait_gone(5)
        expect(client.set("k", "w"), 200)
    else:
        node.wait_worker_ready(worker, position)
    taken = time.monotonic() - started
    client.close()
    cluster.finish()
    return taken


def measure_restarts(table):
    for worker in binaries.WORKERS:
        times = [restart_seconds(worker) * 1000 for _ in range(RESTART_ROUNDS)]
        table.add(
            f"restart of {worker} after kill -9, median",
            statistics.median(times),
            "ms",
            target="< 300 ms",
        )
        table.add("  slowest", max(times), "ms")


def measure_idle(table):
    cluster = Cluster().start()
    pids = processes.tree(cluster.nodes[0].process.pid)
    time.sleep(2)  # it has just started
    table.add(
        "private memory of an idle node",
        sum(map(processes.private_kib, pids)) / 1024,
        "MiB",
        target="<= 40 MiB",
    )
    for pid in pids:
        table.add("  " + processes.name(pid), processes.private_kib(pid) / 1024, "MiB")
    cpu, switches = total(processes.cpu_seconds, pids), total(processes.voluntary_switches, pids)
    time.sleep(10)  # what is measured
    table.add(
        "CPU of an idle node in 10 s",
        (total(processes.cpu_seconds, pids) - cpu) * 1000,
        "ms",
        target="~ 0",
    )
    table.add("  context switches", total(processes.voluntary_switches, pids) - switches, "")
    cluster.finish()


def total(measure, pids):
    return sum(measure(pid) for pid in pids)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=int, default=8, help="of each load (8)")
    parser.add_argument("--only", choices=["speed", "redis", "restart", "idle"])
    parser.add_argument("--no-etcd", action="store_true")
    add_against(parser)
    options = parser.parse_args()
    table = Table("etcd", "redis")
    if options.only in (None, "speed"):
        cluster = Cluster().start()
        etcd = Etcd().start() if Etcd.is_there() and not options.no_etcd else None
        try:
            measure_speed(table, cluster, options.seconds, etcd)
        finally:
            if etcd:
                etcd.stop()
            finish(cluster)
    if options.only in (None, "redis"):
        with clusters_of(options, 1) as clusters:
            measure_redis(table, clusters, options.seconds)
    if options.only in (None, "restart"):
        measure_restarts(table)
    if options.only in (None, "idle"):
        measure_idle(table)
    table.print()


if __name__ == "__main__":
    main()

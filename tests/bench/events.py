#!/usr/bin/env python3
"""The numbers of events on this machine: prints a table, leaves nothing.

    make bench-events                        all of it
    python3 tests/bench/events.py [--seconds N] [--only speed|latency|idle] [--no-others]

speed: one node, 1,000 WebSocket subscribers of one topic, events of 200 bytes, 32 publishes in
flight on connections of their own. Debian's redis-server and nats-server do the same work in
turn, with the same clients, which share the machine with them. They promise less: both
answer a publish that is on no disk, and drop a subscriber that is slow. latency: three nodes, 100
events a second, from the publish to each of the subscribers of all nodes. idle: what 10,000
WebSocket subscribers cost that nobody sends anything, each of a topic of its own.
"""

import argparse
import itertools
import json
import os
import resource
import subprocess
import sys
import time
from functools import partial

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from bench import Table, add_against, clusters_of, finish, median_runs  # noqa: E402
from harness import binaries, processes  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.wait import until  # noqa: E402
from servers import nats, redis  # noqa: E402

SUBSCRIBERS = 1000
IDLE_SUBSCRIBERS = 10_000
IN_FLIGHT = 32
EVENT_BYTES = 200
RATE = 100  # events a second where latency is measured
SPREAD_SUBSCRIBERS = 99  # on three nodes
WARM_UP_SECONDS = 2
TOPIC = "bench"


# ---- the clients


class Talker:
    """subscribers.c or publishers.c: commands in, lines of JSON out."""

    def __init__(self, program, *arguments):
        path = os.path.join(binaries.BUILD, "tests", f"bench-{program}")
        self.process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", path, *map(str, arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.read()  # "ready"

    def read(self):
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"a client ended with {self.process.wait()}")
        return line

    def tell(self, command):
        print(command, file=self.process.stdin, flush=True)

    def ask(self, command):
        self.tell(command)
        return json.loads(self.read())

    def close(self):
        self.process.stdin.close()
        self.process.wait(10)


class Subscribers(Talker):
    def __init__(self, wire, ports, count, topic, token=""):
        super().__init__("subscribers", wire, ",".join(map(str, ports)), count, topic, token)


class Publishers(Talker):
    def __init__(self, wire, ports, count, rate, token="", size=EVENT_BYTES):
        ports = ",".join(map(str, ports))
        super().__init__("publishers", wire, ports, count, size, rate, TOPIC, token)


# ---- what is measured


class Deliveries:
    """One server under full load: events that arrived in a second, how long they took, and the
    CPU time of the server's processes for one of them."""

    def __init__(self, wire, port, pid, seconds, token=""):
        self.wire = wire
        subscribers = Subscribers(wire, [port], SUBSCRIBERS, TOPIC, token)
        publishers = Publishers(wire, [port], IN_FLIGHT, 0, token)
        publishers.tell("start")
        time.sleep(WARM_UP_SECONDS)
        pids = processes.tree(pid)
        cpu = sum(map(processes.cpu_seconds, pids))
        subscribers.tell("start")
        time.sleep(seconds)
        report = subscribers.ask("report")
        cpu = sum(map(processes.cpu_seconds, pids)) - cpu
        self.rate = report["deliveries"] / report["seconds"]
        self.reads = report["reads"] / report["seconds"]
        self.p50, self.p99 = report["p50"], report["p99"]
        self.cpu_us = cpu * 1e6 / report["deliveries"]
        self.check(subscribers, publishers.ask("stop")["all"])
        publishers.close()
        subscribers.close()

    def check(self, subscribers, published):
        """Every subscriber was given every event, and none twice: or the numbers say nothing."""
        report = {}

        def complete():
            report.update(subscribers.ask("report"))
            return report["least"] == published or report["closed"]

        until(complete, f"all have all {published} events", 20, 0.1)
        if report["closed"] or report["most"] != published:
            print(f"{self.wire} lost subscribers or events: {report}", file=sys.stderr)


def deliveries_in_turn(options, others):
    """Returns the median runs of the builds, and of others, which are (wire, port, pid) each."""

    def run_ours(cluster):
        node = cluster.nodes[0]
        token = cluster.create_key(next(tenants))
        return Deliveries("insi", node.http_port, node.process.pid, options.seconds, token)

    def run_other(server, _ours):
        return Deliveries(*server, options.seconds)

    tenants = (f"bench{number}" for number in itertools.count())
    with clusters_of(options, 1, sessions={"maxConnections": 2 * SUBSCRIBERS}) as clusters:
        ours = [partial(run_ours, cluster) for cluster, _ in clusters]
        runs = median_runs(ours, *(partial(run_other, server) for server in others))
    return runs[: len(ours)], runs[len(ours) :]


def measure_speed(table, options, others):
    for server in others:
        server.start()
    servers = [(server.name, server.port, server.process.pid) for server in others]
    ours, theirs = deliveries_in_turn(options, servers)
    for server in others:
        server.stop()

    def row(what, attribute, unit, target="", higher_is_better=True):
        values = [getattr(one, attribute) for one in theirs]
        own = [getattr(one, attribute) for one in ours]
        table.add(what, own, unit, values, target, higher_is_better)

    row(f"deliveries, {SUBSCRIBERS:,} subscribers", "rate", "/s", ">= 500,000")
    row("  from publish to delivery, p50", "p50", "ms", "", False)
    row("  p99", "p99", "ms", "", False)
    row("  CPU of the server for one", "cpu_us", "us", "", False)
    row("  reads of the clients", "reads", "/s", "", False)


def measure_latency(table, seconds):
    cluster = Cluster(3).start()
    cluster.wait_leader()
    token = cluster.create_key("bench")
    ports = [node.http_port for node in cluster.nodes]
    subscribers = Subscribers("insi", ports, SPREAD_SUBSCRIBERS, TOPIC, token)
    publishers = Publishers("insi", ports, IN_FLIGHT, RATE, token)
    publishers.tell("start")
    time.sleep(WARM_UP_SECONDS)
    subscribers.tell("start")
    time.sleep(seconds)
    report = subscribers.ask("report")
    answers = publishers.ask("stop")
    table.add(
        f"three nodes, {RATE} events/s, {SPREAD_SUBSCRIBERS} subscribers: to delivery, p50",
        report["p50"],
        "ms",
    )
    table.add("  p99", report["p99"], "ms", target="<= 10 ms")
    table.add("  longest", report["max"], "ms")
    table.add("  to the publisher's answer, p50", answers["p50"], "ms")
    table.add("  p99", answers["p99"], "ms")
    publishers.close()
    subscribers.close()
    finish(cluster)


def memory_kib(pid):
    """What a process has of the machine's memory, its part of what it shares included."""
    with open(f"/proc/{pid}/smaps_rollup", encoding="ascii") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("Pss:"))


def measure_idle(table):
    cluster = Cluster(sessions={"maxConnections": IDLE_SUBSCRIBERS}, gateway={"processes": 1})
    cluster.start()
    node = cluster.nodes[0]
    token = cluster.create_key("bench")
    workers = {name: node.worker(name).pid for name in ("gateway", "events")}
    time.sleep(2)  # it has just started
    before = {name: memory_kib(pid) for name, pid in workers.items()}
    started = time.monotonic()
    subscribers = Subscribers("insi", [node.http_port], IDLE_SUBSCRIBERS, "bench/#", token)
    taken = time.monotonic() - started
    time.sleep(2)
    grown = {name: memory_kib(pid) - before[name] for name, pid in workers.items()}
    table.add(
        f"memory of an idle subscriber, of {IDLE_SUBSCRIBERS:,}",
        sum(grown.values()) / IDLE_SUBSCRIBERS,
        "KiB",
        target="<= 16 KiB",
    )
    for name, kib in grown.items():
        table.add(f"  of {name}", kib / IDLE_SUBSCRIBERS, "KiB")
    table.add("  they subscribed", IDLE_SUBSCRIBERS / taken, "/s")
    subscribers.close()
    finish(cluster)


def allow_files():
    """Descriptors for so many sockets on either side: of the clients and of what is started."""
    wanted = 2 * IDLE_SUBSCRIBERS
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, max(hard, wanted)))
        except (OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
            print(f"only {hard} open files are allowed", file=sys.stderr)


def take_options(description, others):
    """others: the name of the flag, after "--no-", that leaves the other servers out."""
    parser = argparse.ArgumentParser(description=description.splitlines()[0])
    parser.add_argument("--seconds", type=int, default=8, help="of each load (8)")
    parser.add_argument("--only", choices=["speed", "latency", "idle"])
    parser.add_argument(f"--no-{others}", dest="is_alone", action="store_true", help="measure only INSI")
    add_against(parser)
    return parser.parse_args()


def measure(options, table, **parts):
    allow_files()
    for name, part in parts.items():
        if options.only in (None, name):
            part()
    table.print()


def main():
    options = take_options(__doc__, "others")
    others = []
    for server in [] if options.is_alone else [redis(), nats()]:
        if server.is_there():
            others.append(server)
        else:
            print(f"{server.program} is not installed: left out")
    table = Table(*[server.name for server in others])
    measure(
        options,
        table,
        speed=lambda: measure_speed(table, options, others),
        latency=lambda: measure_latency(table, options.seconds),
        idle=lambda: measure_idle(table),
    )


if __name__ == "__main__":
    main()

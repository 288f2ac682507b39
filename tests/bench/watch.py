#!/usr/bin/python3
"""The numbers of watchers on this machine: prints a table, leaves nothing.

    make bench-watch                         all of it
    python3 tests/bench/watch.py [--seconds N] [--only speed|latency|idle] [--no-etcd]

speed: one node, 1,000 WebSocket watchers of one key, which 32 connections set to values of 64
bytes. Debian's etcd does the same work in turn, over its HTTP/JSON gateway. latency: three nodes,
100 SETs a second, from the SET to each of the watchers of all nodes. idle: what 10,000 watchers cost
while nothing changes.
"""

import time

from bench import Table, finish
from events import (
    IDLE_SUBSCRIBERS,
    IN_FLIGHT,
    RATE,
    SPREAD_SUBSCRIBERS,
    SUBSCRIBERS,
    TOPIC,
    WARM_UP_SECONDS,
    Publishers,
    Subscribers,
    deliveries_in_turn,
    measure,
    memory_kib,
    take_options,
)
from harness.cluster import Cluster
from servers import Etcd

VALUE_BYTES = 64


def measure_speed(table, options, with_etcd):
    others = [Etcd().start()] if with_etcd else []
    servers = [("etcd", etcd.port, etcd.processes[0].pid) for etcd in others]
    ours, theirs = deliveries_in_turn(options, "watch", servers, VALUE_BYTES)
    for etcd in others:
        etcd.stop()
    for what, attribute, unit, target in [
        (f"frames, {SUBSCRIBERS:,} watchers", "rate", "/s", ">= 500,000"),
        ("  CPU of the server for one", "cpu_us", "us", ""),
    ]:
        other = [getattr(one, attribute) for one in theirs]
        own = [getattr(one, attribute) for one in ours]
        table.add(what, own, unit, other, target, attribute == "rate")
    table.add("  from SET to frame, p50", [one.p50 for one in ours], "ms", higher_is_better=False)


def measure_latency(table, seconds):
    cluster = Cluster(3).start()
    cluster.wait_leader()
    token = cluster.create_key("bench")
    ports = [node.http_port for node in cluster.nodes]
    watchers = Subscribers("watch", ports, SPREAD_SUBSCRIBERS, TOPIC, token)
    writers = Publishers("watch", ports, IN_FLIGHT, RATE, token, VALUE_BYTES)
    writers.tell("start")
    time.sleep(WARM_UP_SECONDS)
    watchers.tell("start")
    time.sleep(seconds)
    report = watchers.ask("report")
    writers.ask("stop")
    what = f"three nodes, {RATE} SETs/s, {SPREAD_SUBSCRIBERS} watchers: from SET to frame, p50"
    table.add(what, report["p50"], "ms")
    table.add("  p99", report["p99"], "ms", target="<= 10 ms")
    table.add("  longest", report["max"], "ms")
    writers.close()
    watchers.close()
    finish(cluster)


def measure_idle(table):
    cluster = Cluster(sessions={"maxConnections": IDLE_SUBSCRIBERS}, gateway={"processes": 1})
    node = cluster.start().nodes[0]
    token = cluster.create_key("bench")
    gateway = node.worker("gateway").pid
    time.sleep(2)  # it has just started
    before = memory_kib(gateway)
    watchers = Subscribers("watch", [node.http_port], IDLE_SUBSCRIBERS, "bench/#", token)
    time.sleep(2)
    grown = (memory_kib(gateway) - before) / IDLE_SUBSCRIBERS
    what = f"memory of an idle watcher, of {IDLE_SUBSCRIBERS:,}"
    table.add(what, grown, "KiB", target="<= 16 KiB")
    watchers.close()
    finish(cluster)


def main():
    options = take_options(__doc__, "etcd")
    table = Table("etcd")
    measure(
        options,
        table,
        speed=lambda: measure_speed(table, options, Etcd.is_there() and not options.is_alone),
        latency=lambda: measure_latency(table, options.seconds),
        idle=lambda: measure_idle(table),
    )


if __name__ == "__main__":
    main()

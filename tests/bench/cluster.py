#!/usr/bin/python3
"""The numbers of a cluster of three on this machine: prints a table, leaves nothing.

    make bench-cluster                        all of it
    python3 tests/bench/cluster.py [--seconds N] [--rounds N] [--only PART]

The parts are speed, etcd (the same work at the leader of three etcd members, in turn), services,
snapshot, failover and stop.

Three nodes with default settings share the machine with their clients. What is a gap: the longest
time between two answers that one client of a node saw, who writes without a pause, around the
event."""

import argparse
import os
import signal
import statistics
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from bench import (  # noqa: E402
    KEYS,
    TURNS,
    Load,
    Table,
    add_against,
    add_load,
    clusters_of,
    fdatasync_ms,
    fill,
    in_turn,
    load,
    wrk,
)
from harness.client import expect  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.wait import until  # noqa: E402
from servers import Etcd  # noqa: E402

ELECTION_MS = 1000  # raft.electionTimeout, the default


class Writer(threading.Thread):
    """Writes to one node without a pause; keeps when each answer came, and what was no 200."""

    def __init__(self, node, token):
        super().__init__(daemon=True)
        self.client, self.name = node.client(token), f"key of {node.id}"
        self.answers, self.errors, self.stopping = [time.monotonic()], [], False

    def run(self):
        try:
            while not self.stopping:
                answer = self.client.set(self.name, f"{len(self.answers)}")
                if answer.status != 200:
                    self.errors.append(answer)
                self.answers.append(time.monotonic())
        except Exception as error:
            self.errors.append(error)

    def stop(self):
        self.stopping = True
        self.join(30)
        self.client.close()
        gaps = [after - before for before, after in zip(self.answers, self.answers[1:])]
        return max(gaps) * 1000


def gap_ms(nodes, token, event):
    """(the longest gap that clients of these nodes saw around the event, errors)"""
    writers = [Writer(node, token) for node in nodes]
    for writer in writers:
        writer.start()
    time.sleep(0.5)
    event()
    time.sleep(4 * ELECTION_MS / 1000)
    longest = max(writer.stop() for writer in writers)
    return longest, [error for writer in writers for error in writer.errors]


def measure_etcd(table, clusters, seconds):
    if not Etcd.is_there():
        print("etcd-server is not installed: left out")
        return
    for _, client in clusters:
        fill(client)
    etcd = Etcd(3).start()
    load(etcd.port, ["etcd", "set"], 64, 4)  # its keys
    for call, connections, target in (
        ("set", 1, ""),
        ("set", 128, ">= 5 times etcd"),
        ("get", 1, ""),
        ("get", 128, ">= 10 times etcd"),
    ):
        turn_seconds = -(-seconds // TURNS)
        *ours, theirs = in_turn(
            clusters,
            call,
            connections,
            turn_seconds,
            lambda _: load(etcd.port, ["etcd", call], connections, turn_seconds),
        )
        add_load(table, f"{call.upper()} at the leader", connections, ours, [theirs], target)
    etcd.stop()


def measure_speed(table, cluster, seconds):
    leader = cluster.wait_leader()
    client = cluster.tenant("bench")
    fill(client)
    cluster.wait_equal()
    table.add("fdatasync of 4 KiB, p50", fdatasync_ms(cluster.scratch.path), "ms")
    for place, node in (("leader", leader), ("follower", cluster.followers(leader)[0])):
        for call, connections in (("get", 64), ("set", 64), ("get", 1), ("set", 1)):
            ours = load(node.http_port, ["insi", call, client.token], connections, seconds)
            add_load(table, f"{call.upper()} at the {place}", connections, [ours], [])
    client.close()


SERVICES = (  # what, call, the target
    ("cache GET", "cache/get", "like a value's"),
    ("value GET", "get", ""),
    ("cache set", "cache/set", ""),
    ("atomic add", "atomic/add", ">= 8,000"),
    ("queue push and pop in turn", "queue", ">= 16,000"),
)


def measure_services(table, cluster, seconds):
    leader = cluster.wait_leader()
    client = cluster.tenant("bench")
    fill(client)
    expect(client.queue_new("queue"), 200)
    for n in range(200):  # pops may come before their pushes
        expect(client.push("queue", f"{n:064d}"), 200)
    for n in range(KEYS):
        expect(client.cache_set(f"bench{n:06d}", f"{n:064d}", 3600), 200)
    cluster.wait_equal()
    for what, call, target in SERVICES:
        ours = load(leader.http_port, ["insi", call, client.token], 64, seconds)
        table.add(f"{what} at the leader, 64 connections", ours.rate, "/s", target=target)
        table.add("  p50", ours.p50, "ms")
        table.add("  p99", ours.p99, "ms")
    client.close()


# ---- what making a snapshot costs

SNAPSHOT_ROUNDS = 3
SNAPSHOT_VALUE = 16 << 10
SNAPSHOT_VALUES = 16_384  # with the values of the load, a snapshot has 400 MB
SNAPSHOT_WARM_SECONDS = 2
SNAPSHOT_LEAST_SECONDS = 1.5  # of writes before the snapshot, or the round does not count
SNAPSHOT_MOST_SECONDS = 600


def fill_large(client):
    for start in range(0, SNAPSHOT_VALUES, 64):
        items = [(f"large{n:06d}", f"{n:0{SNAPSHOT_VALUE}d}") for n in range(start, start + 64)]
        expect(client.batchset(items), 200)


def wait_for_snapshots(nodes):
    """Until no node makes a snapshot. One that is due begins right after the last one."""

    def is_quiet():
        for _ in range(2):
            if any(os.path.exists(os.path.join(node.data, "snapshots", "making")) for node in nodes):
                return False
            time.sleep(0.5)
        return True

    until(is_quiet, "no node makes a snapshot", SNAPSHOT_MOST_SECONDS)


def snapshot_round(cluster, leader, token):
    """(seconds and writes a second until a node begins a snapshot, the same while the leader makes
    one)"""

    def look():
        return time.monotonic(), cluster.status(leader)["node"]["commit_index"]

    def begun(nodes):
        return any(node.log.so_far("snapshot_begun", positions[node.id]) for node in nodes)

    def rate(start, end):
        return end[0] - start[0], (end[1] - start[1]) / (end[0] - start[0])

    wait_for_snapshots(cluster.nodes)
    positions = {node.id: node.log.size() for node in cluster.nodes}
    command = wrk(leader.http_port, ["insi", "set", token, "4096"], 64, SNAPSHOT_MOST_SECONDS)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as run:
        time.sleep(SNAPSHOT_WARM_SECONDS)
        looks = [look()]
        for nodes in (cluster.nodes, [leader]):
            until(lambda: begun(nodes), "a snapshot begins", SNAPSHOT_MOST_SECONDS, 0.05)
            looks.append(look())
        leader.log.wait_for("snapshot_made", positions[leader.id], SNAPSHOT_MOST_SECONDS)
        looks.append(look())
        run.send_signal(signal.SIGINT)
        Load(run.communicate()[0])  # or an error
    return *rate(*looks[:2]), *rate(*looks[2:])


def measure_snapshot(table, cluster, _seconds):
    """Writes of 4 KiB at the leader while all nodes make snapshots of 400 MB, beside the same writes
    just before. In between the load stops: writes may fill the log faster than the snapshots are
    copied, and then one follows the other."""
    leader = cluster.wait_leader()
    client = cluster.tenant("bench")
    fill_large(client)
    cluster.wait_equal()
    rounds = []
    while len(rounds) < SNAPSHOT_ROUNDS:
        idle_seconds, idle, busy_seconds, busy = snapshot_round(cluster, leader, client.token)
        print(f"{idle:.0f}/s for {idle_seconds:.1f} s, then {busy:.0f}/s for {busy_seconds:.1f} s", flush=True)
        if idle_seconds >= SNAPSHOT_LEAST_SECONDS:
            rounds.append((idle, busy, 100 * busy / idle, busy_seconds))
    client.close()
    idle, busy, kept, seconds = (statistics.median(column) for column in zip(*rounds))
    table.add("SET of 4 KiB at the leader, no snapshot is made", idle, "/s")
    table.add("  while one of 400 MB is made", busy, "/s")
    table.add("  kept, median of the rounds", kept, "%", target=">= 67 %")
    table.add("  a snapshot takes", seconds, "s")


def kill_node(leader):
    leader.kill()


def kill_raft(leader):
    leader.worker("raft").signal(signal.SIGKILL)


def stop_node(leader):
    assert leader.stop() == 0


def measure_event(table, what, event, rounds, target):
    gaps, errors = [], []
    for _ in range(rounds):
        cluster = Cluster(3).start()
        leader = cluster.wait_leader()
        token = cluster.create_key("bench")
        time.sleep(1.5 * ELECTION_MS / 1000)  # who has just been started may not lead
        gap, failed = gap_ms(cluster.followers(leader), token, lambda: event(leader))
        gaps.append(gap)
        errors += failed
        for problem in cluster.finish():
            print(problem, file=sys.stderr)
    table.add(f"gap, {what}, median", statistics.median(gaps), "ms", target=target)
    table.add("  longest", max(gaps), "ms")
    table.add("  longest, in election timeouts", max(gaps) / ELECTION_MS, "")
    table.add("  requests of survivors that failed", len(errors), "", target="0")
    for error in errors[:5]:
        print(repr(error), file=sys.stderr)


PARTS = {
    "speed": measure_speed,
    "services": measure_services,
    "snapshot": measure_snapshot,
}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=int, default=8, help="of each load (8)")
    parser.add_argument("--rounds", type=int, default=5, help="of each failure (5)")
    parser.add_argument("--only", choices=[*PARTS, "etcd", "failover", "stop"])
    add_against(parser)
    options = parser.parse_args()
    table = Table()
    for name, measure in PARTS.items():
        if options.only not in (None, name):
            continue
        cluster = Cluster(3).start()
        try:
            measure(table, cluster, options.seconds)
        finally:
            for problem in cluster.finish():
                print(problem, file=sys.stderr)
    if options.only in (None, "etcd"):
        with clusters_of(options, 3) as clusters:
            measure_etcd(table, clusters, options.seconds)
    if options.only in (None, "failover"):
        limit = f"<= {2 * ELECTION_MS} ms"
        measure_event(table, "leader's node killed", kill_node, options.rounds, limit)
        measure_event(table, "leader's raft killed", kill_raft, options.rounds, limit)
    if options.only in (None, "stop"):
        measure_event(table, "planned stop of the leader", stop_node, options.rounds, "<= 500 ms")
    table.print()


if __name__ == "__main__":
    main()

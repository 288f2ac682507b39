#!/usr/bin/env python3
"""What calls cost when the nodes are apart: prints tables, leaves nothing. Needs root.

    make bench-zones                        round trips of 1 and 10 ms, in about three minutes
    make bench-zones PEERS=/opt/new/bin     with etcd and nats-server from there
    make bench-zones BENCH_ARGS='--ms 80 --systems insi --only set sets --seconds 5'

Each of three zones is a network namespace with one node of each system. A Go program runs in each
zone in turn, and figures are means over the zones. Its first endpoint is a follower.

    get, set, job   the time of one call, or from a push to its ack, in round trips
    sets, jobs      the rate with 64 callers

    insi, etcd, nats   with the defaults of their libraries
    insi-fixed         with WithFollowLeader(false)
    nats-leader        with the leader of the stream as its first endpoint
"""

import argparse
import contextlib
import json
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).parents[1] / folder) for folder in ("system", "clients")]

from conformance.driver import command, environment
from servers import Etcd, JetStream, version

from bench import add_against, finish, show
from clients import CALLERS, length, programs_of, running
from harness.binaries import INSID
from harness.cluster import Cluster
from harness.network import Network, Unavailable, address

ZONES = range(3)
DEVICE = "zones"
SYSTEMS = ["insi", "insi-fixed", "etcd", "nats", "nats-leader"]
ROWS = {  # title, mode, callers
    "get": ("round trips of a GET", "get", 1),
    "set": ("round trips of a SET", "set", 1),
    "job": ("round trips of a job", "jobs", 1),
    "sets": (f"SETs a second, {CALLERS} callers", "set", CALLERS),
    "jobs": (f"jobs a second, {CALLERS} at a time", "jobs", CALLERS),
}


@contextlib.contextmanager
def delayed(network: Network, round_trip_ms: float) -> Iterator[None]:
    """Routes the packets between zones through delay.c. Those of the hub are not delayed."""
    for zone, namespace in enumerate(network.nodes):
        namespace.run("ip", "tuntap", "add", DEVICE, "mode", "tun")
        namespace.run("ip", "link", "set", DEVICE, "mtu", "9000", "txqueuelen", "10000", "up")
        for other in set(ZONES) - {zone}:
            namespace.run("ip", "route", "add", address(other), "dev", DEVICE, "src", address(zone))
    paths = [namespace.path for namespace in network.nodes]
    program = command("bench", "delay", round(round_trip_ms * 1000 / 2), DEVICE, *paths)
    # A real network does not wait for the processor.
    with subprocess.Popen(["nice", "-n", "-20", *program], stdout=subprocess.PIPE) as process:
        try:
            if process.stdout.readline() != b"up\n":
                raise Unavailable("bench-delay did not start")
            yield
        finally:
            process.kill()


def handshake_seconds(cluster: Cluster) -> float:
    """One round trip between two zones, with the overhead of delay.c."""
    with cluster.network.nodes[0].socket(socket.SOCK_STREAM) as probe:
        began = time.perf_counter()
        probe.connect((cluster.nodes[1].http_host, cluster.nodes[1].http_port))
        return time.perf_counter() - began


class Zones:
    """The servers of the chosen systems. They end with the stack."""

    def __init__(
        self, stack: contextlib.ExitStack, ms: float, systems: list[str], insid: str = INSID
    ) -> None:
        self.cluster = Cluster(len(ZONES), network=True, insid=insid)
        self.network = self.cluster.network
        delay = stack.enter_context(contextlib.ExitStack())  # nodes need the network to stop
        stack.callback(finish, self.cluster)
        delay.enter_context(delayed(self.network, ms))
        self.cluster.start().wait_voters()
        self.token = self.cluster.create_key("bench")
        self.round_trip = min(handshake_seconds(self.cluster) for _ in range(21))
        print(
            f"Three zones, with a round trip of {ms:g} ms ({1000 * self.round_trip:.2f} measured)"
        )
        if "etcd" in systems:
            self.etcd = stack.enter_context(running(Etcd(len(ZONES), self.network)))
            print(f"etcd {version('etcd')}")
        if {"nats", "nats-leader"} & set(systems):
            self.nats = stack.enter_context(running(JetStream(self.network)))
            warning = "" if self.nats.syncs else ", and IT CANNOT SYNC EACH WRITE: see PEERS"
            print(f"NATS {version('nats-server')}: its reads may be stale{warning}")
            self.rate(0, "nats", "jobs", 0.1, 1, *self.nats.urls)  # creates the streams

    def endpoints(self, system: str, mode: str) -> list[str]:
        if system.startswith("insi"):
            urls = [f"http://{node.http_host}:{node.http_port}" for node in self.cluster.nodes]
            leader = self.cluster.number(self.cluster.wait_leader())
        else:
            peer = self.etcd if system == "etcd" else self.nats
            urls, leader = peer.urls, peer.leader(mode)
        first = leader if system == "nats-leader" else leader + 1
        return urls[first:] + urls[:first]

    def rate(self, zone: int, *arguments: object) -> float:
        peers = command("bench", "peers", *arguments, folder=programs_of(self.cluster))
        program = self.network.enter(zone) + peers
        variables = environment(
            INSI_API_KEY=self.token, BENCH_LOCK=self.cluster.scratch.file("turn")
        )
        return json.loads(subprocess.check_output(program, env=variables))["rate"]

    def measure(self, system: str, mode: str, seconds: float, callers: int) -> float | None:
        if (system, mode) == ("etcd", "jobs"):
            return None
        load = system.removesuffix("-leader"), mode, seconds, callers, *self.endpoints(system, mode)
        with ThreadPoolExecutor(len(ZONES)) as pool:  # they take turns by the lock
            rates = list(pool.map(lambda zone: self.rate(zone, *load), ZONES))
        if callers > 1:
            return statistics.mean(rates)
        return statistics.mean(1 / rate for rate in rates) / self.round_trip


def print_table(stack: contextlib.ExitStack, ms: float, options: argparse.Namespace) -> None:
    zones = Zones(stack, ms, options.systems)
    columns = {system: partial(zones.measure, system) for system in options.systems}
    if options.against:  # in a network of its own, because it has the same ports
        columns["other build"] = partial(Zones(stack, ms, [], options.against).measure, "insi")
    row = "{:28}" + "{:>13}" * len(columns)
    print(row.format("", *columns))
    for title, mode, callers in map(ROWS.get, options.only):
        seconds = length(options, callers)
        figures = [measure(mode, seconds, callers) for measure in columns.values()]
        print(row.format(title, *(show(figure, "") for figure in figures)), flush=True)
    print()


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--ms", nargs="+", type=float, default=[1, 10], help="round trips (1 10)")
    parser.add_argument("--only", nargs="+", choices=ROWS, default=list(ROWS), help="these rows")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, help="columns")
    parser.add_argument(
        "--seconds", type=float, default=1, help="in each zone; one caller: half (1)"
    )
    add_against(parser)
    options = parser.parse_args()
    if min(options.seconds, *options.ms) <= 0:
        parser.error("all numbers must be above 0")
    try:
        for ms in options.ms:
            with contextlib.ExitStack() as stack:
                print_table(stack, ms, options)
    except Unavailable as reason:
        sys.exit(f"cannot build the network, which needs root and /dev/net/tun: {reason}")


if __name__ == "__main__":
    main()

"""Latency of SETs to random keys at a fixed rate, over minutes and across a snapshot.

Each latency counts from the moment when its request was due, so it includes this client's backlog.
The longest time without any answer shows whether the server has paused. Without --keys, this runs
several rows, one of them with ten million keys, which takes about half an hour and 20 GB.
INSI_TEST_TMP chooses the disk."""

import argparse
import base64
import contextlib
import ctypes
import functools
import os
import shlex
import signal
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parent.parent / "system"))

from servers import Etcd

from bench import add_against, finish
from events import Talker
from harness import maps
from harness.client import Client, expect
from harness.cluster import Cluster
from harness.node import Node
from harness.wait import until

VALUE_BYTES = 256
KEY_BYTES = 12  # "k" and 11 digits, as publishers.c writes them
CONNECTIONS = 256
EXPIRY_SECONDS = 30  # Linux's default for vm.dirty_expire_centisecs
SYNC_FILE_RANGE_WRITE = 2
ROWS = [  # server, nodes, keys, rates; insi-disk has storage.maxMemory: 0
    ("insi", 3, 1_000_000, [2000, 8000]),
    ("insi-disk", 3, 1_000_000, [2000, 8000]),
    ("etcd", 3, 1_000_000, [2000, 8000]),
    ("insi", 1, 1_000_000, [8000]),
    ("insi", 1, 10_000_000, [8000]),
]


@dataclass
class Target:
    wire: str
    port: int
    token: str
    folder: str
    each_second: Callable[[int], None] = lambda second: None
    settle: Callable[[], None] = os.sync  # waits for the disk's work of earlier writes
    note: Callable[[], str] = lambda: ""


def fill(
    port: int, token: str | None, keys: int, size: int, send: Callable, prefix: str = "k"
) -> None:
    """Calls send(client, keys) for batches of this size, over a few connections."""

    def part(first: int) -> None:
        with contextlib.closing(Client(port, token, timeout=120)) as client:
            for begin in range(first * size, keys, 4 * size):
                batch = [
                    f"{prefix}{number:011}" for number in range(begin, min(begin + size, keys))
                ]
                while (answer := send(client, batch)).status in (429, 503):
                    time.sleep(float(answer.headers.get("retry-after", 1)))
                expect(answer, 200)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(part, range(4)))


def is_making_snapshot(node: Node) -> bool:
    return Path(node.data, "snapshots", "making").exists()


def ask_for_snapshot(node: Node) -> socket.socket:
    """A backup begins with a snapshot. Nobody reads the response."""
    connection = socket.create_connection((node.http_host, node.http_port))
    connection.sendall(
        "GET /db/api/v1/admin/backup HTTP/1.1\r\nHost: localhost\r\n"
        f"Authorization: Bearer {node.settings.root_token()}\r\n\r\n".encode()
    )
    return connection


def write_back(node: Node) -> None:
    """Does to the map what the kernel does when its dirty pages expire."""
    with Path(maps.folder(node), "values.mdb").open("rb") as file:
        whole = ctypes.c_int64(0)
        ctypes.CDLL(None).sync_file_range(file.fileno(), whole, whole, SYNC_FILE_RANGE_WRITE)


def describe_map(node: Node) -> str:
    path = Path(maps.folder(node), "values.mdb")
    place = "on the disk" if path.is_relative_to(node.data) else "in memory"
    return f"{path.stat().st_blocks * 512 >> 20} MiB {place}"


def drop_page_cache(folder: str) -> None:
    for path in Path(folder).rglob("*"):
        if path.is_file():
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def restart_cold(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.stop()
        drop_page_cache(node.data)
    cluster.start()


def measure_restarts(node: Node, token: str) -> None:
    def timed(what: str, action: Callable[[], object]) -> None:
        begin = time.monotonic()
        action()
        if node.is_running():
            with contextlib.closing(node.client(token)) as client:
                until(lambda: client.set("k", "").status == 200, "it takes a SET", 900, 0.01)
        print(f"  {what}: {time.monotonic() - begin:.2f} s", flush=True)

    timed("restart of storage", lambda: node.restart_worker("storage", signal.SIGKILL))
    timed("stop", node.stop)
    timed("start", node.start)
    node.kill()
    timed("start after kill -9", node.start)


@contextlib.contextmanager
def insi(nodes: int, keys: int, options: argparse.Namespace, **settings: Any) -> Iterator[Target]:
    cluster = Cluster(nodes, **settings)
    expiry = int(Path("/proc/sys/vm/dirty_expire_centisecs").read_text()) / 100
    backups: list[socket.socket] = []
    kernel = ThreadPoolExecutor(nodes)
    value = "x" * VALUE_BYTES

    def each_second(second: int) -> None:
        if second == options.seconds // 3 and not options.no_snapshot:
            backups.extend(map(ask_for_snapshot, cluster.nodes))
        if expiry > EXPIRY_SECONDS and second % EXPIRY_SECONDS == EXPIRY_SECONDS // 2:
            kernel.map(write_back, cluster.nodes)

    def is_busy() -> bool:
        return any(map(is_making_snapshot, cluster.nodes))

    def note() -> str:
        places = "; ".join(map(describe_map, cluster.nodes))
        made, compacted = (
            sum(len(node.log.so_far(event)) for node in cluster.nodes)
            for event in ("snapshot_made", "map_compacted")
        )
        text = f"maps: {places}; so far {made} snapshots and {compacted} compactions"
        return text + "; a snapshot is still being made" * is_busy()

    def settle() -> None:
        while backups:
            backups.pop().close()
        until(lambda: not is_busy(), "no snapshot is being made", 900, 0.2)
        os.sync()

    try:
        for node in cluster.nodes:
            node.prefix = shlex.split(options.wrap)
        token = cluster.start().create_key("bench")
        port = cluster.wait_leader().http_port
        fill(port, token, keys, 1000, lambda db, batch: db.batchset((k, value) for k in batch))
        if options.cold:
            settle()
            restart_cold(cluster)
        port = cluster.wait_leader().http_port
        yield Target("watch", port, token, cluster.nodes[0].data, each_second, settle, note)
        if options.restart:
            settle()
            print(f"restarts of {cluster.insid}", flush=True)
            measure_restarts(cluster.nodes[0], token)
    finally:
        for backup in backups:
            backup.close()
        kernel.shutdown()
        finish(cluster)


def etcd_put(client: Client, keys: list[str], value: str) -> Any:
    def encode(text: str) -> str:
        return base64.b64encode(text.encode()).decode()

    puts = [{"request_put": {"key": encode(key), "value": encode(value)}} for key in keys]
    return client.call("POST", "/v3/kv/txn", {"success": puts}, base="")


@contextlib.contextmanager
def etcd(nodes: int, keys: int, _options: argparse.Namespace) -> Iterator[Target]:
    server = Etcd(nodes).start()
    try:
        fill(server.port, None, keys, 128, lambda db, batch: etcd_put(db, batch, "x" * VALUE_BYTES))
        until(server.find_leader, "etcd has a leader", 30, 0.05)
        yield Target("etcd", server.port, "", server.folder)
    finally:
        server.stop()


def written_bytes(folder: str) -> int:
    """What all programs have written to the disk of this folder."""
    device = os.stat(folder).st_dev
    stat = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(stat.read_text().split()[6]) * 512


def measure(target: Target, nodes: int, keys: int, rate: int, seconds: int) -> dict[str, Any]:
    arguments = target.wire, target.port, CONNECTIONS, VALUE_BYTES + 2, rate, "k", target.token
    writers = Talker("publishers", *arguments, keys)
    before, begin = written_bytes(target.folder), time.monotonic()
    writers.tell("start")
    for second in range(1, seconds + 1):
        time.sleep(max(0, begin + second - time.monotonic()))
        target.each_second(second)
    seen = writers.ask("stop")
    written = written_bytes(target.folder) - before
    writers.close()
    data = seen["published"] * (KEY_BYTES + VALUE_BYTES) * nodes
    print(
        f"  {rate:,} a second: p50 {seen['p50']:.1f}, p99 {seen['p99']:.1f},"
        f" p99.9 {seen['p999']:.1f}, longest {seen['max']:.0f} ms;"
        f" {seen['published'] / seen['seconds']:,.0f} answered a second, {seen['busy']} refused\n"
        f"    longest time without any answer: {seen['silence']:.0f} ms\n"
        f"    written: {written / seen['seconds'] / 1e6:.0f} MB/s, or {written / data:.1f} bytes"
        " for each byte of keys and values, per node\n"
        f"    longest of each second, ms: {' '.join(f'{ms:.0f}' for ms in seen['longest'])}",
        flush=True,
    )
    if note := target.note():
        print(f"    {note}", flush=True)
    return seen


def summarize(name: str, turns: list[dict[str, Any]]) -> None:
    def spread(field: str) -> str:
        values = [seen[field] for seen in turns]
        return f"{statistics.median(values):.1f} ({min(values):.1f} to {max(values):.1f})"

    print(
        f"  {name}: p99 {spread('p99')}, p99.9 {spread('p999')}, longest {spread('max')},"
        f" without any answer {spread('silence')} ms"
    )


def take_turns(
    targets: dict[str, Target], nodes: int, keys: int, rate: int, options: argparse.Namespace
) -> None:
    """The order is A B, B A, and so on, so that a drift of the machine hits both alike."""
    seen: dict[str, list[dict[str, Any]]] = {name: [] for name in targets}
    for turn in range(options.turns):
        for name in reversed(targets) if turn % 2 else targets:
            for target in targets.values():
                target.settle()
            print(f"{name}, {nodes} node{'s' * (nodes > 1)}, {keys:,} keys", flush=True)
            seen[name].append(measure(targets[name], nodes, keys, rate, options.seconds))
    if options.turns > 1:
        print(f"medians of {options.turns} turns at {rate:,} a second")
        for name, turns in seen.items():
            summarize(name, turns)


def main() -> None:
    on_disk = functools.partial(insi, storage=maps.NEVER_IN_MEMORY)
    servers = {"insi": insi, "insi-disk": on_disk, "etcd": etcd}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=120, help="of each turn (120)")
    parser.add_argument("--turns", type=int, default=1, help="of each rate and build (1)")
    parser.add_argument("--keys", type=int, help="run one row, with this many keys")
    parser.add_argument("--server", choices=servers, default="insi", help="of that row")
    parser.add_argument("--nodes", type=int, default=1, help="of that row (1)")
    parser.add_argument("--rates", type=int, nargs="+", default=[8000], help="of that row (8000)")
    parser.add_argument("--cold", action="store_true", help="restart INSI without a page cache")
    parser.add_argument("--restart", action="store_true", help="then time restarts of INSI")
    parser.add_argument("--no-snapshot", action="store_true", help="do not ask INSI for one")
    parser.add_argument(
        "--wrap",
        default="",
        help="a command that runs insid with limits, such as 'systemd-run --scope -p MemoryMax=1G'",
    )
    add_against(parser)
    options = parser.parse_args()
    rows = [(options.server, options.nodes, options.keys, options.rates)] if options.keys else ROWS
    for server, nodes, keys, rates in rows:
        if server == "etcd" and not Etcd.is_there():
            print("etcd-server is not installed: left out")
            continue
        starts = {server: servers[server]}
        if options.against and server != "etcd":
            starts["other build"] = functools.partial(servers[server], insid=options.against)
        with contextlib.ExitStack() as stack:
            targets = {
                name: stack.enter_context(start(nodes, keys, options))
                for name, start in starts.items()
            }
            for rate in rates:
                take_turns(targets, nodes, keys, rate, options)


if __name__ == "__main__":
    main()

"""What ten times the keys cost a single node of INSI, etcd and NATS.

Keys have 16 bytes, and values 100. For each number of keys and each system, this measures SETs and
GETs of random keys from 64 connections, and a start after kill -9. Then it restarts the system
without a page cache, and measures the calls again. Processor time is that of all its processes.

INSI has storage.maxMemory: auto, and insi-disk has 0. Its start is the worst one: it is killed when
it begins a snapshot, with as many updates in its log as that allows. --against gets the default
setting, which every release knows. Ten million keys need 8 GiB of memory, and 12 GB of the disk
that INSI_TEST_TMP chooses. PEERS names a folder with newer servers. Run it as root."""

import argparse
import contextlib
import json
import os
import random
import shutil
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "system"))

import servers
from chart import OTHER_BUILD, add_row
from steady import ask_for_snapshot, describe_map, drop_page_cache, etcd_put, fill

from bench import add_against, finish
from events import Talker
from harness import binaries, maps, processes
from harness.client import Client, Dropped, expect
from harness.cluster import Cluster
from harness.memory import Memory
from harness.ports import Ports
from harness.wait import until

PREFIX = "user/"  # and 11 digits, as publishers.c writes them
VALUE = "x" * 100
BATCH = 1000
CONNECTIONS = 64
LEAST_KEYS = 100_000  # fewer would fit one segment of the log, and a start would load no snapshot
PATIENCE_SECONDS = 3600


def key_of(number: int) -> str:
    return f"{PREFIX}{number:011}"


class Insi:
    set_wire, get_wire = "watch", "insi-get"

    def __init__(self, stack: contextlib.ExitStack, **settings: Any) -> None:
        self.cluster = Cluster(limits={"requestTimeout": "60s"}, **settings)
        stack.callback(finish, self.cluster)
        self.node, self.token = self.cluster.nodes[0], self.cluster.start().create_key("bench")
        stack.callback(self.node.kill)  # a stop would first save the map
        self.port, self.folder, self.draw = self.node.http_port, self.node.data, random.Random(1)
        self.client = stack.enter_context(contextlib.closing(self.node.client(self.token, 120)))

    def pids(self) -> list[int]:
        return processes.tree(self.node.process.pid)

    def load(self, keys: int) -> None:
        def send(client: Client, batch: list[str]) -> object:
            return client.batchset((key, VALUE) for key in batch)

        fill(self.port, self.token, keys, BATCH, send, PREFIX)
        self.make_snapshot()

    def reconnect(self) -> None:
        """The node closes a connection that was idle during a long step."""
        self.client.close()

    def make_snapshot(self) -> None:
        self.reconnect()
        index = expect(self.client.set("mark", ""), 200).index

        def is_made() -> bool:
            made = self.node.log.so_far("snapshot_made")
            return bool(made) and int(made[-1].fields["index"]) >= index

        with contextlib.closing(ask_for_snapshot(self.node)):
            until(is_made, "a snapshot is made", PATIENCE_SECONDS, 0.1)

    def set_batch(self, keys: int) -> None:
        numbers = self.draw.choices(range(keys), k=BATCH)
        expect(self.client.batchset((key_of(number), VALUE) for number in numbers), 200)

    def prepare_crash(self, keys: int) -> str:
        self.make_snapshot()  # with only one, the node would keep its whole log, and replay that
        self.reconnect()
        position, updates = self.node.log.size(), 0
        while not self.node.log.so_far("snapshot_begun", position):
            self.set_batch(keys)
            updates += BATCH
        return f"{updates:,} updates to replay, a map of {describe_map(self.node)}"

    def end(self, kills: bool) -> None:
        self.client.close()
        self.node.kill() if kills else self.node.stop()

    def start(self, prefix: list[str], was_killed: bool) -> None:
        position, self.node.prefix = self.node.log.size(), prefix
        self.node.start(wait=False)
        until(self.node.is_ready, "the node is ready", PATIENCE_SECONDS, 0.05)
        until(lambda: self.client.set("mark", "").status == 200, "a SET", PATIENCE_SECONDS)
        if was_killed:
            self.node.log.wait_for("snapshot_loaded", position, process="storage")


class Peer:
    """One process with this command, which has its data in the folder."""

    token = ""
    port: int
    folder: str
    command: list[str]
    takes_write: Callable[[], bool]

    def pids(self) -> list[int]:
        return [self.process.pid]

    def prepare_crash(self, _keys: int) -> str:
        return ""

    def end(self, kills: bool) -> None:
        self.process.kill() if kills else self.process.terminate()
        self.process.wait()

    def start(self, prefix: list[str], _was_killed: bool) -> None:
        def serves() -> bool:
            with contextlib.suppress(Dropped, OSError):
                return self.takes_write()
            return False

        self.process = servers.launch([*prefix, *self.command], self.folder)
        until(serves, f"{self.command[0]} takes a write", PATIENCE_SECONDS, 0.05)

    def open(self, stack: contextlib.ExitStack) -> Ports:
        ports = Ports()
        stack.callback(ports.release)
        self.port = ports.take()
        self.folder = tempfile.mkdtemp(prefix="insi-bench-", dir=os.environ.get("INSI_TEST_TMP"))
        stack.callback(shutil.rmtree, self.folder)
        return ports


class Etcd(Peer):
    set_wire, get_wire = "etcd", "etcd-get"

    def __init__(self, stack: contextlib.ExitStack) -> None:
        peer = f"http://127.0.0.1:{self.open(stack).take()}"
        member = servers.Etcd()
        member.urls = [f"http://127.0.0.1:{self.port}"]
        self.command = member.command(0, peer, f"member0={peer}")
        self.command.append(f"--quota-backend-bytes={16 << 30}")
        self.start([], False)
        stack.callback(self.end, True)

    def takes_write(self) -> bool:
        with contextlib.closing(Client(self.port, timeout=60)) as client:
            return etcd_put(client, ["mark"], "").status == 200

    def load(self, keys: int) -> None:
        fill(self.port, None, keys, 128, lambda db, batch: etcd_put(db, batch, VALUE), PREFIX)


class Nats(Peer):
    """It syncs each write if it can, except while it is loaded."""

    set_wire, get_wire = "bucket", "bucket-get"

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.open(stack)
        self.command = [shutil.which("nats-server", path=servers.PATH), "--config", "nats.conf"]
        self.configure({})
        self.start([], False)
        stack.callback(self.end, True)

    def configure(self, jetstream: dict[str, str]) -> None:
        settings = {"listen": f"127.0.0.1:{self.port}", "jetstream": {"store_dir": "."} | jetstream}
        Path(self.folder, "nats.conf").write_text(json.dumps(settings, indent=1))

    def ask(self, requests: Iterable[tuple[str, str]]) -> bool:
        """Sends (subject, body) pairs. Returns whether all have succeeded."""
        lines = [f"PUB {subject} to {len(body)}\r\n{body}\r\n" for subject, body in requests]
        greeting = 'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB to 1\r\n'
        with socket.create_connection(("127.0.0.1", self.port), 60) as connection:
            connection.sendall("".join([greeting, *lines]).encode())
            missing = len(lines)
            for line in connection.makefile("rb"):
                if line.startswith((b"HMSG", b"-ERR")) or b'"error"' in line:
                    break
                if (missing := missing - line.startswith(b"{")) == 0:
                    return True
        return False

    def takes_write(self) -> bool:
        bucket = {"name": "KV_values", "subjects": ["$KV.values.>"], "allow_direct": True}
        create = "$JS.API.STREAM.CREATE.KV_values", json.dumps(bucket | {"max_msgs_per_subject": 1})
        return self.ask([create]) and self.ask([("$KV.values.mark", "")])

    def load(self, keys: int) -> None:
        for first in range(0, keys, BATCH):
            numbers = range(keys)[first : first + BATCH]
            assert self.ask((f"$KV.values.{key_of(number)}", VALUE) for number in numbers)
        if not servers.nats_can_sync():
            print("  THIS NATS CANNOT SYNC EACH WRITE. Name 2.10 or later in PEERS.")
            return
        self.end(False)
        self.configure({"sync_interval": "always"})
        self.start([], False)


System = Insi | Etcd | Nats
Figure = tuple[str, float]  # what was measured, and its rate or seconds


def spent(system: System) -> tuple[float, int]:
    pids = system.pids()
    return sum(map(processes.exact_cpu_seconds, pids)), sum(map(processes.written_bytes, pids))


def report(system: System, what: str, work: Callable[[], int]) -> Figure:
    """work returns how many calls it has made."""
    before, began = spent(system), time.monotonic()
    calls = work()
    seconds = time.monotonic() - began
    cpu, written = (b - a for a, b in zip(before, spent(system), strict=True))
    print(
        f"  {what:<22}{calls / seconds:>9,.0f} a second;"
        f" {cpu / calls * 1e6:6.1f} µs and {written / calls:6,.0f} bytes written for each"
    )
    return what, calls / seconds


def measure_calls(system: System, state: str, keys: int, seconds: float) -> Iterator[Figure]:
    def call(wire: str) -> int:
        arguments = system.port, CONNECTIONS, len(VALUE) + 2, 0, PREFIX, system.token, keys
        with contextlib.closing(Talker("publishers", wire, *arguments)) as clients:
            clients.tell("start")
            time.sleep(seconds)
            seen = clients.ask("stop")
        return int(seen["published"] - seen["busy"])

    def set_batches(insi: Insi) -> int:
        insi.reconnect()
        end, calls = time.monotonic() + seconds, 0
        while time.monotonic() < end:
            insi.set_batch(keys)
            calls += BATCH
        return calls

    yield report(system, f"{state} GETs", lambda: call(system.get_wire))
    yield report(system, f"{state} SETs", lambda: call(system.set_wire))
    if isinstance(system, Insi):
        yield report(system, f"{state} SETs in batches", lambda: set_batches(system))


def restart_cold(system: System, kills: bool, prefix: list[str], note: str = "") -> Figure:
    system.end(kills)
    os.sync()
    drop_page_cache(system.folder)
    began = time.monotonic()
    system.start(prefix, kills)
    seconds = time.monotonic() - began
    what = "start after kill -9" if kills else "start after a stop"
    print(
        f"  {what:<22}{seconds:>9.1f} s, and {spent(system)[0]:.1f} s of processor time"
        + (note and f"; {note}")
    )
    return what, seconds


def measure(
    make: Callable[[contextlib.ExitStack], System], keys: int, options: argparse.Namespace
) -> Iterator[Figure]:
    with contextlib.ExitStack() as stack:
        prefix = []
        if options.memory:
            memory = Memory(f"insi-bench-{os.getpid()}", options.memory)
            prefix = stack.enter_context(contextlib.closing(memory)).enter
        system = make(stack)
        system.load(keys)
        if options.seconds > 0:
            yield from measure_calls(system, "warm", keys, options.seconds)
        yield restart_cold(system, True, [], system.prepare_crash(keys))
        if options.seconds > 0:
            yield restart_cold(system, False, prefix)
            yield from measure_calls(system, "cold", keys, options.seconds)


def main() -> None:
    systems: dict[str, Callable[[contextlib.ExitStack], System]] = {
        "insi": lambda stack: Insi(stack, storage={"maxMemory": "auto"}),
        "insi-disk": lambda stack: Insi(stack, storage=maps.NEVER_IN_MEMORY),
        "etcd": Etcd,
        "nats": Nats,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000_000, 10_000_000])
    parser.add_argument("--systems", nargs="+", choices=systems, default=list(systems))
    parser.add_argument("--seconds", type=float, default=10, help="of each load (10); 0: none")
    parser.add_argument("--memory", type=int, metavar="MIB", help="a limit for the cold calls")
    parser.add_argument("--json", type=Path, help="a file for the figures, for bench-chart")
    add_against(parser)
    options = parser.parse_args()
    if min(options.keys) < LEAST_KEYS:
        parser.error(f"--keys must be at least {LEAST_KEYS}")
    if options.against:
        systems[OTHER_BUILD] = lambda stack: Insi(stack, insid=options.against)
        options.systems.append(OTHER_BUILD)
    if options.json:
        options.json.write_text("{}\n")
    sys.stdout.reconfigure(line_buffering=True)
    for keys in options.keys:
        for name in options.systems:
            program = {"etcd": "etcd", "nats": "nats-server"}.get(name)
            if program and not shutil.which(program, path=servers.PATH):
                print(f"{program} is not installed: left out")
                continue
            titles = {"insi": "INSI", "insi-disk": "INSI, disk", "nats": "NATS"}
            title = titles.get(name, name)
            if program or name == "insi":
                title += f" {servers.version(program or binaries.INSID)}"
            print(f"{title}, {keys:,} keys")
            for what, figure in measure(systems[name], keys, options):
                if options.json:
                    add_row(options.json, f"{keys:,} keys: {what}", {title: [figure]})


if __name__ == "__main__":
    main()

"""What writes cost on an aged node, beside a fresh one that holds the same data (as root).

The two nodes take short turns with the same calls. Each row has two lines: `first` is its warm-up,
which begins with clean pages, and `then` has as many calls again. A line includes all that a node
does in the background until it is at rest, such as a compaction. The log causes no snapshots.

The rows share the nodes, so a row gains from a compaction in an earlier one: use --rows to see it
alone. The bytes of a map on the disk also depend on how often it is written back during a line: use
--rate for a slow writer. INSI_BUILD chooses the build, and INSI_TEST_TMP the disk."""

import argparse
import os
import random
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import astuple, dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "system"))

import ageing

from bench import finish
from harness import maps, processes
from harness.binaries import STATE_WORKERS
from harness.client import Answer, Client, expect
from harness.cluster import Cluster
from harness.disk import small_tmpfs
from harness.wait import until

PLACES = "memory", "disk"
TURN = 20  # calls
MOST_RATIO = 1.25  # of the nodes' processor time, after the warm-up
REST_SECONDS = 0.3
PATIENCE_SECONDS = 300
SMALL, LARGE, BLOB = "x" * 100, "x" * 100_000, b"x" * 200_000


@dataclass
class Row:
    worker: str
    calls: int  # in each line
    call: Callable[[Client, int], Answer]  # gets a random number


def rows_of(values: dict[str, str]) -> dict[str, Row]:
    keys = list(values)

    def update(client: Client, number: int) -> Answer:
        key = keys[number % len(keys)]
        return client.set(key, str(number).ljust(len(values[key])))

    def job(client: Client, _number: int) -> Answer:
        expect(client.push(ageing.QUEUE, SMALL * 10), 200)
        leased = expect(client.pop(ageing.QUEUE, lease=60), 200)
        return client.ack(ageing.QUEUE, leased.json["id"])

    ttl = ageing.TTL_SECONDS
    return {
        "hot-set": Row("storage", 9000, lambda db, n: db.set("hot", f"{n:100}")),
        "random-set": Row("storage", 1500, update),
        "large-set": Row("storage", 400, lambda db, n: db.set(f"new/{n}", LARGE)),
        "blob": Row("storage", 200, lambda db, n: db.blob("PUT", f"new/{n}", BLOB)),
        "cache": Row("cacheq", 3000, lambda db, n: db.cache_set(f"new/{n}", SMALL, ttl)),
        "job": Row("cacheq", 400, job),
        "large-cache": Row("cacheq", 400, lambda db, n: db.cache_set(f"new/{n}", LARGE, ttl)),
        "event": Row("events", 1000, lambda db, _: db.publish("news", SMALL)),
        "large-event": Row("events", 300, lambda db, _: db.publish("news", LARGE)),
    }


@dataclass
class Spent:
    node_seconds: float
    worker_seconds: float
    written_bytes: float  # by the worker; the log is the same on both nodes
    compactions: float

    def since(self, earlier: Spent) -> Spent:
        return Spent(*(a - b for a, b in zip(astuple(self), astuple(earlier), strict=True)))


class Side:
    """One of the two nodes. A full tmpfs keeps all three of its maps on the disk."""

    def __init__(self, stack: ExitStack, name: str, place: str, mib: int) -> None:
        self.name, self.place = name, place
        self.cluster = Cluster(
            storage=maps.NEVER_IN_MEMORY if place == "disk" else {"maxMemory": "64GiB"},
            cache={"maxBytes": f"{1024 + mib}MiB"},
            raft={"snapshotLogSize": "512GiB"},
            limits={"requestTimeout": "30s"},
        )
        self.node = self.cluster.nodes[0]
        disks = small_tmpfs(self.cluster, [1024 + mib // 2]) if place == "disk" else []
        for disk in disks:
            stack.callback(disk.close)
        stack.callback(finish, self.cluster)
        self.client = stack.enter_context(closing(self.cluster.start().tenant("bench")))
        for disk in disks:
            disk.fill()

    def map_file(self, worker: str) -> Path:
        return Path(maps.folder(self.node, worker), f"{maps.FOLDERS[worker]}.mdb")

    def compactions(self, worker: str) -> int:
        """A move to the disk is logged as one too."""
        compacted, moved = (
            len(self.node.log.so_far(event, process=worker))
            for event in ("map_compacted", "map_moved_to_disk")
        )
        return compacted - moved

    def spent(self, worker: str) -> Spent:
        pids, pid = processes.tree(self.node.process.pid), self.node.worker(worker).pid
        return Spent(
            sum(map(processes.exact_cpu_seconds, pids)),
            processes.exact_cpu_seconds(pid),
            processes.written_bytes(pid),
            sum(map(self.compactions, STATE_WORKERS)),
        )

    def work_folders(self) -> list[Path]:
        """They exist during a compaction or a snapshot."""
        staged = [self.map_file(worker).parent / "staged/compact" for worker in STATE_WORKERS]
        return [*staged, Path(self.node.data, "snapshots/making")]

    def print_maps(self) -> None:
        for worker in STATE_WORKERS:
            path = self.map_file(worker)
            place = "disk" if path.is_relative_to(self.node.data) else "memory"
            assert place == self.place, f"the map of {worker} is in the wrong place: {path}"
            print(
                f"  {self.name:6}{worker:8}{path.stat().st_blocks * 512 >> 20:5} MiB,"
                f" {maps.free_bytes_at(path) / 2**20:5.1f} free;"
                f" compactions so far: {self.compactions(worker)}"
            )


def wait_for_rest(sides: list[Side]) -> None:
    folders = [folder for side in sides for folder in side.work_folders()]
    busy_at = time.monotonic()

    def has_rested() -> bool:
        nonlocal busy_at
        if any(map(Path.exists, folders)):
            busy_at = time.monotonic()
        return time.monotonic() - busy_at >= REST_SECONDS

    until(has_rested, "the nodes are at rest", PATIENCE_SECONDS, 0.05)


def prepare(aged: Side, fresh: Side, options: argparse.Namespace) -> ageing.Data:
    past = ageing.Past(aged.cluster, aged.client, options.seed, options.mib)
    past.live()
    fresh.client.close()  # the node may have closed an idle connection
    ageing.load(fresh.client, past.data)
    until(
        lambda: ageing.stored_counts(aged.node).items() >= past.data.counts().items(),
        "all that has expired or was purged is gone",
        PATIENCE_SECONDS,
        0.2,
    )
    counts = ageing.stored_counts(aged.node)
    ageing.publish(fresh.client, past.events[-counts["events"] :])
    for side in fresh, aged:
        side.client.close()
        ageing.verify(side.client, past.data)
    until(
        lambda: ageing.stored_counts(fresh.node) == ageing.stored_counts(aged.node),
        "both nodes store as many items",
        pause=0.2,
    )
    print("  both hold", ", ".join(f"{count:,} {kind}" for kind, count in counts.items() if count))
    return past.data


def take_turns(sides: list[Side], row: Row, numbers: list[int], rate: float) -> list[list[float]]:
    """Returns each side's latencies in ms."""
    latencies: dict[Side, list[float]] = {side: [] for side in sides}
    began = time.monotonic()
    for first in range(0, len(numbers), TURN):
        time.sleep(max(0, began + first / rate - time.monotonic()))
        for side in random.sample(sides, len(sides)):
            for number in numbers[first : first + TURN]:
                sent = time.monotonic()
                expect(row.call(side.client, number), 200)
                latencies[side].append(1e3 * (time.monotonic() - sent))
    return list(latencies.values())


def print_header() -> None:
    titles = "node, µs a call", "its worker, µs", "map, KB written", "p99, ms"
    print(" " * 18 + "".join(f"{title:>22}" for title in titles) + "  longest, ms  compactions")
    print(" " * 18 + "    aged  fresh  ratio" * len(titles) + "   aged fresh" * 2)


def measure_line(label: str, sides: list[Side], row: Row, numbers: list[int], rate: float) -> float:
    """Prints it, and returns the ratio of the nodes' processor time."""

    def cell(ours: float, theirs: float, unit: float, digits: int) -> str:
        ratio = f"{ours / theirs:.2f}" if theirs else "-"
        return f"{ours * unit:8.{digits}f}{theirs * unit:7.{digits}f}{ratio:>7}"

    before = {side: side.spent(row.worker) for side in sides}
    latencies = take_turns(sides, row, numbers, rate)
    wait_for_rest(sides)
    aged, fresh = (side.spent(row.worker).since(before[side]) for side in sides)
    p99 = [statistics.quantiles(times, n=100, method="inclusive")[-1] for times in latencies]
    print(
        f"{label:18}"
        + cell(aged.node_seconds, fresh.node_seconds, 1e6 / len(numbers), 0)
        + cell(aged.worker_seconds, fresh.worker_seconds, 1e6 / len(numbers), 0)
        + cell(aged.written_bytes, fresh.written_bytes, 1e-3 / len(numbers), 1)
        + cell(p99[0], p99[1], 1, 1)
        + f"{max(latencies[0]):7.0f}{max(latencies[1]):6.0f}"
        + f"{aged.compactions:7}{fresh.compactions:6}"
    )
    return aged.node_seconds / fresh.node_seconds


def measure_row(name: str, sides: list[Side], row: Row, options: argparse.Namespace) -> float:
    for side in sides:
        side.client.close()
        with side.map_file(row.worker).open("rb") as file:
            os.fdatasync(file)
    draw = random.Random(f"{options.seed} {name}")
    for label in f"{name:13}first", f"{'':13}then":
        numbers = [draw.getrandbits(60) for _ in range(max(TURN, int(row.calls * options.length)))]
        ratio = measure_line(label, sides, row, numbers, options.rate)
    return ratio


def measure_place(place: str, options: argparse.Namespace) -> None:
    print(f"{place}, {options.mib} MiB imported, seed {options.seed}")
    with ExitStack() as stack:
        sides = aged, fresh = [Side(stack, name, place, options.mib) for name in ("aged", "fresh")]
        rows = rows_of(prepare(aged, fresh, options).values)
        wait_for_rest(sides)
        for side in sides:
            side.print_maps()
        print_header()
        ratios = {name: measure_row(name, sides, rows[name], options) for name in options.rows}
        for side in sides:
            side.print_maps()
    costly = ", ".join(name for name, ratio in ratios.items() if ratio > MOST_RATIO)
    print(f"  above {MOST_RATIO} times the processor time after the warm-up: {costly or 'none'}\n")


def main() -> None:
    names = list(rows_of({}))
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--mib", type=int, default=200, help="of values that are imported (200)")
    parser.add_argument("--place", choices=PLACES, help="of all three maps (both in turn)")
    parser.add_argument(
        "--rows", nargs="+", choices=names, default=names, metavar="ROW", help=" ".join(names)
    )
    parser.add_argument("--length", type=float, default=1, help="multiplies the calls of a line")
    parser.add_argument("--rate", type=float, default="inf", help="most calls a second on a node")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("only root can read what the workers write, and mount a tmpfs")
    sys.stdout.reconfigure(line_buffering=True)
    for place in [options.place] if options.place else PLACES:
        measure_place(place, options)


if __name__ == "__main__":
    main()

"""What each feature costs through each interface, beside plain HTTP with a parse of its JSON.

The interfaces take turns on one node, in a drawn order, and the best turn counts. A cell has the
processor time of program and node together, as a multiple of plain HTTP's, and then the program's
share of it. The times of insic leave out the start of its process, and the commands that it runs.
The end lists the worst gaps. The aim is 3 or less for each large input."""

import argparse
import contextlib
import itertools
import json
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).parent.parent / "system"))

from sweep_http import Http, Task
from sweep_insic import insic

from bench import finish
from harness import binaries, processes
from harness.cluster import Cluster

K, M = 1 << 10, 1 << 20
HERE = Path(__file__).resolve().parent
CLIENTS = Path(binaries.BUILD, "clients")
WORST = 12


class Feature(NamedTuple):
    action: str  # a case in each interface's program
    inputs: list[tuple[int, int]]  # items, and bytes of each; all but the first are large
    needs: str = ""  # what Http.prepare stores first
    content: str = "text"  # a key of CONTENTS
    writes: bool = True  # each turn needs new data


VALUES = [(20, 64), (3, 2 * M)]
LISTS = [(100, 64), (20_000, 64), (200, 64 * K)]
BATCHES = [(10, 64), (1000, 64), (50, 64 * K)]
BLOBS = [(20, K), (1, 32 * M)]
STEPS = [(10, 2 * K), (300, 2 * K)]
FEATURES = {
    "set": Feature("set", VALUES),
    "set-json": Feature("set", VALUES, content="json"),
    "set-bytes": Feature("set", VALUES, content="bytes"),
    "get": Feature("get", VALUES, "value", writes=False),
    "get-json": Feature("get", VALUES, "value", "json", writes=False),
    "get-bytes": Feature("get", VALUES, "value", "bytes", writes=False),
    "get-stale": Feature("get-stale", VALUES, "value", writes=False),
    "get-many": Feature("get-many", BATCHES, "keys", writes=False),
    "set-many": Feature("set-many", BATCHES),
    "range": Feature("range", LISTS, "keys", writes=False),
    "cache-set": Feature("cache-set", VALUES),
    "cache-get": Feature("cache-get", VALUES, "entry", writes=False),
    "counter": Feature("counter", [(20, 8)]),
    "lock": Feature("lock", [(20, 8)]),
    "transaction": Feature("transaction", BATCHES),
    "watch": Feature("watch", LISTS, "keys", writes=False),
    "publish": Feature("publish", VALUES),
    "subscribe": Feature("subscribe", [*VALUES, (5000, 64)], "events", writes=False),
    "blob-put": Feature("blob-put", BLOBS, content="bytes"),
    "blob-get": Feature("blob-get", BLOBS, "blob", "bytes", writes=False),
    "push": Feature("push", VALUES),
    "push-fair": Feature("push-fair", VALUES[:1]),
    "push-many": Feature("push-many", [(100, 64), (5000, 64)]),
    "pop": Feature("pop", VALUES, "jobs"),
    "work": Feature("work", VALUES, "jobs"),
    "work-16": Feature("work-16", [(40, 64), (1000, 64)], "jobs"),
    "work-fair": Feature("work-16", [(40, 64), (1000, 64)], "fair jobs"),
    "json-jobs": Feature("json-jobs", [(20, 64), (3, M)], content="json"),
    "steps": Feature("steps", STEPS, "job"),
    "replay": Feature("steps", [STEPS[0], (2000, 2 * K)], "journal"),
    "sleeps": Feature("sleeps", [STEPS[0], (100, 2 * K)], "job"),
    "children": Feature("children", [(10, 64), (500, 64)], "job"),
    "signal": Feature("signal", [(20, 64), (3, M)], "job"),
    "waits": Feature("waits", [(10, 64), (300, 64)], "signals"),
    "items": Feature("items", LISTS, "jobs", writes=False),
    "item": Feature("item", VALUES, "jobs", writes=False),
    "find": Feature("find", LISTS, "jobs", writes=False),
    "export": Feature("export", LISTS, "keys", writes=False),
    "export-json": Feature("export", LISTS[::2], "keys", "json", writes=False),
    "import": Feature("import", LISTS),
    "import-json": Feature("import", LISTS[::2], content="json"),
    "backup": Feature("backup", LISTS[::2], "keys", writes=False),
}


def json_of(size: int) -> bytes:
    rows = [{"id": number, "name": "Zoë Miller"} for number in range(size // 32)]
    return json.dumps(rows, separators=(",", ":"), ensure_ascii=False).encode()


CONTENTS = {"text": lambda size: b"x" * size, "json": json_of, "bytes": random.randbytes}

# Returns the processor seconds that its program took, or None if it lacks the feature.
Interface = Callable[[Task], float | None]


@contextlib.contextmanager
def library(*command: str | Path) -> Iterator[Interface]:
    """The program stays, so its start does not count. It answers each task with a line of JSON."""
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as program:

        def run(task: Task) -> float | None:
            print(json.dumps(task._asdict()), file=program.stdin, flush=True)
            return json.loads(program.stdout.readline() or sys.exit(f"{command} failed at {task}"))

        try:
            yield run
        finally:
            program.kill()


def typescript() -> contextlib.AbstractContextManager[Interface]:
    """Node.js looks for the library beside the script."""
    return library("node", shutil.copy(HERE / "sweep.mjs", CLIENTS / "js"))


def go() -> contextlib.AbstractContextManager[Interface]:
    program = CLIENTS / "bin/bench-sweep"
    build = ["go", "build", "-C", HERE / "clients/go/sweep", "-buildvcs=false", "-o", program]
    subprocess.run(build, check=True)
    return library(program)


INTERFACES = {
    "insic": lambda: contextlib.nullcontext(insic),
    "python": lambda: library(sys.executable, HERE / "sweep_python.py", "threads"),
    "asyncio": lambda: library(sys.executable, HERE / "sweep_python.py", "asyncio"),
    "typescript": typescript,
    "go": go,
}


class Cost(NamedTuple):
    """Processor seconds for a whole input."""

    total: float
    program: float


class Sweep:
    def __init__(self, cluster: Cluster, interfaces: dict[str, Interface], turns: int) -> None:
        self.http = Http(cluster.nodes[0])
        self.interfaces = {"http": self.http} | interfaces
        self.turns = turns
        self.pids = processes.tree(cluster.nodes[0].process.pid)
        self.file = cluster.scratch.file("content")
        self.keys = (f"k{number}." for number in itertools.count())

    def node_seconds(self) -> float:
        return sum(map(processes.exact_cpu_seconds, self.pids))

    def measure(self, feature: Feature, count: int, size: int) -> dict[str, Cost]:
        Path(self.file).write_bytes(CONTENTS[feature.content](size))
        names, costs, task = list(self.interfaces), {}, None
        for _ in range(self.turns):
            for name in random.sample(names, len(names)):
                if task is None:
                    task = Task(feature.action, count, next(self.keys), self.file, feature.content)
                    task = self.http.prepare(feature.needs, task)
                before = self.node_seconds()
                program = self.interfaces[name](task)
                if program is None:
                    names.remove(name)
                    continue
                cost = Cost(program + self.node_seconds() - before, program)
                costs[name] = min(cost, costs.get(name, cost))
                if feature.writes:
                    self.http.remove(task)
                    task = None
        if task:
            self.http.remove(task)
        return costs


def cell(cost: Cost | None, plain: Cost) -> str:
    return f"{cost.total / plain.total:.1f} {cost.program / cost.total:4.0%}" if cost else "-"


def report(sweep: Sweep, features: list[str]) -> None:
    _, *names = sweep.interfaces
    gaps: dict[str, list[tuple[float, str]]] = {"small": [], "large": []}
    print(f"{'':28}{'µs for an item by HTTP':>22}")
    print(f"{'feature':12}{'items x bytes':>16}{'program':>11}{'node':>11}", end="")
    print("".join(f"{name:>12}" for name in names))
    for title in features:
        for number, (count, size) in enumerate(FEATURES[title].inputs):
            costs = sweep.measure(FEATURES[title], count, size)
            plain, shape = costs.pop("http"), f"{count} x {size}"
            times = plain.program, plain.total - plain.program
            print(f"{title:12}{shape:>16}", *(f"{1e6 * t / count:10.1f}" for t in times), end="")
            print("".join(f"{cell(costs.get(name), plain):>12}" for name in names), flush=True)
            gaps["large" if number else "small"] += [
                (cost.total / plain.total, f"{title}, {shape}, {name}")
                for name, cost in costs.items()
            ]
    for kind, found in gaps.items():
        print(f"\nThe worst gaps on {kind} inputs:")
        for ratio, place in sorted(found, reverse=True)[:WORST]:
            print(f"{ratio:6.1f}  {place}")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--only",
        nargs="+",
        choices=FEATURES,
        default=FEATURES,
        metavar="FEATURE",
        help="%(choices)s",
    )
    parser.add_argument("--through", nargs="+", choices=INTERFACES, default=INTERFACES)
    parser.add_argument("--turns", type=int, default=3, help="for each interface and input (3)")
    options = parser.parse_args()
    if options.turns < 1:
        parser.error("--turns must be at least 1")
    with contextlib.ExitStack() as stack:
        cluster = Cluster()
        stack.callback(finish, cluster)
        node = cluster.start().nodes[0]
        os.environ["INSI_ENDPOINT"] = f"http://{node.http_host}:{node.http_port}"
        os.environ["INSI_API_KEY"] = node.root().token
        interfaces = {name: stack.enter_context(INTERFACES[name]()) for name in options.through}
        report(Sweep(cluster, interfaces, options.turns), list(options.only))


if __name__ == "__main__":
    main()

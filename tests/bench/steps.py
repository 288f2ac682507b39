"""What steps and signals cost.

    speed    push, pop and ack of jobs without steps; with --against, in turn with another build
    steps    log entries and a node's processor time for a step of 2 KB, beside a journal that
             is empty, and one of 4 MB
    waiting  the memory of a job that waits for a signal, among many
    pages    a page of /queue/items, with long journals and with none

Each part has one node, which makes no snapshots meanwhile."""

import argparse
import contextlib
import itertools
import json
import statistics
import sys
import time
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent / "system"))

from jobs import BATCH, DAY, FEW, PAGE, QUEUE, SAMPLES, Queue, cpu_us, serving, timed_ms
from transactions import CONNECTIONS, add_comparison, take_turns

from bench import TURNS, Table, add_against, builds, load
from harness import journals, metrics
from harness.client import expect

STEPS = 200
SLOT = "benchmarkofsteps"
RESULT = json.dumps("x" * 1998)


def measure_speed(table: Table, options: argparse.Namespace) -> None:
    """A delayed job makes each pop check whether it is crowded."""
    for what, delayed in ("push, pop and ack in turn", 0), ("the same beside delayed jobs", FEW):
        with contextlib.ExitStack() as stack:
            loads = []
            for insid in builds(options):
                queue = Queue(stack.enter_context(serving(insid)), lease=DAY)
                queue.fill(10 * FEW)
                if delayed:
                    queue.fill(delayed, "delayed")
                arguments = ["insi", "job", queue.token]
                loads.append(partial(load, queue.node.http_port, arguments, CONNECTIONS, 1))
            rates, *others = take_turns(options, "rate", *loads)
        for base in others:
            table.add(f"{what}, the other build", statistics.median(base), "/s")
            add_comparison(table, "this build", rates, base, "/s", target_ratio=">= 0.98")
        if not others:
            table.add(what, statistics.median(rates), "/s")


def measure_steps(table: Table, options: argparse.Namespace) -> None:
    """Each step is a transaction with an idempotency key and a slot, as the libraries send it."""

    def run(leases: list[dict[str, str]], indexes: list[int]) -> None:
        for lease in leases:
            write = next(writes)
            call = {"call": "/queue/step", "key": QUEUE, "id": lease["id"], "lease": DAY}
            body = {"do": [call | {"step": f"step {write}", "value": RESULT, "renew": True}]}
            answer = queue.client.post("/transaction", body, f"write-{write}", f"{SLOT}:{write}")
            indexes.append(expect(answer, 200).index)

    empty, long, entries, writes = [], [], [], itertools.count(1)
    with serving() as cluster:
        queue = Queue(cluster, lease=DAY)
        for _ in range(options.turns):
            queue.fill(STEPS + 1)
            old, *fresh = expect(queue.client.pop(QUEUE, count=STEPS + 1), 200).json["items"]
            run([old] * (4_000_000 // len(RESULT)), [])
            for leases, times in (fresh, empty), ([old] * STEPS, long):
                indexes: list[int] = []
                times.append(cpu_us(queue, partial(run, leases, indexes)) / STEPS / 1000)
                entries.append((indexes[-1] - indexes[0]) / (STEPS - 1))
            queue.purge()
    table.add("log entries for a step", statistics.median(entries), "", target="1")
    what = "processor time of a step of 2 KB, beside an empty journal"
    table.add(what, statistics.median(empty), "ms", target="<= 0.8 ms")
    ratios = [one / other for one, other in zip(long, empty, strict=True)]
    table.add("beside 4 MB, relative to that", statistics.median(ratios), "", target="<= 2")


def measure_waiting(table: Table, options: argparse.Namespace) -> None:
    journal = [
        {"step": "charge", "value": '{"receipt":"0123456789abcdef"}'},
        {"step": "#wait 1 packed", "value": str(int(time.time() + DAY) * 1000)},
    ]
    with serving() as cluster, contextlib.closing(cluster.nodes[0].root()) as root:
        queue, jobs = Queue(cluster, lease=DAY), []
        before = metrics.read(root).get("cache_used_bytes")
        queue.fill(options.size, value="order 1234567", journal=journal)
        while len(jobs) < options.size:
            leases = expect(queue.client.pop(QUEUE, count=BATCH), 200).json["items"]
            body = {"key": QUEUE, "ids": [one["id"] for one in leases], "counts": False}
            expect(queue.client.post("/queue/nack", body | {"delay": DAY}), 200)
            jobs += [one["job"] for one in leases]
        used = metrics.read(root).get("cache_used_bytes") - before
        what = f"memory of a waiting job, among {options.size:,}"
        table.add(what, used / options.size, "bytes", target="<= 254 bytes")
        signals = [partial(journals.signal, queue.client, job, key=QUEUE) for job in jobs[:SAMPLES]]
        table.add("a signal that wakes one", statistics.median(map(timed_ms, signals)), "ms")


def measure_pages(table: Table, options: argparse.Namespace) -> None:
    journal = [{"step": f"step {number}", "value": RESULT} for number in range(STEPS)]
    with serving() as cluster:
        plain, long = Queue(cluster), Queue(cluster)
        plain.fill(PAGE)
        for _ in range(PAGE):
            long.fill(1, journal=journal)
        pages = [partial(queue.page, "ready") for queue in (plain, long)]
        turns = [[timed_ms(page) for page in pages] for _ in range(options.turns * SAMPLES)]
        base, taken = zip(*turns, strict=True)
        table.add(f"a page of {PAGE} jobs without journals", statistics.median(base), "ms")
        add_comparison(table, f"with {STEPS} steps of 2 KB each", taken, base, "ms")
        table.add("its size without journals", len(pages[0]().body), "bytes")
        table.add("  with them, which adds journal_bytes", len(pages[1]().body), "bytes")


PARTS = {
    "speed": measure_speed,
    "steps": measure_steps,
    "waiting": measure_waiting,
    "pages": measure_pages,
}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="these parts")
    parser.add_argument("--size", type=int, default=100_000, help="waiting jobs (100,000)")
    parser.add_argument("--turns", type=int, default=TURNS, help=f"of each comparison ({TURNS})")
    add_against(parser)
    options = parser.parse_args()
    if options.size < FEW or options.turns < 1:
        parser.error(f"--size must be at least {FEW}, and --turns at least 1")
    for name in options.only:
        table = Table()
        PARTS[name](table, options)
        table.print()
        print(flush=True)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Programs write through the libraries at full rate, for more than twice the time for which the
cluster remembers anything. Three nodes have default settings and 64 MiB of tmpfs each (as root).

    make soak-programs MINUTES=25 DRIVERS='python js go'

Each library is a tenant that runs the mode `soak` of its bench program (tests/clients/README.md),
and quiet.py is one more. The run fails if a program sees an error, if a write is lost or applied
twice, if the rate falls, if a write becomes costlier, or if memory grows.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).parents[1] / folder) for folder in ("system", "clients")]

from conformance.driver import NAMES, command, environment

from harness import metrics, processes
from harness.binaries import WORKERS
from harness.client import expect
from harness.cluster import Cluster
from harness.disk import small_tmpfs

MIB = 1 << 20
TMPFS_MIB = 64
STEPS = 25  # lines of the report
WRITES_PER_ROUND = 6
CALLERS = {"go": 64}  # the others have 8, because one core bounds them
LEAST_RATE = 0.8  # of the first fifth of the run; shared machines vary that much
MOST_MEMORY = 1.15  # of the middle fifth, by when all tables have their full size
SLACK_MIB = 16
MOST_COST = 1.05  # of the middle fifth
YARDSTICKS = "gateway", "programs", "probe"


@dataclass
class Step:
    writes: float  # a second
    costs: dict[str, float]  # µs of processor time for a write: nodes, each worker, programs
    probe_us: float  # processor time of a fixed task, which shows the speed of the machine
    memory: dict[str, float]  # MiB


class Program:
    """A tenant with its program. `rounds` and `jobs` are the counters that the program raises."""

    def __init__(self, cluster, name, arguments):
        self.name, self.client = name, cluster.tenant(name)
        urls = [f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes]
        variables = environment(INSI_ENDPOINT=",".join(urls), INSI_API_KEY=self.client.token)
        self.process = subprocess.Popen(arguments, env=variables, stdout=subprocess.PIPE)

    def count(self, name):
        self.client.close()  # the node may have closed an idle connection
        return int(expect(self.client.atomic_get(name), 200).json["value"])

    def problems(self):
        output, _ = self.process.communicate(timeout=120)
        if self.process.returncode != 0:
            return [f"{self.name} has ended with status {self.process.returncode}"]
        report = json.loads(output)
        print(f"{self.name}: {report}")
        counts = {name: self.count(name) for name in ("rounds", "jobs")}
        if set(counts.values()) != {report["rounds"]}:
            return [f"{self.name} has made {report['rounds']} rounds, but the cluster has {counts}"]
        return []

    def close(self):
        self.process.kill()
        self.process.wait()
        self.client.close()


def memory_of(cluster, disks, programs):
    memory = {program.name: processes.anonymous_mib(program.process.pid) for program in programs}
    for node, disk in zip(cluster.nodes, disks, strict=True):
        memory[node.id] = sum(processes.anonymous_mib(one.pid) for one in node.all_processes())
        memory[f"{node.id} tmpfs"] = (disk.size() - disk.free()) / MIB
    return memory


def probe_until(end):
    """Times a fixed mix of system calls and computing now and then. Returns the median in µs."""
    times = []
    while not times or time.monotonic() < end:
        time.sleep(0.25)
        began = time.thread_time()
        for _ in range(100):
            json.dumps(os.stat("/"))
        times.append(time.thread_time() - began)
    return 1e6 * statistics.median(times)


def totals_of(cluster, programs):
    """The time, the writes so far, and the processor seconds for Step.costs."""
    groups = {"nodes": [process for node in cluster.nodes for process in node.all_processes()]}
    for name in WORKERS:
        groups[name] = [one for one in groups["nodes"] if processes.name(one.pid) == f"insi-{name}"]
    groups["programs"] = [program.process for program in programs]
    return (
        time.monotonic(),
        WRITES_PER_ROUND * sum(program.count("rounds") for program in programs),
        {name: sum(processes.cpu_seconds(one.pid) for one in groups[name]) for name in groups},
    )


def measure(cluster, disks, programs, seconds):
    """Prints and returns the steps. It ends early if a program does."""
    began = time.monotonic()
    steps, before = [], (began, 0, {})
    for number in range(1, STEPS + 1):
        probe_us = probe_until(began + seconds * number / STEPS)
        if any(program.process.poll() is not None for program in programs):
            break
        now = totals_of(cluster, programs)
        took, writes = now[0] - before[0], max(now[1] - before[1], 1)
        costs = {name: 1e6 * (now[2][name] - before[2].get(name, 0)) / writes for name in now[2]}
        step = Step(writes / took, costs, probe_us, memory_of(cluster, disks, programs))
        sizes = ", ".join(f"{name} {mib:.0f}" for name, mib in step.memory.items())
        print(
            f"{now[0] - began:5.0f} s: {step.writes:6.0f} writes/s; "
            f"µs: nodes {costs['nodes']:.0f}, programs {costs['programs']:.0f}, "
            f"probe {probe_us:.0f}; MiB: {sizes}"
        )
        steps.append(step)
        before = now
    return steps


def mean_costs(steps: list[Step]) -> dict[str, float]:
    writes = [step.writes for step in steps]
    return {
        name: statistics.fmean([step.costs[name] for step in steps], writes)
        for name in steps[0].costs
    } | {"probe": statistics.mean(step.probe_us for step in steps)}


def print_costs(fifths: list[dict[str, float]]) -> None:
    print("µs for a write in each fifth (and relative to the gateway):")
    for name in fifths[0]:
        cells = (f"{one[name]:8.1f} ({one[name] / one['gateway']:.3f})" for one in fifths)
        print(f"  {name:9}{''.join(cells)}")


def judge_costs(middle: dict[str, float], last: dict[str, float]) -> list[str]:
    """A machine's speed drifts by more than MOST_COST allows, so the nodes are compared with other
    work at the same time. The median decides, because any one yardstick may change by itself: a
    gateway that grows costlier must not hide that."""
    growth = {name: last[name] / middle[name] for name in ("nodes", *YARDSTICKS)}
    relative = {name: growth["nodes"] / growth[name] for name in YARDSTICKS}
    judged = statistics.median(relative.values())
    parts = ", ".join(f"the {name} {ratio - 1:+.1%}" for name, ratio in relative.items())
    print(
        f"the nodes' time for a write, from the middle fifth on: {growth['nodes'] - 1:+.1%}"
        f"\n  relative to {parts}; their median {judged - 1:+.1%}"
    )
    return [f"a write costs the nodes {judged - 1:.1%} more"] if judged > MOST_COST else []


def judge(steps):
    if len(steps) < STEPS:
        return ["a program has ended early"]
    fifth = STEPS // 5
    first, middle, last = steps[:fifth], steps[2 * fifth : 3 * fifth], steps[-fifth:]
    early, late = (statistics.mean(step.writes for step in part) for part in (first, last))
    print(f"writes a second: {early:.0f} in the first fifth, {late:.0f} in the last")
    problems = [] if late >= LEAST_RATE * early else ["the rate has fallen"]
    print_costs([mean_costs(steps[at : at + fifth]) for at in range(0, STEPS, fifth)])
    problems += judge_costs(mean_costs(middle), mean_costs(last))
    for name in steps[0].memory:
        before, after = (max(step.memory[name] for step in part) for part in (middle, last))
        if after > MOST_MEMORY * before + SLACK_MIB:
            problems.append(f"{name} has grown from {before:.0f} to {after:.0f} MiB")
    return problems


def judge_node(node, counted):
    """The libraries retry a refusal, so only the node knows that there was one."""
    refused = sum(counted.get("http_requests_total", status=status) for status in ("429", "507"))
    evicted = counted.get("cache_evictions_total")
    moves = len(node.log.so_far("map_moved_to_disk"))
    print(f"{node.id}: {refused:.0f} refusals, {evicted:.0f} evictions, {moves} moves of maps")
    keys, slots = counted.get("idempotency_keys"), counted.get("idempotency_slots")
    print(f"{node.id}: remembers {keys:.0f} keys and {slots:.0f} slots")
    problems = [f"{node.id} has refused requests"] if refused else []
    return problems + ([] if evicted else [f"the cache of {node.id} was never full"])


def soak(cluster, disks, seconds):
    cluster.start().wait_voters()
    lifetime = int(seconds) + 5  # programs outlive the last step
    python = Path(os.environ["INSI_TEST_VENV"], "bin", "python")
    commands = {
        name: command("bench", name, "soak", lifetime, CALLERS.get(name, 8)) for name in NAMES
    }
    commands["quiet"] = [python, Path(__file__).with_name("quiet.py"), str(lifetime)]
    with contextlib.ExitStack() as stack:
        programs = [
            stack.enter_context(contextlib.closing(Program(cluster, name, arguments)))
            for name, arguments in commands.items()
        ]
        steps = measure(cluster, disks, programs, seconds)
        problems = judge(steps)
        for program in programs:
            if len(steps) == STEPS or program.process.poll() is not None:
                problems += program.problems()
    for node in cluster.nodes:
        with contextlib.closing(node.root()) as root:
            problems += judge_node(node, metrics.read(root))
    return problems


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--minutes", type=float, default=25)
    seconds = parser.parse_args().minutes * 60
    sys.stdout.reconfigure(line_buffering=True)
    cluster, disks, problems = Cluster(3), [], ["the run was interrupted"]
    try:
        disks = small_tmpfs(cluster, [TMPFS_MIB] * 3)
        problems = soak(cluster, disks, seconds)
    finally:
        problems += cluster.finish(bool(problems), "soak-programs")
        for disk in disks:
            disk.close()
    return "\n".join(problems) or 0


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""What an application's tests wait for: prints a table.

    make bench-test
    python3 tests/bench/node_for_tests.py [--turns N]

A turn runs `insic test -- true`. Then it fills a tenant ten times, and empties it as the setups of
docs/guide/testing.md do."""

import argparse
import hashlib
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "system"))

from harness.binaries import INSIC
from harness.client import Client, expect
from harness.wait import until


def time_runs(count: int) -> Iterator[float]:
    for _ in range(count):
        began = time.monotonic()
        subprocess.run([INSIC, "test", "--", "true"], check=True)
        yield time.monotonic() - began


def time_resets(count: int) -> Iterator[float]:
    with subprocess.Popen([INSIC, "test"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        assert node.stdout
        variables = json.loads(node.stdout.readline())
        port, key = int(variables["INSI_ENDPOINT"].rpartition(":")[2]), variables["INSI_API_KEY"]
        again = {"key_name": "test", "hash": hashlib.sha256(key.encode()).hexdigest()}
        root, tenant = Client(port, variables["INSI_TEST_ROOT"]), Client(port, key)
        with closing(root), closing(tenant):
            for _ in range(count):
                expect(tenant.post("/setnx", {"key": "k", "value": "v"}), 200)
                expect(tenant.cache_set("k", "v"), 200)
                expect(tenant.queue_new("jobs"), 200)
                expect(tenant.push("jobs", "v"), 200)
                began = time.monotonic()
                expect(root.post("/admin/api/delete", {"key": key, "data": True}), 200)
                until(
                    lambda: root.post("/admin/api/create", again).status == 200, "a key", 30, 0.002
                )
                yield time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--turns", type=int, default=20)
    turns = parser.parse_args().turns
    rows = {
        "`insic test -- true`": list(time_runs(turns)),
        "empty data for the next test": list(time_resets(10 * turns)),
    }
    print("| | median | slowest |\n|---|---|---|")
    for name, times in rows.items():
        print(f"| {name} | {statistics.median(times) * 1000:.0f} ms | {max(times) * 1000:.0f} ms |")


if __name__ == "__main__":
    main()

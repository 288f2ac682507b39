"""The bytes that the log and the snapshots write to the disk, and free on it."""

import re
import resource
import statistics
from contextlib import closing
from pathlib import Path

from harness.client import expect
from harness.wait import until


def test_a_small_write_counts_as_a_page_or_two(make_cluster) -> None:
    node = make_cluster().start().nodes[0]
    (raft,) = node.workers("raft")
    prepared = Path(node.data, "log/prepared")

    def written() -> int:
        return int(re.findall(r"\nwrite_bytes: (\d+)", Path(f"/proc/{raft.pid}/io").read_text())[0])

    def cost(value: str) -> int:
        before = written()
        expect(client.set("k", value), 200)
        return written() - before

    with closing(node.root()) as client:
        until(prepared.exists, "the next segment has its zeros")
        for _ in range(150):  # the log reaches that segment
            cost("v" * 60_000)
        until(prepared.exists, "no more zeros are written")
        assert statistics.median(cost("v") for _ in range(21)) <= 2 * resource.getpagesize()

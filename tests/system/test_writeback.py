"""Storage writes its map to the disk a little at a time, long before the kernel would."""

import re
import subprocess
from pathlib import Path

import pytest

from harness import processes
from harness.client import expect
from harness.wait import until

SECONDS = 20  # the kernel waits 30


def dirty_kib(pid):
    """The changed pages of the process's values.mdb that are not on the disk yet."""
    mappings = re.split(r"\n(?=[0-9a-f]+-)", Path(f"/proc/{pid}/smaps").read_text())
    (mapping,) = [text for text in mappings if text.partition("\n")[0].endswith("/values.mdb")]
    return sum(map(int, re.findall(r"_Dirty: +(\d+) kB", mapping)))


@pytest.mark.root  # workers refuse core dumps, which also hides their mappings
def test_changed_pages_reach_the_disk_within_seconds_and_then_storage_rests(cluster, node):
    if subprocess.check_output(["stat", "-fc", "%T", node.data], text=True) == "tmpfs\n":
        pytest.skip("the data is on tmpfs")
    client, pid = cluster.tenant("writeback"), node.worker("storage").pid

    def write(value):
        expect(client.batchset((f"k{number}", value * 1000) for number in range(1000)), 200)
        return dirty_kib(pid)

    for value in "ab":
        until(lambda value=value: write(value) >= 1000, "the write has changed pages", SECONDS)
        until(lambda: dirty_kib(pid) == 0, "they are on the disk", SECONDS, 0.1)
    client.close()

    def helpers():
        switches = processes.thread_switches(pid)
        return sum(switches.values()) - switches[str(pid)]

    seen = [None]

    def rests():
        seen.append(helpers())
        return seen[-1] == seen[-2]

    until(rests, "no helper wakes up between two looks", SECONDS, 1.5)

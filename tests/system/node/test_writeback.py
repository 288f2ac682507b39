"""Storage writes its map to the disk a little at a time, long before the kernel would."""

import errno
import os
import re
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from harness import maps, processes
from harness.client import expect
from harness.disk import Disk, Unavailable
from harness.nemesis import wipe
from harness.restoring import back_up, restore
from harness.wait import until

pytestmark = pytest.mark.usefixtures("real_disk")

SECONDS = 20  # the kernel waits 30

# Runs a program under a seccomp filter that answers sync_file_range with an errno.
FORBID = """
import ctypes, os, struct, sys
call = {"x86_64": 277, "aarch64": 84}[os.uname().machine]
load_call, if_equal, answer, fail, allow = 0x20, 0x15, 6, 0x50000, 0x7FFF0000
rules = [(load_call, 0, 0, 0), (if_equal, 0, 1, call)]
rules += [(answer, 0, 0, fail | int(sys.argv[1])), (answer, 0, 0, allow)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
set_seccomp, as_filter = 22, 2
program = struct.pack("HP", len(rules), ctypes.addressof(code))
assert ctypes.CDLL(None).prctl(set_seccomp, as_filter, program, 0, 0) == 0
os.execv(sys.argv[2], sys.argv[2:])
"""


def dirty_kib(pid):
    """The changed pages of the process's values.mdb that are not on the disk yet."""
    mappings = re.split(r"\n(?=[0-9a-f]+-)", Path(f"/proc/{pid}/smaps").read_text())
    own = [text for text in mappings if text.partition("\n")[0].endswith("/values.mdb")]
    assert own
    return sum(map(int, re.findall(r"_Dirty: +(\d+) kB", "".join(own))))


def on_overlay(node, request):
    layers = {name: f"{node.folder}/{name}" for name in ("lowerdir", "upperdir", "workdir")}
    for folder in layers.values():
        os.mkdir(folder)
    try:
        disk = Disk(node.data)
        request.addfinalizer(disk.close)
        request.addfinalizer(node.clean_up)
        options = ",".join(f"{name}={folder}" for name, folder in layers.items())
        disk.run("mount", "-t", "overlay", "-o", options, "overlay", node.data)
    except Unavailable as reason:
        pytest.skip(f"needs an overlayfs: {reason}")
    node.prefix = disk.enter


@pytest.mark.root  # workers refuse core dumps, which also hides their mappings
@pytest.mark.parametrize(
    "obstacle", [None, "overlayfs", pytest.param("EPERM", marks=pytest.mark.long)]
)
def test_changed_pages_reach_the_disk_within_seconds_and_then_storage_rests(
    make_cluster, request, obstacle
):
    cluster = make_cluster(storage=maps.NEVER_IN_MEMORY)
    node = cluster.nodes[0]
    if obstacle == "overlayfs":
        on_overlay(node, request)
    elif obstacle:
        node.prefix = [sys.executable, "-c", FORBID, str(getattr(errno, obstacle))]
    cluster.start()
    client, pid = cluster.tenant("writeback"), node.worker("storage").pid

    def write(value):
        expect(client.batchset((f"k{number}", value * 1000) for number in range(1000)), 200)
        return dirty_kib(pid)

    for value in "ab":
        until(lambda value=value: write(value) >= 1000, "the write has changed pages", SECONDS)
        until(lambda: dirty_kib(pid) == 0, "they are on the disk", SECONDS, 0.1)
    client.close()
    assert back_up(node)

    def helpers():
        switches = processes.thread_switches(pid)
        return sum(switches.values()) - switches[str(pid)]

    seen = [None]

    def rests():
        seen.append(helpers())
        return seen[-1] == seen[-2]

    until(rests, "no helper wakes up between two looks", SECONDS, 1.5)


@pytest.mark.extra
@pytest.mark.root
@pytest.mark.parametrize("how", ["restored", "copied"])
def test_a_small_write_changes_few_pages_of_a_copy_of_the_map(make_cluster, how):
    node = make_cluster(storage=maps.NEVER_IN_MEMORY).start().nodes[0]
    with closing(node.root()) as root:
        for first in range(0, 8000, 1000):
            expect(root.batchset((f"k{first + n}", "v" * 1000) for n in range(1000)), 200)
    backup = back_up(node)
    assert node.stop() == 0
    if how == "restored":
        wipe(node)
        restore(node, backup)
    else:
        os.rename(f"{node.data}/values", f"{node.data}/original")
        subprocess.run(
            ["cp", "-a", "--reflink=never", "--sparse=auto", "original", "values"],
            cwd=node.data,
            check=True,
        )
        shutil.rmtree(f"{node.data}/original")
    node.start()
    pid = node.worker("storage").pid
    with closing(node.root()) as root:
        for _ in range(3):  # then LMDB writes to pages of the copy that it has freed
            expect(root.batchset((f"k{n}", "w" * 1000) for n in range(0, 8000, 200)), 200)
        with open(f"{node.data}/values/values.mdb", "rb") as file:
            os.fsync(file.fileno())
        before = processes.written_bytes(pid)
        expect(root.batchset((f"k{n}", "x" * 1000) for n in range(0, 8000, 200)), 200)
    assert processes.written_bytes(pid) - before < 600 << 10  # 40 leaves and their branches
    assert node.log.lacks("map_discarded")

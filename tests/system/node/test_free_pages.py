"""What a map has been through does not make its later writes costly."""

import random
import signal
import time
from contextlib import closing
from pathlib import Path

import pytest

from harness import maps
from harness.client import expect
from harness.processes import written_bytes
from harness.wait import until

PAGE = "v" * 3000  # gets a page of its own
SETTINGS = {"watch": {"retention": "1MiB"}, "raft": {"snapshotLogSize": "1GiB"}}


def scatter_free_pages(client, count):
    """Every other page is free afterwards, which is too little space to justify a compaction."""
    for first in range(0, count, 100):
        numbers = range(first, first + 100)
        keys = (f"{prefix}/{number}" for number in numbers for prefix in ("old", "new"))
        expect(client.batchset((key, PAGE) for key in keys), 200)
    while expect(client.post("/delete/prefix", {"prefix": "old/"}), 200).json["more"]:
        pass


def write_evenly(client, count, seconds):
    """Storage judges its pages once a second, so the writes take at least that many seconds."""
    begun = time.monotonic()
    for number in range(1, count + 1):
        expect(client.set("status", str(number)), 200)
        time.sleep(max(0, begun + seconds * number / count - time.monotonic()))


@pytest.mark.root
@pytest.mark.usefixtures("real_disk")
def test_a_few_free_pages_are_not_written_each_second(make_cluster):
    node = make_cluster(storage=maps.NEVER_IN_MEMORY, **SETTINGS).start().nodes[0]
    pid = node.worker("storage").pid
    with closing(node.root()) as root:
        scatter_free_pages(root, 300)

        def written_in_two_seconds():
            before = written_bytes(pid)
            write_evenly(root, 400, seconds=2)
            return written_bytes(pid) - before

        until(lambda: written_in_two_seconds() < 1 << 20, "they stay dirty")
    assert node.log.lacks("map_compacted")


@pytest.mark.extra
def test_many_are_compacted_but_not_with_space_that_writes_need(make_cluster, disk_of):
    cluster = make_cluster(storage=maps.NEVER_IN_MEMORY, **SETTINGS)
    disk = disk_of(cluster, lambda disk: disk.tmpfs(600))  # the copy itself would fit
    node = cluster.start().nodes[0]
    with closing(node.root()) as root:
        for number in range(50):
            expect(root.set(f"old/{number}", "v" * 900_000), 200)
        scatter_free_pages(root, 100)
        write_evenly(root, 1000, seconds=3)
        assert node.log.lacks("map_compacted")
        disk.run("mount", "-o", "remount,size=2g", disk.folder)
        expect(root.set("status", "one more write"), 200)
        node.log.wait_for("map_compacted")
        assert expect(root.get("new/99"), 200).data == PAGE


@pytest.mark.extra
def test_scattered_ones_are_compacted_when_large_values_search_them(make_cluster):
    node = make_cluster(**SETTINGS).start().nodes[0]
    with closing(node.root()) as root:
        scatter_free_pages(root, 15_000)
        position = node.log.size()

        def is_compacted():
            expect(root.set("document", "v" * 100_000), 200)
            return node.log.so_far("map_compacted", position)

        until(is_compacted, "the searches have cost as much as a compaction", 90)
        assert expect(root.get("new/14999"), 200).data == PAGE


@pytest.mark.root
@pytest.mark.long
@pytest.mark.usefixtures("real_disk")
def test_a_slow_replay_does_not_write_the_map_again_and_again(make_cluster):
    node = make_cluster(storage=maps.NEVER_IN_MEMORY, **SETTINGS).start().nodes[0]
    dice = random.Random(1)
    with closing(node.root()) as root:
        for _ in range(800):
            expect(
                root.batchset((f"k{n}", "v" * 300) for n in dice.sample(range(100_000), 1000)), 200
            )
    position, raft = node.log.size(), node.worker("raft")
    maps.lose(node, "storage")
    node.log.wait_for("map_opened", position, process="storage")
    pid = node.worker("storage").pid
    for _ in range(8):  # stretches the replay
        time.sleep(0.1)
        raft.signal(signal.SIGSTOP)
        time.sleep(1.2)
        raft.signal(signal.SIGCONT)
    map_bytes = Path(maps.folder(node), "values.mdb").stat().st_blocks * 512
    assert 0 < written_bytes(pid) < 2.5 * map_bytes

"""Maps that are replaced by compact ones."""

import fcntl
import time
from contextlib import closing

import pytest

from harness import maps, timing
from harness.client import expect
from harness.wait import until

LARGE = "v" * 900_000
COUNT = 50  # more than volatile.mdb may have free


def deleted_maps(node, kind="gateway"):
    """The deleted maps that these workers still have open."""
    found = []
    for worker in node.workers(kind):
        with open(f"/proc/{worker.pid}/maps", encoding="utf-8") as lines:
            found.extend(line for line in lines if line.endswith(".mdb (deleted)\n"))
    return found


@pytest.mark.sanitized
def test_an_idle_gateway_does_not_keep_the_old_map(make_cluster):
    cluster = make_cluster(1).start()
    node, client = cluster.nodes[0], cluster.tenant("tenant")
    for n in range(COUNT):
        expect(client.cache_set(f"k{n}", LARGE, 3000), 200)
    assert expect(client.cache_get("k0"), 200).data == LARGE  # now the gateway has the map open
    position = node.log.size()
    for n in range(COUNT):
        expect(client.cache_delete(f"k{n}"), 200)
    node.log.wait_for("map_compacted", position, 30)
    until(lambda: not deleted_maps(node), "the gateway has closed the old map")
    until(lambda: not deleted_maps(node, "cacheq"), "its worker has closed it, too")
    expect(client.cache_get("k0"), 404)
    client.close()


@pytest.mark.timing
def test_a_move_does_not_wait_for_readers_of_the_old_map(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([128])
    node = cluster.nodes[0]
    path = f"/proc/{node.process.pid}/root{maps.folder(node, 'cacheq')}/volatile.mdb"
    with closing(node.root()) as root, open(path, "rb") as reader:
        fcntl.lockf(reader, fcntl.LOCK_SH)  # as a frozen gateway would
        for n in range(25):
            expect(root.cache_set(f"k{n}", LARGE, 3000), 200)
        for n in range(25):
            expect(root.cache_delete(f"k{n}"), 200)
        node.log.wait_for("map_compacted")
        tmpfs.fill(0)
        begun = time.monotonic()
        expect(root.cache_set("k", LARGE, 3000), 200)
        timing.expect_below(time.monotonic() - begun, 1, "the write that waits for the move")
        node.log.wait_for("map_moved_to_disk", process="cacheq")


@pytest.mark.extra
def test_what_is_deleted_during_the_wait_for_readers_is_compacted_too(make_cluster):
    node = make_cluster(1).start().nodes[0]
    path = f"{maps.folder(node, 'cacheq')}/volatile.mdb"
    with closing(node.root()) as root, open(path, "rb") as reader:
        fcntl.lockf(reader, fcntl.LOCK_SH)  # as a frozen gateway would
        for n in range(60):
            expect(root.cache_set(f"k{n}", LARGE, 3000), 200)
        for half in range(30), range(30, 60):
            position = node.log.size()
            for n in half:
                expect(root.cache_delete(f"k{n}"), 200)
            node.log.wait_for("map_compacted", position, 30)

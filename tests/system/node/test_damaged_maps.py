"""Maps that lost pages or have wrong ones are rebuilt, and never served."""

import os
import struct

import pytest

from harness import maps
from harness.client import Dropped, expect
from harness.damage import REBUILD, REPAIRED
from harness.disk import Disk, Unavailable
from harness.wait import until

pytestmark = pytest.mark.repair

PAGE = os.sysconf("SC_PAGESIZE")
FLAGS_AT, FIRST_NODE_AT, LEAF = 10, 16, 2  # in a page of LMDB


def store(client, tag):
    wanted = {f"k{n:04d}": f"{tag} value {n} " * 10 for n in range(1000)}
    expect(client.batchset(wanted.items()), 200)
    return wanted


def stored(client):
    return {item["key"]: item["value"] for item in client.iterate_all("k", values="true")}


def test_a_map_is_not_trusted_after_a_remount_without_a_reboot(make_cluster, request):
    cluster = make_cluster(storage=maps.NEVER_IN_MEMORY)
    node, image = cluster.nodes[0], cluster.scratch.file("disk")
    try:
        disk = Disk(node.data)
        request.addfinalizer(disk.close)
        disk.ext4(image, 600)
    except Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")
    node.prefix = disk.enter
    request.addfinalizer(node.clean_up)
    node.start()
    client = cluster.tenant("tenant")
    for tag in ("first", "second", "third"):  # so that the last one reuses pages
        store(client, tag)
    disk.run("sync", "-f", disk.folder)
    wanted = store(client, "later")
    client.close()
    maps.tear(node, disk)
    disk.remount()
    node.start()
    assert stored(client) == wanted
    assert "not closed cleanly" in node.log.wait_for("map_discarded", process="storage").text
    client.close()


def damage_leaves(node, text, damage):
    """Changes the leaf pages that hold this text, as a bad disk or bad memory would."""
    with open(os.path.join(maps.folder(node), "values.mdb"), "r+b") as file:
        pages = file.read(8 << 20)
        for at in range(0, len(pages), PAGE):
            page = bytearray(pages[at : at + PAGE])
            if text in page and page[FLAGS_AT] == LEAF:
                damage(page)
                os.pwrite(file.fileno(), page, at)


def clear(page):
    page[:] = bytes(PAGE)


def make_a_branch_without_children(page):
    """LMDB asserts that a branch has two children."""
    struct.pack_into("=HH", page, FLAGS_AT, 1, FIRST_NODE_AT)


@pytest.mark.parametrize(
    ("damage", "reason"),
    [(clear, "found the map corrupt"), (make_a_branch_without_children, "crashed")],
)
def test_a_gateway_that_finds_damage_has_the_map_rebuilt(cluster, node, damage, reason):
    cluster.allow("event=map_(corrupt|damaged)", "Assertion .* failed", "event=child_.*gateway")
    cluster.allow("child=gateway.* signal=6")
    client = cluster.tenant("tenant")
    wanted = store(client, "only")
    damage_leaves(node, b"only value 500 ", damage)

    def read():
        try:
            answer = client.get("k0500")
        except Dropped:
            return None
        return answer.status != 503 and expect(answer, 200).data

    assert until(read, "the value is back", 30) == wanted["k0500"]
    assert reason in node.log.wait_for("map_discarded", process="storage").fields["reason"]
    assert stored(client) == wanted
    client.close()


@pytest.mark.long
def test_a_map_that_crashes_its_snapshots_is_rebuilt(cluster, node):
    cluster.allow(*REBUILD, "Assertion .* failed", "child=storage.* signal=6")
    client = cluster.tenant("tenant")
    wanted = store(client, "only")
    damage_leaves(node, b"only value 500 ", make_a_branch_without_children)
    assert node.scrub().stdout == REPAIRED
    assert "crashed" in node.log.wait_for("map_check_failed").fields["reason"]
    assert stored(client) == wanted
    client.close()

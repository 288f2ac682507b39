"""Disks that become full, and power that is cut."""

import json
import os
import random
import shutil
import signal
import time

import pytest

from harness import maps, merged, seeds
from harness.backups import Backups
from harness.client import expect
from harness.wait import until
from harness.writers import Writers

DISK_MIB = 256
NEARLY_FULL_MIB = 56  # free: below the first floor, above the second
ROW = "v" * 500_000


# ---- full


@pytest.fixture(params=["disk", pytest.param("memory", marks=pytest.mark.long)])
def storage(request):
    """The section of the configuration that puts storage's map into this place."""
    return maps.NEVER_IN_MEMORY if request.param == "disk" else {}


@pytest.fixture
def small(make_cluster, disk_of, storage):
    """(cluster, node, disk): a node, started, whose data lies on a small file system."""
    cluster = make_cluster(storage=storage)
    disk = disk_of(cluster, lambda disk: disk.tmpfs(DISK_MIB))
    cluster.start()
    return cluster, cluster.nodes[0], disk


@pytest.mark.extra
def test_writes_are_refused_before_the_disk_is_full_and_deleting_keys_makes_room(small):
    """The database itself fills the disk. Snapshots of what is left are smaller."""
    cluster, node, disk = small
    client = cluster.tenant("tenant")
    pids = [process.pid for process in node.all_processes()]
    count = 0
    while (answer := client.set(f"k{count:05d}", ROW)).status == 200:
        count += 1
        assert count < 2 * DISK_MIB, "it never becomes full"
    expect(answer, 507, "STORAGE_FULL")
    assert count > 20
    expect(client.get(f"k{count:05d}"), 404)
    for n in range(count):
        assert expect(client.get(f"k{n:05d}"), 200).data == ROW
    expect(client.call("GET", "/readyz"), 200)
    assert [process.pid for process in node.all_processes()] == pids

    for n in range(fill_up(client, count)):
        until(lambda: client.delete(f"k{n:05d}").status == 200, f"row {n} is deleted")
    until(lambda: client.set("new", ROW).status == 200, "there is room", 60)
    assert disk.free() > NEARLY_FULL_MIB << 20
    client.close()


@pytest.mark.gate
def test_the_deletes_of_a_pipeline_pass_beside_calls_that_grow(small):
    cluster, _, disk = small
    client = cluster.tenant("tenant")
    expect(client.set("k", "v"), 200)
    disk.fill(NEARLY_FULL_MIB)
    until(lambda: client.set("more", ROW).status == 507, "writes are refused")
    delete, [write] = merged.call("/delete", key="k"), merged.sets(["new"])
    answers = merged.merge(client, [delete, write] * 2)
    assert [answer.status for answer in answers] == [200, 507] * 2
    expect(client.get("k"), 404)
    client.close()


def test_a_node_with_a_full_disk_can_be_restarted(small):
    cluster, node, disk = small
    client = cluster.tenant("tenant")
    expect(client.set("k", "v"), 200)
    disk.fill(NEARLY_FULL_MIB)
    until(lambda: client.set("more", ROW).status == 507, "writes are refused")
    for worker in ("storage", "raft", "gateway"):
        client.close()
        node.restart_worker(worker, signal.SIGKILL)
        node.wait_ready()
        assert expect(client.get("k"), 200).data == "v"
    client.close()
    node.kill()
    node.start()
    assert expect(client.get("k"), 200).data == "v"
    expect(client.set("more", ROW), 507, "STORAGE_FULL")
    client.close()


@pytest.mark.extra
@pytest.mark.varied
@pytest.mark.parametrize("how", ["stopped", "killed", "power"])
def test_without_a_free_byte_a_restarted_node_serves_reads(make_cluster, disk_of, storage, how):
    """A real file system, filled to its last block by somebody else's data."""
    cluster = make_cluster(raft={"snapshotLogSize": "4MiB"}, storage=storage)
    node = cluster.nodes[0]
    disk = disk_of(cluster, lambda disk: disk.ext4(cluster.scratch.file("disk"), 400))
    node.start(environment=boot(0))
    client = cluster.tenant("tenant")
    for n in range(40):
        expect(client.set(f"k{n}", ROW), 200)

    def is_full():
        disk.fill()  # each time: what the last snapshot replaces is removed after its log line
        # The next start would remove these, and so make room. Any start may begin a snapshot.
        if any(os.path.exists(disk.path(f"node0/snapshots/{n}")) for n in ("making", "removed")):
            return False
        return client.set("more", "v").status == 507 and disk.free() == 0

    for number in range(3):
        until(is_full, "no byte is free, no snapshot is unfinished, and writes are refused")
        client.close()
        if how == "stopped":
            assert node.stop() == 0
        else:
            node.kill()
        if how == "power":
            clear_memory(cluster)
        disk.fill()
        node.start(environment=boot(number if how == "power" else 0))
        for n in range(40):
            assert expect(client.get(f"k{n}"), 200).data == ROW
        expect(client.delete("k0"), 507, "STORAGE_FULL")
    disk.empty()
    until(lambda: client.set("more", "v").status == 200, "writes go on")
    client.close()


@pytest.mark.extra
@pytest.mark.parametrize("source", ["log", "snapshot"])
def test_a_rebuilt_map_gets_the_space_of_the_lost_one(make_cluster, disk_of, source):
    """The disk reserve is not full, so it could use that space too. And another program takes
    what each start leaves."""
    cluster = make_cluster(storage=maps.NEVER_IN_MEMORY)
    node = cluster.nodes[0]
    disk = disk_of(cluster, lambda disk: disk.ext4(cluster.scratch.file("disk"), 400))
    node.start()
    client = cluster.tenant("tenant")
    for n in range(20):
        expect(client.set(f"k{n}", ROW), 200)
    prepared = disk.path("node0/log/prepared")
    until(
        lambda: os.path.exists(prepared) and os.path.getsize(prepared) == 8 << 20,
        "the log has its next segment",
    )
    if source == "snapshot":
        root = node.root()
        expect(root.get_path("/admin/backup"), 200)
        root.close()
        first_segment = disk.path(f"node0/log/{1:016x}.log")
        assert os.path.exists(first_segment)
        disk.fill()
        until(lambda: client.set("more", "v").status == 507, "writes are refused")
        until(lambda: not os.path.exists(first_segment), "the log is cut")
    node.kill()
    os.truncate(disk.path("node0/ballast"), 14 << 20)
    for number in range(3):
        client.close()
        disk.fill()
        if number == 0:  # as after a start that discarded the map, and then crashed
            shutil.rmtree(disk.path("node0/values"))
        node.start()
        for n in range(20):
            assert expect(client.get(f"k{n}"), 200).data == ROW
        node.kill()
    assert len(node.log.find("map_discarded", process="storage")) == 2
    assert len(node.log.find("snapshot_loaded", process="storage")) == 3 * (source == "snapshot")
    client.close()


def test_writes_are_taken_again_when_there_is_room(small):
    cluster, _, disk = small
    client = cluster.tenant("tenant")
    expect(client.bump("n", 1), 200)
    for _ in range(3):
        disk.fill(NEARLY_FULL_MIB)
        until(lambda: client.bump("n", 1).status == 507, "writes are refused")
        before = expect(client.get("n"), 200).data
        for _ in range(20):
            expect(client.bump("n", 1), 507, "STORAGE_FULL")
        assert expect(client.get("n"), 200).data == before, "nothing was written"
        disk.empty()
        until(lambda: client.bump("n", 1).status == 200, "writes go on")
    client.close()


def fill_up(client, count):
    """Sets rows until none is taken for some seconds; how many there are."""
    last = time.monotonic()
    while time.monotonic() < last + 6:
        if client.set(f"k{count:05d}", ROW).status == 200:
            count, last = count + 1, time.monotonic()
        else:
            time.sleep(0.1)
    return count


@pytest.mark.extra
def test_deletes_go_on_for_as_long_as_it_takes(small):
    """Each is an entry of the log, which has little room to grow beside somebody else's data."""
    cluster, node, disk = small
    client = cluster.tenant("tenant")
    for n in range(20):
        expect(client.set(f"k{n}", ROW), 200)
    disk.fill(NEARLY_FULL_MIB)
    pids = [process.pid for process in node.all_processes()]
    body = json.dumps({"keys": [f"absent/{i}/" + "x" * 400 for i in range(1000)]}).encode()
    for n in range(300):  # 0.4 MB each
        until(lambda: client.post("/batchdelete", body).status == 200, f"delete {n} is taken", 60)
    assert disk.free() > 0
    for n in range(20):
        assert expect(client.get(f"k{n}"), 200).data == ROW
    assert [process.pid for process in node.all_processes()] == pids
    client.close()


# ---- a volume that promises more than its pool has


@pytest.mark.extra
@pytest.mark.varied
@pytest.mark.parametrize("how", ["stopped", "killed", "running"])
def test_a_page_that_the_disk_did_not_take_is_never_read_back(make_cluster, disk_of, how):
    """The log's files are there in advance and go on; the map's new pages find no room, which the
    kernel tells nobody who does not ask. Later the page cache has forgotten them."""
    cluster = make_cluster(storage=maps.NEVER_IN_MEMORY)
    cluster.allow("event=worker_failed call=(writeback|sync)", "process=raft ")
    cluster.allow("process=storage event=map_(discard_|mark_)?failed")
    node, data = cluster.nodes[0], cluster.settings.values["dataDir"]
    pool = cluster.scratch.file("pool")
    image = os.path.join(pool, "image")
    os.makedirs(pool)

    def prepare(disk):
        disk.run("mount", "-t", "tmpfs", "-o", "size=160m", "tmpfs", pool)
        disk.run("truncate", "-s", "1G", image)
        disk.run("mkfs.ext4", "-q", "-O", "^has_journal", "-E", "nodiscard", image)
        disk.mount(image)

    disk = disk_of(cluster, prepare)
    cluster.start()
    client = cluster.tenant("tenant")
    row = "v" * 50_000

    def rows(count, tag):
        return [(f"k{n:02d}", row + f"{tag} {n}") for n in range(count)]

    def check():
        client.close()
        for n in range(40):
            tag = "new" if n < 20 else "old"
            found = expect(client.get(f"k{n:02d}"), 200).data
            assert found == row + f"{tag} {n}", f"k{n:02d} is {found[:20]!r}...{found[-20:]!r}"

    for key, value in rows(40, "old"):
        expect(client.set(key, value), 200)
    disk.run("sync", "-f", data)
    disk.run("sh", "-c", f"cat /dev/zero >{pool}/filler; true")
    # Storage finds the failure within a second, and cannot start again while the pool is full. So
    # the new rows are one entry, and storage then rests until there is room.
    storage, position = node.worker("storage"), node.log.size()
    expect(client.batchset(rows(20, "new")), 200)
    storage.signal(signal.SIGSTOP)
    disk.run("sh", "-c", f"sync -f {data}; rm {pool}/filler")
    storage.signal(signal.SIGCONT)
    if how == "stopped":
        node.stop()
    elif how == "killed":
        node.kill()
    else:
        expect(client.set("another", "write"), 200)
        node.wait_worker_ready("storage", position)
    if how == "stopped":
        disk.unmount()
        disk.mount(image)
    if how != "running":
        node.start()
    check()
    client.close()
    assert node.stop() == 0
    disk.unmount()
    disk.mount(image)
    node.start()
    check()
    client.close()
    assert node.stop() == 0
    disk.unmount()


# ---- cut off


@pytest.mark.slow
def test_what_was_acknowledged_survives_power_cuts(make_cluster, disk_of, storage):
    """A real file system that forgets what was not synced; memory is lost; another boot. Some cuts
    are in the middle of a snapshot."""
    seed = seeds.draw()
    print(f"seed {seed}")
    chance = random.Random(seed)
    cluster = make_cluster(storage=storage)
    cluster.allow("process=raft ", "event=map_failed", "event=child_gave_up")
    cluster.allow("event=worker_failed call=(writeback|sync)", "event=backup_not_read")
    image, node = cluster.scratch.file("disk"), cluster.nodes[0]
    disk = disk_of(cluster, lambda disk: disk.ext4(image, 1024))
    node.start(environment=boot(0))
    client = cluster.tenant("tenant")
    with Writers(node.http_port, client.token, patience=60) as writers, Backups([node]):
        for number in range(1, 7):
            time.sleep(chance.random() * 0.4)  # the pause is part of the scenario
            disk.cut_power()
            time.sleep(chance.choice([0, 0.05]))
            node.kill()
            clear_memory(cluster)
            disk.unmount()
            disk.mount(image)
            node.start(environment=boot(number))
            writers.wait_progress()
    print(writers.summary())
    writers.check_only_drops()
    client.close()
    writers.check(client)
    client.close()


def clear_memory(cluster):
    for name in os.listdir(cluster.scratch.tmpfs):
        shutil.rmtree(os.path.join(cluster.scratch.tmpfs, name))


def boot(number):
    return {"INSI_TEST_BOOT_ID": f"{number:08d}-0000-0000-0000-000000000000"}

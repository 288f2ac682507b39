"""Storage's map is in memory while it fits, and on the disk otherwise and between two runs."""

import os
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import maps, metrics
from harness.client import BASE, expect
from harness.disk import Unavailable
from harness.memory import Memory
from harness.nemesis import wipe
from harness.restoring import back_up, restore
from harness.settings import PATIENT
from harness.wait import until

SOON = {"INSI_TEST_RETURN_MS": "300"}
MIB = 1 << 20
SMALL = {  # cache, queues and events may need about 20 MiB
    "cache": {"maxBytes": "4MiB"},
    "events": {"retention": "1MiB"},
    "watch": {"retention": "1MiB"},
}


def value(number):
    return f"{number}.".ljust(MIB - 4096, "v")


def write(node, numbers):
    """Each value takes a MiB."""
    with closing(node.root()) as root:
        for number in numbers:
            expect(root.set(f"k{number}", value(number)), 200)


def check(node, numbers):
    with closing(node.root()) as root:
        for number in numbers:
            assert expect(root.get(f"k{number}"), 200).data == value(number)


def place(node):
    """Where the map is, as metrics and files agree; None while they do not."""
    with closing(node.root()) as root:
        is_on_disk = bool(metrics.read(root).get("map_on_disk", worker="storage"))
    if is_on_disk != os.path.exists(f"/proc/{node.process.pid}/root{node.data}/values"):
        return None
    return "disk" if is_on_disk else "memory"


def wait_in(node, wanted):
    until(lambda: place(node) == wanted, f"the map is in {wanted}", 30, 0.1)


def set_bound(cluster, size):
    cluster.rewrite(storage={"maxMemory": size})
    cluster.nodes[0].process.send_signal(signal.SIGHUP)


def moves(node):
    lines = node.log.wait_all("map_moved_to_disk")
    return [(line.fields["process"], line.level, line.fields["reason"]) for line in lines]


def test_only_a_stop_of_the_node_copies_the_map(cluster, node):
    write(node, range(3))
    for number in (signal.SIGTERM, signal.SIGKILL):
        node.restart_worker("storage", number)
    command = [node.insid, "ctl", "restart", "storage", "--config", cluster.config_path]
    subprocess.run(command, check=True, capture_output=True)
    check(node, range(3))
    assert place(node) == "memory" and node.log.lacks("map_copied")

    assert node.stop() == 0
    assert node.shm_leftovers() == []
    assert maps.entries_at(f"{node.data}/values/values.mdb", "values") == 3
    position = node.log.size()
    node.start()
    assert int(node.log.wait_for("map_opened", position, process="storage").fields["applied_index"])
    assert place(node) == "memory" and node.log.lacks("map_discarded")
    check(node, range(3))


def test_the_map_outlives_an_emptied_tmpfs(cluster, node):
    cluster.allow("shm_folder_lost", "map_mark_failed", "apply_held")
    write(node, range(3))
    position = node.log.size()
    shutil.rmtree(os.path.dirname(maps.folder(node)))
    assert int(node.log.wait_for("map_opened", position, process="storage").fields["applied_index"])
    node.wait_ready()
    check(node, range(3))


@pytest.mark.extra
def test_the_map_follows_its_size_and_the_setting(make_cluster):
    cluster = make_cluster(storage={"maxMemory": "32MiB"}, limits=PATIENT, **SMALL)
    node = cluster.start(environment=SOON).nodes[0]
    write(node, range(26))  # more than three quarters of the bound, and less than all
    wait_in(node, "disk")
    node.log.wait_for("map_moved_to_disk")
    assert moves(node) == [("storage", "info", "storage.maxMemory is nearly reached")]
    assert node.stop() == 0
    node.start(environment=SOON)
    assert place(node) == "disk" and node.log.lacks("map_copied", process="storage")

    with closing(node.root()) as root:
        expect(root.batchdelete([f"k{number}" for number in range(1, 26)]), 200)
    wait_in(node, "memory")
    set_bound(cluster, 0)
    wait_in(node, "disk")
    set_bound(cluster, "32MiB")
    wait_in(node, "memory")
    check(node, [0])
    assert node.log.lacks("map_discarded")


@pytest.mark.parametrize("setting", ["the logged one", "auto"])
def test_a_larger_setting_brings_the_map_back(make_cluster, setting):
    cluster = make_cluster(storage={"maxMemory": "16MiB"}, limits=PATIENT, **SMALL)
    node = cluster.start(environment=SOON).nodes[0]
    write(node, range(8))
    set_bound(cluster, "8MiB")
    needed = node.log.wait_for("map_moved_to_disk").fields["max_memory_needed"]
    assert 16 < int(needed.removesuffix("MiB")) < 32
    set_bound(cluster, needed if setting != "auto" else setting)
    wait_in(node, "memory")
    check(node, range(8))


@pytest.mark.extra
def test_fast_writers_do_not_take_the_map_beyond_its_bound(make_cluster):
    """A snapshot is made meanwhile, and a node that loads it keeps the bound, too."""
    options = {"limits": PATIENT, "raft": {"snapshotLogSize": "8MiB"}}
    node = make_cluster(storage={"maxMemory": "24MiB"}, **options).start().nodes[0]
    with open(f"{maps.folder(node)}/values.mdb", "rb") as file, ThreadPoolExecutor() as pool:
        list(pool.map(lambda first: write(node, range(first, 32, 4)), range(4)))
        most_bytes = os.fstat(file.fileno()).st_blocks * 512
    wait_in(node, "disk")
    assert 12 * MIB < most_bytes <= 24 * MIB
    backup = back_up(node)
    assert node.stop() == 0
    wipe(node)
    restore(node, backup)
    node.start()
    check(node, range(32))
    assert place(node) == "disk" and node.log.lacks("apply_held")


def test_the_tmpfs_of_a_container_is_left_to_the_cache(on_tmpfs):
    cluster, _ = on_tmpfs([64], environment=SOON)
    assert place(cluster.nodes[0]) == "disk" and cluster.nodes[0].log.lacks("map_moved_to_disk")


@pytest.mark.extra
def test_an_idle_map_makes_way_before_the_others_have_to(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([64], environment=SOON, **SMALL)
    node = cluster.nodes[0]
    write(node, range(6))
    assert place(node) == "memory"
    tmpfs.fill(10)
    wait_in(node, "disk")
    assert moves(node) == [("storage", "info", "cache, queues and events may need the memory")]
    tmpfs.empty()
    wait_in(node, "memory")
    check(node, range(6))


@pytest.mark.extra
@pytest.mark.varied
@pytest.mark.parametrize(("storage", "status"), [(maps.NEVER_IN_MEMORY, 200), ({}, 507)])
def test_the_disk_keeps_space_for_a_map_in_memory(make_cluster, disk_of, storage, status):
    cluster = make_cluster(storage=storage, **SMALL)
    node = cluster.nodes[0]
    disk = disk_of(cluster, lambda disk: disk.tmpfs(256))
    node.start()
    write(node, range(40))
    until(
        lambda: (cluster.status(node)["members"][0]["data_bytes"] or 0) > 39 * MIB,
        "storage has measured its map, which it does once a second",
    )
    disk.fill(94)  # the floor is 64 MiB
    with closing(node.root()) as root:  # the node measures its disk every 4 MiB
        answers = [root.set("k", value(number)) for number in range(6)]
    expect(answers[-1], status)


@pytest.mark.extra
def test_a_snapshot_makes_way_for_a_map_that_must_leave(make_cluster, tmp_path):
    held = tmp_path / "held"
    cluster = make_cluster(storage={"maxMemory": "32MiB"}, limits=PATIENT, **SMALL)
    node = cluster.start(environment={"INSI_TEST_FAIL": f"copy_begun_storage:hold:{held}"}).nodes[0]
    with ThreadPoolExecutor() as pool:
        backup = pool.submit(back_up, node)
        node.log.wait_for("failpoint")
        write(node, range(26))
        time.sleep(1.2)  # storage checks its size once a second, and shows nothing of that
        with closing(node.root()) as root:
            expect(root.set("k", "its timer is due before this write"), 200)
        held.write_text("continue")
        assert backup.result()
    wait_in(node, "disk")
    assert node.log.wait_for("snapshot_not_made").fields["error"] == "closed"
    check(node, range(26))


@pytest.mark.extra
def test_a_full_disk_costs_neither_writes_nor_a_clean_stop(make_cluster, disk_of):
    cluster = make_cluster(**SMALL)
    node = cluster.nodes[0]
    disk = disk_of(cluster, lambda disk: disk.tmpfs(192))
    node.start()
    write(node, range(24))
    disk.fill(24)  # enough for the log, but not for the map
    set_bound(cluster, "8MiB")
    node.log.wait_for("config_reloaded", process="storage")
    with closing(node.root()) as root:
        expect(root.delete("k0"), 200)
    assert place(node) == "memory" and node.log.lacks("apply_held")
    assert node.stop() == 0
    assert node.log.find("map_not_copied", process="storage") and node.shm_leftovers() == []
    disk.empty()
    node.start()
    check(node, range(1, 24))


@pytest.mark.varied
@pytest.mark.parametrize("worker", ["storage", "cacheq"])
@pytest.mark.parametrize("when", ["stop", "start"])
def test_a_worker_that_is_killed_while_it_copies_its_map_loses_nothing(cluster, node, when, worker):
    cluster.allow("event=child_")
    killing = {"INSI_TEST_FAIL": f"map_copied_{worker}:kill:{cluster.scratch.file('passed')}"}
    write(node, range(2))
    with closing(node.root()) as root:
        expect(root.cache_set("k", "v", 3000), 200)
    if when == "stop":
        node.kill()
        node.start(environment=killing)
    node.stop()
    node.start(environment=killing)
    assert os.path.exists(cluster.scratch.file("passed"))
    check(node, range(2))
    with closing(node.root()) as root:
        assert expect(root.cache_get("k"), 200).data == "v"
    assert place(node) == "memory"


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.watchdog
def test_nodes_in_one_cgroup_store_more_than_its_memory(make_cluster, request, count):
    limits = {"requestTimeout": "30s", "maxBody": "1MiB"}  # bodies may take 128 MiB
    cluster = make_cluster(count, limits=limits, gateway={"processes": 1}, **SMALL)
    try:
        memory = Memory(f"insi-test-{os.getpid()}", 64 + 240 * count)
    except Unavailable as reason:
        pytest.skip(f"needs a memory cgroup of its own (root): {reason}")
    request.addfinalizer(memory.close)
    for node in cluster.nodes:
        request.addfinalizer(node.clean_up)
        node.prefix = memory.enter
    cluster.start().wait_voters()
    assert {place(node) for node in cluster.nodes} == {"memory"}
    write(cluster.nodes[0], range(320))
    for node in cluster.nodes:
        wait_in(node, "disk")
        check(node, range(0, 320, 16))
        assert node.log.lacks("child_exited")


@pytest.mark.long
@pytest.mark.timeout(600)
def test_auto_keeps_the_map_within_a_third_of_the_cgroup(make_cluster, request):
    options = {"storage": {"maxMemory": "auto"}, "raft": {"snapshotLogSize": "2GiB"}}
    cluster = make_cluster(limits=PATIENT, **options, **SMALL)
    if shutil.disk_usage(cluster.scratch.tmpfs).free < 2048 * MIB:
        pytest.skip("needs 2 GiB of tmpfs")
    try:
        memory = Memory(f"insi-test-{os.getpid()}", 3 * 1050)
    except Unavailable as reason:
        pytest.skip(f"needs a memory cgroup of its own (root): {reason}")
    node = cluster.nodes[0]
    request.addfinalizer(memory.close)
    request.addfinalizer(node.clean_up)
    node.prefix = memory.enter
    cluster.start()
    write(node, range(830))  # more than three quarters of that third
    moved = node.log.wait_for("map_moved_to_disk", timeout=300)
    assert moved.fields["reason"] == "storage.maxMemory is nearly reached"


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_fast_upload_that_drives_the_maps_out_fails_no_request(make_cluster):
    """With the default bound, one wait for the rest of the copy would outlast a request."""
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    node, content = cluster.wait_leader(), cluster.scratch.file("content")
    with open(content, "wb") as file:
        file.truncate(1024 * MIB)
    with closing(cluster.tenant("tenant")) as client:
        url = f"http://{node.http_host}:{node.http_port}{BASE}/blobs/large"
        command = ["curl", "-fsS", "-H", f"Authorization: {client.token}", "-T", content, url]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as curl:
            while curl.poll() is None:
                expect(client.set("small", "1"), 200)
    assert curl.returncode == 0
    wait_in(node, "disk")

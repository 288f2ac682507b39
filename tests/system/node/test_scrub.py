"""A single node finds damage in its maps, snapshots and log, and repairs each from the others."""

import http.client
import os
import shutil
import signal
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from harness import damage, maps, wal
from harness.client import BASE, expect
from harness.damage import CLEAN, REBUILD, REPAIRED
from harness.restoring import back_up
from harness.snapshots import SMALL
from harness.wait import until

pytestmark = pytest.mark.repair

RIGHT, WRONG = b"balance=100", b"balance=900"
FREE_ROOT_AT, LAST_PAGE_AT = 80, 136  # in a meta page of LMDB
FIRST_NODE_AT, FREE_LIST_AT = 16, 16  # in a leaf page; in a node of the free list
PAGE = os.sysconf("SC_PAGESIZE")


@pytest.fixture
def node(cluster):
    with closing(cluster.nodes[0].root()) as root:
        expect(root.batchset((f"user:{n:03}", "x" * 100) for n in range(200)), 200)
        expect(root.set("account", RIGHT.decode()), 200)
        expect(root.cache_set("account", RIGHT.decode(), 600), 200)
        expect(root.publish("account", RIGHT.decode()), 200)
    return cluster.nodes[0]


def account(node):
    with closing(node.root()) as root:
        return expect(root.get("account"), 200).data.encode()


def cut_log(node):
    """Leaves two snapshots, and a log that no longer has the first writes."""
    first = wal.segments(node)[0].path
    with closing(node.root()) as root:
        for writes in (10, 1):
            for _ in range(writes):
                expect(root.set("filler", "x" * 900_000), 200)
            back_up(node)
    until(lambda: not Path(first).exists(), "the log is cut")


# ---- maps


@pytest.mark.parametrize("is_running", [False, True], ids=["after-the-stop", "before-the-stop"])
def test_saved_maps_are_verified(cluster, node, is_running):
    cluster.allow("event=map_check_failed")
    assert is_running or node.stop() == 0
    for worker in maps.FOLDERS:
        damage.replace(damage.map_file(node, worker), RIGHT, WRONG)
    assert not is_running or node.stop() == 0
    assert account(node.start()) == RIGHT
    until(lambda: damage.counted(node, "map_repairs_total") == 3, "all three are rebuilt")


@pytest.mark.varied
@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("expected", [RIGHT, WRONG], ids=["refused", "accepted"])
def test_a_wrong_outcome_does_not_survive_in_other_maps(cluster, node, expected, restarts):
    cluster.allow(*REBUILD, "event=verdicts_differ")
    damage.replace(damage.map_file(node), RIGHT, WRONG)
    calls = [
        {"call": "/check", "key": "account", "value": expected.decode()},
        {"call": "/set", "key": "account", "value": "empty"},
        {"call": "/cache/set", "key": "receipt", "value": "paid in full", "ttl": 600},
    ]
    with closing(node.root()) as root:
        expect(root.post("/transaction", {"do": calls}), 200 if expected == WRONG else 409)
    if restarts:
        assert node.stop() == 0
        node.start()
    assert (b"paid in full" in back_up(node)) == (expected == RIGHT)
    assert account(node) == (b"empty" if expected == RIGHT else RIGHT)


def test_a_map_that_was_damaged_at_rest_is_rebuilt_once_and_alone(cluster, node):
    cluster.allow("event=map_check_failed")
    calls = [
        {"call": "/check", "key": "account", "value": "another"},
        {"call": "/cache/set", "key": "receipt", "value": "paid in full", "ttl": 600},
    ]
    with closing(node.root()) as root:
        expect(root.post("/transaction", {"do": calls}), 409)
    assert node.stop() == 0
    damage.replace(damage.map_file(node), RIGHT, WRONG)
    node.start().log.wait_for("scrub_done", repairs=1)
    assert len(node.log.wait_all("map_discarded")) == 1


@pytest.mark.extra
def test_a_damaged_saved_map_is_kept_until_its_rebuild_has_succeeded(cluster, node):
    cluster.allow("event=(map_check_failed|snapshots?_(damaged|missing)|raft_failed|child_gave_up)")
    cut_log(node)
    assert node.stop() == 0
    newest, kept = damage.snapshots(node)[-1], Path(node.data, "values.damaged")
    intact = shutil.copytree(newest, cluster.scratch.file("intact"))
    for path in (damage.map_file(node), *(one / "storage.mdb" for one in damage.snapshots(node))):
        damage.replace(path, b"user:199", b"user:19x")
    node.start(wait=False)
    until(lambda: not node.is_running(), "the node stops")
    assert RIGHT in subprocess.check_output(["mdb_dump", "-np", "-s", "values", kept])
    shutil.copytree(intact, newest)
    assert node.start().scrub().returncode == 0
    assert not kept.exists()


def test_a_large_saved_map_is_left_to_a_scrub_at_once(cluster, node):
    cluster.allow(*REBUILD)
    assert node.stop() == 0
    path, size = damage.map_file(node), 3 << 30
    damage.replace(path, RIGHT, WRONG)
    os.truncate(path, size)
    for meta in (0, PAGE):
        damage.overwrite(path, meta + LAST_PAGE_AT, struct.pack("=Q", size // PAGE - 1))
    node.start().log.wait_for("scrub_done", repairs=1)
    node.log.wait_for("map_unverified", process="storage")
    assert account(node) == RIGHT


@pytest.mark.parametrize(
    ("old", "new"), [(RIGHT, WRONG), (b"user:025", b"user:925")], ids=["value", "order"]
)
def test_damage_stays_out_of_snapshots(cluster, node, old, new):
    cluster.allow(*REBUILD)
    damage.replace(damage.map_file(node), old, new)
    backup = back_up(node)
    assert old in backup
    assert new not in backup
    assert damage.counted(node, "map_repairs_total", worker="storage") == 1


def test_a_damaged_list_of_free_pages_does_not_reach_a_backup(cluster, node):
    """The list names a page of a live value, so a later write overwrites that."""
    value = b"precious" * PAGE
    with closing(node.root()) as root:
        expect(root.set("long", value.decode()), 200)
        assert node.scrub().stdout == CLEAN
        path = damage.map_file(node)
        content = damage.read(path).ljust(16 << 20, b"\0")
        live = content.index(value) // PAGE + 1
        for meta in (0, PAGE):
            leaf = PAGE * struct.unpack_from("=Q", content, meta + FREE_ROOT_AT)[0]
            first = leaf + struct.unpack_from("=H", content, leaf + FIRST_NODE_AT)[0]
            damage.overwrite(path, first + FREE_LIST_AT, struct.pack("=QQ", 1, live))
        until(lambda: root.set("other", "x") and value not in damage.read(path), "it is reused")
    cluster.allow(*REBUILD)
    assert value in back_up(node)


@pytest.mark.extra
def test_an_idle_node_checks_its_maps_and_keeps_its_snapshot(cluster, node):
    cluster.allow(*REBUILD)
    assert node.scrub().stdout == CLEAN
    (snapshot,) = damage.snapshots(node)
    assert node.scrub().stdout == CLEAN
    for worker in maps.FOLDERS:
        damage.replace(damage.map_file(node, worker), RIGHT, WRONG)
    assert node.scrub().stdout == REPAIRED
    assert not any(WRONG in damage.read(damage.map_file(node, worker)) for worker in maps.FOLDERS)
    assert snapshot.exists()


def test_a_map_that_nothing_can_replace_is_kept(cluster, node):
    cluster.allow("event=(map_check_failed|snapshot_damaged|scrub_failed)")
    cut_log(node)
    for path in (damage.map_file(node), *(one / "storage.mdb" for one in damage.snapshots(node))):
        damage.replace(path, b"user:199", b"user:19x")
    run = node.scrub()
    assert run.returncode == 1
    assert "the scrub failed" in run.stderr
    assert account(node) == RIGHT
    assert not damage.snapshots(node)
    assert damage.counted(node, "repair_failures_total") == 1


@pytest.mark.extra
def test_a_rebuilt_map_that_differs_again_stays_in_service(cluster, node):
    cluster.allow(*REBUILD, "event=(map_repair_failed|scrub_failed)")
    cut_log(node)
    damage.forge(damage.snapshots(node)[-1], b"user:199", b"user:19x")
    node.restart_worker("raft", signal.SIGTERM)  # it reads the manifest again
    damage.replace(damage.map_file(node), RIGHT, WRONG)
    assert RIGHT in back_up(node)
    node.log.wait_for("map_repair_failed")
    assert node.scrub().stdout == CLEAN
    assert damage.counted(node, "map_repairs_total") == 1
    assert damage.counted(node, "repair_failures_total") > 0


# ---- snapshots and log


@pytest.mark.extra
def test_damaged_snapshots_are_replaced(cluster, node):
    cluster.allow("event=snapshot_damaged")
    cut_log(node)
    older, newer = damage.snapshots(node)
    damage.overwrite(older / "manifest", 20, b"?!")
    damage.replace(newer / "cacheq.mdb", RIGHT, WRONG)
    assert node.scrub().stdout == REPAIRED
    assert damage.counted(node, "snapshot_repairs_total") == 2
    damage.replace(damage.snapshots(node)[-1] / "storage.mdb", RIGHT, WRONG)
    assert WRONG not in back_up(node)
    node.kill()
    assert account(node.start()) == RIGHT


@pytest.mark.extra
def test_a_backup_is_cut_off_if_a_file_changes_while_it_is_sent(cluster, node):
    cluster.allow("event=backup_not_read")
    with closing(node.root()) as root:
        for number in range(20):  # more than the sockets hold
            expect(root.set(f"filler{number}", "x" * 900_000), 200)
    with closing(http.client.HTTPConnection(node.http_host, node.http_port)) as connection:
        token = {"Authorization": f"Bearer {cluster.settings.root_token()}"}
        connection.request("GET", f"{BASE}/admin/backup", headers=token)
        response = connection.getresponse()
        damage.replace(damage.snapshots(node)[-1] / "events.mdb", RIGHT, WRONG)
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            response.read()
    node.log.wait_for("backup_not_read", file="events.mdb")


def test_a_damaged_log_is_repaired_before_a_start_refuses_it(cluster, node):
    cluster.allow("event=log_check_failed")
    (segment,) = wal.segments(node)
    segment.write(wal.HEADER_BYTES, bytes(PAGE))
    for name in ("identity", "floor"):
        damage.overwrite(Path(node.data, "log", name), 0, b"?")
    assert node.scrub().stdout == REPAIRED
    assert damage.counted(node, "log_repairs_total") == 3
    assert node.scrub().stdout == CLEAN
    until(lambda: not Path(segment.path).exists(), "the damaged segment is removed")
    node.kill()
    assert account(node.start()) == RIGHT


@pytest.mark.parametrize("writes_on", [False, True], ids=["last-entry", "older-entry"])
def test_damage_that_a_snapshot_covers_stops_no_start(cluster, node, writes_on):
    cluster.allow("event=log_refused")
    back_up(node)
    if writes_on:
        with closing(node.root()) as root:
            expect(root.set("newer", "kept"), 200)
    assert node.stop() == 0
    maps.remove_saved(node)
    (segment,) = wal.segments(node)
    segment.flip_bit(damage.read(Path(segment.path)).rindex(RIGHT))
    assert account(node.start()) == RIGHT
    with closing(node.root()) as root:
        assert root.get("newer").status == (200 if writes_on else 404)
    assert damage.counted(node, "log_repairs_total") == 1
    assert node.scrub().stdout == CLEAN


def test_files_that_come_and_go_during_a_scrub_are_no_damage(make_cluster):
    node = make_cluster(**SMALL).start().nodes[0]

    def write():
        with closing(node.root()) as root:
            while len(node.log.so_far("scrub_done")) < 3 and not node.log.problems():
                expect(root.set("filler", "x" * 500_000), 200)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        while not writer.done():
            assert node.scrub().stdout == CLEAN
    writer.result()


def test_a_scrub_comes_a_day_after_the_last_one_in_spite_of_restarts(node):
    assert node.scrub().stdout == CLEAN
    assert node.stop() == 0
    position, began = node.log.size(), int(time.time())
    os.utime(Path(node.data, "log", "scrubbed"), (began - 86400,) * 2)
    node.start().log.wait_for("scrub_done", position, repairs=0)
    assert damage.counted(node, "scrub_timestamp_seconds") >= began

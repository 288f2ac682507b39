"""A map that does not fit its tmpfs moves to the data folder, and returns when it fits."""

import os
import random
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import disk, maps, metrics, seeds
from harness.client import Dropped, expect
from harness.nemesis import wipe
from harness.restoring import back_up, restore
from harness.subscriber import Subscriber
from harness.wait import until

SOON = {"INSI_TEST_RETURN_MS": "300"}
FOLDERS = {"cacheq": "volatile", "events": "events"}


class Data:
    """Cache entries, items and events; each write adds one of each."""

    def __init__(self, cluster):
        self.node, self.token = cluster.nodes[0], cluster.create_key("tenant")
        self.values, self.indexes = [], []
        with closing(self.node.client(self.token)) as client:
            expect(client.queue_new("q"), 200)
        self.write(5)
        self.write(1, 400_000)

    def write(self, count=1, size=2000):
        with closing(self.node.client(self.token)) as client:
            for _ in range(count):
                number = len(self.values)
                self.values.append(f"{number}.".ljust(size, "v"))
                expect(client.cache_set(f"k{number}", self.values[-1], 3000), 200)
                expect(client.push("q", self.values[-1]), 200)
                self.indexes.append(expect(client.publish("t", number), 200).index)

    def check(self, node=None):
        node = node or self.node
        with closing(node.client(self.token)) as client:
            for number, value in enumerate(self.values):
                assert expect(client.cache_get(f"k{number}"), 200).data == value
            assert expect(client.queue_length("q"), 200).json["length"] == len(self.values)
        with Subscriber(node, self.token, "t", after=0) as subscriber:
            until(lambda: len(subscriber.events) == len(self.values), "all events arrive")
            assert [event["data"] for event in subscriber.events] == list(range(len(self.values)))


def on_disk(node):
    """The workers whose map is displaced, as metrics and files agree; None while they do not."""
    with closing(node.root()) as root:
        shown = metrics.read(root)
    by_metrics = {name for name in FOLDERS if shown.get("map_on_disk", worker=name)}
    by_files = {name for name, folder in FOLDERS.items() if os.path.exists(f"{node.data}/{folder}")}
    return by_metrics if by_metrics == by_files else None


def wait_on_disk(node, *workers):
    until(lambda: on_disk(node) == set(workers), f"the maps on the disk are {workers}", 30, 0.1)


@pytest.mark.sanitized
@pytest.mark.watchdog
def test_maps_leave_a_tmpfs_that_others_fill_and_return(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([64], environment=SOON)
    node, data = cluster.nodes[0], Data(cluster)
    with Subscriber(node, data.token, "t") as live, open(tmpfs.path("filler"), "wb"):
        tmpfs.fill(0)
        data.write(3)
        wait_on_disk(node, *FOLDERS)
        data.check()
        assert node.log.lacks("child_exited") and node.log.lacks("map_returned")

        tmpfs.fill(0)  # what the maps have given back
        for name in (*FOLDERS, "gateway"):
            node.restart_worker(name, signal.SIGTERM if name == "events" else signal.SIGKILL)
        node.wait_ready()
        data.write()
        assert node.log.lacks("map_discarded")
        with open(f"{node.data}/events/mark", encoding="ascii") as mark:
            assert "clean 0" in mark.read()
        assert live.indexes[:3] == data.indexes[6:9]

    tmpfs.empty()
    wait_on_disk(node)
    data.write()
    data.check()
    with closing(node.root()) as root:
        assert metrics.read(root).get("map_moves_total") == 2


def drive_out(data, tmpfs, then_free_mib):
    """Has both maps move, the larger one first, and then leaves this much of the tmpfs free."""
    position = data.node.log.size()
    tmpfs.fill(0)
    data.write()
    data.node.log.wait_for("map_moved_to_disk", position, process="cacheq")
    until(lambda: tmpfs.free() > 10 << 20, "the gateway has closed the old map")
    tmpfs.fill(0)
    data.write()
    wait_on_disk(data.node, *FOLDERS)
    filler = tmpfs.path("filler")
    os.truncate(filler, os.path.getsize(filler) + tmpfs.free() - (then_free_mib << 20))


def write_spare(data, count):
    with closing(data.node.client(data.token)) as client:
        for number in range(count):
            expect(client.cache_set(f"spare{number}", "v" * 1_000_000, 3000), 200)


def delete_spare(data, count):
    with closing(data.node.client(data.token)) as client:
        for number in range(count):
            expect(client.cache_delete(f"spare{number}"), 200)


@pytest.mark.extra
def test_a_map_returns_only_with_a_quarter_to_spare(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([64], environment=SOON)
    node, data = cluster.nodes[0], Data(cluster)
    write_spare(data, 12)
    drive_out(data, tmpfs, 23)  # 12 MiB, and a reserve of 8
    wait_on_disk(node, "cacheq")  # events have returned, so the time is over
    tmpfs.empty()
    wait_on_disk(node)

    delete_spare(data, 12)
    drive_out(data, tmpfs, 20)
    wait_on_disk(node, "cacheq")  # it left again so soon that its free pages count
    tmpfs.empty()
    wait_on_disk(node)
    data.check()


@pytest.mark.extra
def test_free_pages_make_way_for_the_map_of_a_sibling(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([128], environment=SOON, limits={"maxValue": "4MiB"})
    node, data = cluster.nodes[0], Data(cluster)
    write_spare(data, 24)
    tmpfs.fill(7)  # no space for a compaction
    delete_spare(data, 24)
    with closing(node.client(data.token)) as client:
        expect(client.publish("large", "v" * (3 << 20)), 200)
    line = node.log.wait_for("map_moved_to_disk", process="cacheq")
    assert "another map needs" in line.text
    wait_on_disk(node)
    data.check()


@pytest.mark.parametrize("moment", ["board_made", "pages_placed"])
def test_a_node_starts_although_the_tmpfs_fills_meanwhile(on_tmpfs, tmp_path, moment):
    cluster, (tmpfs,) = on_tmpfs([64], gateway={"processes": 3})
    node, data, held = cluster.nodes[0], Data(cluster), tmp_path / "held"
    assert node.stop() == 0
    position = node.log.size()
    node.start(wait=False, environment={"INSI_TEST_FAIL": f"{moment}:hold:{held}"})
    until(held.exists, "the start is held")
    tmpfs.fill(0)
    held.write_text("continue")
    node.log.wait_for("node_ready", position)
    data.write()
    data.check()
    node.log.expect_if(moment == "board_made", "board_on_disk")


@pytest.mark.extra
def test_a_node_starts_backs_up_and_rebuilds_on_a_full_tmpfs(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([64])
    node, data = cluster.nodes[0], Data(cluster)
    node.kill()  # its files stay on the tmpfs
    tmpfs.fill(0)
    node.start()
    data.check()
    assert node.log.lacks("board_on_disk"), "the old maps have made way"

    assert node.stop() == 0
    maps.remove_saved(node, *FOLDERS)
    tmpfs.fill(0)
    node.start()
    node.log.wait_for("board_on_disk")
    data.write()
    wait_on_disk(node, *FOLDERS)
    backup = back_up(node)
    position = node.log.size()
    maps.lose(node, *FOLDERS)
    for name in FOLDERS:
        node.wait_worker_ready(name, position)
    data.check()

    node.kill()
    tmpfs.empty()
    node.start()
    data.check()
    assert not {"volatile", "events", "pages"} & set(os.listdir(node.data))

    assert node.stop() == 0
    wipe(node)
    restore(node, backup)
    tmpfs.fill(7)  # enough for an empty map, but not for the snapshot
    position = node.log.size()
    node.start()
    data.check()
    node.log.wait_for("snapshot_loaded", position, process="cacheq")
    wait_on_disk(node, *FOLDERS)


def start_and_list_kept(node, **how):
    """Starts the node, and returns the workers that continue with a map."""
    position = node.log.size()
    node.start(**how)
    opened = {
        name: node.log.wait_for("map_opened", position, process=name) for name in maps.FOLDERS
    }
    return {name for name, line in opened.items() if line.fields["applied_index"] != "0"}


def test_all_maps_survive_a_stop_and_none_a_kill(cluster, node):
    data = Data(cluster)
    for _ in range(2):
        assert node.stop() == 0
        for name in maps.FOLDERS.values():  # the files are not sparse
            assert os.path.getsize(f"{node.data}/{name}/{name}.mdb") < 8 << 20
        assert start_and_list_kept(node) == set(maps.FOLDERS)
        assert not set(maps.FOLDERS.values()) & set(os.listdir(node.data))
        data.write()
        data.check()
    assert node.log.lacks("map_moved_to_disk") and node.log.lacks("map_discarded")
    node.kill()
    assert start_and_list_kept(node) == set()
    data.check()


@pytest.mark.extra
def test_a_saved_map_that_does_not_fit_is_used_on_the_disk(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([64])
    node, data = cluster.nodes[0], Data(cluster)
    for _ in range(2):  # saved from memory, and then left on the disk
        assert node.stop() == 0
        tmpfs.fill(2)
        assert start_and_list_kept(node, environment=SOON) == set(maps.FOLDERS)
        assert on_disk(node) == set(FOLDERS)
        data.write()
        data.check()
    node.log.wait_for("map_moved_to_disk", process="cacheq")
    tmpfs.empty()
    wait_on_disk(node)
    data.check()


@pytest.mark.extra
def test_a_cache_that_the_disk_cannot_take_is_rebuilt(make_cluster, disk_of):
    cluster = make_cluster()
    small = disk_of(cluster, lambda one: one.tmpfs(192))
    node, data = cluster.start().nodes[0], Data(cluster)
    write_spare(data, 20)
    small.fill(20)
    assert node.stop() == 0
    node.log.wait_for("map_not_copied", process="cacheq")
    assert start_and_list_kept(node) - {"events"} == {"storage"}
    data.check()


def test_a_damaged_saved_map_is_rebuilt(cluster, node):
    cluster.allow("event=map_check_failed")
    data = Data(cluster)
    assert node.stop() == 0
    os.truncate(f"{node.data}/volatile/volatile.mdb", 100)
    os.unlink(f"{node.data}/events/mark")
    assert start_and_list_kept(node) == {"storage"}
    data.check()


def test_a_saved_map_that_lacks_its_end_is_rebuilt(cluster, node):
    """LMDB pads the file with zeros, and does not notice them in a value."""
    cluster.allow("event=map_check_failed")
    data, path = Data(cluster), f"{node.data}/volatile/volatile.mdb"
    assert node.stop() == 0
    os.truncate(path, os.path.getsize(path) - 1)
    assert start_and_list_kept(node) == {"storage", "events"}
    data.check()


def test_a_write_that_finds_no_page_costs_a_restart_of_its_worker(on_tmpfs):
    """An extend copies its items, which its command does not show."""
    cluster, (tmpfs,) = on_tmpfs([64])
    node, data = cluster.nodes[0], Data(cluster)
    with closing(node.client(data.token)) as client:
        expect(client.queue_new("large"), 200)
        for _ in range(9):
            expect(client.push("large", "v" * 900_000), 200)
        ids = [expect(client.pop("large", lease=60), 200).json["id"] for _ in range(9)]
        tmpfs.fill(5)
        answer = client.post("/queue/extend", {"key": "large", "ids": ids, "lease": 600})
        assert expect(answer, 200).json["lost"] == []
    (line,) = node.log.wait_all("map_moved_to_disk", process="cacheq")
    assert "a write found no space" in line.text
    ended = node.log.wait_for("child_exited", child="cacheq")
    assert ended.fields["reason"] == "the tmpfs had no space for a page of its map"
    assert node.log.lacks("map_discarded")
    data.check()


@pytest.mark.extra
@pytest.mark.parametrize(
    "failpoint",
    ["move_whole", "compact_placed"]
    + [pytest.param(name, marks=pytest.mark.long) for name in ("compact_half", "compact_shown")],
)
def test_a_worker_that_is_killed_while_its_map_moves_keeps_it(on_tmpfs, tmp_path, failpoint):
    mark = tmp_path / "passed"
    cluster, (tmpfs,) = on_tmpfs(
        [64], environment=SOON | {"INSI_TEST_FAIL": f"{failpoint}:kill:{mark}"}
    )
    node, data = cluster.nodes[0], Data(cluster)
    tmpfs.fill(0)
    data.write()
    wait_on_disk(node, *FOLDERS)
    assert mark.exists()
    data.check()

    mark.unlink()  # again, on the way back
    tmpfs.empty()
    wait_on_disk(node)
    assert mark.exists()
    data.write()
    data.check()
    assert node.log.lacks("map_discarded")


@pytest.mark.extra
def test_a_map_moves_right_after_a_snapshot_was_loaded(on_tmpfs):
    cluster, (tmpfs,) = on_tmpfs([64])
    node, data = cluster.nodes[0], Data(cluster)
    backup = back_up(node)
    assert node.stop() == 0
    wipe(node)
    restore(node, backup)  # so that the log does not reach back to the empty state
    node.start()
    write_spare(data, 12)
    assert node.stop() == 0
    maps.remove_saved(node, *FOLDERS)
    tmpfs.fill(11)  # enough for the snapshot, but not for the log after it
    position = node.log.size()
    node.start()
    data.check()
    node.log.wait_for("map_moved_to_disk", position, process="cacheq")
    node.log.wait_for("snapshot_loaded", position, process="cacheq")
    assert node.log.lacks("apply_held")


def test_a_worker_waits_for_the_tmpfs_if_the_disk_is_full_too(make_cluster, request):
    cluster = make_cluster()
    node = cluster.nodes[0]
    try:
        (tmpfs,) = disk.small_tmpfs(cluster, [64])
        request.addfinalizer(tmpfs.close)
        (ext4,) = disk.small_disks([tmpfs], [node], 200)
    except disk.Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")
    request.addfinalizer(node.clean_up)
    cluster.start().allow("event=map_has_no_room", "event=apply_held", "event=writes_refused")
    data = Data(cluster)
    while ext4.free() > 0 or os.path.getsize(ext4.path("ballast")) > 0:  # storage may refill it
        os.truncate(ext4.path("ballast"), 0)
        ext4.fill(0)
    tmpfs.fill(0)
    maps.lose(node, "cacheq")
    node.log.wait_for("map_has_no_room", process="cacheq")
    position = node.log.size()
    tmpfs.empty()
    node.wait_worker_ready("cacheq", position)
    data.check()


def holding_copy(held):
    return {"INSI_TEST_FAIL": f"copy_begun_cacheq:hold:{held}"}


@pytest.mark.extra
def test_a_snapshot_without_space_for_old_records_moves_the_map(on_tmpfs, tmp_path):
    held = tmp_path / "held"
    cluster, (tmpfs,) = on_tmpfs([64], limits={"maxValue": "4MiB"}, environment=holding_copy(held))
    node, data = cluster.nodes[0], Data(cluster)
    with ThreadPoolExecutor() as pool, closing(node.client(data.token)) as client:
        expect(client.cache_set("large", "v" * (3 << 20), 3000), 200)
        backup = pool.submit(back_up, node)
        node.log.wait_for("failpoint")
        tmpfs.fill(6)  # enough for the delete, but not for a copy of its value
        expect(client.cache_delete("large"), 200)
        held.write_text("continue")
        assert backup.result()
    assert "work of a snapshot" in node.log.wait_for("map_moved_to_disk", process="cacheq").text
    with closing(node.root()) as root:  # a backup that takes long watches these
        shown = metrics.read(root)
    assert shown.get("snapshot_failures_total") >= 1
    assert shown.get("snapshot_progress_bytes_total") > 4 * len(data.values[-1])
    data.check()


def test_a_backup_that_is_under_way_outlasts_the_move(on_tmpfs, tmp_path):
    held = tmp_path / "held"
    cluster, (tmpfs,) = on_tmpfs([64], environment=holding_copy(held))
    node, data = cluster.nodes[0], Data(cluster)
    with ThreadPoolExecutor() as pool:
        backup = pool.submit(back_up, node)
        node.log.wait_for("failpoint")
        tmpfs.fill(0)
        before = cluster.status(node)["node"]["commit_index"]
        written = pool.submit(data.write)
        until(lambda: written.done() or commit_index(node) > before, "a write waits")
        held.write_text("continue")
        written.result()
        assert backup.result()
    wait_on_disk(node, *FOLDERS)
    data.check()


def commit_index(node):
    with closing(node.root()) as root:
        return metrics.read(root).get("raft_commit_index")


class Hostile:
    """Valid calls that take much more space than their size, or than any limit counts."""

    SIZES = (0, 10, 1400, 2100, 30_000, 700_000)

    def __init__(self, client, chance):
        self.client, self.chance, self.leases = client, chance, []

    def post(self, path, body):
        key = f"{self.chance.getrandbits(64):x}" if self.chance.random() < 0.7 else None
        answer = self.client.post(path, body, key)
        assert answer.status in (200, 404, 409, 413, 429, 503, 507), (path, answer)
        return answer

    def many(self, call):
        size = self.chance.choice(self.SIZES)
        count = max(1, min(1000, 900_000 // (size + 100)))
        self.post("/transaction", {"do": [call("v" * size) for _ in range(count)]})

    def name(self):
        return f"{self.chance.randrange(5000)}".ljust(self.chance.choice([1, 400]), "k")

    def queue(self):
        return self.chance.choice(["a", "b"])

    def set(self):
        ttl = self.chance.choice([0.2, 600])
        fields = {"call": "/cache/set", "ttl": ttl}
        self.many(lambda text: fields | {"key": self.name(), "value": text})

    def push(self):
        fields = {"call": "/queue/push", "key": self.queue(), "delay": self.chance.choice([0, 0.3])}
        self.many(lambda text: fields | {"value": text})

    def publish(self):
        self.many(lambda text: {"call": "/events", "topic": self.name(), "data": text})

    def pop(self):
        queue, lease = self.queue(), self.chance.choice([0.2, 600])
        answer = self.post("/queue/pop", {"key": queue, "count": 1000, "lease": lease})
        if answer.status == 200:
            self.leases.append((queue, [item["id"] for item in answer.json["items"]]))

    def settle(self):
        queue, ids = self.leases.pop() if self.leases else ("a", ["1-1-1"] * 1000)
        call, fields = self.chance.choice(
            [("ack", {}), ("nack", {"error": "e" * 1000}), ("extend", {"lease": 600})]
        )
        self.post(f"/queue/{call}", {"key": queue, "ids": ids} | fields)

    def move(self):
        self.post("/queue/move", {"key": "dead", "to": self.queue()})

    def step(self):
        calls = [self.set, self.push, self.push, self.publish, self.pop, self.settle, self.move]
        self.chance.choice(calls)()


@pytest.mark.extra
@pytest.mark.expiry
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("mib", "steps"),
    [(20, 120), *(pytest.param(mib, 3000, marks=pytest.mark.long) for mib in (12, 16, 32, 64))],
)
def test_no_sequence_of_calls_stops_a_node(on_tmpfs, mib, steps):
    cluster, (tmpfs,) = on_tmpfs([mib], environment=SOON, raft={"snapshotLogSize": "8MiB"})
    node, chance = cluster.nodes[0], random.Random(seeds.draw())
    node.environment |= SOON
    # The filler may come between a map's last page and its mark. That restarts the worker, as a
    # page without space does (procs/worker/place.h).
    cluster.allow('event=map_mark_failed .*error="No space left on device"')
    client = cluster.tenant("hostile")
    for queue, fields in ("dead", {}), ("a", {}), ("b", {"max_attempts": 1, "dead": "dead"}):
        expect(client.queue_new(queue, **fields), 200)
    hostile = Hostile(client, chance)

    def comes_back():
        try:
            calls = (client.cache_delete("none"), client.publish("t", 1), client.queue_length("a"))
        except Dropped:
            return False
        return all(answer.status == 200 for answer in calls) and node.is_ready()

    for step in range(1, steps + 1):
        hostile.step()
        if step % 20 != 0:
            continue
        event = chance.choice(["fill", "fill", "empty", "worker", "node"])
        print(step, event)
        if event == "fill":
            tmpfs.fill(chance.choice([0, 5]))
        elif event == "empty" and os.path.exists(tmpfs.path("filler")):
            tmpfs.empty()
        elif event == "worker":
            node.restart_worker(chance.choice(list(FOLDERS)), signal.SIGKILL, 30)
        elif event == "node":
            node.kill()
            node.start()
        until(comes_back, "the node comes back", 60, 0.05)
    assert node.log.lacks("apply_held") and node.log.lacks("map_has_no_room")
    client.close()

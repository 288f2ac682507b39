"""Damage to the files of one node reaches no other node and no backup, and heals by itself."""

import os
import random
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from harness import damage, maps, seeds, wal
from harness.client import Dropped, expect
from harness.restoring import back_up
from harness.snapshots import write
from harness.wait import until

pytestmark = pytest.mark.repair

BLOCK = 4096
FAULTS = ("bit", "zeroed", "stale", "misplaced", "truncated")
DATABASES = {
    "storage.mdb": ("values", "blobs"),
    "cacheq.mdb": ("cache", "items"),
    "events.mdb": ("ring",),
}


def served(node, call):
    """Repeats the call while the node is unavailable."""

    def attempt():
        assert node.is_running()
        with closing(node.root()) as root:
            try:
                answer = call(root)
            except Dropped:
                return None
        return answer.status not in (503, 504) and expect(answer, 200)

    return until(attempt, f"{node.id} answers", 90, 0.05)


class Data:
    """Records for all three maps, and what each node must answer."""

    def __init__(self, node, chance):
        self.chance, self.values, self.cached, self.items, self.blob = chance, {}, {}, [], b""
        served(node, lambda root: root.queue_new("queue"))
        self.change(node, 600)

    def text(self):
        return self.chance.randbytes(self.chance.choice([8] * 10 + [100] * 10 + [3000])).hex()

    def change(self, node, count=40):
        values = {f"k{self.chance.randrange(600)}": self.text() for _ in range(count)}
        cached = {f"k{self.chance.randrange(30)}": self.text() for _ in range(10)}
        items = [self.text() for _ in range(3)]
        calls = [{"call": "/set", "key": k, "value": v} for k, v in values.items()]
        calls += [
            {"call": "/cache/set", "key": k, "value": v, "ttl": 3600} for k, v in cached.items()
        ]
        calls += [{"call": "/queue/push", "key": "queue", "value": item} for item in items]
        calls += [{"call": "/events", "topic": "news", "data": item} for item in items]
        key, self.blob = self.text()[:16], self.chance.randbytes(10_000)
        served(node, lambda root: root.post("/transaction", {"do": calls}, key))
        served(node, lambda root: root.blob("PUT", "blob", self.blob))
        self.values |= values
        self.cached |= cached
        self.items += items

    def check(self, node):
        page = served(node, lambda root: root.iterate("k", values="true", limit=1000)).json
        assert {item["key"]: item["value"] for item in page["data"]} == self.values
        for key, value in self.cached.items():
            assert served(node, lambda root, key=key: root.cache_get(key)).data == value
        page = served(node, lambda root: root.queue_items("queue", limit=1000)).json
        assert [item["value"] for item in page["data"]] == self.items
        assert served(node, lambda root: root.blob("GET", "blob")).body == self.blob


def files(node, kind):
    if kind == "map":
        return [damage.map_file(node, worker) for worker in maps.FOLDERS]
    if kind == "snapshot":
        return [folder / name for folder in damage.snapshots(node) for name in damage.FILES]
    segments = [Path(segment.path) for segment in wal.segments(node)]
    return 4 * segments + [Path(node.data, "log", name) for name in ("identity", "floor")]


def spoil(path, fault, earlier, chance):
    content = damage.read(path) or b"\0"
    at = chance.randrange(len(content))
    blocks = range(0, len(content), BLOCK)
    if fault == "bit":
        damage.overwrite(path, at, bytes([content[at] ^ 1 << chance.randrange(8)]))
    elif fault == "truncated":
        os.truncate(path, at)
    else:
        source = {"zeroed": b"", "stale": earlier, "misplaced": content}[fault]
        differing = [one for one in blocks if content[one:][:BLOCK] != source[one:][:BLOCK]]
        to = chance.choice(differing or blocks)
        start = chance.choice(blocks) if fault == "misplaced" else to
        damage.overwrite(path, to, source[start : start + BLOCK].ljust(BLOCK, b"\0"))


def backed_up(node, folder):
    """The records of a backup from this node."""
    damage.unpack(served(node, lambda root: root.get_path("/admin/backup")).body, folder)
    return [
        subprocess.check_output(["mdb_dump", "-n", "-s", database, folder / name])
        for name, databases in DATABASES.items()
        for database in databases
    ]


def play_round(cluster, data, chance, folder):
    victim, *healthy = chance.sample(cluster.nodes, 3)
    kind, fault = chance.choice(["map", "map", "snapshot", "log"]), chance.choice(FAULTS)
    when = chance.choice(["stopped", "stopped", "running", "running", "before a restart"])
    backed_up(victim, folder)
    number = chance.randrange(1 << 16)
    earlier = {path.name: damage.read(path) for path in files(victim, kind) if path.exists()}
    data.change(healthy[0])
    cluster.wait_equal()
    assert when != "stopped" or victim.stop() == 0
    paths = files(victim, kind)
    path = paths[number % len(paths)]
    print(f"{path}: {fault}, {when}")
    position = victim.log.size()
    with cluster.excusing(victim):
        spoil(path, fault, earlier.get(path.name, b""), chance)
        if when == "before a restart":
            victim.stop()
        if when != "running":
            data.check(victim.start(wait=False))
        data.change(healthy[0])
        assert backed_up(victim, folder) == backed_up(healthy[0], folder)
        cluster.wait_voters(node=victim)
        assert victim.scrub().returncode == 0  # as it would within a day
        for node in cluster.nodes:
            data.check(node)
        cluster.wait_equal()
        if kind == "map" and when != "stopped" and victim.log.lacks("map_discarded", position):
            # No record is harmed yet, but the list of free pages may be. Such damage must not
            # spread when the pages are reused, nor be a second fault in a later round.
            data.change(healthy[0], 600)
            assert backed_up(victim, folder) == backed_up(healthy[0], folder)
            data.check(victim)
            victim.kill()
            victim.start()
    assert not cluster.log_problems()
    shutil.rmtree(Path(victim.data, "damaged"), ignore_errors=True)  # so it may rejoin again today


@pytest.mark.gate
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "rounds", [3, *(pytest.param(10, marks=pytest.mark.long, id=f"long{n}") for n in range(20))]
)
def test_random_damage(make_three, tmp_path, rounds):
    chance = random.Random(seeds.draw())
    cluster = make_three(storage=chance.choice([{}, maps.NEVER_IN_MEMORY]))
    data = Data(cluster.nodes[0], chance)
    for _ in range(rounds):
        play_round(cluster, data, chance, tmp_path)


def test_a_leader_whose_map_and_log_are_damaged_gets_a_snapshot_from_its_successor(three):
    three.allow(*damage.REBUILD, "event=log_check_failed")
    leader = three.wait_leader()
    served(leader, lambda root: root.set("account", "balance=100"))
    three.wait_equal()
    for path in (damage.map_file(leader), Path(wal.segments(leader)[0].path)):
        damage.replace(path, b"balance=100", b"balance=900")
    assert leader.scrub().stdout == damage.REPAIRED
    leader.log.wait_for("snapshot_received")
    assert served(leader, lambda root: root.get("account")).data == "balance=100"


@pytest.mark.long
def test_a_leader_replaces_a_snapshot_that_it_cannot_read(three):
    three.allow("event=snapshot_(damaged|not_readable)")
    leader, token = three.wait_leader(), three.create_key("tenant")
    for _ in range(2):
        write(three, token, leader, 10)
        back_up(leader)
    part = damage.snapshots(leader)[-1] / "storage.mdb"
    part.symlink_to(part.rename(part.with_name("moved")))  # the node follows no link
    new = three.followers(leader)[0]
    new.stop()
    shutil.rmtree(new.data)
    new.start()
    leader.log.wait_for("snapshot_damaged")

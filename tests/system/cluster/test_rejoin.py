"""A node with a damaged log rejoins as a new member, unless its data may be the only good copy."""

import os
import shutil
import signal
import struct
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from harness import disk, maps, wal
from harness.client import expect
from harness.cluster import Cluster
from harness.copies import image
from harness.damage import replace
from harness.leading import lead
from harness.manual import Manual
from harness.metrics import read
from harness.node import Node
from harness.restoring import back_up, run_insid
from harness.settings import PATIENT
from harness.wait import until

pytestmark = pytest.mark.repair

KEYS = [f"key{number}" for number in range(10)]
long = pytest.mark.long


@pytest.fixture
def three(three: Cluster) -> Cluster:
    three.allow("event=(log_refused|log_damaged|rebuild_ordered)")
    return three


def write(node: Node, value: str = "paid") -> None:
    with closing(node.root()) as client:
        for key in KEYS:
            expect(client.set(key, value), 200)


def stop(*nodes: Node) -> None:
    for node in nodes:
        assert node.stop() == 0


def flip_bit(node: Node) -> None:
    segment = wal.segments(node)[0]
    segment.flip_bit(segment.batches()[0].payload)


def flip_bit_after_snapshot(node: Node) -> None:
    with closing(node.root()) as client:
        expect(client.call("GET", "/admin/backup"), 200)  # makes a snapshot
        expect(client.set("uncovered", "x"), 200)
    stop(node)
    segment = wal.segments(node)[-1]
    segment.flip_bit(Path(segment.path).read_bytes().index(b"uncovered"))


def zero_end(node: Node) -> None:
    segment = wal.segments(node)[-1]
    segment.zero_from(Path(segment.path).read_bytes().index(KEYS[5].encode()))


def lose_end(node: Node) -> None:
    """Without the record of the log's end, only the maps and the leader can prove this."""
    os.unlink(wal.end_record(node))
    zero_end(node)


def lose_all_entries(node: Node) -> None:
    wal.segments(node)[0].zero_from(wal.HEADER_BYTES)


def lose_identity(node: Node) -> None:
    os.truncate(Path(node.data, "log/identity"), 50)


def check_rejoined(three: Cluster, node: Node) -> None:
    node.log.wait_for("log_set_aside", timeout=30)
    node.wait_ready()
    three.wait_voters(node=node)
    for one in three.nodes:
        with closing(one.root()) as client:
            assert {expect(client.get(key), 200).data for key in KEYS} == {"paid"}
    three.wait_equal()
    three.check_repaired()
    assert list(Path(node.data, "damaged/log").glob("*.log"))


def check_stops(three: Cluster, node: Node, words: str, *options: str) -> None:
    three.allow("event=(rejoin_refused|child_gave_up)")
    position, identity = node.log.size(), Path(node.data, "log/identity").read_bytes()
    node.start(wait=False, options=options)
    assert node.wait_exit(30) == 1
    assert words in node.log.wait_for("rejoin_refused", position).text
    assert Path(node.data, "log/identity").read_bytes() == identity


def check_replaced(three: Cluster, founder: Node) -> None:
    """The other nodes serve their old cluster until they meet the new one."""
    for old in three.followers(founder):
        old.log.wait_for("cluster_replaced", timeout=30)
        until(lambda old=old: not old.is_ready(), f"{old.id} stops serving", pause=0.05)


@pytest.mark.varied
@pytest.mark.parametrize("damage", [flip_bit, lose_end, lose_all_entries, lose_identity])
def test_a_node_rejoins_once_a_day(three: Cluster, damage: Callable[[Node], None]) -> None:
    founder = three.nodes[0]
    write(founder)
    stop(founder)
    damage(founder)
    founder.start(wait=False)
    check_rejoined(three, founder)
    with closing(founder.root()) as client:
        assert read(client).get("log_repairs_total") == 1
    stop(founder)
    flip_bit(founder)
    check_stops(three, founder, "second damage within a day")


@long
def test_a_revert_counts_neither_as_first_nor_as_second_damage(three: Cluster, tmp_path) -> None:
    three.allow("event=node_is_copy")
    node = three.nodes[2]
    for turn, fault in enumerate(["revert", "revert", "damage", "revert"]):
        lead(three.nodes[0])
        image(node, str(tmp_path / str(turn)))
        write(node)
        stop(node)
        if fault == "damage":
            flip_bit(node)
        else:
            shutil.rmtree(node.data)
            shutil.copytree(tmp_path / str(turn), node.data)
        position = node.log.size()
        node.start(wait=False).log.wait_for("log_set_aside", position, timeout=30)
        check_rejoined(three, node)


@long
def test_a_node_rejoins_again_after_a_day(three: Cluster) -> None:
    node = three.nodes[1]
    write(node)
    for _ in range(2):
        stop(node)
        flip_bit(node)
        node.start()
        check_rejoined(three, node)
        os.utime(Path(node.data, "damaged"), (0, 0))


@pytest.mark.gate
def test_a_lost_end_keeps_a_node_from_voting_even_without_its_maps(three: Cluster) -> None:
    whole, damaged, behind = three.nodes
    lead(whole)
    stop(behind)
    write(damaged)
    stop(damaged, whole)
    lose_end(damaged)
    position = damaged.log.size()
    behind.start(wait=False)
    damaged.start(wait=False)
    assert "has applied entry" in damaged.log.wait_for("rejoin_begun").text
    events = [line.event for line in damaged.log.lines(position)]
    assert "peers_listening" not in events[: events.index("log_damaged")]
    damaged.kill()
    maps.remove_saved(damaged)
    position = damaged.log.size()
    damaged.start(wait=False)
    damaged.log.wait_for("rejoin_begun", position)
    damaged.log.wait_for("node_ready", position)
    with closing(damaged.root()) as client:
        assert "log is damaged" in expect(client.set("k", "v"), 503).json["message"]
        expect(client.call("GET", "/healthz"), 200)
    assert not Path(damaged.data, "damaged").exists()
    whole.start(wait=False)
    check_rejoined(three, damaged)


@long
def test_the_leader_proves_a_loss_after_a_crash(three: Cluster) -> None:
    node = three.followers(three.wait_leader())[0]
    write(node)
    node.kill()
    lose_end(node)
    node.start(wait=False)
    assert "has acknowledged entry" in node.log.wait_for("log_damaged").text
    check_rejoined(three, node)


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("point", ["log_moved", "unnamed", "named", "accepted", "snapshots_moved"])
def test_a_crash_does_not_end_the_rejoin(three: Cluster, tmp_path: Path, point: str) -> None:
    node, reached = three.nodes[0], tmp_path / "reached"
    write(node)
    flip_bit_after_snapshot(node)
    node.start(wait=False, environment={"INSI_TEST_FAIL": f"rejoin_{point}:stop:{reached}"})
    until(reached.exists, "the node reaches the failpoint", 30)
    node.kill()
    node.start(wait=False, found=True)
    check_rejoined(three, node)
    node.log.wait_for("found_ignored")
    assert list(Path(node.data, "damaged/snapshots").glob("*/manifest"))


@long
@pytest.mark.parametrize("count", [2, 3])
def test_a_damaged_majority_changes_nothing(three: Cluster, count: int) -> None:
    damaged = three.nodes[:count]
    write(damaged[0])
    stop(*damaged)
    for node in damaged:
        flip_bit(node)
        node.start(wait=False)
    for node in damaged:
        node.log.wait_for("rejoin_waits", timeout=30)
    for node in damaged[1:]:
        stop(node)
        flip_bit(node)  # repairs it
        node.start(wait=False)
    check_rejoined(three, damaged[0])


@long
def test_waiting_nodes_do_not_hold_up_a_recovery(three: Cluster) -> None:
    survivor, *damaged = three.nodes
    write(survivor)
    stop(*three.nodes)
    for node in damaged:
        flip_bit(node)
        node.start(wait=False)
    survivor.start(wait=False, options=["--found-anew"])
    survivor.wait_ready(60)
    stop(damaged[0])
    position = damaged[0].log.size()
    damaged[0].start(wait=False)
    assert "another cluster" in damaged[0].log.wait_for("rejoin_waits", position, 30).text
    assert not any(Path(node.data, "damaged").exists() for node in damaged)


@pytest.mark.varied
@pytest.mark.parametrize("replaces", [False, True])
def test_a_node_whose_data_the_operator_chose_does_not_rejoin(
    three: Cluster, replaces: bool
) -> None:
    chosen = three.nodes[0]
    write(chosen)
    stop(*([chosen] if replaces else three.nodes))
    lose_end(chosen)
    options = ["--found-anew", "--replace-cluster"] if replaces else ["--found-anew"]
    check_stops(three, chosen, "--found-anew needs an intact log", *options)
    Manual(three, "A lost end of the log").run(1)
    three.allow("event=cluster_(replaced|differs)")
    chosen.start(options=options)
    with closing(chosen.root()) as client:
        assert expect(client.get(KEYS[0]), 200).data == "paid"
    if replaces:
        check_replaced(three, chosen)


@long
def test_a_missing_permission_is_no_damage(three: Cluster) -> None:
    three.allow("event=(raft_failed|child_)")
    node = three.nodes[0]
    write(node)
    stop(node)
    if os.geteuid() == 0:
        node.prefix = [*node.prefix, "setpriv", "--bounding-set=-all", "--inh-caps=-all"]
    for path in (Path(wal.segments(node)[0].path), Path(node.data, "log/identity")):
        path.chmod(0)
        assert node.start(wait=False).wait_exit(60) == 1
        assert "Permission denied" in node.log.wait_for("log_refused", file=str(path)).text
        path.chmod(0o600)
    node.start()
    assert node.log.lacks("rejoin_begun")


@long
def test_old_snapshots_do_not_fill_a_small_disk(
    make_cluster: Callable[..., Cluster], disk_of: Callable[..., disk.Disk]
) -> None:
    three = make_cluster(3)
    three.allow("event=(log_refused|rebuild_ordered|snapshot_damaged)")
    small, node = disk_of(three, lambda made: made.tmpfs(256)), three.nodes[0]
    node.data = small.path(node.id)
    three.start().wait_voters()
    write(node)
    with closing(node.root()) as client:
        expect(client.call("GET", "/admin/backup"), 200)  # makes a snapshot
    stop(node)
    (snapshot,) = Path(node.data, "snapshots").glob("*/storage.mdb")
    snapshot.write_bytes(bytes(100 << 20))  # stands for much data, and covers nothing
    flip_bit(node)
    node.start(wait=False)
    check_rejoined(three, node)
    assert small.free() > 150 << 20
    node.log.wait_for("log_set_aside", snapshots="deleted")


@pytest.mark.varied
@pytest.mark.parametrize("name", ["log", "snapshots"])
def test_a_node_with_a_mount_point_stays_a_member_until_it_is_emptied(
    three: Cluster, disk_of: Callable[..., disk.Disk], name: str
) -> None:
    node = three.nodes[0]
    folder = Path(node.data, name)
    write(node)
    flip_bit_after_snapshot(node)
    disk_of(three, lambda made: made.run("mount", "--bind", folder, folder))
    check_stops(three, node, "is a mount point")
    three.wait_voters(node=three.nodes[1])
    printed = Manual(three, "One node lost", {"node2": node}).run(0, 1)
    assert f"{folder}/aside/" in printed
    three.wait_voters()
    three.wait_equal()


@long
def test_a_removed_node_stays_out_and_one_of_two_members_waits(three: Cluster) -> None:
    leader, second, removed = three.nodes
    lead(leader)
    write(removed)
    stop(removed)
    with closing(leader.root()) as client:
        expect(client.remove(removed.id), 200)
    flip_bit(removed)
    check_stops(three, removed, "not a member")
    flip_bit(second)
    second.signal_worker("raft", signal.SIGKILL)
    second.log.wait_for("rejoin_waits", timeout=30)
    assert not Path(second.data, "log/next").exists()


@long
def test_the_only_good_copy_survives_a_conflict(three: Cluster, tmp_path: Path) -> None:
    """An old copy of one disk makes a majority with a node that lags."""
    three.allow("event=log_conflict")
    good, restored, behind = three.nodes
    stop(behind, restored)
    shutil.copytree(restored.data, tmp_path / "old")
    restored.start()
    write(good)
    stop(good, restored)
    shutil.rmtree(restored.data)
    shutil.copytree(tmp_path / "old", restored.data)
    positions = three.log_positions()
    restored.start(wait=False)
    behind.start()
    until(  # before that, it gives up if the good node calls it outdated
        lambda: any(
            node.log.find("member_recorded", positions[node.id], member=restored.id)
            for node in (restored, behind)
        ),
        "the majority has recorded the restored node",
    )
    for node in (behind, restored, behind):  # to a term that the good node has not seen
        lead(node)
    write(behind, "other")
    check_stops(three, good, "a conflict")
    write(restored, "other")
    maps.remove_saved(good)
    check_stops(three, good, "a conflict")
    three.allow("event=cluster_(replaced|differs)")
    assert b"Situation: a conflict" in run_insid(good, "--diagnose").stdout
    Manual(three, "A conflict", {"node2": good}).run(0)
    good.start(options=["--found-anew", "--replace-cluster"])
    with closing(good.root()) as client:
        assert {expect(client.get(key), 200).data for key in KEYS} == {"paid"}
    check_replaced(three, good)


def test_a_single_node_keeps_the_map_that_proves_a_loss(cluster: Cluster, node: Node) -> None:
    cluster.allow("event=log_damaged")
    write(node)
    stop(node)
    lose_end(node)
    for _ in range(2):  # systemd starts it again
        check_stops(cluster, node, "fewer than three nodes")
    assert KEYS[-1].encode() in Path(node.data, "values/values.mdb").read_bytes()
    Path(node.data, "log/lost").unlink()  # the operator accepts the loss
    maps.remove_saved(node)
    node.start()
    with closing(node.root()) as client:
        assert [client.get(key).status for key in KEYS] == [200] * 5 + [404] * 5


@pytest.mark.varied
@pytest.mark.parametrize(("count", "crashes"), [(2, False), (2, True), (1, False), (1, True)])
def test_one_step_accepts_a_lost_end(
    make_cluster: Callable[..., Cluster], count: int, crashes: bool
) -> None:
    cluster = make_cluster(count, limits=PATIENT).start()
    cluster.allow("event=log_damaged")
    cluster.wait_voters()
    node = cluster.nodes[0]
    write(node)
    with closing(node.root()) as client:
        wal.wait_recorded(node, expect(client.get(KEYS[-1]), 200).index)
    node.kill() if crashes else stop(node)
    zero_end(node)
    for _ in range(2):  # systemd starts it again
        check_stops(cluster, node, "a lost end")
    for partner in cluster.nodes[1:]:  # as a leader, it remembers what the node has acknowledged
        until(
            lambda log=partner.log: log.find("role_changed")[-1].fields["role"] != "leader",
            "the partner has stepped down",
        )
    assert "Situation: a lost end" in Manual(cluster, "A lost end of the log").run(0, 1, 2)
    node.wait_ready()
    with closing(node.root()) as client:
        kept = [key for key in KEYS if client.get(key).status == 200]
    assert kept == (KEYS if count > 1 else KEYS[:5])
    stop(node)
    node.start()


def test_the_same_step_accepts_an_older_log_before_a_start_has_refused_it(
    cluster: Cluster, node: Node, tmp_path: Path
) -> None:
    """A copy of a running node can look like this, too."""
    write(node)
    stop(node)
    log = Path(node.data, "log")
    older = shutil.copytree(log, tmp_path / "older")
    write(node.start(), "newer")
    stop(node)
    shutil.rmtree(log)
    shutil.move(older, log)
    Manual(cluster, "A lost end of the log").run(0, 1)
    with closing(node.start().root()) as client:
        assert expect(client.get(KEYS[-1]), 200).data == "paid"


def test_a_backup_that_copies_the_files_by_name_starts(node: Node, tmp_path: Path) -> None:
    """The node keeps writing between the copy of its log and that of the next file."""
    write(node)
    copy = tmp_path / "copy"
    copy.mkdir(0o700)
    for path in sorted(set(Path(node.data).iterdir()) - {Path(node.data, "run")}):
        (shutil.copytree if path.is_dir() else shutil.copy)(path, copy / path.name)
        if path.name == "log":
            with closing(node.root()) as client:
                wal.wait_recorded(node, expect(client.set("newer", "write"), 200).index)
    stop(node)
    shutil.rmtree(node.data)
    shutil.move(copy, node.data)
    with closing(node.start().root()) as client:
        assert expect(client.get(KEYS[-1]), 200).data == "paid"


def test_a_snapshot_covers_a_lost_end(cluster: Cluster, node: Node) -> None:
    write(node)
    back_up(node)
    stop(node)
    zero_end(node)
    for _ in range(2):
        with closing(node.start().root()) as client:
            assert expect(client.get(KEYS[-1]), 200).data == "paid"
        stop(node)


@long
def test_a_lost_end_is_not_founded_anew_by_mistake(cluster: Cluster, node: Node) -> None:
    cluster.allow("event=log_damaged")
    write(node)
    stop(node)
    zero_end(node)
    maps.remove_saved(node)
    for _ in range(2):
        check_stops(cluster, node, "a lost end", "--found-anew", "--replace-cluster")


def test_a_restored_copy_proves_no_loss(cluster: Cluster, node: Node, tmp_path: Path) -> None:
    """The crash leaves newer maps on the tmpfs."""
    write(node)
    stop(node)
    maps.remove_saved(node)
    copy = shutil.copytree(node.data, tmp_path / "copy")
    write(node.start(), "newer")
    node.kill()
    shutil.rmtree(node.data)
    shutil.move(copy, node.data)
    with closing(node.start().root()) as client:
        assert expect(client.get(KEYS[-1]), 200).data == "paid"


def test_a_single_node_waits_for_a_slow_worker(
    cluster: Cluster, node: Node, tmp_path: Path
) -> None:
    """New entries would take the place of the lost ones, and hide the loss from the next start."""
    cluster.allow("event=(log_damaged|rejoin_refused|child_gave_up)")
    write(node)
    stop(node)
    lose_end(node)
    maps.remove_saved(node, "cacheq", "events")
    position, held = node.log.size(), tmp_path / "held"
    node.start(wait=False, environment={"INSI_TEST_FAIL": f"map_made_storage:hold:{held}"})
    until(held.exists, "storage has opened its map")
    for worker in ("cacheq", "events"):
        node.log.wait_for("worker_resumed", position, worker=worker)
    held.write_text("continue")
    assert node.wait_exit(30) == 1
    node.log.wait_for("log_damaged")
    assert node.log.lacks("role_changed", position, role="leader")


def test_a_damaged_applied_index_proves_no_loss(cluster: Cluster, node: Node) -> None:
    cluster.allow("process=storage event=map_")
    write(node)
    stop(node)
    index = int(node.log.find("map_closed", process="storage")[-1].fields["applied_index"])
    old, new = (b"applied_index" + struct.pack("<Q", one) for one in (index, index + 1024))
    replace(Path(node.data, "values/values.mdb"), old, new)
    replace(Path(node.data, "values/mark"), b"+", b"-")  # as if it were too large for a CRC
    node.start()
    node.log.wait_for("map_discarded", process="storage")
    with closing(node.root()) as client:
        assert expect(client.get(KEYS[-1]), 200).data == "paid"

"""Copies of machines stay apart from their originals, and nodes that really move are let in."""

import re
import shutil
import signal
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import datetime
from pathlib import Path

import pytest

from harness import wal
from harness.client import expect
from harness.cluster import Cluster
from harness.copies import Copies, image
from harness.leading import lead
from harness.log import wait_for_any
from harness.manual import Manual
from harness.node import Node
from harness.restoring import run_insid
from harness.settings import PATIENT
from harness.wait import until

long = pytest.mark.long


def write(node: Node, key: str = "order") -> None:
    with closing(node.root()) as client:
        expect(client.set(key, "paid"), 200)


def has(node: Node, key: str = "order") -> bool:
    with closing(node.root()) as client:
        answer = client.get(key)
    assert answer.status in (200, 404), answer
    return answer.status == 200


def addresses(cluster: Cluster, node: Node) -> dict[str, str]:
    members = (cluster.status(node) or {}).get("members", [])
    return {one["id"]: one["raft_address"] for one in members}


def address(node: Node) -> str:
    return node.settings.values["nodes"][node.id]["raftBinding"]


def wait_listed(cluster: Cluster, asked: Node, node: Node) -> None:
    until(lambda: addresses(cluster, asked).get(node.id) == address(node), "it has moved", 30, 0.05)


def check_refused(clone: Node) -> None:
    """It waits, and has no log open."""
    clone.log.wait_for("node_is_copy", timeout=30)
    clone.log.wait_for("rejoin_begun", timeout=30)
    assert not clone.is_ready()
    with closing(clone.root()) as client:
        message = expect(client.set("k", "v"), 503).json["message"]
    assert "outdated" in message and "leader" not in message


def stop_recorded(cluster: Cluster, node: Node) -> None:
    """The next record of this member is then that of another process."""
    wait_for_any(cluster.nodes, "member_recorded", member=node.id)
    assert node.stop() == 0


@contextmanager
def recording(cluster: Cluster, leader: Node, node: Node, *others: Node) -> Iterator[None]:
    """Afterwards, the leader and the others have the record of a process that has started here."""
    position = leader.log.size()
    yield
    leader.log.wait_for("member_recorded", position, timeout=30, member=node.id)
    write(leader, "after the record")
    cluster.wait_equal([leader, *others])


def logged_min_end(node: Node, member: Node) -> int:
    """By the last list of members in the node's log, while indexes are below 128."""
    data = Path(wal.segments(node)[-1].path).read_bytes()
    http = member.settings.values["nodes"][member.id]["httpBinding"].encode()
    run = rb"(?:\xcf.{8}|\xce.{4})"  # in msgpack
    return re.findall(re.escape(http) + run + rb"([\x00-\x7f])", data, re.DOTALL)[-1][0]


def put_back(node: Node, disk: Path) -> None:
    node.kill()
    shutil.rmtree(node.data)
    shutil.copytree(disk, node.data)


def check_untouched(three: Cluster) -> None:
    for node in three.nodes:
        node.wait_ready()
        assert has(node)
        assert node.log.lacks("member_replaced") and node.log.lacks("member_moved")


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("number", [2, 0], ids=["follower", "leader"])
def test_a_clone_waits_and_stays_out_while_its_original_restarts(three: Cluster, number: int):
    original = three.nodes[number]
    lead(three.nodes[0])
    with Copies(three, [original]) as copies:
        (clone,) = copies.nodes
        write(original)
        check_refused(clone.start(wait=False))
        wait_for_any(three.nodes, "copy_refused", member=original.id)
        assert original.stop() == 0
        position = clone.log.size()
        assert clone.stop() == 0
        clone.start(wait=False).log.wait_for("rejoin_begun", position)
        original.start()
        assert clone.log.lacks("log_recovered", position)
    check_untouched(three)


@long
def test_a_clone_that_announces_the_address_of_its_original_waits(three: Cluster) -> None:
    """As with a DNS name in raftAddress."""
    original = three.nodes[2]
    with Copies(three, [original]) as copies:
        copies.settings.values["nodes"][original.id]["raftAddress"] = address(original)
        copies.write_config()
        write(original)
        check_refused(copies.nodes[0].start(wait=False))
    check_untouched(three)


@long
@pytest.mark.parametrize("moves", [False, True], ids=["returns", "moves"])
def test_an_outdated_clone_does_not_have_an_absent_member_replaced(three: Cluster, moves: bool):
    leader, _, original = three.nodes
    lead(leader)
    with Copies(three, [original]) as copies:
        (clone,) = copies.nodes
        write(original)
        assert original.stop() == 0
        clone.start(wait=False)
        assert "A copy of a node" in clone.log.wait_for("rejoin_waits", timeout=30).text
        leader.log.wait_for("copy_refused", member=original.id)
        if moves:
            three.move_node(original)
        assert has(original.start())
        wait_listed(three, leader, original)
        assert leader.log.lacks("member_replaced")


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("member_runs", [True, False], ids=["member runs", "member down"])
def test_a_retired_machine_stays_out(three: Cluster, member_runs: bool) -> None:
    """It has the address that the files name, and would make a majority with the node that lags."""
    witness, behind, retired = three.nodes
    lead(witness)
    stop_recorded(three, retired)
    with Copies(three, [retired]) as copies, three.excusing(retired):
        (moved,) = copies.nodes
        with recording(three, witness, moved, behind):
            moved.start()
        assert behind.stop() == 0
        write(moved)
        if not member_runs:
            moved.kill()
            witness.kill()
        behind.start(wait=False)
        check_refused(retired.start(wait=False))
        for node in (witness, moved):
            if not node.is_running():
                node.start(wait=False)
        for node in (witness, behind, moved):
            node.wait_ready()
            assert has(node)
        assert moved.log.lacks("log_damaged")
        assert retired.stop() == 0


def test_a_node_that_missed_a_move_does_not_elect_with_the_retired_machine(three: Cluster) -> None:
    """The election timeout gives the member the time to dial that node."""
    witness, behind, retired = three.nodes
    lead(witness)
    wait_for_any(three.nodes, "member_recorded", member=retired.id)
    three.wait_equal()
    assert behind.stop() == 0
    assert retired.stop() == 0
    with Copies(three, [retired]) as copies:
        moved = copies.nodes[0].start()
        write(moved)
        witness.kill()
        three.rewrite(raft={"electionTimeout": "3s"})
        positions = three.log_positions()
        retired.start(wait=False).log.wait_for("peers_listening", positions[retired.id])
        behind.start(wait=False)
        refusal = behind.log.wait_for("copy_refused", positions[behind.id])
        assert f"at {address(moved)} has a newer log than the one at {address(retired)}" in (
            refusal.text
        )
        for node in (retired, behind):
            node.log.wait_for("role_changed", positions[node.id], timeout=30, role="pre-candidate")
        assert retired.stop() == 0
        behind.wait_ready()
        assert has(behind)


def test_nodes_that_start_without_a_voter_let_a_moved_member_dial_first(three: Cluster) -> None:
    """A peer pauses for up to 1.5 s between its dials."""
    for node in three.nodes:
        node.kill()
    three.rewrite(raft={"electionTimeout": "500ms"})
    positions, two = three.log_positions(), three.nodes[:2]
    for node in two:
        node.start(wait=False)
    leader = three.wait_leader(two)
    for node in two:
        listening = node.log.wait_for("peers_listening", positions[node.id])
        led = node.log.wait_for("role_changed", positions[node.id], leader=leader.id)
        waited = datetime.fromisoformat(led.time) - datetime.fromisoformat(listening.time)
        assert waited.total_seconds() > 1.5


@long
@pytest.mark.parametrize("is_removed", [False, True], ids=["down", "removed"])
def test_only_an_operator_brings_a_retired_machine_back(three: Cluster, is_removed: bool) -> None:
    leader, second, retired = three.nodes
    lead(leader)
    stop_recorded(three, retired)
    with Copies(three, [retired]) as copies, three.excusing(retired):
        with recording(three, leader, retired, second):
            moved = copies.nodes[0].start()
        write(moved)
        assert moved.stop() == 0
        check_refused(retired.start(wait=False))
        assert "A copy of a node" in retired.log.wait_for("rejoin_waits", timeout=30).text
        if is_removed:
            with closing(leader.root()) as client:
                expect(client.remove(retired.id), 200)
            assert retired.wait_exit(30) == 1
        assert not Path(retired.data, "log/next").exists()
        Manual(three, "A copy of a node").run(0, 1)
    three.wait_voters(node=retired)
    assert has(retired)


@long
def test_a_waiting_copy_of_the_leader_does_not_disturb_a_node_that_joins(three: Cluster) -> None:
    leader, _, joining = three.nodes
    lead(leader)
    with Copies(three, [leader]) as copies:
        write(leader)
        check_refused(copies.nodes[0].start(wait=False))
        assert joining.stop() == 0
        shutil.rmtree(joining.data)
        assert has(joining.start())
        three.wait_voters(node=joining)


@long
def test_a_frozen_member_that_was_moved_reports_a_conflict(three: Cluster) -> None:
    leader, second, frozen = three.nodes
    lead(leader)
    wait_for_any(three.nodes, "member_recorded", member=frozen.id)
    write(leader, "after the record")
    three.wait_equal()
    with Copies(three, [frozen]) as copies, three.excusing(frozen):
        processes = frozen.all_processes()
        for process in processes:
            process.signal(signal.SIGSTOP)
        with recording(three, leader, frozen, second):
            moved = copies.nodes[0].start()
        for process in processes:
            process.signal(signal.SIGCONT)
        frozen.log.wait_for("log_conflict", timeout=30)
        write(moved)
        assert frozen.stop() == 0
    assert not Path(frozen.data, "log/lost").exists()


@long
@pytest.mark.repair
def test_a_member_that_is_reverted_past_a_restart_rejoins(three: Cluster, tmp_path: Path) -> None:
    """The leader has restarted, so only the record shows what the member had acknowledged."""
    three.allow("event=(node_is_copy|log_damaged|rebuild_ordered)")
    leader, second, node = three.nodes
    lead(leader)
    image(node, str(tmp_path / "old"))
    stop_recorded(three, node)
    with recording(three, leader, node, second):
        node.start()
    write(node)
    put_back(node, tmp_path / "old")
    for other in (leader, second):
        assert other.stop() == 0
    for one in three.nodes:
        one.start(wait=False)
    assert "an outdated disk" in node.log.wait_for("rejoin_begun", timeout=30).text
    node.log.wait_for("log_set_aside", timeout=30)
    three.wait_voters(node=node)
    assert has(node)


@long
@pytest.mark.timeout(300)
@pytest.mark.repair
def test_an_image_of_a_running_member_becomes_outdated(three: Cluster, tmp_path: Path) -> None:
    """No start lies between the image and the write, so only its age raises min_log_end."""
    three.allow("event=(node_is_copy|log_damaged|rebuild_ordered)")
    leader, second, node = three.nodes
    lead(leader)
    wait_for_any(three.nodes, "member_recorded", member=node.id)
    write(leader, "after the record")
    three.wait_equal()
    image(node, str(tmp_path / "old"))
    with closing(leader.root()) as client:
        index = expect(client.set("order", "paid"), 200).index
    assert logged_min_end(leader, node) < index
    until(
        lambda: all(logged_min_end(one, node) >= index for one in (leader, second)),
        "min_log_end has reached the write",
        150,
        1,
    )
    for other in (leader, second):  # so that no leader remembers what the node has acknowledged
        other.kill()
    put_back(node, tmp_path / "old")
    position = node.log.size()
    for one in three.nodes:
        one.start(wait=False)
    node.log.wait_for("node_is_copy", position, timeout=30)
    node.log.wait_for("log_set_aside", timeout=30)
    three.wait_voters(node=node)
    assert has(node)


@pytest.mark.gate
@pytest.mark.repair
def test_a_reverted_leader_elects_the_node_with_the_newest_log(three: Cluster, tmp_path: Path):
    """Its image is newer than its min_log_end. The witness is the last to stand for election."""
    three.allow("event=(log_damaged|rebuild_ordered)")
    leader, behind, witness = three.nodes
    lead(leader)
    assert behind.stop() == 0
    image(leader, str(tmp_path / "old"))
    write(leader)
    witness.kill()
    put_back(leader, tmp_path / "old")
    position = witness.log.size()
    three.rewrite(raft={"electionTimeout": "3s"})
    witness.start(wait=False).log.wait_for("peers_listening", position)
    three.rewrite(raft={"electionTimeout": "1s"})
    for node in (leader, behind):
        node.start(wait=False)
    for node in three.nodes:
        node.wait_ready()
        assert has(node)


def test_a_node_of_two_stops_if_it_is_reverted_to_when_it_was_alone(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    """It needs no vote to lead, so only the record in its partner's log can stop it."""
    two = make_cluster(1, limits=PATIENT).start()
    node = two.nodes[0]
    image(node, str(tmp_path / "old"))
    assert node.stop() == 0
    partner = two.add_node()
    with recording(two, node, node, partner):
        two.start().wait_voters()
    partner.kill()
    put_back(node, tmp_path / "old")
    partner.start(wait=False)
    with two.excusing(node):
        assert node.start(wait=False).wait_exit(30) == 1
    assert "an outdated disk" in node.log.wait_for("rejoin_refused").text
    refusal = run_insid(node, "--resolve", "accept-loss")
    assert refusal.returncode == 1 and b"A majority lost" in refusal.stderr
    assert partner.stop() == 0  # now the old disk may be all that is left
    assert run_insid(node, "--resolve", "accept-loss").returncode == 0


def revert_first(two: Cluster, tmp_path: Path) -> None:
    """Leaves the first node stopped with an outdated disk, and its partner running."""
    node, partner = two.nodes
    image(node, str(tmp_path / "old"))
    stop_recorded(two, node)
    positions = two.log_positions()
    node.start()
    until(
        lambda: any(
            one.log.find("member_recorded", positions[one.id], member=node.id) for one in two.nodes
        ),
        "the start is recorded",
    )
    write(node)
    assert partner.stop() == 0  # as a leader, it would remember what the node has acknowledged
    put_back(node, tmp_path / "old")
    partner.start(wait=False)


@pytest.mark.repair
def test_only_the_operator_accepts_a_loss_and_that_lasts_until_the_node_has_caught_up(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    """A copy of only the log and the snapshots has no log-end, but nobody has deleted that."""
    two = make_cluster(2, limits=PATIENT).start()
    node, partner = two.nodes
    revert_first(two, tmp_path)
    for name in ("log-end", "end-of-log"):
        Path(node.data, name).unlink()
    with two.excusing(node):
        assert node.start(wait=False).wait_exit(30) == 1
        assert node.log.find("node_is_copy") and node.log.lacks("loss_accepted")
    assert partner.stop() == 0
    position = node.log.size()
    report = " ".join(Manual(two, "A lost end of the log").run(0, 1, 2).split())
    assert "an outdated disk" in report and "nothing, if the other node is intact" in report
    node.log.wait_for("peers_listening", position)
    assert node.stop() == 0
    partner.start(wait=False)
    assert has(node.start())
    node.log.wait_all("loss_accepted", at_least=2)
    until(Path(wal.end_record(node)).exists, "the acceptance has ended")


@long
@pytest.mark.repair
def test_the_operator_accepts_an_outdated_disk_in_a_cluster_of_two(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    two = make_cluster(2, limits=PATIENT).start()
    node = two.nodes[0]
    revert_first(two, tmp_path)
    with two.excusing(node):
        assert node.start(wait=False).wait_exit(30) == 1
        Path(node.data, "log/lost").unlink()  # which is not enough
        assert node.start(wait=False).wait_exit(30) == 1
        assert len(node.log.find("node_is_copy")) == 2
    Manual(two, "A lost end of the log").run(0, 1, 2)
    node.wait_ready()
    assert has(node)


@long
def test_a_stand_in_cannot_stop_a_member_by_preferring_its_clone(three: Cluster) -> None:
    """The stand-in's file names the clone of that member."""
    leader, member, absent = three.nodes
    lead(leader)
    assert absent.stop() == 0
    with Copies(three, [member, absent]) as copies:
        clone, stand_in = copies.nodes
        stand_in.start()
        member.log.wait_for("peer_up", timeout=30, address=address(stand_in))
        check_refused(clone.start(wait=False))
        write(member)
    assert member.log.lacks("node_is_copy")


@long
@pytest.mark.parametrize("is_empty", [True, False], ids=["empty", "damaged"])
def test_a_node_with_the_name_of_a_running_member_waits(three: Cluster, is_empty: bool) -> None:
    with Copies(three, three.nodes[2:]) as copies:
        (second,) = copies.nodes
        write(three.nodes[0])
        if is_empty:
            shutil.rmtree(second.data)
            second.start(wait=False).log.wait_for("node_not_let_in", timeout=30)
            with closing(second.root()) as client:
                refusal = expect(client.call("GET", "/readyz"), 503)
            assert "a member with its name" in refusal.json["message"]
        else:
            segment = wal.segments(second)[0]
            segment.flip_bit(segment.batches()[0].payload)
            waits = second.start(wait=False).log.wait_for("rejoin_waits", timeout=30)
            assert "A copy of a node" in waits.text
        check_untouched(three)


@long
def test_a_frozen_member_gives_way_to_a_node_with_a_new_disk(three: Cluster) -> None:
    """Its kernel keeps the connections open."""
    three.allow("event=node_removed")
    leader, _, frozen = three.nodes
    lead(leader)
    write(leader)
    with Copies(three, [frozen]) as copies:
        (new,) = copies.nodes
        shutil.rmtree(new.data)
        for process in frozen.all_processes():  # insid, too, or it would restart its workers
            process.signal(signal.SIGSTOP)
        assert has(new.start())
        frozen.kill()


@long
def test_a_clone_does_not_replace_the_cluster(three: Cluster) -> None:
    write(three.nodes[0])
    with Copies(three, three.nodes[2:]) as copies:
        clone = copies.nodes[0].start(wait=False, options=["--found-anew"])
        assert clone.wait_exit(30) == 1
        assert "has a leader" in clone.log.wait_for("founding_anew_refused").text
    check_untouched(three)


def test_a_copy_of_the_cluster_leaves_the_original_alone(three: Cluster) -> None:
    """Not even while the third original is down, when its copy could pass for it."""
    write(three.nodes[0])
    three.wait_equal()
    with Copies(three, three.nodes) as copies:
        late, *early = copies.nodes
        assert three.nodes[1].stop() == 0
        for _ in range(2):
            for node in early:
                node.start(wait=False)
            for node in early:
                node.wait_ready()
            write(early[0], "test")
            wait_listed(three, early[0], late)
            for node in early:
                assert node.stop() == 0
        for node in early:
            node.log.wait_for("address_not_dialed", address=address(three.nodes[0]))
            dialed = {line.fields["address"] for line in node.log.find("peer_up")}
            assert dialed <= {address(one) for one in copies.nodes}
    three.nodes[1].start()
    check_untouched(three)
    assert not has(three.nodes[0], "test")


@long
def test_a_copy_of_one_node_becomes_a_cluster_of_its_own(three: Cluster) -> None:
    original = three.nodes[0]
    write(original)
    assert original.stop() == 0
    with Copies(three, [original]) as copies:
        nodes = copies.settings.values["nodes"]
        copies.settings.values["nodes"] = {original.id: nodes[original.id]}
        copies.write_config()
        single = copies.nodes[0].start(options=["--found-anew"])
        assert has(single)
        assert single.log.lacks("peer_up")
    original.start()
    check_untouched(three)


@long
def test_nodes_move_one_by_one_and_each_file_knows_only_its_own_move(three: Cluster) -> None:
    moved: list[Copies] = []
    running = list(three.nodes)
    write(running[0])
    try:
        for number, old in enumerate(three.nodes):
            assert old.stop() == 0
            moved.append(Copies(three, [old], f"moved{number}"))
            running[number] = moved[-1].nodes[0].start()
            for node in running:
                wait_listed(three, node, running[number])
        for node in running:
            assert node.stop() == 0
        for node in running:
            node.start(wait=False)
        for node in running:
            node.wait_ready()
            assert has(node)
            assert "former" not in Path(node.data, "addresses").read_text()
    finally:
        for copies in moved:
            copies.nodes[0].clean_up()


@long
@pytest.mark.parametrize("reloads_first", [True, False], ids=["reload first", "reload late"])
def test_all_raft_addresses_change_one_node_at_a_time(three: Cluster, reloads_first: bool) -> None:
    def reload(nodes: list[Node]) -> None:
        for node in nodes:
            position = node.log.size()
            node.process.send_signal(signal.SIGHUP)
            node.log.wait_for("config_reloaded", position, process="raft")

    first, *others = three.nodes
    write(first)
    for own in three.settings.values["nodes"].values():
        own["raftBinding"] = f"127.0.0.1:{three.ports.take()}"
    three.rewrite()
    if reloads_first:
        reload(three.nodes)
    for node in three.nodes:
        assert node.stop() == 0
        node.start(wait=False)
        if node is first and not reloads_first:
            assert "reload" in node.log.wait_for("address_not_dialed").text
            reload(others)
        node.wait_ready()
        assert has(node)
        wait_listed(three, node, node)
    assert all(node.log.lacks("address_not_dialed") for node in others)


@long
def test_a_node_that_is_bound_to_all_addresses_moves_and_gets_a_new_disk(three: Cluster) -> None:
    """No file says where it is."""
    node = three.nodes[2]
    own = three.settings.values["nodes"][node.id]
    write(node)
    for loses_disk in (False, False, True):
        assert node.stop() == 0
        if loses_disk:
            shutil.rmtree(node.data)
        three.move_node(node)
        reached_at = own["raftBinding"]
        own["raftBinding"] = reached_at.replace("127.0.0.1", "0.0.0.0")
        three.rewrite()
        assert has(node.start())
        three.wait_voters(node=node)
        until(lambda at=reached_at: addresses(three, node)[node.id] == at, "it has moved", 30)
        for other in three.nodes[:2]:  # they read the file
            assert other.stop() == 0
            other.start()

"""Copies of machines stay apart from their originals, and nodes that really move are let in."""

import shutil
import signal
from contextlib import closing
from pathlib import Path

import pytest

from harness import wal
from harness.client import expect
from harness.cluster import Cluster
from harness.copies import Copies
from harness.leading import lead
from harness.log import wait_for_any
from harness.node import Node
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
    assert clone.wait_exit(30) == 1
    clone.log.wait_for("node_is_copy")


def check_untouched(three: Cluster) -> None:
    for node in three.nodes:
        node.wait_ready()
        assert has(node)
        assert node.log.lacks("member_replaced") and node.log.lacks("member_moved")


@pytest.mark.varied
@pytest.mark.parametrize("number", [2, 0], ids=["follower", "leader"])
def test_a_clone_stops_and_stays_out_while_its_original_restarts(three: Cluster, number: int):
    original = three.nodes[number]
    lead(three.nodes[0])
    with Copies(three, [original]) as copies:
        (clone,) = copies.nodes
        write(original)
        check_refused(clone.start(wait=False))
        wait_for_any(three.nodes, "copy_refused", member=original.id)
        assert original.stop() == 0
        position = clone.log.size()
        check_refused(clone.start(wait=False))
        assert clone.log.lacks("peers_listening", position)
        original.start()
    check_untouched(three)


@long
def test_a_clone_that_announces_the_address_of_its_original_stops(three: Cluster) -> None:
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


@pytest.mark.parametrize("clone_leads", [False, pytest.param(True, marks=long)])
def test_a_clone_that_has_stood_in_yields_to_its_original(three: Cluster, clone_leads: bool):
    leader, _, original = three.nodes
    lead(leader)
    assert original.stop() == 0
    with Copies(three, [original]) as copies:
        clone = copies.nodes[0].start()
        wait_listed(three, leader, clone)
        if clone_leads:
            lead(clone)
        write(clone)
        three.wait_equal(three.nodes[:2])
        original.start(wait=False)
        check_refused(clone)
    original.wait_ready()
    assert has(original)
    wait_listed(three, leader, original)
    assert all(node.log.lacks("member_replaced") for node in three.nodes)


@long
def test_the_original_rejoins_if_a_majority_needed_its_stand_in(three: Cluster) -> None:
    """With the third node, it could otherwise elect a leader that lacks the write."""
    three.allow("event=(log_damaged|rebuild_ordered)")
    leader, third, original = three.nodes
    lead(leader)
    assert original.stop() == 0
    with Copies(three, [original]) as copies:
        clone = copies.nodes[0].start()
        assert third.stop() == 0
        write(clone)
        original.start(wait=False)
        check_refused(clone)
    original.log.wait_for("log_damaged", timeout=30)
    third.start()
    original.log.wait_for("log_set_aside", timeout=30)
    original.wait_ready()
    assert has(original)


@long
def test_a_stand_in_cannot_stop_a_member_by_calling_it_a_copy(three: Cluster) -> None:
    """The stand-in's file names the clone of that member, so it prefers the clone."""
    leader, member, absent = three.nodes
    lead(leader)
    assert absent.stop() == 0
    with Copies(three, [member, absent]) as copies:
        clone, stand_in = copies.nodes
        stand_in.start()
        until(lambda: member.log.find("peer_up", address=address(stand_in)), "they have met", 30)
        clone.start(wait=False)
        member.log.wait_for("peer_refused", timeout=30, fault="identity", peer=absent.id)
        check_refused(clone)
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
        else:
            segment = wal.segments(second)[0]
            segment.flip_bit(segment.batches()[0].payload)
            check_refused(second.start(wait=False))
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

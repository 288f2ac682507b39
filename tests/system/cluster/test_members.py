"""Who belongs to the cluster: nodes that are new, wiped, removed, moved or somebody else's."""

import os
import shutil
import signal
import time
from contextlib import closing

import pytest

from harness import nemesis
from harness.client import expect
from harness.node import Node
from harness.settings import PATIENT, SHORT
from harness.wait import until
from harness.workload import Workload


def wipe(cluster, node):
    """Its disk is lost. What it kept on tmpfs is there still, and belongs to nothing any more."""
    cluster.allow(f"node={node.id} .*event=rebuild_ordered")
    nemesis.wipe(node)


def members(cluster, node=None):
    """{id: member} as a node (the first) knows them."""
    status = until(lambda: cluster.status(node or cluster.nodes[0]), "its raft process answers")
    return {member["id"]: member for member in status["members"]}


def test_every_node_shows_the_data_and_snapshots_of_all(three):
    """Only one has made a snapshot. It knows its age after a restart. Another one then dies."""
    token, maker, down = three.create_key("data"), three.nodes[1], three.nodes[2]

    def shows(node, condition):
        until(
            lambda: condition(members(three, node)),
            f"{node.id} shows it: {members(three, node)}",
            30,
            0.05,
        )

    client = maker.client(token)
    for number in range(8):
        expect(client.set(f"key{number}", "x" * 500_000), 200)
    client.close()
    client = maker.root()
    expect(client.get_path("/admin/backup"), 200)
    client.close()

    def has_all(shown):
        with_snapshot = [
            name for name, one in shown.items() if one["snapshot_age_seconds"] is not None
        ]
        return with_snapshot == [maker.id] and all(
            (one["data_bytes"] or 0) > 4_000_000 for one in shown.values()
        )

    for node in three.nodes:
        shows(node, has_all)
    made = os.path.join(maker.data, "snapshots")
    for name in os.listdir(made):
        os.utime(os.path.join(made, name, "manifest"), (1e9, time.time() - 3600))
    assert maker.stop() == 0
    maker.start()
    for node in three.nodes:
        shows(node, lambda shown: (shown[maker.id]["snapshot_age_seconds"] or 0) >= 3600)
    down.kill()
    for node in three.nodes[:2]:
        shows(node, lambda shown: shown[down.id]["data_bytes"] is None)


def test_every_node_shows_how_busy_all_are_and_where_their_maps_are(three):
    """A follower serves reads, and nobody else does anything."""
    busy = three.followers(three.wait_leader())[0]
    client = busy.client(three.create_key("busy"))

    def shows(node):
        expect(client.get("nothing"), 404)
        loads = {
            name: (bool(one["reads_per_second"]), one["read_p50_us"] is not None)
            for name, one in members(three, node).items()
        }
        memory = [one["memory_bytes"] or 0 for one in members(three, node).values()]
        expected = {node.id: (node is busy, node is busy) for node in three.nodes}
        return loads == expected and min(memory) > 1 << 20

    def shows_maps(node):
        return [one["cacheq_on_disk"] for one in members(three, node).values()] == [0, 0, 0]

    for node in three.nodes:
        until(lambda node=node: shows(node), f"{node.id} shows that {busy.id} is busy", 30)
    for node in three.nodes:
        until(lambda node=node: shows_maps(node), f"{node.id} knows the places of all maps", 30)
    client.close()


@pytest.mark.extra
def test_a_wiped_follower_gets_everything_back(three):
    with Workload(three) as work:
        leader = three.wait_leader()
        follower = three.followers(leader)[0]
        rest, begun = [node for node in three.nodes if node is not follower], time.monotonic()
        follower.kill()
        wipe(three, follower)
        follower.start()
        work.wait_progress()
        three.wait_voters()
        work.check_no_errors(rest, begun)
    work.check()


@pytest.mark.gate
def test_a_wiped_default_leader_joins_and_founds_nothing(three):
    cluster_id = three.status(three.nodes[0])["cluster_id"]
    with Workload(three) as work:
        default = three.nodes[0]
        begun = time.monotonic()
        default.kill()
        wipe(three, default)
        default.start()
        work.wait_progress()
        three.wait_voters()
        work.check_no_errors(three.nodes[1:], begun)
    assert {three.status(node)["cluster_id"] for node in three.nodes} == {cluster_id}
    work.check()


@pytest.mark.extra
def test_a_removed_node_says_so_and_joins_again_when_told(three):
    leader = three.wait_leader()
    gone, stays = three.followers(leader)
    three.allow("event=node_removed", "event=rebuild_ordered")
    with Workload(three, [leader, stays]) as work:
        client = stays.root()
        expect(client.remove(gone.id), 200)
        three.wait_voters([leader.id, stays.id], leader)
        gone.log.wait_for("node_removed")
        outside = gone.root()
        answer = until(lambda: refused(outside), "the removed node refuses", pause=0.05)
        assert "removed" in answer.json["message"], answer
        expect(outside.call("GET", "/readyz"), 503)
        expect(outside.call("GET", "/healthz"), 200)
        work.wait_progress()
        address = three.settings.values["nodes"][gone.id]["raftBinding"]
        expect(client.join(gone.id, address), 200)
        gone.wait_ready()
        three.wait_voters(node=leader)
        for one in (client, outside):
            one.close()
    work.check_no_errors()
    work.check(three.nodes)


def refused(client):
    answer = client.set("k", "v")
    return answer if answer.error_type == "NO_LEADER" else None


@pytest.mark.extra
def test_a_node_removed_while_away_stays_out(three):
    leader = three.wait_leader()
    gone, stays = three.followers(leader)
    three.allow("event=node_removed")
    with Workload(three, [leader, stays]) as work:
        gone.kill()
        client = leader.root()
        expect(client.remove(gone.id), 200)
        gone.start(wait=False)
        gone.log.wait_for("node_removed")
        outside = gone.root()
        answer = until(lambda: refused(outside), "the removed node refuses", pause=0.05)
        assert "removed" in answer.json["message"], answer
        assert set(members(three, leader)) == {leader.id, stays.id}
        for one in (client, outside):
            one.close()
    work.check_no_errors()
    work.check([leader, stays])


@pytest.mark.parametrize("is_replaced", [False, True], ids=["removed", "replaced"])
def test_a_node_whose_elections_are_refused_learns_that_it_is_out(three, is_replaced):
    """It never saw the entry that removed it, so it stands for election again and again. Replaced:
    a node with a new disk has had its name meanwhile."""
    leader = three.wait_leader()
    gone = three.followers(leader)[0]
    three.allow("event=node_removed", "event=rebuild_ordered", "event=node_not_let_in")
    assert gone.stop() == 0
    if is_replaced:
        os.rename(gone.data, f"{gone.data}.old")
        gone.start()
        three.wait_voters()
        assert gone.stop() == 0
        shutil.rmtree(gone.data)
        os.rename(f"{gone.data}.old", gone.data)
    else:
        with closing(leader.root()) as root:
            expect(root.remove(gone.id), 200)
    assert leader.stop() == 0  # no leader remembers that it has something to tell the node
    leader.start()
    position = gone.log.size()
    gone.start(wait=False)
    gone.log.wait_for("node_removed", position)
    with closing(gone.root()) as outside:
        answer = until(lambda: refused(outside), "the removed node refuses", pause=0.05)
    assert "removed" in answer.json["message"], answer


@pytest.mark.gate
def test_a_replaced_node_learns_that_beside_its_running_successor(three):
    leader = three.wait_leader()
    new = three.followers(leader)[0]
    three.allow("event=rebuild_ordered", "event=node_not_let_in", "event=peer_refused")
    assert new.stop() == 0
    folder = three.scratch.file("old-machine")
    os.mkdir(folder)
    os.rename(new.data, f"{folder}/{new.id}")
    with open(new.config_path, encoding="utf-8") as file:
        text = file.read().replace(three.settings.values["dataDir"], folder)
    with open(f"{folder}/cluster.yaml", "w", encoding="utf-8") as file:
        file.write(text)
    old = Node(new.id, f"{folder}/cluster.yaml", three.settings, folder)
    three.move_node(new)
    new.start()
    three.wait_voters()
    position = leader.log.size()
    old.start(wait=False)
    try:
        old.log.wait_for("node_removed")
        assert leader.log.lacks("peer_down", position, peer=new.id)
    finally:
        old.clean_up()


@pytest.mark.gate
def test_a_leader_that_is_removed_hands_over_first(make_three):
    three = make_three(raft={"electionTimeout": "1m"})  # a request that waits for one fails
    three.allow("event=node_removed")
    leader = three.wait_leader()
    rest = three.followers(leader)
    with Workload(three, rest) as work:
        client = rest[0].root()
        expect(client.remove(leader.id), 200)
        client.close()
        three.wait_leader(rest, other_than=leader)
        three.wait_voters([node.id for node in rest], rest[0])
        work.wait_progress()
    work.check_no_errors()
    work.check(rest)


@pytest.mark.gate
def test_a_removal_waits_for_answers_of_the_voters_that_remain(make_three):
    """With this election timeout, the leader counts a dead node as active throughout the test."""
    three = make_three(raft={"electionTimeout": "1m"}, limits=SHORT)
    leader = three.wait_leader()
    living, dead = three.followers(leader)
    dead.kill()
    with closing(leader.root()) as client:
        refusal = expect(client.remove(living.id), 409, "CONFLICT")
        assert "the voters that answer are no majority" in refusal.json["message"]
        expect(client.remove(dead.id), 200)
    three.wait_voters([leader.id, living.id], leader)


@pytest.mark.extra
def test_a_fourth_node_joins_by_itself(make_cluster):
    cluster = make_cluster(4, limits=PATIENT)
    for node in cluster.nodes[:3]:
        node.start(wait=False, found=node is cluster.nodes[0])
    for node in cluster.nodes[:3]:
        node.wait_ready()
    with Workload(cluster, cluster.nodes[:3]) as work:
        cluster.nodes[3].start()
        cluster.wait_voters()
        work.wait_progress()
    work.check_no_errors()
    work.check(cluster.nodes)


@pytest.mark.extra
def test_a_node_that_moved_is_found_at_its_new_address(three):
    leader = three.wait_leader()
    moved = three.followers(leader)[0]
    assert moved.stop() == 0
    new = f"127.0.0.1:{three.ports.take()}"
    three.settings.values["nodes"][moved.id]["raftBinding"] = new
    three.rewrite()
    moved.start()
    until(
        lambda: members(three, leader).get(moved.id, {}).get("raft_address") == new,
        "the members show the new address",
        pause=0.05,
    )
    with Workload(three) as work:
        work.wait_progress()
    work.check_no_errors()
    work.check()


@pytest.mark.long
def test_the_leader_logs_which_member_does_not_answer(make_three):
    three = make_three(raft={"electionTimeout": "3s"})  # the leader must stay
    leader = three.wait_leader()
    gone = three.followers(leader)[0]
    for _ in range(2):
        position = leader.log.size()
        gone.kill()
        leader.log.wait_for("member_unreachable", position, timeout=40, member=gone.id)
        assert leader.log.lacks("member_answers", position)
        gone.start()
        leader.log.wait_for("member_answers", position, member=gone.id)
        assert len(leader.log.wait_all("member_unreachable", position)) == 1


def test_data_of_another_cluster_are_refused_and_harm_nobody(three, make_three):
    """As when somebody starts a node with an old folder."""
    other = make_three(rootPrefix=three.settings.values["rootPrefix"])
    leader = three.wait_leader()
    stranger, stays = three.followers(leader)
    three.allow("event=cluster_differs", "event=rebuild_ordered")
    namesake = other.node(stranger.id)
    assert namesake.stop() == 0
    with Workload(three, [leader, stays]) as work:
        stranger.kill()
        shutil.rmtree(stranger.data)
        shutil.copytree(
            namesake.data, stranger.data, ignore=shutil.ignore_patterns("*.mdb", "run")
        )
        stranger.start(wait=False)
        line = stranger.log.wait_for("cluster_differs")
        ids = {line.fields["cluster"], line.fields["peer_cluster"]}
        assert ids == {
            three.status(leader)["cluster_id"],
            other.status(other.node(leader.id))["cluster_id"],
        }
        client = stranger.client()
        expect(client.call("GET", "/readyz"), 503)
        client.close()
        work.wait_progress()
    work.check_no_errors()
    work.check([leader, stays])


# ---- what is refused


def test_changes_that_make_no_sense_are_refused(make_three):
    three = make_three(raft={"electionTimeout": "5s"}, limits=SHORT)  # the leader must stay
    leader = three.wait_leader()
    follower = three.followers(leader)[0]
    address = three.settings.values["nodes"][follower.id]["raftBinding"]
    for node in three.nodes:
        client = node.root()
        expect(client.remove("nobody"), 404, "NOT_FOUND")
        expect(client.transfer("nobody"), 404, "NOT_FOUND")
        expect(client.join(follower.id, address), 409, "CONFLICT")
        expect(client.join("nobody", "127.0.0.1:1"), 503, "NO_LEADER")
        client.close()
    assert three.wait_leader() is leader


@pytest.mark.varied
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM], ids=lambda one: one.name)
def test_a_node_ending_while_it_joins_joins_when_it_is_back(make_cluster, number):
    cluster = make_cluster(3, limits=PATIENT)
    for node in cluster.nodes[:2]:
        node.start(wait=False, found=node is cluster.nodes[0])
    cluster.wait_leader(cluster.nodes[:2])
    late = cluster.nodes[2]
    for pause in (0.05, 0.1, 0.2, 0.3, 0.5):
        late.start(wait=False)
        time.sleep(pause)
        late.process.send_signal(number)
        late.wait_exit()
    late.start()
    cluster.wait_voters()
    with Workload(cluster) as work:
        work.wait_progress()
    work.check_no_errors()
    work.check()

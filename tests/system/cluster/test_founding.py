"""How a cluster begins: once, whatever the order of the first starts, who is missing, and what is
killed meanwhile; and never beside one that exists."""

import itertools
import os
import time

import pytest

from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import run_insid
from harness.settings import PATIENT
from harness.wait import until

ORDERS = list(itertools.permutations(range(3)))
PAUSE = 2.5  # seconds between first starts
FOUND = 8.0  # seconds in which --found would have founded a cluster


def founded(cluster):
    """Names of the nodes that have founded a cluster, one for each time."""
    return [node.id for node in cluster.nodes for _ in node.log.so_far("cluster_founded")]


def refusal(node, path="/readyz"):
    """What a node says that does not serve."""
    client = node.root()
    answer = expect(client.call("GET", path), 503, "NO_LEADER")
    client.close()
    return answer.json["message"]


def cluster_ids(cluster):
    return {
        until(lambda node=node: cluster.status(node), f"{node.id} answers")["cluster_id"]
        for node in cluster.nodes
    }


def check_one(cluster, founders):
    """All nodes are voters of one cluster and serve."""
    for node in cluster.nodes:
        node.wait_ready()
    cluster.wait_voters()
    assert len(cluster_ids(cluster)) == 1
    until(lambda: len(founded(cluster)) >= len(founders), "the founding is logged")
    assert founded(cluster) == founders
    cluster.wait_equal()


@pytest.mark.varied
@pytest.mark.parametrize("order", ORDERS, ids=lambda order: "".join(map(str, order)))
def test_machines_are_started_in_any_order_with_pauses(make_cluster, order):
    cluster = make_cluster(3)
    nodes = [cluster.nodes[number] for number in order]
    for node in nodes[:2]:
        node.start(wait=False)
        time.sleep(PAUSE)  # the pause is part of the scenario
    missing = f"waits for {nodes[2].id}: "
    for node in nodes[:2]:
        node.wait_worker_ready("gateway", 0)
        until(lambda node=node: missing in refusal(node), f"{node.id} has met the other one")
    assert not founded(cluster)
    nodes[2].start()
    check_one(cluster, ["node0"])


def test_a_default_leader_without_its_disk_founds_no_second_database(make_three):
    """All lose their power; it comes back first."""
    three = make_three()
    token = three.create_key("tenant")
    client = three.nodes[0].client(token)
    expect(client.set("order", "1001"), 200)
    client.close()
    three.wait_equal()
    default = three.nodes[0]
    for node in three.nodes:
        node.kill()
    three.allow("node=node0 .*event=rebuild_ordered")
    wipe(default)
    position = default.log.size()
    three.rewrite(limits={"requestTimeout": "1s"})
    default.start(wait=False)
    default.log.wait_for("founding_waits", position)
    client = default.client(token)
    for answer in (client.get("order"), client.set("order", "1")):
        expect(answer, 503, "NO_LEADER")
        assert "waits for node1, node2: " in answer.json["message"]
    three.set_request_timeout(PATIENT["requestTimeout"], default)
    for node in three.nodes[1:]:
        node.start(wait=False)
    check_one(three, ["node0"])
    assert expect(client.get("order"), 200).data == "1001"
    client.close()


@pytest.mark.varied
@pytest.mark.parametrize("founder", [0, 1])
def test_found_begins_with_fewer_and_the_others_join_later(make_cluster, founder):
    cluster = make_cluster(3)
    first, second, third = cluster.nodes[founder], cluster.nodes[1 - founder], cluster.nodes[2]
    second.start(wait=False)
    first.start(wait=False)
    cluster.nodes[0].log.wait_for("founding_waits", reason=waits_for(third))
    assert first.stop() == 0
    first.start(found=True)
    second.wait_ready()
    cluster.wait_voters([first.id, second.id])
    key = cluster.create_key("tenant")
    third.start()
    client = third.client(key)
    expect(client.set("k", "v"), 200)
    client.close()
    check_one(cluster, [first.id])
    assert first.stop() == 0
    first.start(found=True)  # a unit file that keeps the flag
    first.log.wait_for("found_ignored")
    check_one(cluster, [first.id])
    for node in cluster.nodes:
        node.kill()
    cluster.allow(f"node={first.id} .*event=rebuild_ordered")
    wipe(first)
    position = first.log.size()
    first.start(wait=False, found=True)  # and has lost its disk
    first.log.wait_for("found_ignored", position, mark=f"user.insi.founded.{first.id}")
    if founder == 0:
        first.log.wait_for("founding_waits", position)
    for node in (second, third):
        node.start(wait=False)
    check_one(cluster, [first.id])


def test_found_is_ignored_if_its_mark_cannot_be_read(make_cluster):
    node = make_cluster(2).nodes[0]
    mark = f"user.insi.founded.{node.id}"
    os.setxattr(node.config_path, mark, bytes(100))  # too long, so that reading it fails
    node.start(wait=False, found=True)
    assert "cannot read" in node.log.wait_for("found_ignored", mark=mark).text
    node.log.wait_for("founding_waits")
    assert node.stop() == 0
    assert run_insid(node, "--resolve", "allow-found").returncode == 0
    assert mark not in os.listxattr(node.config_path)


def test_the_operator_allows_found_again_after_all_data_is_lost(make_cluster):
    node = make_cluster(2).nodes[0]
    assert node.start(found=True).stop() == 0
    assert run_insid(node, "--resolve", "allow-found").returncode == 1, "it has its cluster"
    wipe(node)
    assert b"--resolve allow-found " in run_insid(node, "--diagnose").stdout
    assert run_insid(node, "--resolve", "allow-found").returncode == 0
    node.start(found=True).log.wait_all("cluster_founded", at_least=2)


def waits_for(node):
    return (
        f"waits for {node.id}: insid founds a new cluster when all nodes of the file answer, "
        "or with --found"
    )


@pytest.mark.gate
def test_found_on_every_machine_makes_one_cluster(make_cluster):
    cluster = make_cluster(3)
    for node in reversed(cluster.nodes):
        node.start(wait=False, found=True)
    check_one(cluster, ["node0"])


def test_found_is_refused_beside_a_node_with_data(three):
    default, holder, last = three.nodes
    three.create_key("tenant")  # after a write, the list of voters is not on one disk alone
    for node in three.nodes:
        node.kill()
    three.allow("node=node0 .*event=rebuild_ordered")
    wipe(default)
    holder.start(wait=False)
    position = default.log.size()
    default.start(wait=False, found=True)
    default.log.wait_for("founding_refused", position, peer=holder.id)
    time.sleep(FOUND)  # the pause is part of the scenario
    assert "has not joined a cluster yet" in refusal(default)
    last.start(wait=False)
    check_one(three, ["node0"])


def test_a_second_database_stops_serving_when_it_meets_the_first(three):
    """--found was used while the others were down, or an earlier version did so by itself."""
    token = three.create_key("tenant")
    default, rest = three.nodes[0], three.nodes[1:]
    for node in three.nodes:
        node.kill()
    three.allow("event=cluster_differs", "node=node0 .*event=rebuild_ordered")
    wipe(default)
    default.start(found=True)
    client = default.root()
    expect(client.set("order", "1"), 200)
    for node in rest:
        node.start(wait=False)
    default.log.wait_for("node_stands_apart")
    for node in rest:
        node.wait_ready()
    for answer in (client.get("order"), client.set("order", "2"), client.call("GET", "/readyz")):
        expect(answer, 503, "NO_LEADER")
        assert "different cluster" in answer.json["message"]
    assert expect(client.get("order", consistency="stale"), 200).data == "1", "its data stay"
    client.close()
    client = rest[0].client(token)
    expect(client.set("order", "3"), 200)
    client.close()
    default.kill()
    wipe(default)
    default.start()
    check_one(three, ["node0", "node0"])


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("moment", ["cluster_unnamed", "cluster_named", "leader_unwritten"])
@pytest.mark.parametrize("count", [1, 3])
def test_a_founder_killed_meanwhile_founds_one_cluster(make_cluster, count, moment):
    cluster = make_cluster(3)
    mark = cluster.scratch.file("killed")
    fail = {"INSI_TEST_FAIL": f"{moment}:kill:{mark}"}
    cluster.nodes[0].start(wait=False, environment=fail, found=count == 1)
    for node in cluster.nodes[1:count]:
        node.start(wait=False)
    until(lambda: os.path.exists(mark), f"{moment} is passed", pause=0.05)
    cluster.nodes[0].wait_ready()
    for node in cluster.nodes[count:]:
        node.start(wait=False)
    cluster.wait_voters()
    assert len(cluster_ids(cluster)) == 1
    cluster.wait_equal()


@pytest.mark.gate
def test_a_new_node_with_another_root_prefix_neither_founds_nor_joins(make_cluster):
    cluster = make_cluster(3)
    first, second, odd = cluster.nodes
    prefix = cluster.settings.values["rootPrefix"]

    def start_odd():
        odd.config_path = cluster.scratch.file("odd.yaml")
        cluster.settings.values["rootPrefix"] = "another"
        cluster.settings.write(odd.config_path)
        cluster.settings.values["rootPrefix"] = prefix
        odd.start(wait=False).log.wait_for("root_prefix_differs", odd.started_at)
        assert "another rootPrefix" in refusal(odd)

    def correct_odd():
        assert odd.stop() == 0
        odd.config_path = cluster.config_path
        odd.start(wait=False)
        check_one(cluster, [first.id])

    for node in first, second:
        node.start(wait=False)
    start_odd()
    assert first.log.wait_for("root_prefix_differs").fields["peer"] == odd.id
    assert "another rootPrefix" in refusal(first) and founded(cluster) == []
    correct_odd()

    assert odd.stop() == 0
    wipe(odd)
    start_odd()
    assert all(node.log.lacks("member_replaced") for node in (first, second))
    correct_odd()

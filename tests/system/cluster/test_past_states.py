"""Each node's history opens the states that the cluster really had, whatever has happened to it."""

import os
import random
import re
from contextlib import closing
from pathlib import Path

import pytest

from harness import rescue, seeds, snapshots, states, wal
from harness.client import Dropped, expect
from harness.nemesis import Nemesis
from harness.settings import PATIENT


def earliest(node):
    return int(node.log.wait_all("history_kept")[-1].fields["index"])


@pytest.mark.parametrize("steps, points", [(1, 3), pytest.param(8, 12, marks=pytest.mark.long)])
def test_every_node_opens_the_true_states(make_cluster, tmp_path, steps, points):
    insid = states.insid_without_gateway(tmp_path)
    cluster = make_cluster(3, limits=PATIENT, **rescue.HISTORY, **snapshots.SMALL)
    nemesis, chance = Nemesis(cluster, seeds.draw()), random.Random(seeds.draw())
    rescue.wait_history(cluster.start())
    token = cluster.create_key("shop")
    with states.Witness(cluster) as witness:
        witness.wait_progress()
        for _ in range(steps):
            nemesis.together()
            witness.wait_progress()
        absent = chance.choice(cluster.nodes)
        absent.kill()
        snapshots.outrun(cluster, token, absent)
        absent.start().log.wait_for("snapshot_installed", absent.started_at, 30)
        witness.wait_progress()
    cluster.wait_equal()

    begin = max(map(earliest, cluster.nodes))
    seen = sorted((one for one in witness.seen if one[1] >= begin), key=lambda one: one[1])
    for worker, index, truth in chance.sample(seen, points) + seen[-1:]:
        for node in cluster.nodes:
            found = states.rescued_hashes(cluster, node.data, index, insid)
            installed = re.findall(r"snapshot_install_begun.* index=(\d+)", node.log.text())
            if found != "gap" or index >= max(map(int, installed), default=0):
                assert found[worker] == truth, (node.id, index, found)
    assert all(node.log.lacks("history_dropped") for node in cluster.nodes)


@pytest.mark.gate
def test_writes_of_a_deposed_leader_are_never_opened(make_three):
    """Its log has them at indexes that the others have filled, and then later entries."""
    cluster = make_three(**rescue.HISTORY, **snapshots.SMALL)
    rescue.wait_history(cluster)
    token, deposed = cluster.create_key("shop"), cluster.wait_leader()
    # The check of an API key may need a majority, and then its write would not reach the log.
    with closing(deposed.root(1)) as root:
        good = expect(root.set("kept", "yes"), 200).index
        for node in cluster.followers(deposed):
            node.kill()
        with pytest.raises(Dropped):
            root.set("never-committed", "x")
    assert b"never-committed" in Path(wal.segments(deposed)[-1].path).read_bytes()
    deposed.kill()
    for node in cluster.followers(deposed):
        node.start(wait=False)
    leader = snapshots.outrun(cluster, token, deposed)
    deposed.start().log.wait_for("snapshot_installed", timeout=30)
    last = snapshots.write(cluster, token, leader, 1)

    with rescue.empty_node(cluster) as target:
        assert rescue.prepare(target.nodes[0], deposed.data, good + 4) == "gap"
    with (
        rescue.rescue_node(cluster, deposed.data, last + 1) as opened,
        closing(opened.nodes[0].root()) as root,
    ):
        assert [root.get(key).status for key in ("kept", "never-committed")] == [200, 404]


@pytest.mark.extra
def test_a_node_that_rejoins_begins_a_new_history(make_three):
    cluster = make_three(**rescue.HISTORY)
    cluster.allow("event=(log_refused|log_damaged|rebuild_ordered)")
    rescue.wait_history(cluster)
    node = cluster.nodes[2]
    assert node.stop() == 0
    os.truncate(Path(node.data, "log/identity"), 50)
    node.start(wait=False).log.wait_for("history_dropped", timeout=30, reason="rejoin")
    node.wait_ready()
    rescue.wait_history(cluster, [node])
    assert not list(Path(node.data, "damaged/log").glob("history*"))
    with closing(node.root()) as root:
        index = expect(root.set("after", "the rejoin"), 200).index
    with (
        rescue.rescue_node(cluster, node.data, index + 1) as opened,
        closing(opened.nodes[0].root()) as root,
    ):
        expect(root.get("after"), 200)

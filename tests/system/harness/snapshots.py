"""Writes until the logs are cut, so that a follower needs a snapshot."""

import itertools
import shutil
from contextlib import closing

from .client import expect
from .restoring import back_up
from .wait import until

SMALL = {"raft": {"snapshotLogSize": "16KiB"}}
VALUE = "x" * 2000


def write(cluster, token, node, count, prefix="k", value=VALUE):
    """Sets `count` keys, in batches. Returns the index of the last one."""
    client = node.client(token)
    for first in range(0, count, 100):
        batch = [(f"{prefix}{i:06d}", value) for i in range(first, min(first + 100, count))]
        index = expect(client.batchset(batch), 200).index
    client.close()
    return index


def outrun(cluster, token, follower, value=VALUE):
    """The follower was stopped, or is cut off. The others write until the logs of both begin after
    its last entry, since either may lead when it is back. Returns their leader."""
    others, positions = cluster.followers(follower), cluster.log_positions()
    leader, turns = cluster.wait_leader(others, other_than=follower), itertools.count()
    missed = write(cluster, token, leader, 100, "behind", value)

    def is_cut(node):
        cuts = node.log.find("log_cut", positions[node.id])
        return cuts and int(cuts[-1].fields["index"]) >= missed

    def step():
        write(cluster, token, leader, 100, "behind", f"{next(turns)} {value}")
        return all(map(is_cut, others))

    until(step, "the logs of the others are cut", 90)
    return cluster.wait_leader(others, other_than=follower)


def cut_logs(nodes):
    """Gives each node two new snapshots with few writes. It then sends no earlier entry."""
    for _ in range(2):
        with closing(nodes[0].root()) as root:
            expect(root.set("cut", ""), 200)
        for node in nodes:
            back_up(node)


def join_from_snapshot(cluster):
    """Empties a follower, and returns it when it votes again. Its log begins after a snapshot."""
    node = cluster.followers(cluster.wait_leader())[0]
    assert node.stop() == 0
    shutil.rmtree(node.data)
    cut_logs(cluster.followers(node))
    node.start().log.wait_for("snapshot_installed")
    cluster.wait_voters(node=node)
    return node

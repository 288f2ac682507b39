"""Uploads of blobs while nodes die."""

import os

import pytest

from harness.blobs import PIECE, Upload, stored, wait_stored
from harness.client import expect
from harness.wait import until

CONTENT = os.urandom(80 * PIECE)


def test_an_upload_outlives_the_leader_unless_it_came_through_that_node(make_three):
    """The one that survives has paused for longer than the other one's time to live."""
    cluster = make_three(limits={"requestTimeout": "5s"})
    token, leader = cluster.create_key("tenant"), cluster.wait_leader()
    follower = cluster.followers(leader)[0]
    survivor = Upload(follower, token, "survivor", CONTENT)
    wait_stored(leader, 0, 39, 1)
    with Upload(leader, token, "lost", CONTENT):
        until(lambda: stored(follower)[2] == 2, "the follower has both uploads")
        leader.kill()
    wait_stored(follower, 0, 39, 1)
    expect(survivor.finish(), 200)
    leader.start()
    for node in cluster.nodes:
        assert expect(node.client(token).blob("GET", "survivor"), 200).body == CONTENT
        assert stored(node) == (1, 80, 0)
    cluster.wait_equal()

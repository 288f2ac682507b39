"""A linearizable read needs a majority, and trusts no clock."""

import signal
import time
from contextlib import closing

import pytest

from harness.client import expect
from harness.wait import until


@pytest.mark.gate
def test_a_leader_reads_with_either_follower_but_not_alone(make_three):
    """A lease would outlast the test."""
    three = make_three(raft={"electionTimeout": "1m"})
    leader = three.wait_leader()
    first, second = three.followers(leader)
    with closing(leader.root()) as root:
        expect(root.set("key", "value"), 200)
        for follower in first, second:
            follower.signal_worker("raft", signal.SIGSTOP)
            expect(root.get("key"), 200)
            follower.signal_worker("raft", signal.SIGCONT)
        for follower in first, second:
            follower.signal_worker("raft", signal.SIGSTOP)
        began = time.monotonic()
        expect(root.get_path("/readyz"), 503, "NO_LEADER")
        assert 1.5 <= time.monotonic() - began < 30  # the longest wait, for distant nodes
        expect(root.get("key", consistency="stale"), 200)
        stale = {"do": [{"call": "/get?key=key&consistency=stale"}]}
        assert expect(root.post("/pipeline", stale), 200).json["results"][0]["status"] == 200
        for follower in first, second:
            follower.signal_worker("raft", signal.SIGCONT)
        until(lambda: root.get("key").status == 200, "a follower answers again")

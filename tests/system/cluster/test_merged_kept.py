"""Merged pipelines on three nodes: a retry elsewhere, a snapshot, and the death of leaders."""

from contextlib import closing

from harness import merged
from harness.idempotency import BUMP
from harness.job_load import JobLoad
from harness.snapshots import SMALL, outrun
from harness.workload import Workload

ADDS = [merged.call("/bump", **BUMP)] * 256


def test_the_results_reach_a_node_through_a_snapshot(make_three):
    three = make_three(**SMALL)
    token = three.create_key("merged")
    absent, other = three.followers(three.wait_leader())
    assert absent.stop() == 0
    with closing(other.client(token)) as client:
        first = merged.indexes(merged.merge(client, ADDS))
    assert first == list(range(first[0], first[0] + len(ADDS)))

    outrun(three, token, absent)
    position = absent.log.size()
    absent.start()
    absent.log.wait_for("snapshot_installed", position)
    with closing(absent.client(token)) as client:
        assert merged.indexes(merged.merge(client, ADDS)) == first
        assert client.get("n").data == "256"
    three.wait_equal()


def test_the_history_is_linearizable_when_leaders_die(make_three):
    three = make_three(**SMALL)
    with Workload(three, merges=True) as work, JobLoad(three, merges=True) as jobs:
        for _ in range(2):
            leader = three.wait_leader()
            leader.kill()
            work.wait_progress(three.followers(leader))
            leader.start()
            work.wait_progress()
    jobs.check()
    work.check()

"""Merged pipelines on three nodes: a retry elsewhere, a snapshot, and the death of leaders."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from harness import merged, rescue, wal
from harness.client import Dropped, expect
from harness.idempotency import BUMP
from harness.job_load import JobLoad
from harness.snapshots import SMALL, outrun
from harness.wait import until
from harness.workload import Workload

ADDS = [merged.call("/bump", **BUMP)] * 256


def test_the_results_reach_a_node_through_a_snapshot(make_three):
    three = make_three(**SMALL)
    token = three.create_key("merged")
    absent, other = three.followers(three.wait_leader())
    assert absent.stop() == 0
    with closing(other.client(token)) as client:
        first = merged.indexes(merged.merge(client, ADDS))
    assert len(set(first)) == len(ADDS)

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


def test_a_rescue_ignores_the_pipeline_of_a_deposed_leader(make_three):
    """Its history has the uncommitted entry, and after that the writes that took its indexes."""
    three = make_three(raft={"electionTimeout": "5s"}, **rescue.HISTORY)
    rescue.wait_history(three)
    old = three.wait_leader()
    others = three.followers(old)
    with closing(old.root()) as root, ThreadPoolExecutor() as pool:
        first = expect(root.set("first", ""), 200).index
        three.wait_equal()
        for node in others:
            node.kill()
        lost = pool.submit(merged.attempt, root, merged.sets(["lost"] * 256))
        until(lambda: b"lost" in Path(wal.segments(old)[-1].path).read_bytes(), "it is in the log")
        old.kill()
        assert isinstance(lost.exception(), Dropped)
    for node in others:
        node.start(wait=False)
    with closing(three.wait_leader(others).root()) as root:
        expect(root.set("kept", ""), 200)
        point = expect(root.set("later", ""), 200).index
        # So that log-end names an index after the lost entry, and contradicts none of its fillers.
        merged.merge(root, merged.sets(["later"] * 256), 2)
    assert point < first + 256
    old.start()
    three.wait_equal()
    with rescue.rescue_node(three, old.data, point) as past, closing(past.nodes[0].root()) as root:
        assert root.iterate_all() == ["first", "kept"]

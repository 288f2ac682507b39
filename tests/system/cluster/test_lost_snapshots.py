"""A member without a usable snapshot learns again what only the manifest had."""

import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import datetime

import pytest

from harness import damage, maps, rescue
from harness.archives import flip
from harness.client import expect
from harness.leading import lead
from harness.restoring import back_up, run_insid
from harness.snapshots import cut_logs, join_from_snapshot
from harness.wait import until

pytestmark = pytest.mark.repair


def flip_bits(node):
    for path in damage.snapshots(node):
        flip(path / "manifest")


@pytest.mark.varied
@pytest.mark.parametrize("lose", [damage.remove_snapshots, flip_bits])
def test_a_node_learns_the_level_from_its_maps_and_the_members_from_the_leader(three, lose):
    three.allow("event=snapshot_damaged")
    node = join_from_snapshot(three)
    level = damage.newest_level(node)
    assert node.stop() == 0
    lose(node)
    node.start().log.wait_for("snapshots_missing")
    three.check_repaired()
    three.wait_voters(node=node)
    back_up(node)
    assert damage.newest_level(node) == level
    assert node.stop() == 0
    node.start()
    three.check_repaired()
    lead(node)


@pytest.mark.gate
def test_without_maps_the_level_is_unknown_until_a_snapshot_is_loaded(three, tmp_path):
    three.allow("event=snapshot_missing")
    node, held = join_from_snapshot(three), tmp_path / "held"
    assert node.stop() == 0
    damage.remove_snapshots(node)
    maps.remove_saved(node)
    node.start(wait=False, environment={"INSI_TEST_FAIL": f"incoming_part:hold:{held}"})
    until(held.exists, "the leader sends a snapshot")
    with closing(three.followers(node)[0].root()) as other, closing(node.root()) as root:
        index = expect(other.queue_new("jobs"), 200).index
        until(
            lambda: (status := three.status(node)) and status["node"]["commit_index"] >= index,
            "its log has caught up",
        )
        with ThreadPoolExecutor() as pool:
            job = {"key": "jobs", "value": "x", "headers": {"tenant": "7"}}
            push = pool.submit(root.post, "/queue/push", job)
            health = three.ask(node, "/healthz")
            held.write_text("continue")
        assert health == {"status": "ok", "level_known": False}
        expect(push.result(), 200)
        assert expect(other.pop("jobs"), 200).json["headers"] == job["headers"]
    three.check_repaired()


def test_a_backup_has_a_date_although_the_log_has_no_stamp(networked, tmp_path):
    began = time.time()
    node = networked.followers(networked.wait_leader())[0]
    networked.network.hang_up(networked.number(node))
    others = networked.followers(node)

    def is_outrun():
        cut_logs(others)
        cuts = [other.log.find("log_cut") for other in others]
        return all(cut and int(cut[-1].fields["index"]) >= missed for cut in cuts)

    with closing(others[0].root()) as root:
        missed = expect(root.set("missed", ""), 200).index
    until(is_outrun, "the logs of the others are cut")
    networked.network.heal()
    node.log.wait_for("snapshot_installed")
    networked.wait_equal()
    damage.remove_snapshots(node)
    node.restart_worker("raft", signal.SIGTERM)  # a new gateway would write an entry
    networked.wait_voters(node=node)
    (tmp_path / "backup").write_bytes(back_up(node))
    with rescue.empty_node(networked) as empty:
        run = run_insid(empty.nodes[0], "--rescue", str(tmp_path / "backup"), "--exit")
    date = re.search(r"event=rescue_prepared .* date=(\S+)", run.stderr.decode())[1]
    assert datetime.fromisoformat(date).timestamp() == pytest.approx(began, abs=600)

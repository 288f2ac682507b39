"""Many small writes make a snapshot due early, so that a start replays little. The log stays."""

from contextlib import closing

import pytest

from harness import rescue
from harness.archives import Archive
from harness.client import expect
from harness.restoring import back_up
from harness.settings import PATIENT
from harness.wait import until

SETTINGS = {"raft": {"snapshotLogSize": "16KiB"}, "limits": PATIENT}
BATCH = 500


def write_large(node, count):
    with closing(node.root()) as root:
        for number in range(count):
            expect(root.set(f"large{number}", "x" * (1 << 19)), 200)


def fill(cluster):
    """Gives each node a snapshot of 4 MiB and no log after it. Returns the records that make the
    next one due: one for each KiB."""
    write_large(cluster.wait_leader(), 8)
    cluster.wait_equal()
    for node in cluster.nodes:
        back_up(node)
    return int(cluster.nodes[0].log.wait_all("snapshot_made")[-1].fields["bytes"]) >> 10


def update(node, records, value=""):
    """Writes in batches, in transactions and with idempotency keys. Returns the last index."""
    items = [{"key": f"k{number}", "value": value} for number in range(BATCH)]
    forms = [
        ("/batchset", {"items": items}),
        ("/transaction", {"do": [{"call": "/set"} | item for item in items]}),
        ("/transaction", {"do": [{"call": "/batchset", "items": items}]}),
    ]
    with closing(node.root()) as root:
        index = expect(root.set("k0", ""), 200).index
        for number in range(records // BATCH):
            key = f"after {index}" if number % 2 else None
            index = expect(root.post(*forms[number % len(forms)], key), 200).index
    return index


def wait_for_snapshot_after(node, index):
    def find():
        made = [int(line.fields["index"]) for line in node.log.so_far("snapshot_made")]
        return next((one for one in made if one > index), None)

    return until(find, f"{node.id} has made a snapshot after {index}", 60)


def make_early_snapshot(leader, nodes, due, value=""):
    """Returns the lowest of the indexes at which these nodes have made it."""
    index = update(leader, 0)
    update(leader, due + 2 * BATCH, value)
    return min(wait_for_snapshot_after(node, index) for node in nodes)


def test_records_count_across_restarts_and_on_followers(make_three):
    three = make_three(**SETTINGS)
    due = fill(three)
    first = update(three.wait_leader(), 0)
    before_due = update(three.wait_leader(), due * 3 // 4)
    stopped, killed = three.followers(three.wait_leader())
    three.wait_equal()
    assert stopped.stop() == 0
    stopped.start()
    killed.kill()
    killed.start()
    update(three.wait_leader(), due // 2)
    for node in three.nodes:
        assert wait_for_snapshot_after(node, first) > before_due


@pytest.mark.gate
def test_the_count_begins_again_with_each_snapshot(make_cluster):
    """Otherwise each snapshotLogSize of log would cost a copy of all data."""
    cluster = make_cluster(**SETTINGS).start()
    node, due = cluster.nodes[0], fill(cluster)
    first = update(node, 0)
    update(node, due * 5 // 4)
    early = wait_for_snapshot_after(node, first)
    before_due = update(node, due // 2)
    update(node, due // 2)
    assert wait_for_snapshot_after(node, early) > before_due


def test_a_short_replay_is_not_worth_a_snapshot(make_cluster):
    cluster = make_cluster(**SETTINGS | {"raft": {"snapshotLogSize": "512KiB"}}).start()
    node, floor = cluster.nodes[0], 512 * 1024 // 64
    assert fill(cluster) < floor * 0.6
    first = update(node, 0)
    below_floor = update(node, floor - BATCH, "x" * 120)
    update(node, 2 * BATCH)
    assert wait_for_snapshot_after(node, first) > below_floor


def test_an_absent_member_has_as_much_log_as_without_them(make_three):
    three = make_three(**SETTINGS)
    due = fill(three)
    leader = three.wait_leader()
    absent, other = three.followers(leader)
    missed = update(leader, 0)
    assert absent.stop() == 0

    for _ in range(4):
        last = make_early_snapshot(leader, (leader, other), due)
    for node in leader, other:  # either may lead when the member returns
        assert all(int(cut.fields["index"]) <= missed for cut in node.log.so_far("log_cut"))
    absent.start()
    three.wait_equal()
    assert absent.log.lacks("snapshot_received")

    for _ in range(3):  # more than half of the data in all
        make_early_snapshot(leader, (leader, other), due, "x" * 200)
    until(lambda: int(leader.log.so_far("log_cut")[-1].fields["index"]) > last, "the log is cut")


def test_archive_and_history_have_no_gap(make_cluster, tmp_path):
    cluster = make_cluster(**SETTINGS, **rescue.HISTORY).start()
    rescue.wait_history(cluster)
    node, due, archive = cluster.nodes[0], fill(cluster), Archive(cluster, tmp_path)
    point = update(node, BATCH, "past") + 1
    write_large(node, 7)  # the log loses only whole segments, and the first is now nearly full
    archive.catch_up()
    assert node.stop() == 0  # so it forgets the archiver, as it would after a minute
    node.start()
    write_large(node, 1)
    for _ in range(4):
        missed = make_early_snapshot(node, [node], due)
    with archive.following():
        archive.wait_index(missed)
        for _ in range(3):
            last = make_early_snapshot(node, [node], due, "x" * 200)
        archive.wait_index(last)
    ranges, warnings = archive.verify()
    assert (len(archive.backups()), len(ranges), warnings) == (1, 1, "")

    until(lambda: int(node.log.so_far("log_cut")[-1].fields["index"]) > missed, "the log is cut")
    with (
        rescue.rescue_node(cluster, node.data, point) as past,
        closing(past.nodes[0].root()) as root,
    ):
        assert expect(root.get("k1"), 200).data == "past"

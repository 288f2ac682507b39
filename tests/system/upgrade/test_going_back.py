"""A node can go back to its earlier release until the level rises, and is refused afterwards."""

import shutil
import zlib
from contextlib import closing
from pathlib import Path

import pytest
from sagas import Sagas
from upgrading import LAST, LEVEL, SMALL, SUPPORTED, TOO_OLD, Contents, cut_log, expect_stop

from harness import binaries, journals, wal
from harness.client import expect
from harness.nemesis import wipe
from harness.wait import until
from harness.workload import Workload

LOWER = [one for one in SUPPORTED if one.level < LEVEL]


def with_last_in_gate(releases):
    return [pytest.param(one, marks=[pytest.mark.gate] * (one is LAST)) for one in releases]


@pytest.mark.slow
@pytest.mark.parametrize("release", with_last_in_gate(SUPPORTED))
def test_nodes_go_back_with_their_logs_snapshots_and_maps(make_old, release):
    """The earlier release opens folders that it has never written. Jobs continue their steps after
    each change. One node holds the level back, unless both releases have the same."""
    count = 3 if release.level == LEVEL else 2
    upgrade = make_old(new=count, release=release, **SMALL)
    cluster = upgrade.cluster
    contents, sagas = Contents(cluster), Sagas(cluster)
    sagas.advance(cluster.nodes[0])
    for node in cluster.nodes:
        cut_log(node, contents.token, sagas.index)
    with Workload(cluster, caches=False) as work:
        for insid in release.insid, binaries.INSID:
            for node, kill in zip(cluster.nodes[:count], (False, True, False)):
                upgrade.install(node, insid, kill)
                contents.check(node)
                upgrade.lead(node)
                sagas.advance(node)
                work.wait_progress()
    work.check()
    upgrade.check_level_is_old()
    upgrade.finish()
    sagas.finish(cluster.nodes[0])
    cluster.wait_equal()


def test_a_node_rejoins_and_can_go_back(make_old):
    upgrade = make_old()
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    cluster.allow("event=(log_refused|rebuild_ordered)")
    contents = Contents(cluster)
    expect_stop(node)
    segment = wal.segments(node)[0]
    segment.flip_bit(segment.batches()[0].payload)
    upgrade.install(node)
    node.log.wait_for("log_set_aside")
    cluster.wait_voters()
    upgrade.install(node, LAST.insid)
    contents.check(node)


@pytest.mark.parametrize("number", [0, 2], ids=["new among old", "old among new"])
def test_a_node_moves_and_then_gets_a_new_disk(make_old, number):
    upgrade = make_old(new=2 if number else 1)
    cluster, node = upgrade.cluster, upgrade.nodes[number]
    contents = Contents(cluster)
    for loses_disk in (False, True):
        expect_stop(node)
        if loses_disk:
            shutil.rmtree(node.data)
        cluster.move_node(node)
        node.start()
        cluster.wait_voters(node=node)
        contents.check(node)


def stored(node):
    """A checksum for each file of the log and the snapshots."""
    paths = [path for name in ("log", "snapshots") for path in Path(node.data, name).rglob("*")]
    return {path: zlib.crc32(path.read_bytes()) for path in paths if path.is_file()}


def use_new_databases(client):
    """Returns a job with a sealed journal and a fair key. An old worker knows of neither."""
    expect(client.queue_new("q", lease=600, fair_max_leased=1), 200)
    for value in "first", "second":
        expect(client.push("q", value, fair_key="f"), 200)
    lease = expect(client.pop("q"), 200).json
    for name in "ab":
        expect(journals.step(client, lease, name, "1" * 20_000), 200)
    return journals.shown(client, lease["job"])


@pytest.mark.parametrize(
    ("count", "release"),
    [pytest.param(1, one, marks=[pytest.mark.gate] * (one is LAST)) for one in LOWER]
    + [(3, one) for one in LOWER[-1:]],
)
def test_an_upgraded_node_does_not_start_with_the_old_release(make_old, count, release):
    """That leaves the log and the snapshots as they are, also if peers could replace them."""
    upgrade = make_old(count, release=release, **SMALL)
    contents, node = Contents(upgrade.cluster), upgrade.nodes[0]
    upgrade.finish()
    raised = int(upgrade.raises()[node.id][0].fields["since_index"])
    with closing(node.client(contents.other)) as client:
        job = use_new_databases(client)
    # The old cacheq leaves those databases out of its checksum, so it sets its map aside.
    upgrade.cluster.allow(*TOO_OLD, "process=cacheq event=map_check_failed")
    for has_snapshot in False, True:
        if has_snapshot:
            cut_log(node, contents.token, raised)
        expect_stop(node)
        before = stored(node)
        upgrade.install(node, release.insid, wait=False)
        assert node.wait_exit() != 0
        assert "version mismatch" in node.log.text()[node.started_at :]
        assert stored(node) == before
        upgrade.install(node)
        contents.check(node)
        with closing(node.client(contents.other)) as client:
            assert journals.shown(client, job["job"])["journal"] == job["journal"]
            assert expect(client.pop("q"), 404).json["reason"] == "fair_limit"
        upgrade.cluster.wait_equal()


@pytest.mark.parametrize("release", LOWER[-1:])
def test_an_old_release_with_an_empty_disk_is_kept_out(make_old, release):
    """It is the default leader, and would found a second cluster if nobody told it of this one."""
    upgrade = make_old(release=release, limits={"requestTimeout": "5s"})  # a read waits for it
    cluster = upgrade.cluster
    contents, node = Contents(cluster), cluster.nodes[0]
    upgrade.finish()
    expect_stop(node)
    wipe(node)
    position = node.log.size()
    upgrade.install(node, release.insid, wait=False)
    others = cluster.followers(node)
    leader = cluster.wait_leader(others, other_than=node)
    refused = until(lambda: leader.log.find("peer_refused"), "the leader names it", pause=0.05)[-1]
    assert refused.fields["fault"] == "old" and refused.fields["peer"] == node.id
    cluster.allow("event=node_not_let_in")
    with Workload(cluster, others, caches=False) as work:
        node.log.wait_for("node_not_let_in", position)
        work.wait_progress()
        client = node.client(contents.token)
        expect(client.get("set"), 503, "NO_LEADER")
        client.close()
    assert node.log.lacks("cluster_founded", position)
    upgrade.install(node)
    cluster.wait_voters()
    contents.check(node)
    work.check()

"""From the release of level 1, which has locks, leases and idempotency keys, but no transactions."""

from contextlib import closing

import pytest
from upgrading import EARLIER, NEW, RELEASES, TOO_OLD, Contents, back_up, outrun

from harness.claims import Claims, Orders
from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import index_shift
from harness.workload import Workload


class Everything:
    """Contents in a snapshot, and claims both in it and in the log after it."""

    def __init__(self, cluster):
        node = cluster.nodes[0]
        self.contents, early = Contents(cluster), Claims(cluster, node)
        back_up(node)  # makes a snapshot
        self.claims = [early, Claims(cluster, node)]

    def check(self, node, shift=0):
        self.contents.check(node, shift)
        for claims in self.claims:
            claims.check(node)


@pytest.mark.parametrize("boot", [None, "00000000-0000-4000-8000-000000000001"], ids=["maps", "log"])
def test_a_node_alone_opens_its_data(make_old, boot):
    """After a stop it uses its map. After a power cut it uses the snapshot and the log."""
    upgrade = make_old(1, level=1)
    everything, node = Everything(upgrade.cluster), upgrade.nodes[0]
    upgrade.install(node, kill=bool(boot), environment={"INSI_TEST_BOOT_ID": boot} if boot else {})
    upgrade.wait_level()
    everything.check(node)
    expect(node.root().blob("PUT", "new", bytes(400_000)), 200)
    upgrade.cluster.allow(*TOO_OLD)
    upgrade.install(node, RELEASES[1], wait=False)
    assert node.wait_exit() != 0, "there is no way back"
    upgrade.install(node)
    everything.check(node)
    assert node.root().blob("GET", "new").body == bytes(400_000)


def test_its_backup_is_restored(make_old, tmp_path):
    upgrade = make_old(1, level=1)
    everything, node = Everything(upgrade.cluster), upgrade.nodes[0]
    backup = tmp_path / "backup"
    backup.write_bytes(back_up(node))
    assert node.stop() == 0
    wipe(node)
    upgrade.install(node, options=["--restore", str(backup)])
    upgrade.wait_level()
    everything.check(node, shift=index_shift(node))


def check_transactions_wait(node, token):
    """A large transaction would travel in pieces, and a keyed one in a command, of level 1."""
    with closing(node.client(token)) as client:
        for count, key in ((1, None), (1, "key"), (3, None)):
            calls = [{"call": "/set", "key": "early", "value": "x" * 400_000}] * count
            calls.append({"call": "/cache/set", "key": "early", "value": "x"})
            expect(client.post("/transaction", {"do": calls}, key), 503, "UPGRADE_PENDING")
        for size in (1, 400_000):
            expect(client.blob("PUT", "early", bytes(size)), 503, "UPGRADE_PENDING")
        expect(client.blob("GET", "early"), 404)
        expect(client.get("early"), 404)
        expect(client.cache_get("early"), 404)


@pytest.mark.parametrize("level", [0, 1])
def test_bytes_wait_until_every_node_can_show_them(make_old, level):
    upgrade = make_old(new=1, level=level)
    new, *others = upgrade.nodes
    item = {"key": "k", "value": "////" * 200_000, "encoding": "base64"}
    writes = {
        "/set": item,
        "/batchset": {"items": [item] * 3},  # travels in pieces
        "/events": {"topic": "t", "data": "/w==", "encoding": "base64"},
    }
    with closing(new.root()) as client:
        expect(client.post("/set", item | {"value": "aGk="}), 200)
        for path, body in writes.items():
            expect(client.post(path, body), 503, "UPGRADE_PENDING")
        assert client.get("k").data == "hi"
        for node in others:
            upgrade.install(node)
        upgrade.wait_level()
        for path, body in writes.items():
            expect(client.post(path, body), 200)


def test_node_by_node_under_writers(make_old):
    upgrade = make_old(level=1)
    cluster = upgrade.cluster
    everything, orders = Everything(cluster), Orders(cluster)
    with Workload(cluster, hopping=True, caches=False) as work:
        for node in upgrade.nodes:
            upgrade.check_level_is_old()
            for new in filter(upgrade.is_new, upgrade.nodes):
                check_transactions_wait(new, orders.token)
            upgrade.install(node)
            upgrade.lead(node)
            everything.check(node)
            work.wait_progress()
        upgrade.wait_level()
        for node in upgrade.nodes:
            orders.place(node)
            orders.check(node)
        work.wait_progress()
    work.check()


@pytest.mark.parametrize("old_leads", [True, False], ids=["old-to-new", "new-to-old"])
def test_a_snapshot_goes_from_one_release_to_the_other(make_old, old_leads):
    upgrade = make_old(new=1, level=1, raft={"snapshotLogSize": "64KiB"})
    cluster, (new, old, _) = upgrade.cluster, upgrade.nodes
    leader, follower = (old, new) if old_leads else (new, old)
    upgrade.lead(leader)
    claims = Claims(cluster, leader)
    assert follower.stop() == 0
    outrun(cluster, follower, claims.token)
    position = follower.log.size()
    follower.start()
    follower.log.wait_for("snapshot_installed", position)
    claims.check(follower)
    upgrade.install(new, RELEASES[1], kill=True)  # it can still go back
    claims.check(new)
    cluster.wait_equal()


def test_the_level_follows_the_oldest_of_three_releases(make_old):
    upgrade = make_old(new=1)
    cluster, (new, *others) = upgrade.cluster, upgrade.nodes
    contents = Contents(cluster)
    upgrade.lead(new)
    for release in [one for one in (*EARLIER[1:], NEW) if one.insid]:
        for node in others:
            upgrade.check_level_is_old()
            upgrade.install(node, release.insid)
            contents.check(node)
        upgrade.wait_level(release.level)
    cluster.wait_equal()

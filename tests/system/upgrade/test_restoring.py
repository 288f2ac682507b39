"""--restore beside nodes of earlier releases, and with their backups."""

from contextlib import closing

import pytest
from upgrading import EARLIER

from harness import binaries
from harness.client import expect
from harness.nemesis import wipe
from harness.restoring import back_up, restore, run_insid


@pytest.mark.parametrize("release", EARLIER)
def test_older_nodes_say_that_they_have_a_leader(make_old, release):
    upgrade = make_old(release=release)
    lost, other, _ = upgrade.nodes
    upgrade.install(lost)
    backup = back_up(lost)
    assert lost.stop() == 0
    assert run_insid(lost, "--found-anew").returncode == 1
    wipe(lost)
    run = run_insid(lost, "--restore", "-", stdin=backup)
    assert run.returncode == 1 and b"the cluster has a leader" in run.stderr
    with closing(other.root()) as root:
        expect(root.set("key", "value"), 200)


@pytest.mark.parametrize("release", EARLIER[1:])
def test_leases_in_an_older_backup_stay_valid_and_later_ones_do_not_repeat(make_old, release):
    upgrade = make_old(1, release=release)
    node = upgrade.nodes[0]
    with closing(node.root()) as root:
        expect(root.queue_new("jobs", lease=3600), 200)
        for job in ("held", "waiting"):
            expect(root.push("jobs", job), 200)
        held = expect(root.pop("jobs"), 200).json["id"]
        backup = back_up(node)
        lost = expect(root.pop("jobs"), 200).json["id"]
    assert node.stop() == 0
    wipe(node)
    node.insid = binaries.INSID
    restore(node, backup)
    node.start()
    with closing(node.root()) as root:
        new = expect(root.pop("jobs"), 200).json["id"]
        expect(root.ack("jobs", lost), 409, "LEASE_LOST")
        for job in (held, new):
            expect(root.ack("jobs", job), 200)

"""The pods that the chart renders, under runc, while clients write.

Pods and jobs get the arguments, files, mounts, user, hooks and probes that the chart renders, and
find each other through /etc/hosts. The tests play Helm and the StatefulSet controller. No write may
be lost by the first start, a rolling restart, new addresses, a lost volume, all pods off and on,
scaling between 1, 3 and 5 nodes, backup and restore, or TLS.
"""

import contextlib
from pathlib import Path

import pytest
from chart import Refused
from pods import Machines, Pod
from release import DOMAIN, PATIENCE, Release

from harness.archives import wait_archived
from harness.certificates import Authority
from harness.client import expect
from harness.wait import until
from harness.writers import Writers

pytestmark = pytest.mark.timeout(900)

MISFITS = ("setting_too_large", "secret_closed", "map_not_on_tmpfs")
OTHER_CONFIG = {"limits": {"requestTimeout": "6s"}}


@pytest.fixture
def release(make_container, make_network, tmp_path):
    machines = Machines(make_container, make_network, tmp_path)
    yield Release(machines)
    logs = [container.log for pod in machines.started for container in pod.containers]
    assert all(log.lacks(event) for log in logs for event in MISFITS)


@contextlib.contextmanager
def writing(release):
    """Checks afterwards that no acknowledged write is lost, and none is doubled."""
    release.insic("--root", "delete", "--prefix", "", "--all")
    with Writers(release, release.token, count=2, patience=PATIENCE) as writers:
        yield writers
        writers.wait_progress(timeout=PATIENCE)
    with contextlib.closing(release.client()) as client:
        writers.check(client)


def wait_voters(release, count):
    until(lambda: release.voters() == list(range(count)), f"{count} voters", PATIENCE, 0.2)


def test_pods_restart_move_and_lose_their_volumes(release):
    release.upgrade()
    assert release.voters() == [0, 1, 2]
    assert "API Key:" in release.insic("--root", "api", "add", "my-app")
    with writing(release) as writers:
        before = dict(release.pods)
        release.upgrade(config=OTHER_CONFIG)
        assert all(release.pods[n].host != pod.host for n, pod in before.items())
    writers.check_only_drops()

    with writing(release) as writers:
        release.delete(1, how=Pod.kill)
        release.create(1)
        release.wait_ready()

        release.delete(0, how=Pod.kill)
        release.machines.delete_claim("data-insi-0")
        release.create(0)
        release.wait_ready()
        wait_voters(release, 3)
        writers.wait_progress()

        release.delete(0, 1, 2)
        release.create(2)
        alone = release.pods[2]
        alone.containers[-1].log.wait_for("majority_lost", timeout=PATIENCE)
        assert alone.passes("livenessProbe") and not alone.is_ready()
        release.create(0, 1)
        release.wait_ready()


def test_replicas_change_in_both_directions(release):
    release.machines.allowed += ["event=node_removed", "event=rebuild_ordered"]
    release.upgrade()
    with writing(release) as writers:
        before = dict(release.pods)
        release.upgrade(replicas=5)
        assert release.voters() == [0, 1, 2, 3, 4]
        assert all(release.pods[n] is pod for n, pod in before.items())

        release.insic("--root", "transfer", "insi-4")
        release.upgrade(replicas=3, config=OTHER_CONFIG)  # also restarts each pod that stays
        assert release.voters() == [0, 1, 2]
        release.delete(1)
        writers.wait_progress()
        release.create(1)
        release.wait_ready()

        release.upgrade(replicas=5)  # on the volumes of the removed members
        assert release.voters() == [0, 1, 2, 3, 4]
        release.upgrade(hook="pre-rollback", replicas=1)
        assert release.voters() == [0]


def test_a_harmful_upgrade_ends_before_it_changes_anything(release):
    release.upgrade()
    with pytest.raises(Refused, match="cache.maxTtl: unknown key"):
        release.upgrade(config={"cache": {"maxTtl": "1h"}})
    release.delete(0)
    with pytest.raises(Refused, match="insi-0 does not respond"):
        release.upgrade(replicas=1)
    assert release.voters() == [0, 1, 2]

    release.delete(1, 2)
    release.upgrade(config=OTHER_CONFIG)  # a release in which nothing runs can be repaired


def test_backup_and_restore(release):
    backup = {"enabled": True, "keep": 2}
    backups = release.machines.claim("insi-backups")
    backups.mkdir(parents=True)
    old = [f"insi-2020010{day}T000000Z.insi" for day in (1, 2, 3)]
    other = "insi-b-20200101T000000Z.insi"
    for name in [*old, other, f"{old[0]}.part"]:
        (backups / name).touch()

    def names():
        return {path.name for path in backups.iterdir()} - {other}

    release.upgrade(backup=backup)
    with writing(release) as writers:
        pass
    release.run_cron_job()
    newest = max(names())
    assert names() == {old[2], newest} and (backups / other).exists()
    release.insic("--root", "set", "state", "after the backup")

    release.uninstall()
    for ordinal in range(3):
        release.machines.delete_claim(f"data-insi-{ordinal}")
    release.upgrade(backup=backup | {"keep": 1}, restore={"file": newest})
    restored = [pod.containers[0].log.so_far("cluster_restored") for pod in release.pods.values()]
    assert [len(lines) for lines in restored] == [1, 0, 0]
    with contextlib.closing(release.client()) as client:
        writers.check(client)
        assert client.get("state").status == 404
    release.insic("--root", "set", "state", "after the restore")
    release.run_cron_job()
    assert len(names()) == 2 and min(names()) == newest

    # The value stays, and the first pod loses its volume while all are off.
    release.delete(0, 1, 2)
    release.machines.delete_claim("data-insi-0")
    release.create(0)
    release.pods[0].containers[0].log.wait_for("restore_waits", timeout=PATIENCE)
    release.create(1, 2)
    release.wait_ready()
    assert release.insic("--root", "get", "state") == "after the restore\n"


def test_a_restore_from_a_claim_that_only_one_pod_can_mount(release):
    release.upgrade(replicas=1, backup={"enabled": True, "accessMode": "ReadWriteOnce"})
    release.insic("--root", "set", "state", "saved")
    release.run_cron_job()
    (backup,) = release.machines.claim("insi-backups").iterdir()
    release.uninstall()
    release.machines.delete_claim("data-insi-0")

    release.upgrade(replicas=1, restore={"file": backup.name})
    release.upgrade(replicas=3)
    assert release.voters() == [0, 1, 2]
    assert release.insic("--root", "--target", "insi-2", "get", "state") == "saved\n"


def test_an_archive_undoes_a_mistake_and_restores_a_point(release):
    release.upgrade(archive={"enabled": True})
    pod = release.start_job(release.manifests.one("Deployment"))
    archive = release.machines.claim("insi-archive") / "first"
    until(lambda: any(archive.glob("*.backup")), "the first backup", PATIENCE)
    with contextlib.closing(release.client()) as client:
        expect(client.set("state", "saved"), 200)
        mistake = expect(client.delete("state"), 200).json["index"]
        wait_archived(archive, mistake)
        undo = ["undo", "keys", "state", "--source", "/archive/first", "--before", str(mistake)]
        pod.containers[0].exec("insic", "--root", *undo, "--yes")
        assert client.get("state").data == "saved"
        wait_archived(archive, expect(client.set("state", "later"), 200).json["index"])
    assert pod.containers[0].stop() == 0

    release.uninstall()
    for ordinal in range(3):
        release.machines.delete_claim(f"data-insi-{ordinal}")
    release.upgrade(restore={"file": "archive/first", "before": str(mistake)})
    assert release.insic("--root", "--target", "insi-2", "get", "state") == "saved\n"


def test_tls(release, tmp_path):
    authority = Authority(str(tmp_path / "ca"))
    files = authority.sign(names=[f"DNS:*.insi-nodes.{DOMAIN}", f"DNS:insi.{DOMAIN}"])
    keys = {"tls.crt": "cert", "tls.key": "key", "ca.crt": "ca"}
    secret = {key: Path(files[name]).read_bytes() for key, name in keys.items()}
    release.machines.sources["secret", "insi-tls"] = secret
    release.ca = files["ca"]
    values = {"tls": {"existingSecret": "insi-tls"}, "backup": {"enabled": True}}
    release.upgrade(replicas=1, **values)
    with writing(release) as writers:
        release.upgrade(replicas=3, **values)
        release.run_cron_job()
    writers.check_no_errors()
    assert release.voters() == [0, 1, 2]

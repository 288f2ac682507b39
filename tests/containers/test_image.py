"""The image, run with a volume and nothing else.

Buildah builds it. runc runs it without capabilities, with a read-only root, and in network
namespaces with a name server.
"""

import os
import re
import shlex
import signal

import pytest
import yaml

from harness.certificates import Authority
from harness.client import Client, expect
from harness.network import address

DATA = "/var/lib/insi"


@pytest.fixture
def network(make_network):
    return make_network(1)


@pytest.fixture
def volume(image, tmp_path):
    return image.new_volume(tmp_path / "volume", DATA)


@pytest.fixture
def run(make_container, network, volume):
    """Starts a new container, with a new host name, on the same volume."""

    def start(**options):
        options["mounts"] = {DATA: volume} | options.get("mounts", {})
        return make_container(os.urandom(6).hex(), network.nodes[0], **options).start()

    return start


def token_as_advised(container):
    (line,) = re.findall(
        rf"^  docker exec {container.name} (.*)", container.log.text(), re.MULTILINE
    )
    return re.search(r"insi_\S+", container.exec(*shlex.split(line)).stdout)[0]


def client(network, token):
    return Client(8443, token, host=address(0), connect=network.connect)


def test_the_image_is_small_and_declares_what_engines_need(image):
    assert image.size < 40_000_000
    assert "docker.io/library/insi:latest" in image.tags  # what engines call "insi"
    assert image.config["User"] == "65532:65532"
    assert list(image.config["Volumes"]) == [DATA]
    assert list(image.config["ExposedPorts"]) == ["8443/tcp"]


def test_a_node_makes_its_secrets_once_and_keeps_its_data(run, network, volume):
    first = run().wait_healthy()
    token = token_as_advised(first)
    expect(client(network, token).set("stopped", "1"), 200)
    config = (volume / "cluster.yaml").read_text()
    assert (volume / "cluster.yaml").stat().st_mode & 0o777 == 0o600
    assert first.stop() == 0 and first.log.find("node_stopped")

    second = run().wait_healthy()
    expect(client(network, token).set("killed", "2"), 200)
    assert second.stop(signal.SIGKILL) == 128 + signal.SIGKILL

    third = run().wait_healthy()
    assert [client(network, token).get(key).data for key in ("stopped", "killed")] == ["1", "2"]
    assert (volume / "cluster.yaml").read_text() == config
    secrets = [yaml.safe_load(config)[name] for name in ("instanceSecret", "rootPrefix")]
    for container in (first, second, third):
        assert not container.log.secrets([token, *secrets])


def test_its_workers_are_confined(run):
    container = run().wait_healthy()
    assert "in force: system calls, files" in container.exec("insid", "ctl", "status").stdout


def test_insid_is_an_unprivileged_process_1_that_reaps_orphans(run):
    container = run().wait_healthy()
    status = container.exec("cat", "/proc/1/status").stdout
    assert re.search(
        r"^Name:\s+insid$.*^Uid:\s+65532\s.*^CapEff:\s+0+$", status, re.MULTILINE | re.DOTALL
    )
    assert "Read-only" in container.exec("touch", "/tmp/file", check=False).stderr
    orphan = container.exec("sh", "-c", "sleep 600 >/dev/null 2>&1 & echo $!").stdout.strip()
    container.exec("sh", "-c", f"kill {orphan}; while [ -e /proc/{orphan} ]; do sleep 0.1; done")


@pytest.mark.parametrize("fs_group", [None, 2000])
def test_any_user_can_run_it(run, volume, fs_group):
    if fs_group:  # as Kubernetes prepares a new volume
        os.chown(volume, 0, fs_group)
        volume.chmod(0o2775)
    container = run(user="12345:12345", groups=[fs_group] if fs_group else []).wait_healthy()
    container.exec("insic", "--root", "set", "key", "value")
    assert container.stop() == 0


def test_a_volume_that_it_cannot_write_is_named(run, volume):
    volume.chmod(0o755)
    container = run()
    assert container.wait() == 1
    assert "user 65532 cannot create cluster.yaml: Permission denied" in container.log.text()


def test_data_without_its_configuration_gets_no_new_secrets(run, volume):
    assert run().wait_healthy().stop() == 0
    (volume / "cluster.yaml").unlink()
    container = run()
    assert container.wait() == 1 and "cluster.yaml is missing" in container.log.text()
    assert os.listdir(volume) == ["node0"]


def test_a_backup_goes_through_a_volume_into_a_new_node(run, image, volume, tmp_path):
    mounts = {"/backups": image.new_volume(tmp_path / "backups", DATA)}
    old = run(mounts=mounts).wait_healthy()
    old.exec("insic", "--root", "set", "key", "value")
    old.exec("insic", "--root", "backup", "/backups/1.insi")
    old.exec("sh", "-c", "insic --root backup - >/backups/2 && insic backup --verify /backups/2")
    assert old.stop() == 0

    mounts[DATA] = image.new_volume(tmp_path / "new", DATA)
    (volume / "cluster.yaml").rename(mounts[DATA] / "cluster.yaml")
    assert run(mounts=mounts, args=["--init", "--restore", "/backups/1.insi", "--exit"]).wait() == 0
    new = run(mounts=mounts).wait_healthy()
    assert new.exec("insic", "--root", "get", "key").stdout.strip() == "value"


def test_a_mounted_configuration_with_tls_is_used_instead(run, network, volume, tmp_path):
    etc = tmp_path / "etc"
    authority = Authority(etc)
    tls = authority.sign(names=["IP:127.0.0.1", f"IP:{address(0)}"])
    values = {
        "instanceSecret": "${SECRET}",
        "rootPrefix": "${PREFIX}",
        "defaultLeader": "db",
        "dataDir": DATA,
        "tls": {name: f"/etc/insi/{os.path.basename(path)}" for name, path in tls.items()},
        "nodes": {"db": {"raftBinding": "127.0.0.1:2222", "httpBinding": "0.0.0.0:8443"}},
    }
    (etc / "cluster.yaml").write_text(yaml.safe_dump(values))
    for path in [etc, *etc.iterdir()]:
        path.chmod(0o755)
    env = {"SECRET": os.urandom(16).hex(), "PREFIX": "prefix"}
    container = run(read_only={"/etc/insi": etc}, env=env).wait_healthy()
    token = token_as_advised(container)
    https = Client(8443, token, host=address(0), connect=network.connect, ca=tls["ca"])
    expect(https.set("key", "value"), 200)
    assert os.listdir(volume) == ["db"]

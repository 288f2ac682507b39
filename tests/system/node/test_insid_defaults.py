"""What a configuration may leave out, so that one public file serves all containers of a cluster:
the name of the node, nodeSecret, and the other secrets."""

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from harness import binaries
from harness.client import expect


def on_host(name):
    """The command that runs another one on a host with this name."""
    return ["unshare", "--uts", "sh", "-ec", 'hostname "$0"; exec "$@"', name]


def rewrite(path, change):
    values = yaml.safe_load(Path(path).read_text())
    change(values)
    Path(path).write_text(yaml.safe_dump(values))


@pytest.mark.root
def test_each_node_takes_its_name_from_the_host_unless_it_is_given(make_cluster):
    cluster = make_cluster(3)
    hosts = [("node0", []), ("node1.db.example.org", []), ("node0", ["--as", "node2"])]
    for node, (host, more) in zip(cluster.nodes, hosts, strict=True):
        node.prefix = on_host(host)
        node.start(wait=False, arguments=["--config", node.config_path, *more])
    for node in cluster.nodes:
        node.wait_ready()
        node.log.wait_for("node_starting", data=node.data)
    ctl = [binaries.INSID, "ctl", "reload", "--as", "node1", "--config", cluster.config_path]
    subprocess.run(ctl, check=True, timeout=20)


@pytest.mark.root
def test_a_host_that_is_not_a_node_starts_nothing(make_cluster):
    node = make_cluster(1).nodes[0]
    command = [*on_host("node01"), binaries.INSID, "--config", node.config_path]
    run = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    assert run.returncode == 2 and "'node01'" in run.stderr and "--as: node0\n" in run.stderr
    assert not os.path.exists(node.data)


def test_node_secrets_may_be_equal_or_missing(make_cluster):
    def change(values):
        nodes = values["nodes"]
        nodes["node0"]["nodeSecret"] = nodes["node1"]["nodeSecret"]
        del nodes["node2"]["nodeSecret"]

    cluster = make_cluster(3)
    rewrite(cluster.config_path, change)
    for node in cluster.nodes:
        node.start(wait=False)
    for node in cluster.nodes:
        node.wait_ready()
    expect(cluster.nodes[2].root().set("key", "value"), 200)


@pytest.mark.parametrize(
    ("secret", "closes"), [("${SECRET}", False), ("${UNSET:-public}", True), ("public", True)]
)
def test_only_a_file_with_secrets_must_be_private(make_cluster, tmp_path, secret, closes):
    def change(values):
        del values["rootPrefix"], values["nodes"]["node0"]["nodeSecret"]
        values.update(instanceSecret=secret, rootPrefixFile=str(tmp_path / "prefix"))

    node = make_cluster(1).nodes[0]
    (tmp_path / "prefix").write_text("prefix")
    rewrite(node.config_path, change)
    os.chmod(node.config_path, 0o644)
    node.start(environment={"SECRET": "from the environment"})
    assert os.stat(node.config_path).st_mode & 0o777 == (0o640 if closes else 0o644)


def test_new_secrets_are_made_once_also_by_several_at_a_time(tmp_path):
    command = [binaries.INSID, "--new-secrets", tmp_path / "secrets"]
    runs = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(8)]
    printed = "".join(run.communicate(timeout=20)[0] for run in runs)
    assert [run.returncode for run in runs] == [0] * 8
    files = [tmp_path / "secrets" / name for name in ("instance-secret", "root-prefix")]
    assert printed == "".join(f"{file}: created\n" for file in files)
    assert [file.stat().st_mode & 0o777 for file in files] == [0o600, 0o600]
    assert files[0].read_text() != files[1].read_text()


@pytest.mark.root
def test_a_name_that_resolves_to_the_loopback_gets_a_warning(make_cluster, tmp_path):
    cluster, hosts = make_cluster(2), tmp_path / "hosts"
    hosts.write_text("127.0.0.1 localhost\n127.0.1.1 db0.insi.test\n")
    for node, host in zip(cluster.nodes, ["db0.insi.test", "localhost"], strict=True):
        settings = cluster.settings.values["nodes"][node.id]
        for key in "raftBinding", "httpBinding":
            settings[key] = settings[key].replace("127.0.0.1", host)
        mount = 'mount --bind "$0" /etc/hosts; exec "$@"'
        node.prefix = ["unshare", "--mount", "sh", "-ec", mount, str(hosts)]
    cluster.rewrite()
    named, local = (node.start(wait=False) for node in cluster.nodes)
    for key in "raftBinding", "httpBinding":
        named.log.wait_for("binding_is_loopback", setting=key, resolved="127.0.1.1")
    local.log.wait_for("peer_up")
    assert not local.log.so_far("binding_is_loopback")

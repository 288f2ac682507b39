"""Secrets that do not belong to a node's data are refused, and lose nothing."""

import os
import shutil
import subprocess

import pytest

from harness import binaries
from harness.client import expect
from harness.restoring import back_up, restore, run_insid

CHANGED = "--resolve accept-root-prefix"


@pytest.fixture
def start(make_cluster, tmp_path):
    """Starts one node again, with this text in its rootPrefixFile. Returns the node, and its
    refusal or its warnings about that."""
    cluster = make_cluster(1)
    node, values = cluster.nodes[0], cluster.settings.values
    values["rootPrefixFile"] = str(tmp_path / "prefix")
    secret = values.pop("rootPrefix")
    cluster.rewrite()
    values["rootPrefix"] = secret  # no log may have it

    def run(text, backup=None):
        if node.is_running():
            assert node.stop() == 0
        (tmp_path / "prefix").write_text(text.replace("@", secret))
        if backup:
            shutil.rmtree(node.data)
            restore(node, backup)
        since = node.log.size()
        check = run_insid(node, "--check-config")
        if check.returncode == 0:
            node.start()
            return node, ["config_note"] if node.log.so_far("config_note", since) else []
        for refused in check, run_insid(node):
            assert refused.returncode == 2 and CHANGED in refused.stderr.decode()
        assert run_insid(node, "--diagnose").returncode == 1
        return node, [CHANGED]

    return run


def test_another_prefix_is_refused_until_it_is_undone_or_accepted(start):
    node, warnings = start("@")
    assert not warnings
    expect(node.root().set("k", "v"), 200)
    assert start("new")[1] == start("new")[1] == [CHANGED]
    assert not start("@\n")[1]
    expect(node.root().get("k"), 200)
    os.remove(os.path.join(node.data, "root-scope"))
    assert not start("new")[1]
    assert start("newer")[1] == [CHANGED]
    assert run_insid(node, "--resolve", "accept-root-prefix").returncode == 0
    assert not start("newer")[1]


def test_a_backup_that_is_restored_with_another_prefix_is_refused(start):
    node, _ = start("@")
    key = expect(node.root().create_key("tenant"), 200).json["key"]
    expect(node.client(key).set("k", "v"), 200)
    assert not start("@", back_up(node))[1]
    expect(node.root().set("k", "v"), 200)
    assert start("new", back_up(node))[1] == [CHANGED]
    assert not start("@")[1]
    expect(node.root().get("k"), 200)


def test_data_of_0_4_0_keeps_the_space_in_its_prefix(start):
    node, _ = start("@ \n")
    expect(node.root().set("k", "v"), 200)
    os.remove(os.path.join(node.data, "root-scope"))
    assert start("@ \n")[1] == ["config_note"]
    expect(node.root().get("k"), 200)
    assert start("@\n")[1] == [CHANGED]


@pytest.mark.parametrize("inside, is_data", [("", False), ("lost+found", False), ("log", True)])
def test_init_makes_new_secrets_only_beside_no_data(tmp_path, inside, is_data):
    (tmp_path / "node0" / inside).mkdir(parents=True)
    # The missing backup ends insid before it listens at port 8443.
    words = [binaries.INSID, "--init", "--config", "new.yaml", "--restore", "missing", "--exit"]
    run = subprocess.run(words, cwd=tmp_path, capture_output=True, timeout=20, check=False)
    assert (b"has the data of a node" in run.stderr) == is_data
    assert (tmp_path / "new.yaml").exists() != is_data

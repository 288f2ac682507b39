"""Secrets that do not belong to a node's data are refused, and other users can read none."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import binaries
from harness.certificates import Authority
from harness.client import expect
from harness.restoring import back_up, restore, run_insid

CHANGED = "--resolve accept-root-prefix"


@pytest.fixture
def start(make_cluster, tmp_path):
    """Starts one node again, with this text in its rootPrefixFile. Returns the node, and
    whether it has started."""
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
        check = run_insid(node, "--check-config")
        if check.returncode == 0:
            return node.start(), True
        for refused in check, run_insid(node):
            assert refused.returncode == 2 and CHANGED in refused.stderr.decode()
        assert run_insid(node, "--diagnose").returncode == 1
        return node, False

    return run


def test_another_prefix_is_refused_until_it_is_undone_or_accepted(start):
    node, _ = start("@")
    expect(node.root().set("k", "v"), 200)
    assert not start("new")[1] and not start("new")[1]
    assert start("@\n")[1]
    expect(node.root().get("k"), 200)
    os.remove(os.path.join(node.data, "root-scope"))
    assert start("new")[1]
    assert not start("newer")[1]
    assert run_insid(node, "--resolve", "accept-root-prefix").returncode == 0
    assert start("newer")[1]


def test_a_backup_that_is_restored_with_another_prefix_is_refused(start):
    node, _ = start("@")
    key = expect(node.root().create_key("tenant"), 200).json["key"]
    expect(node.client(key).set("k", "v"), 200)
    assert start("@", back_up(node))[1]
    expect(node.root().set("k", "v"), 200)
    assert not start("new", back_up(node))[1]
    assert start("@")[1]
    expect(node.root().get("k"), 200)


def test_data_of_0_4_0_keeps_the_space_in_its_prefix(start):
    node, _ = start("@ \n")
    expect(node.root().set("k", "v"), 200)
    os.remove(os.path.join(node.data, "root-scope"))
    assert start("@ \n")[1]
    expect(node.root().get("k"), 200)
    assert not start("@\n")[1]


@pytest.mark.parametrize("inside, is_data", [("", False), ("lost+found", False), ("log", True)])
def test_init_makes_new_secrets_only_beside_no_data(tmp_path, inside, is_data):
    (tmp_path / "node0" / inside).mkdir(parents=True)
    # The missing backup ends insid before it listens at port 8443.
    words = [binaries.INSID, "--init", "--config", "new.yaml", "--restore", "missing", "--exit"]
    run = subprocess.run(words, cwd=tmp_path, capture_output=True, timeout=20, check=False)
    assert (b"has the data of a node" in run.stderr) == is_data
    assert (tmp_path / "new.yaml").exists() != is_data


def modes(paths):
    return [Path(path).stat().st_mode & 0o777 for path in paths]


def test_other_users_lose_their_rights_to_each_secret(make_cluster, tmp_path):
    authority = Authority(str(tmp_path / "ca"))
    tls = authority.sign() | {"peers": authority.sign("peer")}
    cluster = make_cluster(1, tls=tls)
    node, values = cluster.nodes[0], cluster.settings.values
    prefix = tmp_path / "prefix"
    prefix.write_text(values.pop("rootPrefix"))
    cluster.rewrite(rootPrefixFile=str(prefix))
    secrets = [cluster.config_path, prefix, tls["key"], tls["peers"]["key"]]
    for path in *secrets, tls["cert"]:
        os.chmod(path, 0o646)
    for command in "--check-config", "--diagnose":
        assert run_insid(node, command).returncode == 0
    assert modes(secrets) == [0o646] * 4
    node.start().log.wait_all("secret_closed", at_least=4)
    assert modes([*secrets, tls["cert"]]) == [0o640] * 4 + [0o646]


@pytest.mark.root
def test_a_secret_of_another_owner_must_be_out_of_reach_or_read_only(public_programs):
    folder = Path(public_programs, "etc")
    folder.mkdir()
    config = folder / "cluster.yaml"
    subprocess.run([binaries.INSID, "--new-cfg", config], check=True, capture_output=True)
    config.chmod(0o644)
    nobody = "setpriv --reuid 65534 --regid 65534 --clear-groups"

    def run(*words, before=":"):
        script = f'{before} && exec {nobody} {public_programs}/insid "$@"'
        command = ["unshare", "--mount", "sh", "-c", script, "sh", "--config", config, *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)

    # The missing backup ends insid before it listens.
    start = ["--as", "node0", "--restore", "missing", "--exit"]
    for words, status in (["--check-config"], 0), (start, 1):
        folder.chmod(0o755)
        refused = run(*words)
        assert refused.returncode == 2 and "chmod o=" in refused.stderr
        warned = run(*words, before=f"mount --bind -o ro {folder} {folder}")
        assert warned.returncode == status and f"warning: {config} has a secret" in warned.stderr
        os.chown(folder, 0, 65534)
        folder.chmod(0o750)
        hidden = run(*words)
        assert hidden.returncode == status and "secret" not in hidden.stderr

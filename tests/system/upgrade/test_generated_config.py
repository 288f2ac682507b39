"""The files that the last release has generated, and reads between both releases."""

import re
import subprocess

import pytest
import yaml
from upgrading import LAST, Upgrade

from harness import binaries
from harness.restoring import run_insid
from harness.workload import Workload

LEASE = re.compile(r"(?m)^  reads: lease .*\n")


@pytest.mark.gate
def test_a_cluster_is_upgraded_once_the_lease_is_deleted(make_cluster):
    """The old nodes then ask every follower or hold a lease, and each kind of node leads once."""
    cluster = make_cluster(3)
    generated = subprocess.check_output([LAST.insid, "--new-cfg", "-"], stderr=subprocess.DEVNULL)
    cluster.rewrite(**yaml.safe_load(generated) | cluster.settings.values)
    raft = cluster.settings.values["raft"] = yaml.safe_load(generated)["raft"]
    cluster.rewrite()
    upgrade = Upgrade(cluster)
    first, second, _ = cluster.nodes

    first.insid = binaries.INSID
    refused = run_insid(first, "--check-config")
    assert refused.returncode == 2 and b"raft.reads" in refused.stderr
    ctl = [binaries.INSID, "ctl", "status", "--config", cluster.config_path]
    assert b"raft.reads" not in subprocess.run(ctl, capture_output=True, check=False).stderr

    raft["reads"] = "readindex"
    cluster.rewrite()
    upgrade.install(second, LAST.insid)
    del raft["reads"]
    cluster.rewrite()
    with Workload(cluster) as work:
        upgrade.install(first)
        for leader in cluster.nodes:
            upgrade.lead(leader)
            work.wait_progress()
        upgrade.finish()
        work.wait_progress()
    work.check()


@pytest.mark.gate
@pytest.mark.parametrize("title", ["a single node", "a cluster of three nodes"])
def test_init_deletes_the_lease_only_from_its_own_file(tmp_path, title):
    # The missing backup ends insid before it listens at port 8443.
    words = ["--init", "--config", "cluster.yaml", "--restore", "missing", "--exit"]
    subprocess.run([LAST.insid, *words], cwd=tmp_path, capture_output=True, check=False)
    file = tmp_path / "cluster.yaml"
    old = file.read_text().replace("a single node", title)
    file.write_text(old)
    assert LEASE.search(old)
    run = subprocess.run([binaries.INSID, *words], cwd=tmp_path, capture_output=True, check=False)
    if title == "a single node":
        assert b"cannot read missing" in run.stderr and file.read_text() == LEASE.sub("", old)
    else:
        assert run.returncode == 2 and file.read_text() == old

"""A worker that restarts after an installation, while the rest of its node runs the old release."""

import os
import shutil
import signal
from contextlib import closing
from pathlib import Path

import pytest
from upgrading import LAST

from harness import binaries
from harness.client import expect


@pytest.mark.parametrize("worker", ["raft", "storage", "gateway"])
def test_a_newer_worker_asks_for_a_restart_of_the_node(make_cluster, tmp_path, worker):
    old = Path(LAST.insid).parent.parent
    for folder in ("bin", "libexec"):
        shutil.copytree(old / folder, tmp_path / folder)
    cluster = make_cluster(1)
    cluster.allow("event=board_open_failed")
    (node,) = cluster.nodes
    node.insid = str(tmp_path / "bin" / "insid")
    cluster.start()
    token = cluster.create_key("tenant")
    with closing(node.client(token)) as client:
        expect(client.set("key", "value"), 200)

    program = tmp_path / "libexec" / "insi" / f"insi-{worker}"
    program.unlink()
    program.symlink_to(os.path.join(binaries.BUILD, "libexec", program.name))
    _, position = node.signal_worker(worker, signal.SIGTERM)
    line = node.log.wait_for("board_open_failed", position)
    assert "restart the whole node" in line.fields["advice"]

    node.stop()
    node.insid = binaries.INSID
    node.start()
    with closing(node.client(token)) as client:
        assert expect(client.get("key"), 200).data == "value"

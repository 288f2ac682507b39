"""The names that insid takes for its configuration: stdin and stdout, pipes, links, and files that
exist. cluster/test_restore.py has those of backups."""

import os
import subprocess
import threading
from pathlib import Path

import pytest

from harness import binaries

VALID = b"valid configuration of 3 nodes"


def insid(*arguments, **how):
    how = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "timeout": 20} | how
    return subprocess.run([binaries.INSID, *arguments], check=False, **how)


def assert_whole(text):
    assert b"created for" not in text
    assert VALID in insid("--check-config", "--config", "-", input=text).stdout


@pytest.mark.parametrize("name", ["-", "/dev/fd/1", "link"])
def test_a_new_configuration_goes_to_stdout_alone(tmp_path, name):
    (tmp_path / "link").symlink_to("/proc/self/fd/1")
    run = insid("--new-cfg", name, cwd=tmp_path)
    assert run.returncode == 0 and b"created for" in run.stderr
    assert_whole(run.stdout)
    with open(tmp_path / "file", "wb") as file:
        assert insid("--new-cfg", name, cwd=tmp_path, stdout=file).returncode == 0
    assert_whole((tmp_path / "file").read_bytes())
    assert sorted(os.listdir(tmp_path)) == ["file", "link"] and (tmp_path / "link").is_symlink()


def test_a_new_configuration_goes_through_a_fifo(tmp_path):
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    command = [binaries.INSID, "--check-config", "--config", fifo]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as reader:
        assert insid("--new-cfg", fifo).returncode == 0
        assert VALID in reader.communicate(timeout=20)[0]
    assert fifo.is_fifo()


def test_a_new_configuration_overwrites_nothing_and_reports_a_failed_write(tmp_path):
    (tmp_path / "file").write_bytes(b"secrets")
    (tmp_path / "link").symlink_to("file")
    (tmp_path / "full").symlink_to("/dev/full")
    for name, cause in (("file", b"File exists"), ("link", b"File exists"), ("full", b"No space")):
        run = insid("--new-cfg", tmp_path / name)
        assert run.returncode == 1 and cause in run.stderr
        assert (tmp_path / name).exists()
    assert (tmp_path / "file").read_bytes() == b"secrets"


@pytest.mark.parametrize("mode", [["--as", "node0"], ["--host"]], ids=["as", "host"])
def test_a_node_runs_and_reloads_with_a_configuration_from_a_pipe(make_cluster, tmp_path, mode):
    node, fifo = make_cluster(1).nodes[0], tmp_path / "fifo"
    os.mkfifo(fifo)
    text = Path(node.config_path).read_bytes()
    threading.Thread(target=fifo.write_bytes, args=[text], daemon=True).start()
    node.start(arguments=[*mode, "--config", fifo])
    run = insid("ctl", "reload", "--config", "/dev/stdin", input=text)
    assert run.returncode == 0, run.stderr
    assert node.log.lacks("secret_closed")
    node.wait_ready()
    assert node.stop() == 0


@pytest.mark.parametrize(
    "options",
    [
        ["--exit"],
        ["--if-new"],
        ["--restore", "-", "--if-new", "--replace-cluster"],
        ["--found", "--replace-cluster"],
        ["--restore", "-", "--config", "-"],
    ],
)
def test_options_of_a_restore_that_make_no_sense_are_refused(options):
    run = insid("--as", "node0", *options, input=b"")
    assert run.returncode == 2 and b"--restore" in run.stderr

"""Takes a backup, and runs insid with the options that begin a new cluster."""

import subprocess
from contextlib import closing

from .client import expect
from .wait import until


def back_up(node):
    with closing(node.root()) as root:
        return expect(root.call("GET", "/admin/backup"), 200).body


def command(node, *options):
    own = ["--as", node.id, "--config", node.config_path]
    return ["setpriv", "--pdeathsig", "KILL", node.insid, *own, *options]


def run_insid(node, *options, stdin=b""):
    """Waits for its end."""
    return subprocess.run(
        command(node, *options), input=stdin, capture_output=True, timeout=60, check=False
    )


def restore(node, backup, *options):
    """Prepares the node's folder. Returns what insid has logged."""
    run = run_insid(node, "--restore", "-", "--exit", *options, stdin=backup)
    assert run.returncode == 0, run.stderr
    return run.stderr


def index_shift(node):
    """By how much the node's last new cluster has raised the indexes of recent events."""
    lines = until(
        lambda: node.log.find("cluster_restored") or node.log.find("cluster_founded_anew"),
        f"{node.id} has founded a cluster",
    )
    fields = lines[-1].fields
    return int(fields["continues_after"]) - int(fields.get("index") or fields["last_index"])

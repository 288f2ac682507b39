"""Opens a past state, or a backup, on a rescue node."""

import contextlib
import os
import pty
import re
import subprocess
from datetime import UTC, datetime, timedelta

from . import binaries
from .cluster import Cluster
from .manual import blocks as manual_blocks
from .restoring import run_insid
from .wait import until

HISTORY = {"history": {"maxAge": "1h", "maxBytes": "1GiB"}}
UNDO = "operations/undo.md"

# The machine of the page: insic finds the cluster's configuration unless it gets another one.
UNDO_MACHINE = """
sudo() { [ "$1" != -u ] || shift 2; "$@"; }
journalctl() { cat "$LOG"; }
insic() { command insic --config "$CONFIG" "$@"; }
trap '[ -z "$!" ] || kill $! 2>/dev/null || :; wait' EXIT
"""


def wait_history(cluster, nodes=None):
    """Until these nodes (all) can open every later point."""
    for node in nodes or cluster.nodes:
        node.log.wait_for("history_kept", node.started_at)


def moment():
    """A time that is further from the writes before and after it than the nodes' clocks differ."""
    margin = timedelta(seconds=0.3)
    time = datetime.now(UTC) + margin
    until(lambda: datetime.now(UTC) > time + margin, "that time has passed")
    return time.isoformat()


def prepare(node, source, before=None):
    """Runs `insid --rescue --exit`. Returns None, or the reason of the refusal."""
    point = [] if before is None else ["--before", str(before)]
    run = run_insid(node, "--rescue", str(source), *point, "--exit")
    refusal = re.search(r"event=rescue_refused reason=(\w+)", run.stderr.decode())
    assert run.returncode == (1 if refusal else 0), run.stderr
    return refusal and refusal[1]


def prepare_committed(node, source, before):
    """Like prepare, for a point that the source's log-end will prove within a moment."""
    [reason] = until(
        lambda: (found := [prepare(node, source, before)]) != ["not_committed"] and found,
        f"{source} proves {before}",
        pause=0.2,
    )
    return reason


@contextlib.contextmanager
def empty_node(production):
    """A cluster of one node that has not started, with the rootPrefix of production."""
    rescue = Cluster(1, rootPrefix=production.settings.values["rootPrefix"])
    try:
        yield rescue
    except BaseException:
        rescue.finish(failed=True, name="rescue")
        raise
    assert rescue.finish(name="rescue") == []


@contextlib.contextmanager
def rescue_node(production, source, before=None):
    """A running rescue node, as a Cluster with its own root token and `config_path`. source: a
    node's `data` with an index or a time, or the path of a backup."""
    with empty_node(production) as rescue:
        assert prepare_committed(rescue.nodes[0], source, before) is None
        yield rescue.start()


@contextlib.contextmanager
def keyboard(typed):
    """A terminal for stdin, on which somebody has typed this."""
    ours, theirs = pty.openpty()
    try:
        os.write(ours, typed)
        yield theirs
    finally:
        os.close(ours)
        os.close(theirs)


def run_undo(cluster, *blocks, replace=None, status=0):
    """Runs blocks of commands of UNDO in one shell, on the machine of the cluster's first node.
    The answer to a question is yes. Returns what they print."""
    script = "\n".join(line.strip() for block in blocks for line in block)
    real = {
        "/etc/insi/cluster.yaml": cluster.config_path,
        "/var/lib/insi": cluster.settings.values["dataDir"],
        ":12222": f":{cluster.ports.take()}",
        ":18443": f":{cluster.ports.take()}",
        **(replace or {}),
    }
    script = re.sub("|".join(map(re.escape, real)), lambda shown: real[shown[0]], script)
    environment = {
        "PATH": f"{binaries.BUILD}:{os.environ['PATH']}",
        "CONFIG": cluster.config_path,
        "LOG": cluster.nodes[0].log.path,
    }
    with keyboard(b"y\n") as stdin:
        run = subprocess.run(
            ["sh", "-ec", UNDO_MACHINE + script],
            cwd=cluster.scratch.path,
            env=environment,
            stdin=stdin,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
    assert run.returncode == status, run.stdout + run.stderr
    return run.stdout + run.stderr


def undo_keys_script(log: str, heading: str = "The steps") -> str:
    """The command of UNDO that brings back the prefix which this log shows as deleted, for the
    shell of an installed node, which has no terminal."""
    shown = manual_blocks(heading, UNDO)[-1][-1]
    scope, index = re.findall(r"call=/delete/prefix .* scope=(\w+) index=(\d+)", log)[-1]
    return f"SCOPE={scope}; {shown[shown.index('insic') :].replace('4711', index)} --yes"

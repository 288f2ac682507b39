"""Opens a past state, or a backup, on a rescue node."""

import contextlib
import re

from .cluster import Cluster
from .restoring import run_insid
from .wait import until

HISTORY = {"history": {"maxAge": "1h", "maxBytes": "1GiB"}}


def wait_history(cluster, nodes=None):
    """Until these nodes (all) can open every later point."""
    for node in nodes or cluster.nodes:
        node.log.wait_for("history_kept", node.started_at)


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

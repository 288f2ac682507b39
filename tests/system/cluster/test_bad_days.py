"""A table of faults on one, two or all nodes, each followed by a restart of the cluster.

No acknowledged write is lost while one intact copy and a majority remain, and no healthy node
halts, except for a true conflict. A new kind of fault needs a function that causes it, and rows.
"""

import shutil
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from harness import wal
from harness.client import expect
from harness.cluster import Cluster
from harness.leading import lead
from harness.node import Node


@dataclass
class Day:
    """Three voters, of which the first leads and is a victim."""

    cluster: Cluster
    victims: list[Node]
    healthy: list[Node]
    folder: Path  # for copies of disks
    acknowledged: dict[str, str] = field(default_factory=dict)

    def write(self, node: Node, count: int = 10, size: int = 10) -> None:
        with closing(node.root()) as client:
            for _ in range(count):
                key = f"order{len(self.acknowledged):04}"
                expect(client.set(key, "x" * size), 200)
                self.acknowledged[key] = "x" * size

    def check_writes(self, node: Node) -> None:
        with closing(node.root()) as client:
            found = {key: client.get(key) for key in self.acknowledged}
        assert not [key for key, answer in found.items() if answer.status != 200]
        assert {key: answer.data for key, answer in found.items()} == self.acknowledged


def stop(*nodes: Node) -> None:
    for node in nodes:
        assert not node.is_running() or node.stop() == 0


def start(*nodes: Node) -> None:
    for node in nodes:
        node.start(wait=False)


# ---- outcomes: what must hold after the restart


def agrees(day: Day) -> None:
    """No copy has the last writes. All nodes vote, and have the same state."""
    for node in day.cluster.nodes:
        node.wait_ready(60)
        day.cluster.wait_voters(node=node, timeout=60)
    day.cluster.wait_equal()


def heals(day: Day) -> None:
    """All nodes vote, have every write, and take new ones."""
    agrees(day)
    day.write(day.victims[0], 1)
    for node in day.cluster.nodes:
        day.check_writes(node)


def waits(day: Day) -> None:
    """The victims are a majority. They keep their files and serve nothing, and a healthy node can
    found the cluster anew with every write."""
    for node in day.victims:
        node.log.wait_for("rejoin_waits", timeout=60)
    assert not any(node.is_ready() for node in day.cluster.nodes)
    assert not any(Path(node.data, "damaged").exists() for node in day.cluster.nodes)
    for node in day.healthy:
        stop(node)
        node.start(wait=False, options=["--found-anew"]).wait_ready(60)
        day.check_writes(node)


# ---- faults: each gets a running cluster, and leaves its nodes running or not


def old_disks(day: Day) -> None:
    """The victims are put back to a copy of their disks."""
    stop(*day.victims)
    for node in day.victims:
        shutil.copytree(node.data, day.folder / node.id)
    start(*day.victims)
    agrees(day)
    day.write(day.victims[0])
    day.cluster.wait_equal()
    stop(*day.cluster.nodes)
    for node in day.victims:
        shutil.rmtree(node.data)
        shutil.copytree(day.folder / node.id, node.data)


def deleted_segment(day: Day) -> None:
    """The newest one, which no snapshot covers."""
    day.write(day.victims[0], 100, 100_000)
    day.cluster.wait_equal()
    stop(*day.victims)
    for node in day.victims:
        assert len(wal.segments(node)) > 1
        Path(wal.segments(node)[-1].path).unlink()


def row(fault: Callable[[Day], None], victims: int, outcome: Callable[[Day], None], ci=False):
    """A row runs in `make test-long`, or with `ci` in every run."""
    marks = [] if ci else [pytest.mark.long]
    return pytest.param(fault, victims, outcome, id=f"{fault.__name__}-{victims}", marks=marks)


ROWS = [
    row(old_disks, 1, heals),
    row(old_disks, 3, agrees),
    row(deleted_segment, 1, heals, ci=True),
    row(deleted_segment, 2, waits),
    row(deleted_segment, 3, waits),
]


@pytest.mark.parametrize(("fault", "victims", "outcome"), ROWS)
def test_a_bad_day(three: Cluster, tmp_path: Path, fault, victims: int, outcome) -> None:
    day = Day(three, three.nodes[:victims], three.nodes[victims:], tmp_path)
    lead(day.victims[0])
    day.write(day.victims[0])
    with ExitStack() as excuses:  # a healthy node may log only what its row allows
        for node in day.victims:
            excuses.enter_context(three.excusing(node))
        fault(day)
        stop(*three.nodes)
        start(*three.nodes)
        outcome(day)
        stop(*day.victims)

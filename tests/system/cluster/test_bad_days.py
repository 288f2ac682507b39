"""A table of faults on one, two or all nodes, each followed by a restart of the cluster.

No acknowledged write is lost while one intact copy and a majority remain, and no healthy node
halts, except for a true conflict. A new kind of fault needs a function that causes it, and rows.
"""

import itertools
import shutil
import signal
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from harness import maps, volume, wal
from harness.client import expect
from harness.cluster import Cluster
from harness.copies import Copies
from harness.damage import counted
from harness.leading import lead
from harness.log import wait_for_any
from harness.node import Node
from harness.restoring import back_up
from harness.wait import until


@dataclass
class Day:
    """Three voters, of which the first leads and is a victim."""

    cluster: Cluster
    victims: list[Node]
    healthy: list[Node]
    folder: Path  # for copies of disks
    acknowledged: dict[str, str] = field(default_factory=dict)
    index: int = 0  # of the last write
    restarted: dict[str, int] = field(default_factory=dict)  # positions in the nodes' logs

    def write(self, node: Node, count: int = 10, size: int = 10) -> None:
        with closing(node.root()) as client:
            for _ in range(count):
                key = f"order{len(self.acknowledged):04}"
                self.index = expect(client.set(key, "x" * size), 200).index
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
    day.cluster.check_repaired()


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
        node.log.wait_for("rejoin_waits", day.restarted[node.id], timeout=60)
    assert not any(node.is_ready() for node in day.cluster.nodes)
    assert not any(Path(node.data, "damaged").exists() for node in day.cluster.nodes)
    for node in day.healthy:
        stop(node)
        node.start(wait=False, options=["--found-anew"]).wait_ready(60)
        day.check_writes(node)
        day.cluster.check_repaired([node])


def halts(day: Day) -> None:
    """A true conflict. The victims raise the alarm and keep serving. The healthy node halts, and
    has every write when the operator chooses its data."""
    (good,) = day.healthy
    assert good.wait_exit(60) == 1
    assert "a conflict" in good.log.find("rejoin_refused")[-1].text
    wait_for_any(day.victims, "log_conflict", member=good.id)
    for node in day.victims:
        node.wait_ready()
    day.cluster.allow("event=cluster_(replaced|differs)")
    Path(good.data, "log/halted").unlink()
    good.start(wait=False, options=["--found-anew", "--replace-cluster"]).wait_ready(60)
    day.check_writes(good)
    day.cluster.check_repaired([good])


# ---- faults: each gets a running cluster, and leaves its nodes running or not


def copy_disks(day: Day) -> None:
    """As a snapshot of their volumes would, while the victims run."""
    for node in day.victims:
        processes = node.all_processes()
        for process in processes:
            process.signal(signal.SIGSTOP)
        shutil.copytree(node.data, day.folder / node.id, ignore=shutil.ignore_patterns("run"))
        for process in processes:
            process.signal(signal.SIGCONT)
    day.write(day.victims[0], 30)
    day.cluster.wait_equal()


def put_disks_back(day: Day) -> None:
    for node in day.victims:
        node.kill()
        shutil.rmtree(node.data)
        shutil.copytree(day.folder / node.id, node.data)


def cut_log(day: Day, node: Node) -> None:
    """That takes two snapshots, or more at a new leader: it keeps its log for every peer."""

    def is_cut() -> bool:
        day.write(node, 1)
        back_up(node)
        return bool(node.log.find("log_cut"))

    until(is_cut, f"{node.id} cuts its log")


def start_old_majority(day: Day, writes: int = 0) -> None:
    """The victims elect a leader, write this much and cut their logs. Then the third node starts.
    They first pass its term, because histories that reuse a term are not told apart."""
    (good,) = day.healthy
    day.cluster.allow("event=(log_damaged|rejoin_refused|child_gave_up)")
    term = max(int(line.fields["term"]) for line in good.log.wait_all("role_changed"))
    start(*day.victims)
    for node in itertools.cycle(day.victims):
        node.wait_ready()
        lead(node)
        if day.cluster.term(node) > term:
            break
    for node in day.victims if writes else []:
        other = replace(day, acknowledged={})
        other.write(node, writes)
        cut_log(other, node)
    assert good.start(wait=False).wait_exit(60) == 1
    until(
        lambda: sum(counted(node, "log_conflicts_total") for node in day.victims) == 1,
        "the leader counts the conflict",
    )


def old_disks(day: Day) -> None:
    copy_disks(day)
    put_disks_back(day)
    stop(*day.healthy)
    if len(day.victims) == 2:
        start_old_majority(day)


def old_disks_below_the_cut(day: Day) -> None:
    """The log of the healthy node begins after the end of theirs."""
    copy_disks(day)
    cut_log(day, *day.healthy)
    put_disks_back(day)
    stop(*day.healthy)
    start_old_majority(day)


def old_disks_after_a_crash(day: Day) -> None:
    """The healthy node has neither a saved map nor a snapshot."""
    copy_disks(day)
    wal.wait_recorded(*day.healthy, day.index)
    put_disks_back(day)
    day.healthy[0].kill()
    start_old_majority(day)


def old_disks_far_ahead(day: Day) -> None:
    """Their logs begin after the end of the healthy node's, so it is offered a snapshot."""
    copy_disks(day)
    put_disks_back(day)
    stop(*day.healthy)
    start_old_majority(day, writes=100)


def lost_end(day: Day, end: Callable[[Node], object] = stop) -> None:
    """The victims have no saved maps to prove it. A single one starts first, together with a node
    that has missed the writes, and must not vote for it."""
    lagging = day.healthy[1:]
    stop(*lagging)
    day.write(day.victims[0])
    for node in day.victims:
        wal.wait_recorded(node, day.index)
    for node in day.cluster.nodes:
        if node.is_running():
            end(node)
    for node in day.victims:
        segment = wal.segments(node)[-1]
        segment.zero_from(Path(segment.path).read_bytes().index(max(day.acknowledged).encode()))
        maps.remove_saved(node)
    start(*day.victims, *lagging)
    for node in day.victims:
        assert "a lost end" in node.log.wait_for("rejoin_begun").text


def lost_end_after_a_crash(day: Day) -> None:
    lost_end(day, Node.kill)


def deleted_segment(day: Day) -> None:
    """The newest one, which no snapshot covers."""
    day.write(day.victims[0], 100, 100_000)
    day.cluster.wait_equal()
    stop(*day.victims)
    for node in day.victims:
        assert len(wal.segments(node)) > 1
        Path(wal.segments(node)[-1].path).unlink()


def snapshot_and_stop(day: Day) -> None:
    """The victims have two segments, a snapshot in the second one, and writes after it."""
    day.write(day.victims[0], 100, 100_000)
    day.write(day.victims[0])
    for node in day.victims:
        back_up(node)
    day.write(day.victims[0])
    day.cluster.wait_equal()
    stop(*day.victims)


def flip_write(day: Day, number: int) -> None:
    key = list(day.acknowledged)[number].encode()
    for node in day.victims:
        segment = wal.segments(node)[-1]
        segment.flip_bit(Path(segment.path).read_bytes().index(key))


def deleted_old_segment(day: Day) -> None:
    snapshot_and_stop(day)
    for node in day.victims:
        Path(wal.segments(node)[0].path).unlink()


def flipped_old_bit(day: Day) -> None:
    """In the current segment, before the snapshot. The log alone has to state term and vote."""
    snapshot_and_stop(day)
    flip_write(day, -15)
    for node in day.victims:
        Path(node.data, "log-end").unlink()


def flipped_new_bit(day: Day) -> None:
    snapshot_and_stop(day)
    flip_write(day, -5)


def start_in_vain(day: Day, fault, files: str, event: str) -> None:
    """The victims start while they cannot read these files, and give none of them up."""
    snapshot_and_stop(day)
    with ExitStack() as faults:
        for node in day.victims:
            volume.prepare(node)
            faults.enter_context(fault(node, files))
            node.start(wait=False).log.wait_for(event)
    for node in day.victims:
        node.kill()
        assert not list(Path(node.data).glob("**/*damaged")) and node.log.lacks("rejoin_begun")
        assert node.log.lacks("log_damage_cut") and node.log.lacks("anew_failed")


def wrong_owner_of_log(day: Day) -> None:
    start_in_vain(day, volume.denied, "log/*.log", "log_refused")


def wrong_owner_of_snapshots(day: Day) -> None:
    start_in_vain(day, volume.denied, "snapshots/*/*", "snapshot_not_readable")


def passing_error_in_log(day: Day) -> None:
    start_in_vain(day, volume.failing_reads, "log/*.log", "log_refused")


def passing_error_in_snapshots(day: Day) -> None:
    start_in_vain(day, volume.failing_reads, "snapshots/*", "snapshot_not_readable")


def passing_error_of_volume(day: Day) -> None:
    start_in_vain(day, volume.failing_reads, "[ls]*/*", "log_refused")


def clones(day: Day) -> None:
    """Images of the victims boot at other addresses, and stay on while each original restarts."""
    with Copies(day.cluster, day.victims) as copies:
        day.write(day.victims[0])
        start(*copies.nodes)
        for clone in copies.nodes:
            if day.healthy:  # their file names these
                clone.log.wait_for("node_is_copy", timeout=30)
            else:
                clone.wait_ready()
                with closing(clone.root()) as client:
                    expect(client.set("order0000", "written to the copy"), 200)
        for node in day.cluster.nodes:
            stop(node)
            node.start()
        heals(day)
    for node in day.cluster.nodes:
        assert node.log.lacks("member_replaced")
        assert node.log.lacks("log_damaged")


def row(fault: Callable[[Day], None], victims: int, outcome: Callable[[Day], None], ci=False):
    """A row runs in `make test-long`, or with `ci` in the gate."""
    marks = [] if ci else [pytest.mark.long]
    return pytest.param(fault, victims, outcome, id=f"{fault.__name__}-{victims}", marks=marks)


ROWS = [
    row(clones, 1, heals),
    row(clones, 2, heals, ci=True),
    row(clones, 3, heals),
    row(old_disks, 1, heals),
    row(old_disks, 2, halts),
    row(old_disks, 3, agrees),
    row(old_disks_below_the_cut, 2, halts),
    row(old_disks_after_a_crash, 2, halts, ci=True),
    row(old_disks_far_ahead, 2, halts),
    row(lost_end, 1, heals),
    row(lost_end, 2, waits),
    row(lost_end, 3, waits),
    row(lost_end_after_a_crash, 1, heals, ci=True),
    row(lost_end_after_a_crash, 2, waits),
    row(lost_end_after_a_crash, 3, waits),
    row(deleted_segment, 1, heals),
    row(deleted_segment, 2, waits),
    row(deleted_segment, 3, waits),
    row(flipped_new_bit, 1, heals),
    row(flipped_new_bit, 2, waits),
    row(flipped_new_bit, 3, waits),
    *(
        row(fault, victims, heals, ci=fault is flipped_old_bit and victims == 3)
        for fault in (
            deleted_old_segment,
            flipped_old_bit,
            wrong_owner_of_log,
            wrong_owner_of_snapshots,
            passing_error_in_log,
            passing_error_in_snapshots,
            passing_error_of_volume,
        )
        for victims in (1, 2, 3)
    ),
]


@pytest.mark.gate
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
        day.restarted = three.log_positions()
        start(*three.nodes)
        outcome(day)
        stop(*day.victims)

"""Transactions over several workers are all or nothing, whatever dies (harness/bank.py).

Each test also fails if a node logs an error, such as state_differs or verdicts_differ."""

import concurrent.futures
import contextlib
import itertools
import os
import signal
import subprocess

import pytest

from check.models import MOVES, Books
from harness import disk, maps
from harness.bank import ADD, AUDIT, Bank, amount, audited, publication, read, transfer
from harness.binaries import STATE_WORKERS
from harness.client import Hung, expect
from harness.clocks import reboot
from harness.leading import lead
from harness.log import wait_for_any
from harness.nemesis import wipe
from harness.restoring import back_up
from harness.settings import PATIENT
from harness.wait import until

FAILPOINTS = ("verdict_given", "verdict_heard", "shared_applied")
LOSSES = [some for size in (1, 2) for some in itertools.combinations(STATE_WORKERS, size)]
SNAPSHOTS = {"snapshotLogSize": "64KiB"}
MOVE = transfer("by-hand", "counter", "queue")
OVERDRAFT = transfer("overdraft", "value", "queue", old=99)
MANY_REFUSALS = 260  # more than a worker reports to its sibling in one message
MOVED = Books().plus(counter=-1, queue=1, storage_moves=1, cacheq_moves=1, transfers=1)


class Failpoint:
    """Create it before the node starts. It does nothing until it is armed."""

    def __init__(self, cluster, node, name, what):
        self.node, self.name = node, name
        self.path = cluster.scratch.file(f"{node.id}.failpoint")
        os.mknod(self.path)
        node.environment["INSI_TEST_FAIL"] = f"{name}:{what}:{self.path}"
        self.position = 0

    def arm(self):
        self.position = self.node.log.size()
        os.unlink(self.path)

    def wait(self):
        self.node.log.wait_for("failpoint", self.position, name=self.name)


def write_until(bank, nodes, is_cut, size):
    """Writes values of this size until is_cut(node) is true for all these nodes."""
    with bank.client(nodes[0]) as client:

        def step():
            expect(client.set("padding", "x" * size), 200)
            return all(map(is_cut, nodes))

        until(step, "the logs are cut", 60, 0.02)


def drop_first_segments(bank):
    """Afterwards, a worker without a map has to load a snapshot."""

    def is_cut(node):
        return not os.path.exists(os.path.join(node.data, "log", f"{1:016}.log"))

    write_until(bank, bank.nodes, is_cut, 500_000)


def outrun(bank, nodes):
    """Afterwards, a node that is not among these needs a snapshot from them."""
    bank.wait_progress(nodes)
    reached = max(one.index or 0 for one in bank.ended())

    def is_cut(node):
        return any(int(line.fields["index"]) > reached for line in node.log.find("log_cut"))

    write_until(bank, nodes, is_cut, 20_000)


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("reads, rounds", [("unsafe-lease", 10), ("readindex", 10), ("readindex", 3)])
def test_readers_on_all_nodes_see_whole_transfers(make_three, reads, rounds):
    with Bank(make_three(raft={"reads": reads}), count=4) as bank:
        for _ in range(rounds):
            bank.wait_moves()
    bank.check_no_errors()
    assert all(reader.last > 0 for reader in bank.bystanders)
    bank.check()


# ---- workers that die or stand still


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("point", FAILPOINTS)
def test_each_worker_is_killed_within_a_transaction(make_cluster, point):
    """Each node loses another worker: first as the leader, then together with the others."""
    cluster = make_cluster(3, limits=PATIENT)
    failpoints = {
        worker: Failpoint(cluster, node, f"{point}_{worker}", "kill")
        for node, worker in zip(cluster.nodes, STATE_WORKERS)
    }
    cluster.start().wait_voters()
    with Bank(cluster) as bank:
        for workers in [*([one] for one in STATE_WORKERS), STATE_WORKERS]:
            lead(failpoints[workers[0]].node)
            for worker in workers:
                failpoints[worker].arm()
            for worker in workers:
                failpoints[worker].wait()
                failpoints[worker].node.wait_worker_ready(worker, failpoints[worker].position)
            bank.wait_moves()
    bank.check_no_errors()
    bank.check()


def shown_moves(bank, node, name, **parameters):
    """None: the read waits, or is refused."""
    with contextlib.closing(node.client(bank.token, 0.2)) as client, contextlib.suppress(Hung):
        answer = read(client, name, **parameters)
        assert answer.status in (200, 404, 503), answer
        return None if answer.status == 503 else amount(name, answer.json)
    return None


@pytest.mark.parametrize("stopped, other", itertools.permutations(["storage", "cacheq"]))
def test_no_read_shows_half_while_a_worker_stands_still(make_cluster, stopped, other):
    """The worker has applied its part without committing it, so its map shows the old state."""
    cluster = make_cluster(3, limits=PATIENT)
    points = [Failpoint(cluster, one, f"shared_applied_{stopped}", "stop") for one in cluster.nodes]
    leader = cluster.start().wait_leader()
    bank = Bank(cluster)
    for moves, node in enumerate([cluster.followers(leader)[0], leader], 1):
        cluster.wait_equal()
        points[cluster.number(node)].arm()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            answer = pool.submit(bank.transact, node, MOVE)
            points[cluster.number(node)].wait()
            shown = [
                shown_moves(bank, node, f"{worker}_moves", **parameters)
                for parameters in ({"consistency": "stale"}, {})
                for worker in (other, stopped)
            ]
            assert not answer.done()
            node.signal_worker(stopped, signal.SIGCONT)
            expect(answer.result(), 200)
        answered = [one for one in shown if one is not None]
        assert answered == sorted(answered), shown
        with bank.client(node) as client:
            for name in MOVES:
                assert amount(name, read(client, name, consistency="stale").json) == moves


# ---- lost maps and nodes


@pytest.mark.varied
@pytest.mark.parametrize(
    "source, losses",
    [("log", LOSSES), ("snapshot", LOSSES), ("snapshot", [["storage"], ["cacheq", "events"]])],
    ids=["log", "snapshot", "each worker once"],
)
def test_workers_rebuild_their_maps_while_their_siblings_are_ahead(make_three, source, losses):
    cluster = make_three(**({"raft": SNAPSHOTS} if source == "snapshot" else {}))
    bank = Bank(cluster)
    with bank.client(cluster.nodes[0]) as client:
        for _ in range(MANY_REFUSALS):
            expect(client.post("/transaction", {"do": OVERDRAFT}), 409, "CONFLICT")
    with bank:
        bank.wait_moves()
        if source == "snapshot":
            drop_first_segments(bank)
        for workers, node in zip(losses, itertools.cycle(cluster.nodes)):
            position = node.log.size()
            maps.lose(node, *workers)
            for worker in workers:
                node.log.wait_for("map_opened", position, process=worker, applied_index=0)
                if source == "snapshot":
                    node.log.wait_for("snapshot_loaded", position, process=worker)
            bank.wait_moves()
    bank.check()


@pytest.mark.varied
@pytest.mark.parametrize("late", STATE_WORKERS)
def test_a_worker_is_behind_when_its_siblings_load_a_snapshot(make_cluster, late):
    """It has the outcome of a transaction only in memory when all three die."""
    cluster = make_cluster(3, raft=SNAPSHOTS)
    node, siblings = cluster.nodes[2], [one for one in STATE_WORKERS if one != late]
    failpoint = Failpoint(cluster, node, f"shared_applied_{late}", "stop")
    cluster.start().wait_voters()
    with Bank(cluster) as bank:
        drop_first_segments(bank)
        failpoint.arm()
        failpoint.wait()
        bank.wait_moves(cluster.nodes[:2])
        maps.lose(node, *siblings)
        for worker in siblings:
            node.log.wait_for("snapshot_loaded", failpoint.position, process=worker)
        node.restart_worker(late, signal.SIGKILL)
        bank.wait_moves()
    bank.check()


@pytest.mark.extra
def test_a_worker_replays_entries_that_the_snapshot_of_its_siblings_covers(make_three):
    """Storage starts with a map from between the two snapshots, the others with the newer one."""
    cluster = make_three(raft={"snapshotLogSize": "4MiB"})
    node = cluster.nodes[2]
    values, old = os.path.join(node.data, "values"), cluster.scratch.file("old-values")
    with Bank(cluster) as bank:
        drop_first_segments(bank)
        back_up(node)  # makes a snapshot
        assert node.stop() == 0
        subprocess.run(["cp", "-a", values, old], check=True)  # it keeps the holes
        node.start()
        bank.wait_moves()
        back_up(node)
        assert node.stop() == 0
        newer = int(node.log.find("snapshot_made")[-1].fields["index"])
        maps.remove_saved(node)
        os.rename(old, values)
        position = node.log.size()
        node.start()
        node.log.wait_for("snapshot_loaded", position, process="cacheq", index=newer)
        resumed = node.log.wait_for("worker_resumed", position, worker="storage")
        assert 0 < int(resumed.fields["applied_index"]) < newer
        bank.wait_moves()
    bank.check()


@pytest.mark.long
def test_nodes_are_stopped_killed_outrun_and_wiped(make_three):
    cluster = make_three(raft=SNAPSHOTS)
    with Bank(cluster) as bank:
        node = cluster.wait_leader()
        assert node.stop() == 0
        maps.remove_saved(node, "cacheq", "events")
        node.start()
        bank.wait_moves()
        for loss in (None, reboot, wipe):
            node = cluster.wait_leader()
            node.kill()
            position = node.log.size()
            if loss:
                loss(node)
            outrun(bank, cluster.followers(node))
            node.start()
            node.log.wait_for("snapshot_installed", position)
            cluster.wait_voters()
            bank.wait_moves()
        for node in cluster.nodes:
            node.kill(workers_first=True)
        cluster.start()
        bank.wait_moves()
    bank.check()


# ---- no room


def test_a_worker_without_room_holds_the_others_and_another_node_leads(make_cluster, request):
    cluster = make_cluster(3, limits=PATIENT)
    cluster.allow("event=(apply_held|map_staging_failed)")
    try:
        tmpfs = disk.small_tmpfs(cluster, [64] * 3)
    except disk.Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")
    for one, node in zip(tmpfs, cluster.nodes):
        request.addfinalizer(one.close)
        request.addfinalizer(node.clean_up)
    cluster.start()
    bank, full = Bank(cluster), cluster.wait_leader()
    others = cluster.followers(full)
    for node in cluster.nodes:  # afterwards, only the transfer raises the commit index
        wait_for_any(cluster.nodes, "member_recorded", member=node.id)
    cluster.wait_equal()
    # The leader would refuse the transfer if its workers noticed the lack before.
    stopped = [full.signal_worker(name, signal.SIGSTOP)[0] for name in ("cacheq", "events")]
    tmpfs[cluster.number(full)].fill()
    for name in ("volatile", "events"):  # the maps cannot move to the disk
        open(f"{full.data}/{name}", "wb").close()
    committed = cluster.status(full)["node"]["commit_index"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answer = pool.submit(bank.transact, others[0], MOVE)
        until(lambda: cluster.status(full)["node"]["commit_index"] > committed, "it is committed")
        for process in stopped:
            process.signal(signal.SIGCONT)
        full.log.wait_for("apply_held", process="cacheq")
        leader = cluster.wait_leader(others, other_than=full)
        index = expect(answer.result(), 200).index
    with bank.client(leader) as client:
        expect(client.set("later", "1"), 200)
    assert cluster.status(full)["node"]["workers"]["storage"]["applied_index"] < index
    with bank.client(full) as client:
        books = [amount(of, read(client, of, consistency="stale").json) for of in Books._fields]
    assert Books(*books) == Books()
    tmpfs[cluster.number(full)].empty()
    full.wait_ready()
    cluster.wait_equal()
    assert audited(bank.transact(full, AUDIT)) == MOVED


# ---- the judges


def lost_verdict(_done, _refused):
    return [ADD["queue"], ADD["cacheq_moves"]], "nothing explains"


def lost_verdict_of_events(_done, refused):
    return [publication(refused["name"])], "the topic has what never happened"


def storage_part_twice(done, _refused):
    calls = transfer(**done)[1:]  # the account may have no coin left to withdraw
    part = [one for one in calls if one["call"] in ("/bump", "/atomic/add", "/append")]
    return part, "the journal has 2 times"


def events_part_twice(done, _refused):
    return [publication(done["name"])], "the topic has 2 times"


@pytest.mark.parametrize(
    "plant", [lost_verdict, lost_verdict_of_events, storage_part_twice, events_part_twice]
)
def test_a_planted_fault_is_found(cluster, node, plant):
    """One worker gets a part that it should not apply. All nodes would agree on such a state."""

    def samples():
        found = {bool(one.index): one.arguments for one in bank.moves() if one.arguments["event"]}
        return len(found) == 2 and (found[True], found[False])

    with Bank(cluster) as bank:
        calls, finding = plant(*until(samples, "a transfer is applied, and one is refused"))
    expect(bank.transact(node, calls), 200)
    with pytest.raises(AssertionError, match=finding):
        bank.check()

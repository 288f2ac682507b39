"""Restore, undo and archive are interrupted at drawn system calls, and repeated, also with another
point. Each time the data is right, or a status other than 0 names the next step."""

import os
import re
import shutil
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from harness import binaries, rescue, restoring
from harness.archives import Archive
from harness.client import Dropped, expect
from harness.cluster import Cluster
from harness.interrupts import Interrupter
from harness.restoring import command, run_insid
from harness.wait import until

FAST = {"electionTimeout": "300ms", "heartbeat": "50ms"}
KEYS = 1200  # more than a page
LONG = [pytest.mark.long, pytest.mark.timeout(1800)]


def rounds(few, many):
    return pytest.mark.parametrize("count", [few, pytest.param(many, marks=LONG)])


def fill(client, value):
    """Returns the values, and the point at which they are complete."""
    pairs = [(f"k{number}", value) for number in range(KEYS)]
    for first in range(0, KEYS, 400):
        index = expect(client.batchset(pairs[first : first + 400]), 200).index
    return dict(pairs), index + 1


def values(client, **parameters):
    items = client.iterate_all("k", values="true", **parameters)
    return {item["key"]: item["value"] for item in items}


def repeat(interrupter, words):
    """The temporary node of a killed attempt takes a moment to disappear."""

    def attempt():
        ended = interrupter.run(words)
        return "wait until it has ended" not in ended.text and ended

    return until(attempt, "the earlier attempt has gone", 120)


@pytest.fixture
def interrupter(tmp_path):
    return Interrupter(tmp_path)


# ---- restore


@pytest.fixture(scope="module")
def lost():
    """Two states of a lost cluster, each as a backup and as a point of its archive."""
    cluster = Cluster(1).start()
    archive = Archive(cluster, cluster.scratch.file("archive"))
    archive.catch_up()
    goals = []
    with closing(cluster.nodes[0].root()) as root:
        for name in "early", "late":
            state, point = fill(root, name)
            backup = Path(cluster.scratch.file(name))
            backup.write_bytes(restoring.back_up(cluster.nodes[0]))
            for kind, *source in ("backup", backup), ("archive", archive.folder, "--before", point):
                goals.append(SimpleNamespace(kind=kind, source=source, state=state))
    archive.catch_up()
    cluster.nodes[0].stop()
    yield SimpleNamespace(goals=goals, prefix=cluster.settings.values["rootPrefix"])
    assert cluster.finish(name="lost") == []


class Restoring:
    """The operator works on the first node. The services of the others wait for it."""

    def __init__(self, cluster, interrupter, goals):
        self.cluster, self.interrupter, self.goals = cluster, interrupter, goals
        self.chance = interrupter.chance
        self.first, *self.others = cluster.nodes
        self.empty = command(self.first, "--resolve", "start-empty")
        cluster.allow("restore_unfinished", "event=(resolve_unfinished|rebuild_ordered)")
        for goal in {goal.kind: goal for goal in goals}.values():
            self.reset()
            interrupter.measure(goal.kind, self.restore(goal))
        with interrupter.pausing(None) as environment:
            self.first.start(environment=environment)
            interrupter.counts["start"] = interrupter.count()
        self.expect_served([goal])
        self.stop_all()
        interrupter.measure("empty", self.empty)

    def restore(self, goal, *flags):
        return command(self.first, "--restore", *goal.source, *flags, "--exit")

    def stop_all(self):
        for node in self.cluster.nodes:
            if node.is_running():
                node.kill()

    def reset(self):
        self.stop_all()
        for node in self.cluster.nodes:
            shutil.rmtree(node.data, ignore_errors=True)
        for node in self.others:
            node.start(wait=False)
        for node in self.others:
            node.log.wait_for("node_ready", node.started_at)

    def has_begun(self, ended):
        names = set(os.listdir(self.first.data)) if os.path.exists(self.first.data) else set()
        return "archive_replaying" in ended.text or names - {"lock", "lock.workers", "variables"}

    def expect_served(self, goals):
        self.cluster.wait_voters()
        for node in self.cluster.nodes:
            node.wait_ready()
            with closing(node.root()) as root:
                assert values(root) in [goal.state for goal in goals]

    def expect_no_wrong_read(self, goals):
        for node in self.others:
            with closing(node.root(0.3)) as root, suppress(Dropped):  # it waits for its data
                answer = root.get("k0", consistency="stale")
                assert answer.status == 503 or answer.data in [goal.state["k0"] for goal in goals]

    def boot(self, goals, refusal):
        """The machine starts its service. Returns whether that serves."""
        is_clear = run_insid(self.first, "--diagnose").returncode == 0
        self.first.start(wait=False)

        def has_decided():
            try:
                return self.first.is_ready()
            except AssertionError:  # it has ended
                return True

        until(has_decided, "the node serves, or has ended", 60)
        assert self.first.is_running() == is_clear
        if is_clear:
            self.expect_served(goals)
        else:
            assert self.first.wait_exit() == 1
            assert self.first.log.wait_for(refusal, self.first.started_at)
            self.expect_no_wrong_read(goals)
        return is_clear

    def begin_again(self):
        """As the runbook says: stop all nodes, and move their data aside."""
        self.stop_all()
        if self.interrupter.interrupt("empty", self.empty).status != 0 and any(
            Path(self.first.data).glob("resolving-*")
        ):
            assert not self.boot([], "resolve_unfinished")
        assert self.interrupter.run(self.empty).status == 0
        for node in self.others:
            assert run_insid(node, "--resolve", "start-empty").returncode == 0
            node.start(wait=False)

    def finish(self, goal, flags):
        """Does what the errors say."""
        ended = repeat(self.interrupter, self.restore(goal, *flags))
        if ended.status != 0:
            assert ended.status == 1
            assert re.search("stop all nodes|add --replace-cluster|see 'All lost", ended.text)
            self.begin_again()
            ended = repeat(self.interrupter, self.restore(goal, *flags))
        assert ended.status == 0

    def kill_first_start(self, goal):
        call = self.interrupter.draw("start")
        with self.interrupter.pausing(call) as environment:
            self.first.start(wait=False, environment=environment)
            until(
                lambda: self.interrupter.caller(call) or self.first.is_ready(),
                "the start ends, or reaches the call",
                60,
            )
            self.first.kill()
        self.expect_no_wrong_read([goal])

    def round(self):
        """An init container repeats its command. A person may choose another point each time."""
        self.reset()
        flags = self.chance.choice([["--if-new"], [], []])
        goals = [self.chance.choice(self.goals)] if flags else self.goals
        tried, has_begun = [], False
        for _ in range(self.chance.randint(1, 3)):
            tried.append(goal := self.chance.choice(goals))
            ended = self.interrupter.interrupt(goal.kind, self.restore(goal, *flags))
            if ended.status == 0:
                tried = [goal]
            has_begun = has_begun or self.has_begun(ended)
            boots = self.chance.random() < 0.7
            if boots and has_begun and self.boot(tried, "restore_unfinished"):
                assert self.first.stop() == 0
                break
        goal = self.chance.choice(goals)
        self.finish(goal, flags)
        self.kill_first_start(goal)
        assert self.boot([goal], None)


@pytest.mark.parametrize(
    "nodes, count", [(1, 2), (3, 1), *(pytest.param(nodes, 40, marks=LONG) for nodes in (1, 3))]
)
def test_a_restore(make_cluster, interrupter, lost, nodes, count):
    cluster = make_cluster(nodes, raft=FAST, rootPrefix=lost.prefix)
    trial = Restoring(cluster, interrupter, lost.goals)
    for _ in range(count):
        trial.round()


# ---- undo

# What insic reports if an earlier attempt has copied data of another point.
NEXT_STEPS = {"keys": "from the old state", "queue": "--again", "tenant": "delete that scope"}


class Mistake:
    """A new tenant has two states, and then loses its keys, its jobs, or everything."""

    def __init__(self, cluster, kind):
        self.cluster, self.kind, self.states = cluster, kind, {}
        with closing(cluster.nodes[0].root()) as root:
            self.token = expect(root.create_key(f"shop{os.urandom(4).hex()}"), 200).json["key"]
            with closing(cluster.nodes[0].client(self.token)) as shop:
                self.scope = expect(shop.get_path("/limits"), 200).json["scope"]
                expect(shop.queue_new("jobs"), 200)
                jobs = []
                for name in "early", "late":
                    for batch in range(5):
                        new = [f"{name} {batch} {number}" for number in range(60)]
                        calls = [{"call": "/queue/push", "key": "jobs", "value": v} for v in new]
                        expect(shop.post("/transaction", {"do": calls}), 200)
                        jobs = jobs + new
                    state, point = fill(shop, name)
                    self.states[point] = state, jobs
                if kind == "keys":
                    while values(shop):
                        expect(shop.post("/delete/prefix", {"prefix": "k"}), 200)
                elif kind == "queue":
                    expect(shop.queue_purge("jobs"), 200)
                    until(lambda: not shop.all_items("jobs"), "the queue is empty")
                else:
                    expect(root.delete_key(self.token), 200)

    def undo(self, point):
        words = {
            "keys": ["k", "--scope", self.scope],
            "queue": ["jobs", "--scope", self.scope],
            "tenant": [self.scope, "--api-keys"],
        }[self.kind]
        insic = [binaries.INSIC, "--config", self.cluster.config_path, "--root", "--exit-codes"]
        undo = ["undo", self.kind, *words, "--before", point, "--yes"]
        return ["setpriv", "--pdeathsig", "KILL", *insic, *undo]

    def check(self, point):
        state, jobs = self.states[point]
        with closing(self.cluster.nodes[0].client(self.token)) as shop:
            assert self.kind == "queue" or values(shop) == state
            assert self.kind == "keys" or [one["value"] for one in shop.all_items("jobs")] == jobs


@rounds(1, 25)
@pytest.mark.parametrize("kind", ["keys", "queue", "tenant"])
def test_an_undo(make_cluster, interrupter, kind, count):
    cluster, chance = make_cluster(**rescue.HISTORY), interrupter.chance
    rescue.wait_history(cluster.start())
    mistake = Mistake(cluster, kind)
    interrupter.measure(kind, mistake.undo(max(mistake.states)))
    mistake.check(max(mistake.states))
    for _ in range(count):
        mistake = Mistake(cluster, kind)
        point, other = chance.sample(sorted(mistake.states), 2)
        tried = [chance.choice([point, point, other]) for _ in range(chance.randint(1, 2))]
        for one in tried:
            if interrupter.interrupt(kind, mistake.undo(one)).status == 0:
                mistake.check(one)
        ended = repeat(interrupter, mistake.undo(point))
        if ended.status == 0:
            mistake.check(point)
        else:
            assert other in tried
            assert NEXT_STEPS[kind] in ended.text
        assert not Path(cluster.settings.values["dataDir"], "+undo").exists()


# ---- archive


@pytest.mark.gate
@rounds(2, 40)
def test_an_archiver(cluster, node, interrupter, tmp_path, count):
    """With --keep 1s, a run also takes a backup and deletes old files."""
    chance, archive = interrupter.chance, Archive(cluster, tmp_path / "archive")
    interrupter.measure("archive", archive.command())
    for number in range(count):
        if chance.random() < 0.3:
            shutil.rmtree(archive.folder)
        for _ in range(chance.randint(1, 2)):
            with closing(node.root()) as root:
                state, point = fill(root, f"{number} {chance.random()}")
            keep = chance.choice([[], ["--keep", "1s"]])
            ended = interrupter.interrupt("archive", archive.command(*keep))
            if ended.status == 0 or archive.backups():
                ranges, _ = archive.verify()
                assert ended.status != 0 or ranges[-1][1] >= point
        archive.catch_up(*chance.choice([[], ["--keep", "1s"]]))
        assert not list(archive.folder.glob(".download*"))
        with (
            rescue.rescue_node(cluster, archive.folder) as opened,
            closing(opened.nodes[0].root()) as root,
        ):
            assert values(root) == state

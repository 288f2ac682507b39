"""Archives a cluster under drawn faults, and compares its points with the recorded states."""

import contextlib
import os
import random
import shutil
import signal
from pathlib import Path

import pytest

from . import disk, network, seeds, states
from .archives import Archive, numbers
from .certificates import Authority
from .load import Load
from .nemesis import Nemesis
from .settings import PATIENT


def make_three(make_cluster, folder):
    """With TLS, in a network of its own, and not started."""
    names = ["DNS:localhost", *(f"IP:{network.address(number)}" for number in range(3))]
    tls = Authority(str(folder / "ca")).sign(names=names)
    try:
        return make_cluster(3, network=True, tls=tls, limits=PATIENT)
    except network.Unavailable as reason:
        return pytest.skip(f"needs a network of its own (root): {reason}")


class Witness(states.Witness):
    def write(self, root, node):
        super().write(root, node)
        root.blob("PUT", node.id, os.urandom(70_000 if self.writes % 10 == 0 else 100))
        root.atomic_add("visits", 1)
        root.acquire("lock", ttl=0.2)
        root.cache_set("brief", node.id, ttl=0.2)
        root.queue_new("jobs")
        root.push("jobs", node.id)
        root.pop("jobs", lease=0.5 if self.writes % 5 == 0 else 3600)


class Shipper(Load):
    """Copies each file once. The copy keeps what retention deletes, so it has the early points."""

    def __init__(self, archive, folder):
        self.archive, self.folder = archive, folder
        super().__init__([self.work])

    def work(self):
        while not self.stopping.wait(0.5):
            self.ship()
        self.ship()

    def ship(self):
        for path in self.archive.folder / "cluster", *self.archive.backups(), *self.archive.logs():
            copied = self.folder / path.relative_to(self.archive.folder)
            copied.parent.mkdir(exist_ok=True)
            with contextlib.suppress(FileNotFoundError):
                if not copied.exists():
                    shutil.copyfile(path, copied)


def check_points(archive, seen, insid_at, chance, count):
    """Opens the first recorded point of each range, each worker's last one, and `count` others."""
    ranges, _ = archive.verify()
    points = set()
    for first, last in ranges:
        recorded = sorted((name, index) for name, index, _ in seen if first <= index + 1 <= last)
        inside = sorted({index for _, index in recorded})
        # Workers apply at their own pace, so a point may have the hash of only one.
        lasts = dict(recorded).values()
        points.update(inside[:1], lasts, chance.sample(inside, min(count, len(inside))))
    assert points, ranges
    for point in sorted(points):
        found = states.rescued_hashes(archive.cluster, archive.folder, point, insid_at(point))
        for worker, index, truth in seen:
            assert index != point or found[worker] == truth, f"{worker} differs at {point}"
    print(f"opened {len(points)} points of {ranges}")


class Trial:
    """Each fault of the archiver lasts while the cluster has faults of its own."""

    KEEP = ("--keep", "8s")

    def __init__(self, cluster, folder):
        self.cluster, self.chance = cluster, random.Random(seeds.draw())
        self.nemesis = Nemesis(cluster, seeds.draw(), clocks=False)
        self.disk = disk.Disk(str(folder / "disk")).tmpfs(256)
        self.archive = Archive(cluster, self.disk.path("archive"))
        self.copy = Archive(cluster, folder / "copy")
        self.insid = states.insid_without_gateway(folder)
        self.first_insid = states.insid_without_gateway(folder / "first", cluster.nodes[0].insid)
        cluster.allow("event=(log_refused|log_damaged|rebuild_ordered)")

    def insid_at(self, index):
        """A rescue node of a later release would raise the level, and so change the hashes."""
        lines = [line for node in self.cluster.nodes for line in node.log.wait_all("cluster_level")]
        level = max(int(line.fields["level"]) for line in lines)
        since = [
            int(one.fields["since_index"]) for one in lines if int(one.fields["level"]) == level
        ]
        return self.first_insid if index < min(since) else self.insid

    @contextlib.contextmanager
    def killed(self):
        self.archive.kill()
        yield
        self.archive.start(*self.KEEP)

    @contextlib.contextmanager
    def frozen(self):
        self.archive.process.send_signal(signal.SIGSTOP)
        yield
        self.archive.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def full_disk(self):
        self.disk.fill(0)
        yield
        self.disk.empty()

    def rejoin(self):
        node = self.chance.choice(self.cluster.nodes)
        self.cluster.wait_voters()
        node.kill()
        os.truncate(Path(node.data, "log/identity"), 50)
        node.start(wait=False).wait_ready(90)
        self.cluster.wait_voters(node=node)

    def run(self, count, more_steps=()):
        steps = [self.rejoin, *[self.nemesis.together] * count, *more_steps]
        faults = [self.killed, self.frozen, self.full_disk, *[contextlib.nullcontext] * 2]
        self.chance.shuffle(steps)
        self.chance.shuffle(faults)
        with contextlib.closing(self.disk), Shipper(self.archive, self.copy.folder):
            with self.archive.following(*self.KEEP), Witness(self.cluster) as witness:
                oldest = self.archive.backups()[0]
                for number, step in enumerate(steps):
                    with faults[number % len(faults)]():
                        step()
                        witness.wait_progress()
                    self.archive.wait_index(max(index for _, index, _ in witness.seen.copy()))
                self.archive.wait(lambda: not oldest.exists(), "retention deletes a backup")
            self.archive.catch_up()
            check_points(self.archive, witness.seen, self.insid_at, self.chance, 1)
        assert self.copy.end() >= max(index for _, index, _ in witness.seen)
        firsts = {first for first, _ in self.copy.verify()[0]}
        assert len(firsts) <= 1 + self.archive.output.read_text().count("has a gap")
        for backup in self.copy.backups():  # a later backup would hide a wrong entry
            if numbers(backup)[0] + 1 not in firsts:
                backup.unlink()
        check_points(self.copy, witness.seen, self.insid_at, self.chance, count)

"""Faults at random, several at once, for clusters of three. Each step begins some faults, lets them
work, ends them, and waits until all clients get on; what happens is printed as it happens.

A fault is a method that begins it and returns what ends it. Faults of processes, disks and clocks
take a node that no other one has at that time; a disk is lost only while all others are well.

    processes  a worker is killed, restarted or stopped; a node is killed, its supervisor is killed,
               it stops cleanly, or it stands still
    machines   a machine boots again; a wall clock is set by hours (each node begins with its own)
    network    a node is isolated, one direction is cut, a cable is cut, every node is alone,
               packets are lost, the first packets of a node that starts are lost, connections are
               reset
    links      late, standing still, slow, damaged, broken
    memory     one or two workers lose their maps; another program fills the tmpfs of a node, and in
               each round those of all nodes while one starts; the tmpfs of the nodes are small, and
               clients fill the cache all the time
    disks      another program fills the disk of a node, completely or nearly; a file system is shut
               down with a torn map, and mounted again without a reboot
    members    leadership is handed over; a node loses its disk; a node is removed and joins again
"""

import os
import random
import shutil
import signal
import time

from . import maps
from .binaries import STATE_WORKERS, WORKERS
from .clocks import Clock, reboot
from .wait import until

STEP_SECONDS = 3.0  # that the faults of a step work, at most
HOURS = [-5, -1, 0, 0, 2, 7]  # that wall clocks are set ahead by
MOST = 3  # faults at once


class Nemesis:
    """Create it before the cluster starts: each node gets a wall clock of its own."""

    def __init__(self, cluster, seed, tmpfs=(), disks=(), clocks=True):
        """tmpfs, disks: the nodes' own (disk.small_tmpfs, disk.small_disks), if they have any.
        clocks: False for clusters with nodes of the first release, whose times to live depend on
        wall clocks."""
        self.cluster = cluster
        self.tmpfs, self.disks = tmpfs, disks
        self.chance = random.Random(seed)
        self.clocks = {
            node.id: Clock(cluster, node, 3600 * self.chance.choice(HOURS))
            for node in cluster.nodes
            if clocks
        }
        self.taken = set()
        print(f"nemesis seed {seed}")

    def tell(self, text):
        print(f"{time.monotonic():.3f} {text}")

    # ---- steps

    def step(self, *work):
        """One step. work: the workloads, whose clients must all get on afterwards."""
        if self.chance.random() < 0.1:
            alone = self.chance.choice([self.wiped_node, self.removed_node])
            self.tell(alone.__name__)
            alone()
        else:
            self.together()
        self.tell("all is well again")
        begun = time.monotonic()
        for one in work:
            one.wait_progress()
        self.tell(f"clients got on after {time.monotonic() - begun:.1f} s")

    def together(self):
        self.taken = set()
        ends = []
        for _ in range(self.chance.choice([1, 1, 1, 2, 2, MOST])):
            fault = self.chance.choice(self.faults())
            self.tell(fault.__name__)
            end = fault()
            if end:
                ends.append(end)
            time.sleep(self.chance.random() * 0.5)
        time.sleep(self.chance.random() * STEP_SECONDS)
        self.chance.shuffle(ends)
        for end in ends:
            end()
        for node in self.cluster.nodes:
            node.wait_ready()

    def faults(self):
        found = [self.killed_worker, self.killed_node, self.killed_supervisor, self.planned_stop]
        found += [self.stopped_worker, self.stopped_node, self.restarted_worker, self.transfer]
        if self.tmpfs:
            found += [self.filled_tmpfs, self.lost_maps]
        if self.disks:
            found += [self.filled_disk, self.remounted_disk]
        if self.clocks:
            found += [self.set_clock, self.rebooted_machine]
        if self.cluster.proxies:
            found += [self.late_links, self.standing_links, self.broken_links, self.slow_links]
            found += [self.damaged_links]
        elif self.cluster.network:
            found += [self.isolated_node, self.one_way, self.cut_cable, self.all_alone]
            found += [self.lossy_network, self.reset_connections, self.lost_first_packets]
        return found

    def node(self):
        """A running node that no other fault has; the leader in half of the cases. None: no
        more."""
        free = [node for node in self.cluster.nodes if node.id not in self.taken]
        if not free:
            return None
        node = self.chance.choice(free)
        if self.chance.random() < 0.5:
            name = (self.cluster.ask(free[0], "/ping", timeout=1) or {}).get("leader")
            node = next((one for one in free if one.id == name), node)
        self.taken.add(node.id)
        self.tell(f"  at {node.id}")
        return node

    # ---- processes

    def killed_worker(self, number=signal.SIGKILL):
        node = self.node()
        worker = self.chance.choice(WORKERS)
        if node:
            self.tell(f"  {worker}")
            for process in node.workers(worker):
                process.signal(number)

    def restarted_worker(self):
        self.killed_worker(signal.SIGTERM)

    def stopped_worker(self):
        node = self.node()
        worker = self.chance.choice(WORKERS)
        if not node:
            return None
        self.tell(f"  {worker}")
        stopped = node.workers(worker)
        for process in stopped:
            process.signal(signal.SIGSTOP)
        return lambda: [process.signal(signal.SIGCONT) for process in stopped]

    def stopped_node(self):
        node = self.node()
        if not node:
            return None
        stopped = node.all_processes()  # the supervisor first: it would miss their signs of life
        for process in stopped:
            process.signal(signal.SIGSTOP)
        return lambda: [process.signal(signal.SIGCONT) for process in stopped]

    def killed_node(self):
        node = self.node()
        if not node:
            return None
        node.kill(workers_first=self.chance.random() < 0.5)
        return lambda: node.start(wait=False)

    def killed_supervisor(self):
        node = self.node()
        if not node:
            return None
        node.kill_supervisor()
        return lambda: node.start(wait=False)

    def planned_stop(self):
        node = self.node()
        if not node:
            return None
        assert node.stop() == 0
        return lambda: node.start(wait=False)

    def rebooted_machine(self):
        node = self.node()
        if not node:
            return None
        node.kill()
        reboot(node)
        return lambda: node.start(wait=False)

    # ---- memory and disks

    def lost_maps(self):
        node = self.node()
        workers = self.chance.sample(STATE_WORKERS, self.chance.choice([1, 2]))
        if node:
            self.tell(f"  {workers}")
            maps.lose(node, *workers)

    def _fill(self, disks, left):
        """Another program takes what is free on the disk of a node, except for a few MiB."""
        node = self.node()
        if not node:
            return None
        disk = disks[self.cluster.number(node)]
        self.tell(f"  {left} MiB are left")
        disk.fill(left)
        return disk.empty

    def filled_tmpfs(self):
        return self._fill(self.tmpfs, self.chance.choice([0, 2, 8]))

    def full_tmpfs_everywhere(self, *work):
        """No tmpfs has a free byte, and a node starts on one. Clients get on all the same."""
        self.tell("full_tmpfs_everywhere")
        node = self.chance.choice(self.cluster.nodes)
        for disk, owner in zip(self.tmpfs, self.cluster.nodes):
            if owner is not node:  # first, because the node falls behind while it is down
                disk.fill(0)
        assert node.stop() == 0
        for disk in self.tmpfs:
            disk.fill(0)
        self.tell(f"  {node.id} starts")
        node.start()
        for one in work:
            one.wait_progress()
        for disk in self.tmpfs:
            disk.empty()

    def filled_disk(self):
        """Little enough to refuse writes that grow the data, or all writes."""
        return self._fill(self.disks, self.chance.choice([0, 8, 56]))

    def remounted_disk(self):
        """The file system shuts down and is mounted again. The machine stays up."""
        node = self.node()
        if not node:
            return None
        disk = self.disks[self.cluster.number(node)]
        maps.tear(node, disk)
        disk.remount()
        return lambda: node.start(wait=False)

    # ---- clocks

    def set_clock(self):
        """Ends when the node has noted how wrong its clock is. After a reboot of all machines that
        is all that they know."""
        node = self.node()
        if not node:
            return None
        clock, ahead = self.clocks[node.id], self.chance.choice(HOURS)
        self.tell(f"  {ahead} hours ahead")
        if 3600 * ahead == clock.ahead:
            return None
        noted = os.path.join(node.data, "log", "clock")
        before = os.stat(noted).st_mtime_ns
        clock.set(3600 * ahead)
        return lambda: until(lambda: os.stat(noted).st_mtime_ns != before, "its clock is noted")

    # ---- members

    def transfer(self):
        client = self.chance.choice(self.cluster.nodes).root(timeout=2)
        try:
            client.transfer(self.chance.choice(self.cluster.nodes).id)
        except Exception as error:  # a node may be down; that is not what is tested here
            self.tell(f"  {error!r}")
        finally:
            client.close()

    def _victim(self, nodes):
        leader = self.cluster.wait_leader()
        node = self.chance.choice(nodes)
        self.tell(f"  {node.id}, {leader.id} leads")
        self.cluster.wait_voters()
        return node

    def _removable(self):
        """Not the node with the smallest tmpfs: without it the cache of the others may become too
        large for it."""
        sizes = [one.size() for one in self.tmpfs] or [0] * len(self.cluster.nodes)
        return [
            node for node, size in zip(self.cluster.nodes, sizes) if sorted(sizes)[1] <= size
        ]

    def wiped_node(self):
        node = self._victim(self.cluster.nodes)
        node.kill()
        wipe(node)
        node.start()
        self.cluster.wait_voters()

    def removed_node(self):
        node = self._victim(self._removable())
        other = next(one for one in self.cluster.nodes if one is not node)
        client = other.root()
        until(lambda: client.remove(node.id).status in (200, 404), "it is removed", 20, 0.3)
        address = self.cluster.settings.values["nodes"][node.id]["raftBinding"]
        until(lambda: client.join(node.id, address).status in (200, 409), "it joins", 30, 0.3)
        client.close()
        self.cluster.wait_voters()

    # ---- the network

    def isolated_node(self):
        self.cluster.network.isolate(self.chance.randrange(3))
        return self.cluster.network.heal

    def one_way(self):
        self.cluster.network.cut(*self.chance.sample(range(3), 2))
        return self.cluster.network.heal

    def cut_cable(self):
        ends = self.chance.sample(range(3), 2)
        self.cluster.network.cut(*ends)
        self.cluster.network.cut(*ends[::-1])
        return self.cluster.network.heal

    def all_alone(self):
        self.cluster.network.part([0], [1], [2])
        return self.cluster.network.heal

    def lossy_network(self):
        self.cluster.network.lose(self.chance.choice([1, 5, 20]))
        return self.cluster.network.heal

    def lost_first_packets(self):
        """Of a node that has just started."""
        node = self.node()
        if not node:
            return None
        node.kill()
        self.cluster.network.lose_dials(self.cluster.number(node))
        node.start(wait=False)
        return self.cluster.network.heal

    def reset_connections(self):
        self.cluster.network.reset()
        time.sleep(0.05)
        self.cluster.network.heal()

    # ---- links

    def _links(self):
        links = self.cluster.proxies.links()
        return self.chance.sample(links, self.chance.randrange(1, len(links) + 1))

    def _set(self, **settings):
        links = self._links()
        self.tell(f"  {links} {settings}")
        self.cluster.proxies.set(links, **settings)
        return self.cluster.proxies.clear

    def late_links(self):
        return self._set(delay=self.chance.choice([0.01, 0.1, 1]), jitter=self.chance.random() / 5)

    def standing_links(self):
        return self._set(stall=True)

    def broken_links(self):
        return self._set(cut=True)

    def slow_links(self):
        return self._set(rate=self.chance.choice([1000, 10_000, 100_000]))

    def damaged_links(self):
        return self._set(flip=self.chance.choice([1, 10, 100]))


def wipe(node):
    """The disk of a node that does not run is lost."""
    for name in os.listdir(node.data):
        path = os.path.join(node.data, name)
        if os.path.isdir(path):
            shutil.rmtree(path)
        else:
            os.unlink(path)

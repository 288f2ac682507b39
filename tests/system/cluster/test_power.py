"""Machines whose power is cut: their disks forget what was not synced, and all memory is gone."""

import os
import random
import shutil
import signal
import time
from contextlib import closing

import pytest

from harness import maps, seeds, wal
from harness.backups import Backups
from harness.client import expect
from harness.disk import Disk, Unavailable
from harness.wait import until
from harness.workload import Workload

DISK_MIB = 1024


class Machine:
    """A node whose data lies on an ext4 of its own."""

    def __init__(self, cluster, node):
        self.node = node
        self.image = cluster.scratch.file(f"{node.id}.disk")
        self.boots = 0
        self.disk = Disk(node.data)
        node.prefix = self.disk.enter

    def format(self):
        self.disk.ext4(self.image, DISK_MIB)

    def cut(self):
        self.disk.cut_power()

    def boot(self):
        """After cut(): whatever still runs ends, memory is empty, the disk as it was left."""
        self.node.kill()
        for line in self.node.log.find("map_opened"):
            if line.fields["folder"].startswith("/dev/shm/"):
                shutil.rmtree(os.path.dirname(line.fields["folder"]), ignore_errors=True)
        self.disk.unmount()
        self.disk.mount(self.image)
        self.start()

    def start(self):
        self.boots += 1
        boot = f"{self.boots:08d}-0000-0000-0000-{self.node.http_port:012d}"
        self.node.start(wait=False, environment={"INSI_TEST_BOOT_ID": boot})


@pytest.fixture(params=[{}, maps.NEVER_IN_MEMORY], ids=["memory", "disk"])
def machines(make_cluster, request):
    """(cluster, its three machines), started."""
    cluster = make_cluster(3, storage=request.param)
    # A raft whose disk fails says so and ends; what ends again and again is given up meanwhile.
    cluster.allow("process=raft ", "event=map_failed", "event=child_gave_up")
    cluster.allow("event=backup_not_read")
    # So does storage, if it notices first. It can no longer mark its map, or remove it.
    cluster.allow("call=writeback", 'event=map_.* error="Input/output error"')
    made = []
    try:
        for node in cluster.nodes:
            made.append(Machine(cluster, node))
            request.addfinalizer(made[-1].disk.close)
            made[-1].format()
            request.addfinalizer(node.clean_up)
    except Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")
    for machine in made:
        machine.start()
    cluster.wait_leader()
    return cluster, made


@pytest.mark.long
def test_raft_keeps_trying_while_its_whole_disk_is_unreadable(machines):
    """A network volume may come back, so that is no damage for the operator to decide on."""
    cluster, (*_, machine) = machines
    cluster.wait_voters()
    log, position = machine.node.log, machine.node.log.size()
    machine.node.worker("raft").signal(signal.SIGSTOP)
    machine.cut()
    machine.node.worker("raft").signal(signal.SIGKILL)
    log.wait_for("log_refused", position)
    log.wait_for("child_exited", position, child="raft", status="1")
    machine.boot()
    machine.node.wait_ready()
    assert log.lacks("child_gave_up") and log.lacks("log_set_aside")


@pytest.mark.long
def test_the_record_of_the_end_of_the_log_outlasts_a_power_cut(machines):
    cluster, (*_, machine) = machines
    cluster.wait_voters()
    node, path = machine.node, machine.disk.path("log-end")
    with closing(node.root()) as root:
        index = expect(root.set("k", "v"), 200).index
    until(lambda: wal.recorded(path) >= index, "the node records the write")
    time.sleep(2)  # much less than the kernel would keep the page
    machine.cut()
    node.kill()
    machine.disk.unmount()
    machine.disk.mount(machine.image)
    assert wal.recorded(path) >= index
    machine.start()
    node.wait_ready()


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 2, 3])
def test_power_cuts_lose_nothing_that_was_acknowledged(machines, count):
    cluster, all_machines = machines
    seed = seeds.draw()
    print(f"seed {seed}")
    chance = random.Random(seed)
    with Workload(cluster) as work, Backups(cluster.nodes):  # some cuts are within a snapshot
        for _ in range(3):
            cut, begun = chance.sample(all_machines, count), time.monotonic()
            for machine in cut:
                machine.cut()
            time.sleep(chance.choice([0, 0.05, 1.5]))
            for machine in cut:
                machine.boot()
            for machine in cut:
                machine.node.wait_ready()
            work.wait_progress()
            if count == 1:
                well = [machine.node for machine in all_machines if machine not in cut]
                work.check_no_errors(well, begun)
    work.check()

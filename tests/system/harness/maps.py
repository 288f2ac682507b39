"""A node's LMDB maps: looking into them with Debian's mdb_stat, and losing them, while it runs."""

import ctypes
import glob
import os
import re
import signal
import subprocess

from .wait import until

META_BYTES = 2 * os.sysconf("SC_PAGESIZE")
WRITE_AND_WAIT = 7  # the flags of sync_file_range


def entries(node, database, file="values/values.mdb"):
    """How many records a database of a map holds."""
    return entries_at(os.path.join(node.data, file), database)


def entries_at(path, database):
    run = subprocess.run(
        ["mdb_stat", "-n", "-s", database, path],
        env={"PATH": os.environ["PATH"]},  # pytest's has the test's name, however long
        capture_output=True,
        text=True,
        check=True,
    )
    return int(re.search(r"Entries: (\d+)", run.stdout).group(1))


def lose(node, *workers):
    """Kills these state workers, whose successors find no map."""
    stopped = [node.signal_worker(worker, signal.SIGSTOP)[0] for worker in workers]
    for worker in workers:
        events = ("map_opened", "map_moved_to_disk", "map_returned")
        lines = [line for event in events for line in node.log.find(event, process=worker)]
        for folder in {line.fields["folder"] for line in lines}:
            for path in glob.glob(f"/proc/{node.process.pid}/root{folder}/*.mdb*"):
                os.unlink(path)
    for process in stopped:
        process.signal(signal.SIGKILL)


def tear(node, disk):
    """Shuts down the ext4 that holds the node's folder, and kills the node. The kernel has written
    the map's meta pages by then, but not the pages that they point to."""
    for process in node.all_processes():
        process.signal(signal.SIGSTOP)
    for path in glob.glob(disk.path("values/values.mdb")):
        with open(path, "rb") as file:
            span = ctypes.c_int64(0), ctypes.c_int64(META_BYTES)
            assert ctypes.CDLL(None).sync_file_range(file.fileno(), *span, WRITE_AND_WAIT) == 0
    disk.cut_power()
    node.kill()


def wait_for_pops(cluster, count):
    """Until so many pops wait in queues, as every node knows them."""

    def agreed():
        paths = glob.glob(os.path.join(cluster.scratch.tmpfs, "*", "volatile", "volatile.mdb"))
        return all(entries_at(path, "waiters") == count for path in paths)

    until(agreed, f"{count} pops wait", 30, 0.01)

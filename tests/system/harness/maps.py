"""A node's LMDB maps: looking into them with Debian's mdb_stat, and losing them, while it runs."""

import ctypes
import glob
import os
import re
import shutil
import signal
import subprocess

from .wait import until

META_BYTES = 2 * os.sysconf("SC_PAGESIZE")
WRITE_AND_WAIT = 7  # the flags of sync_file_range
PLACED = ("map_opened", "map_moved_to_disk", "map_returned", "map_copied")
FOLDERS = {"storage": "values", "cacheq": "volatile", "events": "events"}
NEVER_IN_MEMORY = {"maxMemory": 0}  # the section `storage`, for tests of a map on the disk


def folder(node, worker="storage"):
    """Where the worker has its map, or has left it."""
    lines = (line for line in reversed(node.log.lines()) if line.fields.get("process") == worker)
    return next(line.fields["folder"] for line in lines if line.event in PLACED)


def entries(node, database):
    """How many records a database of storage's map holds."""
    return entries_at(os.path.join(folder(node), "values.mdb"), database)


def entries_at(path, database):
    return _stat(path, "Entries", "-s", database)


def free_bytes_at(path):
    return _stat(path, "Free pages", "-f") * os.sysconf("SC_PAGESIZE")


def commits_at(path):
    return _stat(path, "Last transaction ID", "-e")


def _stat(path, name, *options):
    run = subprocess.run(
        ["mdb_stat", "-n", *options, path],
        env={"PATH": os.environ["PATH"]},  # pytest's has the test's name, however long
        capture_output=True,
        text=True,
        check=True,
    )
    return int(re.search(rf"{name}: (\d+)", run.stdout).group(1))


def lose(node, *workers):
    """Kills these state workers, whose successors find no map."""
    stopped = [node.signal_worker(worker, signal.SIGSTOP)[0] for worker in workers]
    for worker in workers:
        lines = [line for event in PLACED for line in node.log.so_far(event, process=worker)]
        for place in {line.fields["folder"] for line in lines}:
            for path in glob.glob(f"/proc/{node.process.pid}/root{place}/*.mdb*"):
                os.unlink(path)
    for process in stopped:
        process.signal(signal.SIGKILL)


def remove_saved(node, *workers):
    """The node is stopped. At its next start these workers, or all three, rebuild their maps."""
    for worker in workers or FOLDERS:
        path = os.path.join(node.data, FOLDERS[worker])
        if os.path.exists(path):  # a map that was still being rebuilt is not saved
            shutil.rmtree(path)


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

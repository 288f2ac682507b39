"""A small file system at a folder, seen only in a mount namespace of its own, which needs root;
and a disk with slow syncs."""

import copy
import errno
import fcntl
import os
import struct
import subprocess

from . import binaries
from .wait import until

EXT4_IOC_SHUTDOWN = 0x8004587D
SHUTDOWN_WITHOUT_FLUSH = 2


class Unavailable(Exception):
    """The kernel or our rights do not allow it."""


def preload(name):
    """The environment for a node with this library of tests/fake/."""
    library = os.path.join(binaries.BUILD, "tests", f"{name}.so")
    if not os.path.exists(library) or binaries.sanitized():
        raise Unavailable(f"needs {library} (make fakes), and programs without sanitizers")
    return {"LD_PRELOAD": library}


def slow_syncs(ms):
    """The environment for a node whose syncs take this much longer (tests/fake/slow_sync.c)."""
    return preload("slow_sync") | {"INSI_TEST_SYNC_MS": str(ms)}


def _allocate(file, size):
    """As much of it as there is; False: not a single block."""
    while size > 0:
        try:
            os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
            return True
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            size //= 2
    return False


class Disk:
    """Starts empty and without a file system: then tmpfs() or ext4()."""

    def __init__(self, folder):
        os.makedirs(folder, exist_ok=True)
        self.folder = folder
        self.holder = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount"]
            + ["sh", "-c", "echo up; exec sleep inf"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        if self.holder.stdout.readline() != "up\n":
            raise Unavailable(self.holder.communicate()[1].strip())
        self.enter = ["nsenter", f"--mount=/proc/{self.holder.pid}/ns/mnt"]

    def beside(self, folder):
        """Another disk in the same namespace, which ends with this one."""
        os.makedirs(folder, exist_ok=True)
        other = copy.copy(self)
        other.folder = folder
        return other

    def run(self, *command):
        run = subprocess.run(
            [*self.enter, *command], capture_output=True, text=True, timeout=60, check=False
        )
        if run.returncode != 0:
            raise Unavailable(run.stderr.strip() or f"{command[0]} failed")

    def tmpfs(self, mib):
        self.run("mount", "-t", "tmpfs", "-o", f"size={mib}m,mode=700", "tmpfs", self.folder)
        return self

    def ext4(self, image, mib):
        with open(image, "wb") as file:
            file.truncate(mib << 20)
        self.run("mkfs.ext4", "-q", "-m", "0", image)  # nothing that only root may use
        return self.mount(image)

    def mount(self, image):
        self.run("mount", "-o", "loop", image, self.folder)
        self.image = image
        return self

    def unmount(self):
        """A worker that insid was starting when it was killed ends a moment after it."""

        def is_unmounted():
            try:
                self.run("umount", self.folder)
                return True
            except Unavailable as error:
                if "busy" not in str(error):
                    raise
                return False

        until(is_unmounted, f"nobody uses {self.folder}")

    def remount(self):
        self.unmount()
        self.mount(self.image)

    def path(self, name=""):
        """A file of the disk, as it is reached from outside the namespace."""
        return f"/proc/{self.holder.pid}/root{self.folder}/{name}"

    def size(self):
        """Bytes in all."""
        space = os.statvfs(self.path())
        return space.f_blocks * space.f_frsize

    def free(self):
        """Bytes that a user may still take."""
        space = os.statvfs(self.path())
        return space.f_bavail * space.f_frsize

    def fill(self, leave_mib=0, name="filler"):
        """Another program's data take all room but for so much. Ends with empty()."""
        with open(self.path(name), "ab") as file:
            while self.free() > leave_mib << 20:
                if not _allocate(file, self.free() - (leave_mib << 20)):
                    break

    def empty(self):
        os.unlink(self.path("filler"))

    def cut_power(self):
        """From now on nothing reaches the disk, and what was not synced never does."""
        folder = os.open(self.path(), os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_WITHOUT_FLUSH))
        finally:
            os.close(folder)

    def close(self):
        self.holder.kill()
        self.holder.communicate()


def small_disks(tmpfs, nodes, mib):
    """Gives each node an ext4 of so many MiB for its data, beside its tmpfs, before it starts."""
    disks = []
    for one, node in zip(tmpfs, nodes):
        image = os.path.join(node.folder, f"{node.id}.disk")
        disks.append(one.beside(node.data).ext4(image, mib))
        node.data = disks[-1].path()
    return disks


def small_tmpfs(cluster, sizes):
    """Gives each node a tmpfs of so many MiB for its shmDir, before it is started."""
    disks = []
    for node, mib in zip(cluster.nodes, sizes):
        disks.append(Disk(cluster.settings.values["shmDir"]))
        disks[-1].tmpfs(mib)
        node.prefix = [*disks[-1].enter, *node.prefix]
    return disks

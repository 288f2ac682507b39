"""A machine of the test: it has the files of this one, and forgets whatever changes. Needs root."""

import os
import subprocess

from . import binaries
from .namespace import Namespace

# An overlay takes all changes. Process 1 has the same root as all others, or Debian's tools would
# see a chroot. They start services only if the machine has a runlevel, and no policy forbids it.
PREPARE = """
def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)
mount("-t", "tmpfs", "tmpfs", "/mnt")
for name in ("upper", "work", "root"):
    os.mkdir("/mnt/" + name)
folders = f"lowerdir={DISK},upperdir=/mnt/upper,workdir=/mnt/work"
mount("-t", "overlay", "-o", folders, "overlay", "/mnt/root")
mount("--rbind", "/dev", "/mnt/root/dev")
mount("-t", "proc", "proc", "/mnt/root/proc")
mount("-t", "tmpfs", "tmpfs", "/mnt/root/run")
os.chroot("/mnt/root")
os.chdir("/")
for path in ("/usr/sbin/policy-rc.d", "/var/lib/man-db/auto-update", "/usr/sbin/runlevel"):
    if os.path.lexists(path):
        os.unlink(path)
with open("/usr/sbin/runlevel", "w") as file:
    file.write("#!/bin/sh\\necho N 2\\n")
os.chmod("/usr/sbin/runlevel", 0o755)
"""


class Machine:
    """Use it as a context manager: leaving ends it. disk: a folder with other files for it."""

    def __init__(self, disk="/"):
        self.disk = str(disk)

    def __enter__(self):
        self.namespace = Namespace(f"DISK = {self.disk!r}" + PREPARE)
        self.namespace.__enter__()
        self.root = f"/proc/{self.namespace.init}/root"  # as seen from outside
        return self

    def __exit__(self, *reason):
        self.namespace.__exit__(*reason)

    def try_run(self, command):
        """Runs a line of shell as root."""
        path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        return self.namespace.run(
            *["chroot", "/mnt/root", "env", "-i", path, "sh", "-c", command],
            stdin=subprocess.DEVNULL,
            timeout=120,
        )

    def run(self, command):
        run = self.try_run(command)
        assert run.returncode == 0, f"{command}: {run.stdout}{run.stderr}"
        return run.stdout + run.stderr

    def ip(self, *commands):
        """With the host's program, which a bare machine lacks."""
        enter = ["nsenter", f"--target={self.namespace.init}", "--net"]
        for command in commands:
            subprocess.run([*enter, "ip", *command.split()], check=True)

    def plug(self, machine, address):
        """Connects another machine to this one's bridge, whose name must be `switch`."""
        port = f"to{machine.namespace.init}"
        cable = f"{port} type veth peer name eth0 netns {machine.namespace.init}"
        self.ip(f"link add {cable}", f"link set {port} master switch up")
        machine.ip(f"addr add {address}/24 dev eth0", "link set eth0 up")

    def read(self, path):
        with open(self.root + path, encoding="utf-8") as file:
            return file.read()

    def write(self, path, text):
        with open(self.root + path, "w", encoding="utf-8") as file:
            file.write(text)


def make(*arguments):
    """make as in a fresh terminal. The programs under test exist, so nothing is compiled."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("MAKE", "MFLAGS", "INSI_"))
    }
    sanitized = "1" if binaries.sanitized() else ""
    run = subprocess.run(
        ["make", "--no-print-directory", f"BUILD={binaries.BUILD}", f"SAN={sanitized}", *arguments],
        cwd=binaries.SOURCE,
        env=environment,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout

"""Runs `insic archive`, and reads and forges the files that it writes."""

import contextlib
import hashlib
import re
import struct
import subprocess
from pathlib import Path
from typing import NamedTuple

from . import binaries
from .wait import until

HEAD = struct.Struct("<8sI16sQQQq")
ENTRY = struct.Struct("<QQQI")


class Head(NamedTuple):
    magic: bytes
    version: int
    cluster: bytes
    first: int
    commit: int
    date_ms: int
    shift_ms: int


class Entry(NamedTuple):
    at: int
    term: int
    stamp_ms: int
    payload: bytes


def decode(excerpt):
    entries, offset = [], HEAD.size
    while offset < len(excerpt):
        *numbers, size = ENTRY.unpack_from(excerpt, offset)
        offset += ENTRY.size + size
        entries.append(Entry(*numbers, excerpt[offset - size : offset]))
    return Head(*HEAD.unpack_from(excerpt)), entries


def encode(head, entries):
    records = (ENTRY.pack(*entry[:3], len(entry.payload)) + entry.payload for entry in entries)
    return HEAD.pack(*head) + b"".join(records)


def forge(path, change=lambda entry: entry, **head_fields):
    """Rewrites a log file with a right checksum. change returns an entry, or None to omit it."""
    head, entries = decode(path.read_bytes()[:-32])
    excerpt = encode(head._replace(**head_fields), filter(None, map(change, entries)))
    path.write_bytes(excerpt + hashlib.sha256(excerpt).digest())


def flip(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def numbers(path):
    """The first and last index of a log file, or the index and date of a backup."""
    return tuple(map(int, path.stem.split("-")))


def _content(path):
    """A damaged file may be huge."""
    with path.open("rb") as file:
        return path.stat().st_size, file.read(64 << 20)


def _run(command, **options):
    return subprocess.run(
        command, capture_output=True, text=True, timeout=120, check=False, **options
    )


def wait_archived(folder, index):
    """For an archiver that no Archive has started."""
    until(
        lambda: any(numbers(path)[1] >= index for path in folder.glob("*/*.log")),
        f"the archive has entry {index}",
        90,
        0.05,
    )


class Archive:
    def __init__(self, cluster, folder, insic=binaries.INSIC):
        self.cluster, self.folder, self.insic = cluster, Path(folder), insic
        self.output = Path(cluster.scratch.file("archiver.log"))
        self.process = None

    def command(self, *flags):
        enter = self.cluster.network.hub.enter if self.cluster.network else []
        insic = [self.insic, "--config", self.cluster.config_path, "--root"]
        return ["setpriv", "--pdeathsig", "KILL", *enter, *insic, "archive", self.folder, *flags]

    def catch_up(self, *flags, status=0, **options):
        """Returns its warnings and errors."""
        run = _run(self.command("--timeout", "60s", *flags), **options)
        assert run.returncode == status, run.stderr
        return run.stderr

    def start(self, *flags):
        with self.output.open("a") as out:
            self.process = subprocess.Popen(
                self.command("--follow", *flags), stdout=out, stderr=out
            )

    def kill(self):
        self.process.kill()
        self.process.wait()

    @contextlib.contextmanager
    def following(self, *flags):
        self.start(*flags)
        try:
            self.wait(self.backups, "the archive has a backup")
            yield
            self.process.terminate()
            assert self.process.wait(30) == 0
        finally:
            self.kill()
            print(self.output.read_text())

    def wait(self, condition, what):
        until(lambda: self.process.poll() is not None or condition(), what, 90, 0.05)
        assert self.process.poll() is None

    def wait_index(self, index):
        self.wait(lambda: self.end() >= index, f"the archive has entry {index}")

    def wait_text(self, text):
        self.wait(lambda: text in self.output.read_text(), f"it prints '{text}'")

    def backups(self):
        return sorted(self.folder.glob("*.backup"))

    def logs(self):
        return sorted(self.folder.glob("*/*.log"), key=numbers)

    def log_of(self, index):
        return next(path for path in self.logs() if numbers(path)[1] >= index)

    def end(self):
        return max((numbers(path)[1] for path in self.logs()), default=0)

    def contents(self):
        return {path: _content(path) for path in self.folder.rglob("*") if path.is_file()}

    def verify(self, status=0):
        """Returns the first and last --before of each range, and the errors."""
        run = _run([binaries.INSIC, "archive", "--verify", self.folder])
        assert run.returncode == status, run.stdout + run.stderr
        ranges = re.findall(r"--before (\d+) to (\d+)", run.stdout)
        return [(int(first), int(last)) for first, last in ranges], run.stderr

"""Damages the files of a node as a bad disk would, and looks into snapshots and backups."""

import hashlib
import os
import re
import shutil
import struct
import subprocess
from contextlib import closing
from pathlib import Path

from . import maps, metrics
from .node import Node

CLEAN, REPAIRED = "no damage found\n", "damage found and repaired; see the log\n"
REBUILD = ("event=map_check_failed", "event=rebuild_ordered")
LATE_REBUILD = "process=events event=rebuild_ordered"  # /readyz does not wait for that worker
FILES = ("manifest", "storage.mdb", "cacheq.mdb", "events.mdb")


def map_file(node: Node, worker: str = "storage") -> Path:
    return Path(maps.folder(node, worker), f"{maps.FOLDERS[worker]}.mdb")


def snapshots(node: Node) -> list[Path]:
    """Oldest first."""
    found = [path for path in Path(node.data, "snapshots").iterdir() if path.name.isdigit()]
    return sorted(found, key=lambda path: int(path.name))


def remove_snapshots(node: Node) -> None:
    for path in snapshots(node):
        shutil.rmtree(path)


def newest_level(node: Node) -> int:
    """The level in the manifest of its newest snapshot."""
    return struct.unpack_from("<I", (snapshots(node)[-1] / "manifest").read_bytes(), 8)[0] - 1


def read(path: Path) -> bytes:
    """Leaves out the zeros at the end: the file of an open map is sparse, and huge."""
    with path.open("rb") as file:
        return file.read(16 << 20).rstrip(b"\0")


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), data, offset)


def replace(path: Path, old: bytes, new: bytes) -> None:
    """Changes all copies, because those in free pages look like the live one."""
    found = list(re.finditer(re.escape(old), read(path)))
    assert found, f"{old!r} is not in {path}"
    for match in found:
        overwrite(path, match.start(), new)


def forge(snapshot: Path, old: bytes, new: bytes) -> None:
    """Changes storage's file, and makes the manifest agree."""
    part, manifest = snapshot / "storage.mdb", snapshot / "manifest"
    before = hashlib.sha256(part.read_bytes()).digest()
    replace(part, old, new)
    body = manifest.read_bytes()[:-32].replace(before, hashlib.sha256(part.read_bytes()).digest())
    manifest.write_bytes(body + hashlib.sha256(body).digest())


def remove_checksums(path: Path) -> None:
    """Makes a saved map look like one of 0.6.0."""
    text = "checksum\n" + r"\00" * 48 + "\n"
    subprocess.run(["mdb_load", "-nT", "-s", "meta", path], input=text, text=True, check=True)
    replace(path.with_name("mark"), b"+", b"-")


def unpack(backup: bytes, folder: Path) -> None:
    at = 24 + 24 * len(FILES)
    for number, name in enumerate(FILES):
        (size,) = struct.unpack_from("<Q", backup, 40 + 24 * number)
        (folder / name).write_bytes(backup[at : at + size])
        at += size


def counted(node: Node, name: str, **labels: str) -> float:
    with closing(node.root()) as root:
        return metrics.read(root).get(name, **labels)

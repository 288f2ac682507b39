"""A volume that fails for a while, although none of its bytes is damaged."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from . import disk
from .node import Node


def _setting(node: Node) -> Path:
    return Path(node.folder, f"{node.id}.volume-fault")


def prepare(node: Node) -> None:
    """From its next start on, `failing_reads` and `denied` work for this node, even as root."""
    try:
        node.environment |= disk.preload("bad_reads") | {"INSI_TEST_BAD_READS": str(_setting(node))}
    except disk.Unavailable as reason:
        pytest.skip(str(reason))
    if os.geteuid() == 0:
        node.prefix = [*node.prefix, "setpriv", "--bounding-set=-all", "--inh-caps=-all"]


@contextmanager
def failing_reads(node: Node, pattern: str, is_cached: bool = False) -> Iterator[None]:
    """Reads of these files of the node's directory fail with EIO (tests/fake/bad_reads.c)."""
    _setting(node).symlink_to(f"{'!' if is_cached else ''}{os.path.realpath(node.data)}/{pattern}")
    try:
        yield
    finally:
        _setting(node).unlink()


def prepare_hang(node: Node) -> None:
    """From its next start on, `hanging` works for this node, instead of the other faults."""
    try:
        node.environment |= disk.preload("slow_sync") | {
            "INSI_TEST_SYNC_HANGS": str(_setting(node))
        }
    except disk.Unavailable as reason:
        pytest.skip(str(reason))


@contextmanager
def hanging(node: Node) -> Iterator[None]:
    """Writes reach the page cache, but no sync returns (tests/fake/slow_sync.c)."""
    _setting(node).touch()
    try:
        yield
    finally:
        _setting(node).unlink()


@contextmanager
def denied(node: Node, pattern: str) -> Iterator[None]:
    """The node may not open these files, as after a copy by another user."""
    paths = list(Path(node.data).glob(pattern))
    assert paths
    for path in paths:
        path.chmod(0)
    try:
        yield
    finally:
        for path in filter(Path.exists, paths):
            path.chmod(0o600)

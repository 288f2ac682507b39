"""The name by which the cluster knows a process, and keeps its suspects apart."""

import os
import socket

_RANDOM_BYTES = 4
_MAX_LABEL_BYTES = 128 - 1 - 2 * _RANDOM_BYTES

_suffixes: dict[int, str] = {}  # by pid, because uWSGI forks without Python's hooks


def check_label(label: str | None) -> str | None:
    if label is None or (isinstance(label, str) and 0 < len(label.encode()) <= _MAX_LABEL_BYTES):
        return label
    raise ValueError(f"consumer must be a text of 1 to {_MAX_LABEL_BYTES} bytes: {label!r}")


def consumer_name(label: str | None) -> str:
    """All workers of a process share the name, because one job can kill them all.

    The label is by default host and process.
    """
    suffix = _suffixes.setdefault(os.getpid(), os.urandom(_RANDOM_BYTES).hex())
    host = socket.gethostname().encode(errors="replace")[:64].decode(errors="ignore")
    return f"{label or f'{host}:{os.getpid()}'}:{suffix}"

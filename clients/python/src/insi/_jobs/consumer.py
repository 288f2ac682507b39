"""The name by which the cluster knows a worker, and hands it one suspect at a time."""

import os
import socket

_RANDOM_BYTES = 4
_MAX_LABEL_BYTES = 128 - 1 - 2 * _RANDOM_BYTES


def check_label(label: str | None) -> str | None:
    if label is None or (isinstance(label, str) and 0 < len(label.encode()) <= _MAX_LABEL_BYTES):
        return label
    raise ValueError(f"consumer must be a text of 1 to {_MAX_LABEL_BYTES} bytes: {label!r}")


def new_name(label: str | None) -> str:
    """A name that no other worker has. The label is by default host and process."""
    host = socket.gethostname().encode(errors="replace")[:64].decode(errors="ignore")
    return f"{label or f'{host}:{os.getpid()}'}:{os.urandom(_RANDOM_BYTES).hex()}"

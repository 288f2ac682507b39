"""A broadcast above limits.maxValue is compressed, and published as several events.

Celery makes such messages itself: a worker sends up to 50,000 revoked tasks to each new worker.
"""

import hashlib
import struct
import zlib
from collections.abc import Callable
from typing import Any

from .._adapters.common import TOO_LARGE
from .._net.runtime import log
from .._values import Value

_MAGIC = b"\xffCF1"  # not UTF-8, so subscribers receive bytes
_HEADER = struct.Struct("!4s16sII")  # magic, message id, offset, size of the compressed message
_FRAGMENT_BYTES = 512 * 1024
_MAX_BYTES = 64 * 2**20  # of a message, and of all incomplete ones of a subscriber


def publish_any_size(publish: Callable[[str, Value], object], topic: str, message: str) -> None:
    """Fragments use a subtopic. A message that is published again has the same ones."""
    try:
        publish(topic, message)
        return
    except TOO_LARGE:
        if len(data := message.encode()) > _MAX_BYTES:
            raise
    data, offset, size = zlib.compress(data, 1), 0, _FRAGMENT_BYTES
    id = hashlib.blake2b(data, digest_size=16).digest()  # its delivery tag makes it unique
    while offset < len(data):
        header = _HEADER.pack(_MAGIC, id, offset, len(data))
        try:
            publish(f"{topic}/fragments", header + data[offset : offset + size])
            offset += size
        except TOO_LARGE:
            if not (size := size // 2):
                raise


class Reassembler:
    """Joins the fragments of one topic, where those of several publishers may alternate."""

    def __init__(self) -> None:
        self._incomplete: dict[bytes, bytearray] = {}  # the least recently extended comes first

    def add(self, data: Any) -> Any:
        """Returns the message that this event is or completes, or None."""
        if not (isinstance(data, bytes) and data.startswith(_MAGIC) and len(data) > _HEADER.size):
            return data
        _, id, offset, size = _HEADER.unpack_from(data)
        joined, fragment = self._incomplete.pop(id, bytearray()), data[_HEADER.size :]
        joined += fragment
        if offset + len(fragment) < size:
            self._incomplete[id] = joined
            while sum(map(len, self._incomplete.values())) > _MAX_BYTES:
                del self._incomplete[next(iter(self._incomplete))]  # its last fragment reports that
            return None
        try:
            if len(joined) == size:
                return zlib.decompressobj().decompress(joined, _MAX_BYTES)
            log.warning("dropping a broadcast: only %d of its %d bytes arrived", len(joined), size)
        except zlib.error as error:
            log.warning("dropping a damaged broadcast: %s", error)
        return None

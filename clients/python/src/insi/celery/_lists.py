"""`channel.client`, with which applications monitor their queues as lists of Redis."""

import base64
import contextlib
import itertools
import json
from collections.abc import Callable

from .. import errors
from .._sync import Queue


class Lists:
    """A list has the ready tasks of a queue, of all priorities. The next task is its last item."""

    def __init__(self, find_queue: Callable[[str], Queue]) -> None:
        self._find_queue = find_queue

    def llen(self, name: str) -> int:
        return self._find_queue(name).length().ready

    def lindex(self, name: str, index: int) -> bytes | None:
        """The message as kombu stores it in Redis, or None if the index is out of range."""
        queue = self._find_queue(name)
        ahead = -index - 1 if index < 0 else self.llen(name) - index - 1
        if ahead >= 0:
            with contextlib.suppress(errors.QueueNotFound):
                for listed in itertools.islice(queue.items(values=False), ahead, None):
                    if item := queue.item(listed.id):  # a worker may have finished it since
                        return _with_base64(item.bytes)
        return None


def _with_base64(value: bytes) -> bytes:
    with contextlib.suppress(ValueError, TypeError, KeyError):  # kombu has not written it
        message = json.loads(value)
        if message["properties"]["body_encoding"] == "utf-8":
            message["properties"]["body_encoding"] = "base64"
            message["body"] = base64.b64encode(message["body"].encode()).decode()
            return json.dumps(message).encode()
    return value

"""`channel.client`, with which applications monitor their queues as lists of Redis."""

import base64
import contextlib
import itertools
import json
from collections.abc import Callable, Iterable

from .. import errors
from .._sync import Queue
from .._values import Item


class Lists:
    """A list has the ready tasks of a queue, of all priorities. The next task is its last item."""

    def __init__(self, find_queue: Callable[[str], Queue]) -> None:
        self._find_queue = find_queue

    def llen(self, name: str) -> int:
        return self._find_queue(name).length().ready

    def exists(self, *names: str) -> int:
        """Redis has no empty lists."""
        return sum(self.llen(name) > 0 for name in names)

    def lindex(self, name: str, index: int) -> bytes | None:
        return next(iter(self.lrange(name, index, index)), None)

    def lrange(self, name: str, start: int, end: int) -> list[bytes]:
        """The messages as kombu stores them in Redis. The range includes `end`."""
        queue, length = self._find_queue(name), self.llen(name)
        skip = max((0 if end < 0 else length) - end - 1, 0)
        count = max((0 if start < 0 else length) - start - skip, 0)
        items: Iterable[Item | None]
        with contextlib.suppress(errors.QueueNotFound):
            if skip + 1 < count:
                items = itertools.islice(queue.items(), skip, None)
            else:  # most values would be transferred in vain
                listed = itertools.islice(queue.items(values=False), skip, None)
                items = (queue.item(it.id) for it in listed)  # None if a worker has finished it
            found = itertools.islice(filter(None, items), count)
            return [_with_base64(item.bytes) for item in found][::-1]
        return []


def _with_base64(value: bytes) -> bytes:
    with contextlib.suppress(ValueError, TypeError, KeyError):  # kombu has not written it
        message = json.loads(value)
        if message["properties"]["body_encoding"] == "utf-8":
            message["properties"]["body_encoding"] = "base64"
            message["body"] = base64.b64encode(message["body"].encode()).decode()
            return json.dumps(message).encode()
    return value

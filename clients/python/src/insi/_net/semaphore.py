"""Limits how many calls run at once."""

import threading
from collections import OrderedDict
from collections.abc import Callable
from typing import Any

from .fork import park_inherited_task
from .runtime import Coro, Mailbox, Runtime, T


class Semaphore:
    """Every call passes one, in the order of arrival.

    Those of `threading` and `asyncio` are slower, and lose a place to an interruption. This one
    knows its holders, so a call can leave without knowing how far it came.
    """

    def __init__(self, runtime: Runtime, count: int) -> None:
        self._runtime, self._count = runtime, count
        self._lock: Any = threading.RLock()  # never held across an await
        self._holders: set[object] = set()
        self._line: OrderedDict[object, Mailbox[bool]] = OrderedDict()

    async def run(self, call: Callable[..., Coro[T]], *arguments: Any) -> T:
        """This is not a context manager, because an interruption can skip `__aexit__`."""
        park_inherited_task()  # before it takes a place of the child
        if self._lock._is_owned():  # nobody can leave until this signal's handler returns
            return await call(*arguments)
        turn, admission = object(), None
        try:
            with self._lock:
                if len(self._holders) < self._count:
                    self._holders.add(turn)
                else:
                    admission = self._line[turn] = self._runtime.mailbox()
            if admission:
                await admission.get()
            return await call(*arguments)
        finally:
            try:
                self._leave(turn)
            except BaseException:  # it was interrupted, and is safe to repeat
                self._leave(turn)
                raise

    def _leave(self, turn: object) -> None:
        with self._lock:
            self._holders.discard(turn)
            if self._line:
                self._line.pop(turn, None)
            while self._line and len(self._holders) < self._count:
                first = next(iter(self._line))
                self._line[first].put(True)
                self._holders.add(first)
                del self._line[first]

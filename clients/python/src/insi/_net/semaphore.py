"""Limits how many calls run at once."""

from collections import OrderedDict
from collections.abc import Callable
from typing import Any

from .fork import park_inherited_task
from .runtime import Coro, Mailbox, Runtime, T


class Semaphore:
    """Every call passes one.

    A free place goes to whoever asks first, so a handler that calls again at once usually keeps
    its place. If all took turns, every handler of an overloaded worker would miss its timeout.

    Those of `threading` and `asyncio` are slower, and lose a place to an interruption. This one
    knows its calls, so one can leave without knowing how far it came. It has no lock, which a
    signal's handler could find taken.
    """

    def __init__(self, runtime: Runtime, count: int) -> None:
        self._runtime, self._count = runtime, count
        self._calls: set[object] = set()  # those that run, or are trying to
        self._line: OrderedDict[object, Mailbox[bool]] = OrderedDict()

    async def run(self, call: Callable[..., Coro[T]], *arguments: Any) -> T:
        """This is not a context manager, because an interruption can skip `__aexit__`."""
        park_inherited_task()  # before it takes a place of the child
        turn = object()
        try:
            self._calls.add(turn)
            while len(self._calls) > self._count:
                self._calls.discard(turn)
                admission = self._line[turn] = self._runtime.mailbox()
                self._wake()  # another thread may have left meanwhile
                await admission.get()
                self._line.pop(turn, None)
                turn = object()  # the thread that woke it may still remove the old one
                self._calls.add(turn)
                self._wake()  # two that left together may both have woken this one
            return await call(*arguments)
        finally:
            try:
                self._leave(turn)
            except BaseException:  # it was interrupted, and is safe to repeat
                self._leave(turn)
                raise

    def _leave(self, turn: object) -> None:
        self._line.pop(turn, None)
        self._calls.discard(turn)
        self._wake()

    def _wake(self) -> None:
        """Lets the first waiter try again, if a place is free."""
        if self._line and len(self._calls) < self._count and (first := self._first()):
            turn, admission = first
            admission.put(True)  # first, so that an interruption loses no waiter
            self._line.pop(turn, None)

    def _first(self) -> tuple[object, Mailbox[bool]] | None:
        """Between `iter` and `next`, another thread could run and change the line."""
        for first in self._line.items():
            return first
        return None

"""Limits how many calls run at once. Those of `threading` and `asyncio` are much slower."""

from collections.abc import Callable
from typing import Any

from .fork import park_inherited_task
from .runtime import Coro, Mailbox, T


class FairSemaphore:
    """For asyncio, whose mailbox hands an item to the task that has waited longest."""

    def __init__(self, places: Mailbox[bool], count: int) -> None:
        self._places = places
        for _ in range(count):
            places.put(True)

    async def run(self, call: Callable[..., Coro[T]], *arguments: Any) -> T:
        park_inherited_task()  # before it takes a place of the child
        await self._places.get()
        try:
            return await call(*arguments)
        finally:
            self._places.put(True)


class BargingSemaphore:
    """For threads. A free place goes to whoever asks first.

    So a handler that calls again at once usually keeps its place. If all took turns, every call
    would cost another switch of threads, and every handler of an overloaded worker would miss its
    timeout.

    It knows its calls, so an interrupted one can leave without knowing how far it came. It has no
    lock, which a signal's handler could find taken.
    """

    def __init__(self, vacancy: Mailbox[bool], count: int) -> None:
        self._vacancy, self._count = vacancy, count
        self._calls: set[object] = set()  # those that run, or are trying to

    async def run(self, call: Callable[..., Coro[T]], *arguments: Any) -> T:
        park_inherited_task()  # before it takes a place of the child
        turn = object()
        try:
            self._calls.add(turn)
            while len(self._calls) > self._count:
                self._leave(turn)  # another thread may have left meanwhile, and seen no vacancy
                await self._vacancy.get()
                self._calls.add(turn)
                self._wake()
            return await call(*arguments)
        finally:
            try:
                self._leave(turn)
            except BaseException:  # it was interrupted, and is safe to repeat
                self._leave(turn)
                raise

    def _leave(self, turn: object) -> None:
        self._calls.discard(turn)
        self._wake()

    def _wake(self) -> None:
        """Wakes one waiter, which wakes the next. More would mostly find their places taken."""
        if len(self._calls) < self._count and self._vacancy.empty():
            self._vacancy.put(True)

"""The order of the commits that hold a job."""

import contextlib
import math
import os
import threading
from collections.abc import Collection, Iterator, Reversible
from typing import Any

from . import errors
from ._net.runtime import log, now
from ._net.session import Session

_BACKLOG_PATIENCE = 5.0  # the seconds for which commits may wait for each other without a warning


class Pending:
    """A call that other threads or tasks may wait for."""

    def __init__(self, session: Session) -> None:
        self.ended = session.runtime.flag()
        self.pid, self.thread = os.getpid(), threading.get_ident()


def interrupts_any[PendingT: Pending](session: Session, calls: dict[PendingT, Any]) -> bool:
    """Whether the caller is a signal handler that runs within one of the calls."""
    if session.runtime.can_cancel:  # tasks share their thread
        return False
    pid, thread = os.getpid(), threading.get_ident()
    return any(call.thread == thread and call.pid == pid for call in calls.copy())


def able_to_end[PendingT: Pending](
    session: Session, calls: dict[PendingT, Any]
) -> Reversible[PendingT]:
    """The calls that can end while the caller waits.

    Those of a fork's parent cannot. Nor can one that a signal handler has interrupted in this
    thread, and the others may be waiting for that one.
    """
    if not calls or session.runtime.can_cancel:
        return calls
    if interrupts_any(session, calls):
        return []
    pid = os.getpid()
    return [call for call in calls.copy() if call.pid == pid]


class Turn(Pending):
    """The place of a transaction after the commits that are in `lines` as it begins."""

    def __init__(self, session: Session, lines: Collection["Line"]) -> None:
        super().__init__(session)
        self.since = now()
        """When it began, or when it or one ahead has last succeeded."""
        self._lines = lines
        self._ahead = [turn for line in lines for turn in line.last_turns()]
        self._timeout = session.timeout

    def follows(self, other: "Turn", line: "Line") -> bool:
        """Whether it waits for `other`, and for all that precede `other` in the line."""
        return line in self._lines and other in self._ahead

    async def wait(self) -> None:
        """Raises Unavailable after a timeout without any success, so that an outage ends a line."""
        while self._ahead:
            await (other := self._ahead[-1]).ended.wait()
            self._ahead[-1:] = other._ahead  # it has some left if it was cancelled
            self.since = max(self.since, other.since)
            if not self._ahead and now() >= self.since + self._timeout:
                raise errors.Unavailable("earlier commits that hold the job have timed out")


class Line:
    """The commits that hold one job, and have not ended. `name` is for the log."""

    _has_warned = False
    # A backlog lasts while each ordered commit begins before the previous one has succeeded.
    _backlog_since = _last_success = -math.inf
    _longest_gap = 0.0

    def __init__(self, session: Session, name: str) -> None:
        self._session, self._name = session, name
        self._turns: dict[Turn, None] = {}  # an ordered set

    @property
    def is_busy(self) -> bool:
        return bool(self._turns)

    @contextlib.contextmanager
    def enter(self, turn: Turn) -> Iterator[None]:
        """Surrounds a commit, so that later turns and `join` wait for it."""
        try:
            self._turns[turn] = None
            yield
        finally:
            self._turns.pop(turn, None)  # a transaction may hold its job twice

    def last_turns(self) -> list[Turn]:
        """To wait for these is to wait for all."""
        last: list[Turn] = []
        for turn in reversed(able_to_end(self._session, self._turns)):
            if last and last[-1].follows(turn, self):
                break
            last.append(turn)
        return last

    async def join(self) -> None:
        for turn in list(able_to_end(self._session, self._turns)):
            await turn.ended.wait()

    def note_ordered_success(self, began: float) -> None:
        """Warns of a lasting backlog, unless one gap, such as an outage, makes up half of it."""
        if began >= self._last_success:
            self._backlog_since, self._last_success, self._longest_gap = began, began, 0
        previous, self._last_success = self._last_success, now()
        self._longest_gap = max(self._longest_gap, self._last_success - previous)
        age = self._last_success - self._backlog_since
        if age > max(_BACKLOG_PATIENCE, 2 * self._longest_gap) and not Line._has_warned:
            Line._has_warned = True
            log.warning(
                "commits that hold %s have been waiting for each other for %g s;"
                " if their order does not matter, use holds(job, ordered=False)",
                self._name,
                _BACKLOG_PATIENCE,
            )

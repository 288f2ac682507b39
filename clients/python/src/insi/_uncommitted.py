"""Notices transactions that nobody commits."""

from typing import Protocol

from ._net.runtime import log

_reported: set[str] = set()  # the kinds of calls that a warning has named, such as "push"


class _Call(Protocol):
    @property
    def label(self) -> str: ...


class OwnCalls[Call: _Call](list[Call]):
    """The calls of `db.tx()`. A program may drop them on purpose, so that only gets a warning."""

    is_pending = False
    """A call has come since the last commit."""

    def append(self, call: Call) -> None:
        self.is_pending = True
        super().append(call)

    def __del__(self) -> None:
        if not self.is_pending:
            return
        labels = {call.label.partition("(")[0]: call.label for call in self}
        if not labels.keys() <= _reported:
            _reported.update(labels)
            message = "a transaction was never committed: %s; end it with commit() or discard()"
            log.warning(message, ", ".join(labels.values()))

"""Gives each write a slot, and lets it end the writes that were given up and could undo it.

docs/internals/clients.md has these rules, which all libraries share. Nothing here takes a lock,
which a signal's handler could find taken: each change is one operation of a list or a dict.
"""

import json
import os
import random
import re
from dataclasses import dataclass
from typing import Any

from .. import errors
from .request import Request
from .runtime import now

REMEMBERED = (errors.Conflict, errors.NotFound, errors.QueueNotFound)
"""The cluster gives these refusals to each copy of a write."""

_MAX_ENDS = 16  # the server's limit for Idempotency-Ends
_MAX_STUCK_KEYS = 100
_STUCK_SECONDS = 600
_ANY_KEY = ""
_BLOBS = "/blobs/"  # a key follows it; uploads and deletes share their slots
# The calls that can undo each other, for each kind of data. A lease or a fence guards the other
# writes, and they must not fail for want of a slot that they name.
_KINDS = (
    (
        r"/(set|setnx|cas|append|bump|batchset|batchdelete|atomic/(add|new))"
        r"|/(atomic/)?delete(/prefix)?"
    ),
    (
        r"/cache/(set|setnx|cas|bump|touch|delete(/prefix)?)"
        r"|/queue/(push|signal|new|delete|move|remove|purge)"
    ),
    r"/events",
    _BLOBS,
)


@dataclass(slots=True, eq=False)
class _Stuck:
    """Stands for the writes of one slot and kind that were given up, and may still arrive."""

    slot: str
    kind: str
    name: str
    """Of the last one, as in Idempotency-Ends."""
    keys: set[str]
    since: float

    def concerns(self, keys: set[str]) -> bool:
        return _ANY_KEY in keys or _ANY_KEY in self.keys or not keys.isdisjoint(self.keys)


def _bounded(keys: set[str]) -> set[str]:
    return {_ANY_KEY} if len(keys) > _MAX_STUCK_KEYS else keys


def _call(path: str) -> str:
    return _BLOBS if path.startswith(_BLOBS) else path


def _subjects(path: str, body: bytes | None) -> dict[str, set[str]]:
    """The keys, queues or topics that are written, by kind of data."""
    if path.startswith(_BLOBS):
        return {_BLOBS: {path}}
    calls: list[Any] = []
    match json.loads(body or "null"):
        case {"do": list(calls)} if path == "/transaction":
            pass
        case dict(write):
            calls = [write | {"call": path}]
    subjects: dict[str, set[str]] = {}
    for call in calls:
        for kind in _KINDS:
            if isinstance(call, dict) and re.fullmatch(kind, str(call.get("call"))):
                key = call.get("key") or call.get("topic") or _ANY_KEY
                subjects.setdefault(kind, set()).add(str(key))
    return {kind: _bounded(keys) for kind, keys in subjects.items()}


class Slots:
    """A session shares them with its views."""

    def __init__(self) -> None:
        self.idle: dict[str, list[tuple[str, int]]] = {}
        """A stack for each path, with their last numbers."""
        self.stuck: dict[_Stuck, None] = {}
        """An ordered set, the oldest first."""

    def drop(self) -> None:
        """Gives up all slots that exist now, because a clone of this machine has them too."""
        self.idle = {}


class Claim:
    """A write's hold on a slot, in which the cluster remembers it instead of under its key."""

    __slots__ = ("_body", "_headers", "_idle", "_number", "_path", "_slot", "_stopped", "_stuck")

    def __init__(self, slots: Slots, request: Request) -> None:
        """Adds the headers to the request."""
        self._path, self._body = request.path.partition("?")[0], request.body
        self._idle, self._stuck = slots.idle.setdefault(_call(self._path), []), slots.stuck
        try:
            self._slot, last = self._idle.pop()
        except IndexError:
            self._slot, last = os.urandom(16).hex(), 0
        self._number = last + 1
        self._headers = request.headers
        self._headers["Idempotency-Slot"] = f"{self._slot}:{self._number}"
        self._stopped = self._name_stuck() if self._stuck else []

    def _name_stuck(self) -> list[_Stuck]:
        """Returns the writes that cannot be applied once this one has succeeded, or was skipped."""
        subjects, own, named = _subjects(self._path, self._body), [], []
        for stuck in self._stuck.copy():
            if now() > stuck.since + _STUCK_SECONDS:
                self._stuck.pop(stuck, None)
            elif keys := subjects.get(stuck.kind):
                if stuck.slot == self._slot:
                    own.append(stuck)
                elif stuck.concerns(keys):
                    named.append(stuck)
        more = ""
        if len(named) > _MAX_ENDS:
            own, named, more = [], random.SystemRandom().sample(named, _MAX_ENDS), ",more"
        if named:
            self._headers["Idempotency-Ends"] = ",".join(stuck.name for stuck in named) + more
        return own + named

    def name_next(self, error: errors.Error) -> bool:
        """Whether the attempt with this error has only ended stuck writes. Another may follow."""
        if error.error_type != "SKIPPED" or not self._headers.pop("Idempotency-Ends", None):
            return False
        self._forget_stopped()
        self._stopped = self._name_stuck()
        return True

    def _forget_stopped(self) -> None:
        for stuck in self._stopped:
            self._stuck.pop(stuck, None)

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        self.end(error)

    def end(self, error: BaseException | None) -> None:
        """Frees the slot after the last attempt, which has had this error.

        Only a verdict shows that no copy is stuck, because a proxy may have sent one elsewhere.
        """
        if error is None:
            self._forget_stopped()
        elif not isinstance(error, (*REMEMBERED, errors.KeyReused)):
            for kind, keys in _subjects(self._path, self._body).items():
                self._add_stuck(kind, keys)
        self._idle.append((self._slot, self._number))

    def _add_stuck(self, kind: str, keys: set[str]) -> None:
        """The write takes the place of the earlier one of its slot, which its name ends too."""
        earlier = [one for one in self._stuck.copy() if (one.slot, one.kind) == (self._slot, kind)]
        keys = _bounded(keys.union(*(one.keys for one in earlier)))
        name = f"{_call(self._path)} {self._slot}:{self._number}"
        self._stuck[_Stuck(self._slot, kind, name, keys, now())] = None
        for one in earlier:
            self._stuck.pop(one, None)

"""Deletes the cache keys that a process could not change, so that their old values do not return."""

import atexit
import contextlib
import functools
import heapq
import os
import threading
import time
from collections.abc import Iterable, Sequence

from .. import errors
from .._net.fork import may_start_threads
from .._net.outages import is_outage, is_refusal
from .._net.runtime import log, now
from .._net.session import backoff
from .._sync import Client, Tx
from .common import BATCH, in_parts
from .shut_out import REST, ShutOut

_MAX_KEYS = 100_000
_RETRY_IN_CALL = 5.0  # seconds between attempts that make a caller wait
_SHORTEST_PAUSE = 0.1  # seconds; each refusal also costs the client its idle connections
_LONGEST_REST = 60.0  # seconds after which a refused batch is due again


def delete_all(db: Client, keys: Sequence[str]) -> None:
    in_parts(keys, lambda part: functools.reduce(Tx.cache_delete, part, db.tx()).commit().results)


class PendingDeletions:
    """Tries each key until it is deleted, or a node forbids that. Meanwhile it must read as missing.

    A thread deletes them. In a process that may have none, or has inherited the keys, a call does.
    """

    def __init__(self, db: Client) -> None:
        self.is_down = False
        """A circuit breaker: the last attempt has met an outage that was no proxy's refusal."""
        self.probes: set[str] = set()
        """Keys that never have a value. Deleting one only shows whether an outage is over."""
        self._db = db
        self.shut_out = ShutOut(db)
        self.additions = 0
        """How often keys were added."""
        self._waiting: set[str] = set()  # the keys of `_new` and `_refused` that still count
        self._new: set[str] = set()
        self._refused: list[tuple[float, float, list[str]]] = []  # a heap: due, first try, keys
        self._took_new = False
        self._in_flight: set[str] = set()
        self._has_lost_keys = False
        self._retry_at = 0.0  # without a thread
        self._pid = 0
        atexit.register(self._report_rest)

    def _report_rest(self) -> None:
        if (self._waiting | self._in_flight) - self.probes:
            log.error("the process ends; cache keys that it could not change may keep old values")

    def __contains__(self, key: str) -> bool:
        if not (self._waiting or self._in_flight):
            return False
        self._notice_fork()
        with self._lock:
            return key in self._waiting or key in self._in_flight

    def _notice_fork(self) -> None:
        """uWSGI forks without Python's hooks, so the parent's thread would seem alive."""
        if self._pid != os.getpid():
            self._lock = threading.RLock()
            self._has_thread = False
            self._start_over()
            self._pid = os.getpid()

    def _start_over(self) -> None:
        """Takes back the keys of an attempt that will never end."""
        with self._lock:
            self._waiting |= self._in_flight
            self._new, self._refused, self._in_flight = self._waiting.copy(), [], set()

    def add(self, keys: Iterable[str], *, is_down: bool = False) -> None:
        self._notice_fork()
        with self._lock:
            if not self._waiting:
                self._new, self._refused, self._has_lost_keys = set(), [], False
                self._retry_at = now() + _RETRY_IN_CALL
            self.additions += bool(keys := set(keys))
            keys -= self._waiting
            if len(self._waiting) < _MAX_KEYS:
                self._waiting |= keys
                self._new |= keys
            elif keys and not self._has_lost_keys:
                self._has_lost_keys = True
                log.error("too many cache keys could not be changed; some keep old values")
            self.is_down |= is_down
            if self._waiting and not self._has_thread and may_start_threads():
                threading.Thread(target=self._run, name="insi", daemon=True).start()
                self._has_thread = True

    def forget(self, keys: Iterable[str], additions: int) -> None:
        """These keys got new values, by a call that began at this count of `additions`.

        If the count has grown, another thread may have failed to change one of them afterwards.
        """
        if self._waiting:
            with self._lock:
                if additions == self.additions:
                    self._waiting.difference_update(keys)
                    self.is_down = False  # no deletion may be left to show that

    def catch_up(self) -> None:
        """Call it before each use of the cache."""
        self._notice_fork()
        while self._waiting and not self._has_thread and now() >= self._retry_at:
            try:
                if not self._delete_some():
                    return
            except BaseException:
                self._start_over()
                raise

    def _run(self) -> None:
        failures = 0
        while True:
            with self._lock:
                if not self._waiting:
                    self._has_thread = False
                    return
            failures = 0 if self._delete_some() else failures + 1
            if failures and self.shut_out.is_active and not self.is_down:
                self._rest()
            elif failures:
                time.sleep(self._pause(failures))

    def _rest(self) -> None:
        """Deletions take turns with probes, because a firewall may always refuse one of the two."""
        self.shut_out.rest()
        time.sleep(REST)
        with contextlib.suppress(errors.Error):
            if self.shut_out.continues():
                time.sleep(REST)

    def _pause(self, failures: int) -> float:
        if self.shut_out.is_recent:
            return REST
        with self._lock:
            if self.is_down or not self._refused:
                return backoff(failures)
            until_due = self._refused[0][0] - now()
        return min(backoff(failures, longest=5), max(until_due, _SHORTEST_PAUSE))

    def _delete_some(self) -> bool:
        """A batch that is refused is split, and is due again when its age has doubled.

        New keys take turns with those. So keys that a firewall refuses for ever stop no others.
        """
        with self._lock:
            is_new = self._took_new = not self._refused or bool(self._new and not self._took_new)
            if is_new:
                since, keys = now(), [self._new.pop() for _ in range(min(len(self._new), BATCH))]
            else:
                _, since, keys = heapq.heappop(self._refused)
            keys = [key for key in keys if key in self._waiting]
            self._in_flight.update(keys)
            self._waiting.difference_update(keys)
        if not keys:
            return True
        failure = None
        try:
            delete_all(self._db, keys)
        except Exception as error:
            if not (self._has_thread or isinstance(error, errors.Error)):
                raise  # the caller's time limit, for example; the thread must survive anything
            failure = error
        with self._lock:
            self.is_down = bool(failure and is_outage(failure) and not is_refusal(failure))
            is_over = not failure or (isinstance(failure, errors.Forbidden) and len(keys) == 1)
            left = [] if is_over else [key for key in keys if key not in self._waiting]
            self._waiting.update(left)
            self._in_flight.difference_update(keys)
            if self.is_down or self.shut_out.is_active:  # the keys are not to blame
                self._new.update(left)
            else:
                due = now() + min(now() - since, _LONGEST_REST)
                for half in filter(None, (left[::2], left[1::2])):
                    heapq.heappush(self._refused, (due, since, half))
        if failure:
            self._retry_at = now() + _RETRY_IN_CALL
            if is_new and not (isinstance(failure, errors.BadResponse) or is_outage(failure)):
                log.error("cannot delete cache keys that have changed: %r", failure)
        return not failure


pending_deletions = functools.cache(PendingDeletions)

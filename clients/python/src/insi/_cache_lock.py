"""The lock of `cache.lock`, with the interface of redis-py's.

It is a cache entry and not a lock of INSI, because applications also check and break such locks
with `cache.has_key`, `cache.ttl` and `cache.delete`.

The module is outside of `_adapters`, because pickles of its errors name it.
"""

import contextlib
import functools
import math
import secrets
import threading
import time
import types
from collections.abc import Iterator
from typing import Self

from . import errors
from ._adapters.common import to_ttl
from ._adapters.object_cache import Key, ObjectCache
from ._net.runtime import now
from ._values import Value

__all__ = ["CacheLock", "LockError", "LockNotOwnedError"]

try:  # applications catch these
    from redis.exceptions import LockError, LockNotOwnedError
except ImportError:

    class LockError(ValueError):  # type: ignore[no-redef]
        """A lock could not be acquired, or is used without being held."""

    class LockNotOwnedError(LockError):  # type: ignore[no-redef, misc]
        """The lock has expired, or was deleted."""


class CacheLock:
    """A lock that nothing renews. With `thread_local`, only the acquiring thread holds it."""

    def __init__(
        self,
        cache: ObjectCache,
        key: Key,
        timeout: float | None,
        sleep: float,
        blocking: bool,
        blocking_timeout: float | None,
        thread_local: bool,
    ) -> None:
        self.name, self.timeout, self.sleep = key.name, timeout, sleep
        self.blocking, self.blocking_timeout = blocking, blocking_timeout
        self._cache, self._entries, self._key = cache, cache.db.cache, key
        self._local = threading.local() if thread_local else types.SimpleNamespace()

    def __enter__(self) -> Self:
        if not self.acquire():
            raise LockError(f"somebody else holds the lock {self.name!r}")
        return self

    def __exit__(self, *exception: object) -> None:
        self.release()

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: str | bytes | None = None,
    ) -> bool:
        """Returns whether it has got the lock. None stands for the argument of `cache.lock`."""
        wait = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        if not (self.blocking if blocking is None else blocking):
            wait = 0
        deadline = math.inf if wait is None else now() + wait
        value = self._cache.dump(self._key, token or secrets.token_hex(16))
        create = functools.partial(self._entries.create, self.name, value)
        while True:
            with contextlib.suppress(errors.Conflict):
                self._cache.with_ttl(to_ttl(self.timeout or None), create)
                self._local.value = value
                return True
            while self.locked():  # unlike a refused write, a read costs no log entry
                if (left := deadline - now()) <= 0:
                    return False
                time.sleep(min(self.sleep if sleep is None else sleep, left))

    def locked(self) -> bool:
        """Whether anybody holds the lock."""
        return self._entries.get(self.name) is not None

    def owned(self) -> bool:
        """Whether we hold the lock."""
        entry = self._entries.get(self.name)
        return entry is not None and entry.value == getattr(self._local, "value", None)

    @contextlib.contextmanager
    def _as_holder(self) -> Iterator[Value]:
        """Yields our value, which a write must have as its condition."""
        if (value := getattr(self._local, "value", None)) is None:
            raise LockError(f"the lock {self.name!r} was not acquired")
        try:
            yield value
        except errors.Conflict:
            raise LockNotOwnedError(f"the lock {self.name!r} has expired or was deleted") from None

    def release(self) -> None:
        with self._as_holder() as value:
            self._local.value = None
            self._entries.delete(self.name, old_value=value)

    def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Adds to the seconds that are left, or replaces them."""
        if not self.timeout:
            raise LockError(f"the lock {self.name!r} has no timeout to extend")
        with self._as_holder() as value:
            if not replace_ttl and (entry := self._entries.get(self.name)):
                additional_time += entry.ttl or 0
            renew = functools.partial(self._entries.cas, self.name, value, value)
            self._cache.with_ttl(to_ttl(additional_time), renew)
        return True

    def reacquire(self) -> bool:
        """Starts the timeout again."""
        return self.extend(self.timeout or 0, replace_ttl=True)

"""A cache of Python objects: what the adapters for Django and Flask share."""

import contextlib
import functools
import hashlib
import itertools
import os
import pickle
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, cast
from urllib.parse import quote

from .. import errors
from .._net.fork import may_start_threads
from .._net.outages import is_blocked, is_outage, wait_out
from .._net.runtime import T, log, now
from .._net.url import Endpoints, hide, parse
from .._sync import Client, Tx
from .._values import MAX_KEY_BYTES, Duration, Entry, Json, Value
from . import glob
from .common import (
    BATCH,
    FULL,
    NO_TIMEOUT,
    TOO_LARGE,
    cluster_for,
    hide_secrets,
    in_parts,
    list_keys,
)

_INTEGERS = range(-(2**63), 2**63)
_MAX_STALE_KEYS = 100_000
_RETRY_IN_CALL = 5.0  # seconds between attempts that make a caller wait
_CANNOT_STORE = (*TOO_LARGE, *FULL)
_BEFORE_KEY = b"\xff"  # UTF-8 never has this byte


class Key(NamedTuple):
    name: str
    """The key of the entry in INSI."""
    hashed: bytes = b""
    """The whole key, if `name` is only its hash."""
    is_session: bool = False
    """It is never evicted."""
    has_copy: bool = False
    """A database has the session, too."""


class _Breaker:
    """A circuit breaker. It is open until the keys that an outage kept from changing are deleted.

    A thread deletes them. In a process that may have none, or has inherited the keys, a call does.
    """

    def __init__(self, db: Client) -> None:
        self._db = db
        self._stale: set[str] = set()
        self._has_lost_keys = False
        self._retry_at = 0.0  # without a thread
        self._pid = 0

    def _notice_fork(self) -> None:
        """uWSGI forks without Python's hooks, so the parent's thread would seem alive."""
        if self._pid != os.getpid():
            self._lock = threading.Lock()
            self._has_thread = False
            self._answers = False  # the last attempt to delete some keys has succeeded
            self._pid = os.getpid()

    @property
    def is_open(self) -> bool:
        self._notice_fork()
        return self._has_thread or bool(self._stale)

    def skips(self, changes: Sequence[str]) -> bool:
        """Whether to skip a call during an outage.

        Writes resume before reads. Otherwise steady writes would add stale keys for ever.
        """
        while self.is_open and not self._has_thread and now() >= self._retry_at:
            with contextlib.suppress(errors.Error):
                self._delete_some()
        return self.is_open and not (changes and self._answers)

    def delete_after_outage(self, keys: Sequence[str]) -> None:
        self._notice_fork()
        with self._lock:
            if not self.is_open:
                self._has_lost_keys = self._answers = False
                self._retry_at = now() + _RETRY_IN_CALL
            if len(self._stale) < _MAX_STALE_KEYS:
                self._stale.update(keys)
            elif keys and not self._has_lost_keys:
                self._has_lost_keys = True
                log.error("too many cache keys have changed in the outage; some keep old values")
            if self._stale and not self._has_thread and may_start_threads():
                threading.Thread(target=self._recover, name="insi", daemon=True).start()
                self._has_thread = True

    def _recover(self) -> None:
        while True:
            with self._lock:
                if not self._stale:
                    self._has_thread = False
                    return
            wait_out(self._delete_some)  # the call that met the outage has reported it

    def _delete_some(self) -> None:
        """Raises only in an outage. The breaker would stay open without its thread."""
        with self._lock:
            keys = [self._stale.pop() for _ in range(min(len(self._stale), BATCH))]
        try:
            _delete_unblocked(self._db, keys)
            self._answers = True
        except Exception as error:
            if is_outage(error):
                with self._lock:
                    self._answers, self._retry_at = False, now() + _RETRY_IN_CALL
                    self._stale.update(keys)
                raise
            log.error("cannot delete cache keys that have changed in an outage: %r", error)


_breaker = functools.cache(_Breaker)


def _delete_all(db: Client, keys: Sequence[str]) -> None:
    in_parts(keys, lambda part: functools.reduce(Tx.cache_delete, part, db.tx()).commit().results)


def _delete_unblocked(db: Client, keys: Sequence[str]) -> None:
    """A key that a firewall refuses must not keep the others from being deleted."""
    try:
        _delete_all(db, keys)
    except errors.Error as error:
        if not is_blocked(error):
            raise
        if len(keys) == 1:
            log.error("cannot delete a cache key, which may keep its old value: %r", error)
            return
        _delete_unblocked(db, keys[: len(keys) // 2])
        _delete_unblocked(db, keys[len(keys) // 2 :])


class ObjectCache:
    """The options are described in docs/guide/django.md. Each `ttl` comes from `to_ttl`."""

    serializer: Any = None
    """An object with `dumps` and `loads`, instead of pickle."""

    def __init__(
        self,
        urls: Endpoints,
        /,
        *,
        prefix: str,
        max_ttl: Duration | None = None,
        evict: bool = True,
        ignore_exceptions: bool = False,
        **options: Any,
    ) -> None:
        urls, options = hide(urls), hide_secrets(options)
        location = parse(urls or None)
        self._cluster = cluster_for(location, options)
        self.db = self._cluster.db
        self._breaker = _breaker(self.db)
        self.prefix = location.prefix + location.database + prefix
        self._max_ttl = max_ttl
        self._evict = evict
        self._ignores_outages = ignore_exceptions

    def key(self, text: str, is_session: bool = False, has_copy: bool = False) -> Key:
        name = self.prefix + text
        data = name.encode(errors="surrogatepass")
        if len(data) <= MAX_KEY_BYTES and name.isprintable():
            return Key(name, b"", is_session, has_copy)
        return Key(f"{self.prefix}#{hashlib.sha256(data).hexdigest()}", data, is_session, has_copy)

    def dump(self, key: Key, value: Any) -> Value:
        """Integers are stored as digits, so that the server can add to them."""
        if self.serializer:
            return cast(Value, self.serializer.dumps(value))
        if type(value) is int and value in _INTEGERS and not key.hashed:
            return str(value)
        data = pickle.dumps(value, pickle.HIGHEST_PROTOCOL)  # begins with 0x80, so is never UTF-8
        # Patterns need the whole key, and pickle ignores what follows an object.
        return data + _BEFORE_KEY + key.hashed if key.hashed else data

    def _load(self, entry: Entry) -> Any:
        if self.serializer:
            return self.serializer.loads(entry.bytes)
        return int(entry.value) if isinstance(entry.value, str) else pickle.loads(entry.value)

    def with_ttl(self, ttl: float, write: Callable[[float], T], evictable: bool = False) -> T:
        return self._cluster.with_ttl(ttl, write, evictable=evictable, max_ttl=self._max_ttl)

    def _unless_down(
        self, call: Callable[[], T], instead: T, key: Key | None = None, changes: Sequence[str] = ()
    ) -> T:
        """Makes a call that changes these keys. With `ignore_exceptions`, it may skip it.

        A session without a copy is neither skipped nor deleted.
        """
        is_session, has_copy = key and key.is_session, key and key.has_copy
        may_skip = self._ignores_outages and (has_copy or not is_session)
        if not (may_skip and self._breaker.skips(changes)):
            try:
                return call()
            except errors.Error as error:
                if is_blocked(error) and (may_skip or has_copy):
                    delete = functools.partial(_delete_unblocked, self.db, changes)
                    self._unless_down(delete, None, key, changes)  # the old values are outdated
                    if may_skip:
                        log.warning("a proxy has refused a call of the cache: %r", error)
                        return instead
                if not is_outage(error):
                    raise
                if not may_skip:
                    if has_copy:  # Django only logs the error, and would read the old session
                        self._breaker.delete_after_outage(changes)
                    raise
                log.warning("the cache counts as empty until the cluster answers: %r", error)
                changes = [*changes, f"{self.prefix}#"]  # so that there is something to try
        self._breaker.delete_after_outage(changes)
        return instead

    def _store(self, keys: Sequence[Key], ttl: float, write: Callable[[float], object]) -> bool:
        """Sets keys, or else deletes them, so that nobody reads their old values."""
        try:
            self.with_ttl(ttl, write, all(map(self._marks, keys)))
            return True
        except (*_CANNOT_STORE, errors.TtlTooLong) as error:
            if isinstance(error, TOO_LARGE) and len(keys) > 1:
                raise
            _delete_all(self.db, [key.name for key in keys])
            # Without the keys: that of a session is a secret.
            log.warning("cannot store %d cache entries, and deleted them: %r", len(keys), error)
            return False

    def _marks(self, key: Key) -> bool:
        return self._evict and not key.is_session

    def _is_evictable(self, name: str) -> bool:
        with contextlib.suppress(errors.NotFound):
            return bool(self.db.call(f"/cache/get?key={quote(name)}").get("evict"))
        return False

    def _check(self, key: str) -> Tx:
        return self.db.tx().call("/check", {"key": key, "of": "cache", "exists": True})

    def read(self, key: Key) -> Entry | None:
        return self._unless_down(lambda: self.db.cache.get(key.name), None, key)

    def get(self, key: Key, default: Any = None) -> Any:
        entry = self.read(key)
        return self._load(entry) if entry else default

    def set(self, key: Key, value: Any, ttl: float) -> bool:
        name, data = key.name, self.dump(key, value)

        def store() -> bool:
            if not ttl:
                self.db.cache.delete(name)
                return True
            write = functools.partial(self.db.cache.set, name, data, evict=self._marks(key))
            return self._store([key], ttl, write)

        return self._unless_down(store, False, key, [name])

    def add(self, key: Key, value: Any, ttl: float) -> bool:
        name, data = key.name, self.dump(key, value)

        def create() -> bool:
            if not ttl:
                return self.db.cache.get(name) is None
            try:
                self.with_ttl(ttl, lambda ttl: self.db.cache.create(name, data, ttl))
                return True
            except errors.Conflict:
                return False
            except _CANNOT_STORE as error:
                if key.is_session:  # Django would try 10,000 other keys
                    raise
                log.warning("cannot add a cache entry: %r", error)
                return False

        return self._unless_down(create, False, key)

    def touch(self, key: Key, ttl: float) -> bool:
        if not ttl:
            return self.delete(key)

        def touch() -> bool:
            evictable = ttl == NO_TIMEOUT and self._is_evictable(key.name)  # only then it matters
            return self.with_ttl(ttl, functools.partial(self.db.cache.touch, key.name), evictable)

        return self._unless_down(touch, False, key)

    def delete(self, key: Key) -> bool:
        def delete() -> bool:
            try:
                self._check(key.name).cache_delete(key.name).commit()
            except errors.Conflict:
                return False
            return True

        return self._unless_down(delete, False, key, [key.name])

    def incr(self, key: Key, delta: int) -> Any:
        """Returns the sum, or None if the key is missing."""
        return self._unless_down(lambda: self._incr(key, delta), None, key, [key.name])

    def _incr(self, key: Key, delta: int) -> Any:
        name = key.name
        if type(delta) is int and delta in _INTEGERS:
            bump = {"key": name, "value": delta, "exact": True}
            with contextlib.suppress(errors.Conflict, errors.NotANumber, errors.Overflow):
                return int(self._check(name).call("/cache/bump", bump).commit().results[1]["value"])
        # The server's sums are 64-bit integers, and never negative. Python's may be anything.
        while entry := self.db.cache.get(name):
            value = self._load(entry) + delta
            how: Json = {"old_value": entry.value, "evict": self._is_evictable(name)}
            write = functools.partial(self.db.cache.set, name, self.dump(key, value), **how)
            with contextlib.suppress(errors.Conflict):
                self.with_ttl(max(entry.ttl or 0, 0.001), write)
                return value
        return None

    def get_many(self, keys: Iterable[Key]) -> dict[Key, Any]:
        names = {key.name: key for key in keys}

        def read() -> list[Entry | None]:
            try:
                return in_parts(list(names), self.db.cache.get_many)
            except errors.NoSuchCall:  # nodes before 0.4.0
                return [self.db.cache.get(name) for name in names]

        found: list[Entry | None] = self._unless_down(read, [])
        return {names[entry.key]: self._load(entry) for entry in found if entry}

    def set_many(self, data: Mapping[Key, Any], ttl: float) -> list[Key]:
        """Returns the keys that it could not set."""
        if not ttl:
            self.delete_many(data)
            return []
        keys = {key.name: key for key in data}
        names, values = list(keys), {key.name: self.dump(key, data[key]) for key in data}

        def store(part: Sequence[str]) -> list[str]:
            def write(ttl: float) -> None:
                tx = self.db.tx()
                for name in part:
                    tx.cache_set(name, values[name], ttl, evict=self._marks(keys[name]))
                tx.commit()

            return [] if self._store([keys[name] for name in part], ttl, write) else list(part)

        failed = self._unless_down(lambda: in_parts(names, store), names, changes=names)
        return [keys[name] for name in failed]

    def delete_many(self, keys: Iterable[Key]) -> None:
        names = [key.name for key in keys]
        self._unless_down(lambda: _delete_all(self.db, names), None, changes=names)

    def clear(self) -> None:
        self.db.cache.delete_prefix(self.prefix, all=not self.prefix)

    def _scan(self, pattern: str) -> Iterator[str]:
        """The texts of the keys that match a pattern. Only hashed keys need their values read."""
        start, expression = glob.translate(glob.escape(self.prefix) + pattern)
        hashes = f"{self.prefix}#"
        if not self.key(start.removeprefix(self.prefix)).hashed:
            for name in filter(expression.fullmatch, list_keys(self.db, start)):
                if not name.startswith(hashes):
                    yield name.removeprefix(self.prefix)
        for entry in self.db.cache.list(hashes):
            with contextlib.suppress(UnicodeDecodeError):  # releases before 0.6.0 stored no key
                name = entry.bytes.rpartition(_BEFORE_KEY)[2].decode(errors="surrogatepass")
                if expression.fullmatch(name):
                    yield name.removeprefix(self.prefix)

    def keys(self, pattern: str) -> list[str]:
        return self._unless_down(lambda: list(self._scan(pattern)), [])

    def delete_pattern(self, pattern: str) -> int:
        def delete() -> int | None:
            count, texts = 0, self._scan(pattern)
            while names := [self.key(text).name for text in itertools.islice(texts, BATCH)]:
                _delete_all(self.db, names)
                count += len(names)
            return count

        if (count := self._unless_down(delete, None, changes=[f"{self.prefix}#"])) is None:
            log.error("cannot delete a pattern in the outage; its cache keys keep old values")
        return count or 0

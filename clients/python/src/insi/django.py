"""For Django: the cache backend `insi.django.Cache`, and the session engine `insi.django`."""

import contextlib
import functools
import hashlib
import math
import pickle
import sys
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.sessions.backends import cache as cache_engine
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from . import errors
from ._background import OUTAGE
from ._runtime import T, log, now
from ._sync import Client, Tx, connect
from ._values import MAX_KEY_BYTES, Entry, Value, seconds

_LONGEST_TTL = 87600 * 3600  # the highest cache.maxTTL that a server accepts
_INTEGERS = range(-(2**63), 2**63)
_BATCH = 1000
_MAX_STALE_KEYS = 100_000
_REFUSAL_AGE = 5.0  # after this many seconds, a timeout that was too long is tried again
_TOO_LARGE = (errors.BatchTooLarge, errors.PayloadTooLarge, errors.ValueTooLarge)
_CANNOT_STORE = (*_TOO_LARGE, errors.QuotaExceeded, errors.StorageFull)

# The keys of Django's session engines begin like this.
_CACHE_SESSION = "django.contrib.sessions.cache"
_CACHED_DB_SESSION = "django.contrib.sessions.cached_db"


class _Cluster:
    """What the backends of all threads share. Django makes one backend for each."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.refused_ttl, self.refused_at = math.inf, -math.inf
        self._lock = threading.Lock()
        self._stale: set[str] = set()  # keys that an outage has kept from changing
        self._has_lost_keys = False
        self._answers = False  # the last attempt to delete some has succeeded
        self._recovery: threading.Thread | None = None

    @property
    def is_down(self) -> bool:
        recovery = self._recovery
        return bool(recovery and recovery.is_alive())  # it is not in the child of a fork

    def skips(self, changes: Sequence[str]) -> bool:
        """Changes resume first. Otherwise steady ones would add stale keys for ever."""
        return self.is_down and not (changes and self._answers)

    def delete_after_outage(self, keys: Sequence[str]) -> None:
        """The cluster counts as down until these keys are deleted."""
        with self._lock:
            if len(self._stale) < _MAX_STALE_KEYS:
                self._stale.update(keys)
            elif keys and not self._has_lost_keys:
                self._has_lost_keys = True
                log.error("too many cache keys have changed in the outage; some keep old values")
            if self._stale and not self.is_down:
                self._has_lost_keys = self._answers = False
                self._recovery = threading.Thread(target=self._recover, name="insi", daemon=True)
                self._recovery.start()

    def _recover(self) -> None:
        while True:
            with self._lock:
                keys = [self._stale.pop() for _ in range(min(len(self._stale), _BATCH))]
                if not keys:
                    self._recovery = None
                    return
            try:
                _delete_all(self.client, keys)
                self._answers = True
            except OUTAGE:
                self._answers = False
                with self._lock:
                    self._stale.update(keys)
                time.sleep(0.5)
            except errors.Error as error:
                log.error("cannot delete cache keys that have changed in an outage: %r", error)


@functools.cache
def _cluster(endpoints: str, **options: Any) -> _Cluster:
    return _Cluster(connect(endpoints or None, **options))


def _dump(value: Any) -> Value:
    """Integers are stored as digits, so that the server can add to them."""
    if type(value) is int and value in _INTEGERS:
        return str(value)
    return pickle.dumps(value, pickle.HIGHEST_PROTOCOL)  # begins with 0x80, so it is never UTF-8


def _load(value: Value) -> Any:
    return int(value) if isinstance(value, str) else pickle.loads(value)


def _is_session(key: Any) -> bool:
    engine = sys.modules.get(settings.SESSION_ENGINE)  # it may have a prefix of its own
    own = getattr(getattr(engine, "SessionStore", None), "cache_key_prefix", None)
    return str(key).startswith((_CACHE_SESSION, _CACHED_DB_SESSION, own or _CACHE_SESSION))


def _in_parts(keys: Sequence[str], call: Callable[[Sequence[str]], list[T]]) -> list[T]:
    """Makes a call for all keys, in as few parts as the server's limits allow."""
    if not keys:
        return []
    if len(keys) <= _BATCH:
        try:
            return call(keys)
        except _TOO_LARGE:
            if len(keys) == 1:
                raise
    half = len(keys) // 2
    return _in_parts(keys[:half], call) + _in_parts(keys[half:], call)


def _delete_all(db: Client, keys: Sequence[str]) -> None:
    _in_parts(keys, lambda part: functools.reduce(Tx.cache_delete, part, db.tx()).commit().results)


class Cache(BaseCache):
    """LOCATION has the endpoints.

    OPTIONS has `prefix`, `max_ttl`, `evict`, `ignore_exceptions`, and arguments of `connect`.
    """

    def __init__(self, location: str | Sequence[str], params: dict[str, Any]) -> None:
        super().__init__(params)
        options = {name.lower(): value for name, value in params.get("OPTIONS", {}).items()}
        self._prefix: str = options.pop("prefix", "django:")
        self._max_ttl = seconds(options.pop("max_ttl", 24 * 3600))
        self._evict: bool = options.pop("evict", True)
        self._ignores_outages: bool = options.pop("ignore_exceptions", False)
        for name in ("max_entries", "cull_frequency"):  # Django's own, for backends that count
            options.pop(name, None)
        endpoints = location if isinstance(location, str) else ",".join(location)
        self._cluster = _cluster(endpoints, **options)
        self._db = self._cluster.client

    def _key(self, key: Any, version: int | None) -> str:
        name = self._prefix + self.make_and_validate_key(key, version)
        data = name.encode(errors="surrogatepass")
        if len(data) <= MAX_KEY_BYTES and name.isprintable():
            return name
        return f"{self._prefix}#{hashlib.sha256(data).hexdigest()}"

    def _seconds(self, timeout: Any) -> float:
        """The time to live for a timeout of Django. 0 means that the entry expires at once."""
        timeout = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        if timeout is None:
            return _LONGEST_TTL
        ttl = float(seconds(timeout))
        return min(max(ttl, 0.001), _LONGEST_TTL) if ttl > 0 else 0

    def _with_ttl(self, ttl: float, write: Callable[[float], T]) -> T:
        """Writes with `ttl`, or with the option `max_ttl` if the server finds that too long."""
        cluster = self._cluster
        if ttl < cluster.refused_ttl or now() > cluster.refused_at + _REFUSAL_AGE:
            try:
                return write(ttl)
            except errors.TtlTooLong:
                if ttl <= self._max_ttl:
                    raise
                if cluster.refused_ttl == math.inf:
                    log.warning(
                        "a timeout is above cache.maxTTL; such entries expire after %g seconds",
                        self._max_ttl,
                    )
                cluster.refused_ttl, cluster.refused_at = ttl, now()
        return write(self._max_ttl)

    def _unless_down(
        self, call: Callable[[], T], instead: T, key: Any = "", changes: Sequence[str] = ()
    ) -> T:
        """Makes a call that changes these keys. With `ignore_exceptions`, it may skip it.

        Only `cached_db` has another copy of a session, so others are neither skipped nor deleted.
        """
        is_cached_db = str(key).startswith(_CACHED_DB_SESSION)
        may_skip = self._ignores_outages and (is_cached_db or not _is_session(key))
        if not (may_skip and self._cluster.skips(changes)):
            try:
                return call()
            except OUTAGE as error:
                if not may_skip:
                    if is_cached_db:  # Django only logs the error, and would read the old session
                        self._cluster.delete_after_outage(changes)
                    raise
                log.warning("the cache counts as empty until the cluster answers: %r", error)
                changes = [*changes, f"{self._prefix}#"]  # so that there is something to try
        self._cluster.delete_after_outage(changes)
        return instead

    def _store(self, names: Sequence[str], ttl: float, write: Callable[[float], object]) -> bool:
        """Sets keys, or else deletes them, so that nobody reads their old values."""
        try:
            self._with_ttl(ttl, write)
            return True
        except (*_CANNOT_STORE, errors.TtlTooLong) as error:
            if isinstance(error, _TOO_LARGE) and len(names) > 1:
                raise
            _delete_all(self._db, names)
            if isinstance(error, errors.TtlTooLong):  # the option max_ttl is wrong
                raise
            # Without the keys: that of a session is a secret.
            log.warning("cannot store %d cache entries, and deleted them: %r", len(names), error)
            return False

    def _marks(self, key: Any) -> bool:
        return self._evict and not _is_session(key)

    def _check(self, key: str) -> Tx:
        return self._db.tx().call("/check", {"key": key, "of": "cache", "exists": True})

    def _read(self, key: Any, version: int | None) -> Entry | None:
        name = self._key(key, version)
        return self._unless_down(lambda: self._db.cache.get(name), None, key)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        entry = self._read(key, version)
        return _load(entry.value) if entry else default

    def has_key(self, key: Any, version: int | None = None) -> bool:
        return self._read(key, version) is not None

    def set(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> None:
        name, data, ttl = self._key(key, version), _dump(value), self._seconds(timeout)

        def store() -> None:
            if ttl:
                write = functools.partial(self._db.cache.set, name, data, evict=self._marks(key))
                self._store([name], ttl, write)
            else:
                self._db.cache.delete(name)

        self._unless_down(store, None, key, [name])

    def add(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        name, data, ttl = self._key(key, version), _dump(value), self._seconds(timeout)

        def create() -> bool:
            if not ttl:
                return self._db.cache.get(name) is None
            try:
                self._with_ttl(ttl, lambda ttl: self._db.cache.create(name, data, ttl))
                return True
            except errors.Conflict:
                return False
            except _CANNOT_STORE as error:
                if _is_session(key):  # Django would try 10,000 other keys
                    raise
                log.warning("cannot add a cache entry: %r", error)
                return False

        return self._unless_down(create, False, key)

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        if not (ttl := self._seconds(timeout)):
            return self.delete(key, version)
        touch = functools.partial(self._db.cache.touch, self._key(key, version))
        return self._unless_down(lambda: self._with_ttl(ttl, touch), False, key)

    def delete(self, key: Any, version: int | None = None) -> bool:
        name = self._key(key, version)

        def delete() -> bool:
            try:
                self._check(name).cache_delete(name).commit()
            except errors.Conflict:
                return False
            return True

        return self._unless_down(delete, False, key, [name])

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        name = self._key(key, version)
        if (value := self._unless_down(lambda: self._add(name, delta), None, key, [name])) is None:
            raise ValueError(f"Key '{key}' not found")
        return value

    def _add(self, name: str, delta: int) -> Any:
        if type(delta) is int and delta in _INTEGERS:
            bump = {"key": name, "value": delta, "exact": True}
            with contextlib.suppress(errors.Conflict, errors.NotANumber, errors.Overflow):
                return int(self._check(name).call("/cache/bump", bump).commit().results[1]["value"])
        # The server's sums are 64-bit integers, and never negative. Python's may be anything.
        while entry := self._db.cache.get(name):
            value = _load(entry.value) + delta
            with contextlib.suppress(errors.Conflict):
                self._db.cache.cas(name, entry.value, _dump(value), max(entry.ttl or 0, 0.001))
                return value
        return None

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = {self._key(key, version): key for key in keys}

        def read() -> list[Entry | None]:
            try:
                return _in_parts(list(names), self._db.cache.get_many)
            except errors.NoSuchCall:  # nodes before 0.4.0
                return [self._db.cache.get(name) for name in names]

        found: list[Entry | None] = self._unless_down(read, [])
        return {names[entry.key]: _load(entry.value) for entry in found if entry}

    def set_many(
        self, data: dict[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        if not (ttl := self._seconds(timeout)):
            self.delete_many(data, version)
            return []
        keys = {self._key(key, version): key for key in data}
        names, values = list(keys), {name: _dump(data[key]) for name, key in keys.items()}

        def store(part: Sequence[str]) -> list[str]:
            def write(ttl: float) -> None:
                tx = self._db.tx()
                for name in part:
                    tx.cache_set(name, values[name], ttl, evict=self._marks(keys[name]))
                tx.commit()

            return [] if self._store(part, ttl, write) else list(part)

        failed = self._unless_down(lambda: _in_parts(names, store), names, changes=names)
        return [keys[name] for name in failed]

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        names = [self._key(key, version) for key in keys]
        self._unless_down(lambda: _delete_all(self._db, names), None, changes=names)

    def clear(self) -> None:
        self._db.cache.delete_prefix(self._prefix, all=not self._prefix)

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        # Django's own reads and then sets, which loses concurrent increments and the timeout.
        return await sync_to_async(self.incr)(key, delta, version)


class SessionStore(cache_engine.SessionStore):
    """Django's engine `cache`, except that a failed read raises instead of ending the session."""

    _cache: BaseCache
    _session_key: str | None

    def load(self) -> Any:
        try:
            data = self._cache.get(self.cache_key)
        except errors.Error:
            raise
        except Exception:  # noqa: BLE001 (as in Django, a session that cannot be unpickled ends)
            data = None
        if data is None:
            self._session_key = None
        return data or {}

    async def aload(self) -> Any:
        return await sync_to_async(self.load)()

"""A cache of Python objects: what the adapters for Django and Flask share."""

import contextlib
import functools
import hashlib
import inspect
import itertools
import math
import pickle
import threading
import time
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, cast
from urllib.parse import quote

from . import _glob, errors
from ._background import OUTAGE
from ._runtime import T, log, now
from ._sync import Client, Tx, connect
from ._url import Endpoints, parse
from ._values import MAX_KEY_BYTES, Duration, Entry, Value, seconds

_LONGEST_TTL = 87600 * 3600  # the highest cache.maxTTL that a server accepts
_INTEGERS = range(-(2**63), 2**63)
_BATCH = 1000
_MAX_STALE_KEYS = 100_000
_REFUSAL_AGE = 5.0  # after this many seconds, a timeout that was too long is tried again
TOO_LARGE = (errors.BatchTooLarge, errors.PayloadTooLarge, errors.ValueTooLarge)
_CANNOT_STORE = (*TOO_LARGE, errors.QuotaExceeded, errors.StorageFull)
_CONNECT_OPTIONS = inspect.signature(connect).parameters.keys() - {"endpoints"}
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
        """Whether to skip a call during an outage.

        Writes resume before reads. Otherwise steady writes would add stale keys for ever.
        """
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
def _cluster(endpoints: tuple[str, ...], **options: Any) -> _Cluster:
    return _Cluster(connect(endpoints, **options))


def to_ttl(timeout: Duration | None) -> float:
    """The time to live for a timeout, or for none. 0 means that the entry expires at once."""
    if timeout is None:
        return _LONGEST_TTL
    ttl = float(seconds(timeout))
    return min(max(ttl, 0.001), _LONGEST_TTL) if ttl > 0 else 0


def in_parts(keys: Sequence[str], call: Callable[[Sequence[str]], list[T]]) -> list[T]:
    """Makes a call for all keys, in as few parts as the server's limits allow."""
    if not keys:
        return []
    if len(keys) <= _BATCH:
        try:
            return call(keys)
        except TOO_LARGE:
            if len(keys) == 1:
                raise
    half = len(keys) // 2
    return in_parts(keys[:half], call) + in_parts(keys[half:], call)


def _delete_all(db: Client, keys: Sequence[str]) -> None:
    in_parts(keys, lambda part: functools.reduce(Tx.cache_delete, part, db.tx()).commit().results)


def list_keys(db: Client, prefix: str) -> Iterator[str]:
    """Unlike `db.cache.list`, this transfers no values."""
    path = f"/cache/iterate/prefix?prefix={quote(prefix)}&limit={_BATCH}"
    page = db.call(path)
    yield from page["data"]
    while after := page.get("next"):
        page = db.call(f"{path}&after={quote(after)}")
        yield from page["data"]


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
        max_ttl: Duration = 24 * 3600,
        evict: bool = True,
        ignore_exceptions: bool = False,
        **options: Any,
    ) -> None:
        location = parse(urls or None)
        arguments: dict[str, Any] = {"token": location.token, "ca": location.ca}
        for name, value in options.items():
            if name not in _CONNECT_OPTIONS:  # applications pass those of Redis
                warnings.warn(f"the option {name} has no effect on INSI", stacklevel=1)
            elif value is not None:
                arguments[name] = value
        self._cluster = _cluster(location.endpoints, **arguments)
        self.db = self._cluster.client
        self.prefix = location.prefix + location.database + prefix
        self._max_ttl = seconds(max_ttl)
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

    def with_ttl(self, ttl: float, write: Callable[[float], T]) -> T:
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
        self, call: Callable[[], T], instead: T, key: Key | None = None, changes: Sequence[str] = ()
    ) -> T:
        """Makes a call that changes these keys. With `ignore_exceptions`, it may skip it.

        A session without a copy is neither skipped nor deleted.
        """
        is_session, has_copy = key and key.is_session, key and key.has_copy
        may_skip = self._ignores_outages and (has_copy or not is_session)
        if not (may_skip and self._cluster.skips(changes)):
            try:
                return call()
            except OUTAGE as error:
                if not may_skip:
                    if has_copy:  # Django only logs the error, and would read the old session
                        self._cluster.delete_after_outage(changes)
                    raise
                log.warning("the cache counts as empty until the cluster answers: %r", error)
                changes = [*changes, f"{self.prefix}#"]  # so that there is something to try
        self._cluster.delete_after_outage(changes)
        return instead

    def _store(self, names: Sequence[str], ttl: float, write: Callable[[float], object]) -> bool:
        """Sets keys, or else deletes them, so that nobody reads their old values."""
        try:
            self.with_ttl(ttl, write)
            return True
        except (*_CANNOT_STORE, errors.TtlTooLong) as error:
            if isinstance(error, TOO_LARGE) and len(names) > 1:
                raise
            _delete_all(self.db, names)
            if isinstance(error, errors.TtlTooLong):  # the option max_ttl is wrong
                raise
            # Without the keys: that of a session is a secret.
            log.warning("cannot store %d cache entries, and deleted them: %r", len(names), error)
            return False

    def _marks(self, key: Key) -> bool:
        return self._evict and not key.is_session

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
            return self._store([name], ttl, write)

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
        touch = functools.partial(self.db.cache.touch, key.name)
        return self._unless_down(lambda: self.with_ttl(ttl, touch), False, key)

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
            with contextlib.suppress(errors.Conflict):
                self.db.cache.cas(
                    name, entry.value, self.dump(key, value), max(entry.ttl or 0, 0.001)
                )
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

            return [] if self._store(part, ttl, write) else list(part)

        failed = self._unless_down(lambda: in_parts(names, store), names, changes=names)
        return [keys[name] for name in failed]

    def delete_many(self, keys: Iterable[Key]) -> None:
        names = [key.name for key in keys]
        self._unless_down(lambda: _delete_all(self.db, names), None, changes=names)

    def clear(self) -> None:
        self.db.cache.delete_prefix(self.prefix, all=not self.prefix)

    def _scan(self, pattern: str) -> Iterator[str]:
        """The texts of the keys that match a pattern. Only hashed keys need their values read."""
        start, expression = _glob.translate(_glob.escape(self.prefix) + pattern)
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
            while names := [self.key(text).name for text in itertools.islice(texts, _BATCH)]:
                _delete_all(self.db, names)
                count += len(names)
            return count

        if (count := self._unless_down(delete, None, changes=[f"{self.prefix}#"])) is None:
            log.error("cannot delete a pattern in the outage; its cache keys keep old values")
        return count or 0

"""A cache backend for Django: `CACHES = {"default": {"BACKEND": "insi.django.Cache"}}`."""

import contextlib
import functools
import hashlib
import math
import pickle
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from . import errors
from ._runtime import T, log
from ._sync import Client, Tx, connect
from ._values import Value

_MAX_KEY_BYTES = 480
_LONGEST_TTL = 87600 * 3600  # the highest cache.maxTTL that a server accepts
_INTEGERS = range(-(2**63), 2**63)
_BATCH = 1000


class _Cluster:
    """What the backends of all threads share. Django makes one backend for each."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.refused_ttl = math.inf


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


def _in_parts(keys: Sequence[str], call: Callable[[Sequence[str]], list[T]]) -> list[T]:
    """Makes a call for all keys, in as few parts as the server's limits allow."""
    if not keys:
        return []
    if len(keys) <= _BATCH:
        try:
            return call(keys)
        except (errors.BatchTooLarge, errors.PayloadTooLarge):
            if len(keys) == 1:
                raise
    half = len(keys) // 2
    return _in_parts(keys[:half], call) + _in_parts(keys[half:], call)


class Cache(BaseCache):
    """LOCATION has the endpoints. OPTIONS has `prefix`, `max_ttl`, and arguments of `connect`."""

    def __init__(self, location: str | Sequence[str], params: dict[str, Any]) -> None:
        super().__init__(params)
        options = {name.lower(): value for name, value in params.get("OPTIONS", {}).items()}
        self._prefix: str = options.pop("prefix", "django:")
        self._max_ttl: float = options.pop("max_ttl", 24 * 3600)
        for name in ("max_entries", "cull_frequency"):  # Django's own, for backends that evict
            options.pop(name, None)
        endpoints = location if isinstance(location, str) else ",".join(location)
        self._cluster = _cluster(endpoints, **options)
        self._db = self._cluster.client

    def _key(self, key: Any, version: int | None) -> str:
        name = self._prefix + self.make_and_validate_key(key, version)
        data = name.encode(errors="surrogatepass")
        if len(data) <= _MAX_KEY_BYTES and name.isprintable():
            return name
        return f"{self._prefix}#{hashlib.sha256(data).hexdigest()}"

    def _seconds(self, timeout: Any) -> float:
        """The time to live for a timeout of Django. 0 means that the entry expires at once."""
        timeout = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        if timeout is None:
            return _LONGEST_TTL
        return min(max(float(timeout), 0.001), _LONGEST_TTL) if timeout > 0 else 0

    def _with_ttl(self, ttl: float, write: Callable[[float], T]) -> T:
        """Writes with `ttl`, or with the option `max_ttl` if the server finds that too long."""
        if ttl < self._cluster.refused_ttl:
            try:
                return write(ttl)
            except errors.TtlTooLong:
                if ttl <= self._max_ttl:
                    raise
                if self._cluster.refused_ttl == math.inf:
                    log.warning(
                        "a timeout is above cache.maxTTL; such entries expire after %g seconds",
                        self._max_ttl,
                    )
                self._cluster.refused_ttl = ttl
        return write(self._max_ttl)

    def _batch(self, keys: Sequence[str], add: Callable[[Tx, str], object]) -> None:
        def commit(part: Sequence[str]) -> list[Any]:
            tx = self._db.tx()
            for key in part:
                add(tx, key)
            return tx.commit().results

        _in_parts(keys, commit)

    def _check(self, key: str) -> Tx:
        return self._db.tx().call("/check", {"key": key, "of": "cache", "exists": True})

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        entry = self._db.cache.get(self._key(key, version))
        return _load(entry.value) if entry else default

    def has_key(self, key: Any, version: int | None = None) -> bool:
        return self._db.cache.get(self._key(key, version)) is not None

    def set(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> None:
        key, data = self._key(key, version), _dump(value)
        if ttl := self._seconds(timeout):
            self._with_ttl(ttl, lambda ttl: self._db.cache.set(key, data, ttl))
        else:
            self._db.cache.delete(key)

    def add(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        key, data = self._key(key, version), _dump(value)
        if not (ttl := self._seconds(timeout)):
            return self._db.cache.get(key) is None
        try:
            self._with_ttl(ttl, lambda ttl: self._db.cache.create(key, data, ttl))
        except errors.Conflict:
            return False
        return True

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        if not (ttl := self._seconds(timeout)):
            return self.delete(key, version)
        key = self._key(key, version)
        return self._with_ttl(ttl, lambda ttl: self._db.cache.touch(key, ttl))

    def delete(self, key: Any, version: int | None = None) -> bool:
        key = self._key(key, version)
        try:
            self._check(key).cache_delete(key).commit()
        except errors.Conflict:
            return False
        return True

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        name = self._key(key, version)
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
        raise ValueError(f"Key '{key}' not found")

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = {self._key(key, version): key for key in keys}
        try:
            found = _in_parts(list(names), self._db.cache.get_many)
        except errors.NoSuchCall:  # nodes before 0.4.0
            found = [self._db.cache.get(name) for name in names]
        return {names[entry.key]: _load(entry.value) for entry in found if entry}

    def set_many(
        self, data: dict[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        values = {self._key(key, version): _dump(value) for key, value in data.items()}

        def write(ttl: float) -> None:
            self._batch(list(values), lambda tx, name: tx.cache_set(name, values[name], ttl))

        if ttl := self._seconds(timeout):
            self._with_ttl(ttl, write)
        else:
            self._batch(list(values), Tx.cache_delete)
        return []

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        self._batch([self._key(key, version) for key in keys], Tx.cache_delete)

    def clear(self) -> None:
        self._db.cache.delete_prefix(self._prefix, all=not self._prefix)

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        # Django's own reads and then sets, which loses concurrent increments and the timeout.
        return await sync_to_async(self.incr)(key, delta, version)

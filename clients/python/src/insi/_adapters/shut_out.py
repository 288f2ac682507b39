"""Paces a cache while a proxy refuses all its requests.

The proxy may be a rate limit that counts refused requests, so the process must not send more than
it would otherwise. But a cache that rests loses its writes, so it must notice the end within a
second. Therefore the program's own calls check for the end, each with a single request.
tests/test_refused_cache.py asserts both promises.
"""

from .. import errors
from .._net.outages import is_refusal
from .._net.runtime import now
from .._sync import Client

REST = 1.0  # seconds


class ShutOut:
    """Begins when a harmless read is refused, and ends when a node serves any call."""

    def __init__(self, db: Client) -> None:
        self._db, self._session = db, db._inner._session
        self._began = self._rests_until = 0.0

    @property
    def is_active(self) -> bool:
        return self._session.is_shut_out

    @property
    def is_recent(self) -> bool:
        """It is active, or so few calls have passed that it may return."""
        return self._session.is_wary

    @property
    def is_resting(self) -> bool:
        """Whether to skip the calls that allow it."""
        return self.is_active and now() < self._rests_until

    @property
    def age(self) -> float:
        return now() - self._began

    def rest(self) -> None:
        self._rests_until = now() + REST

    def probe(self, key: str) -> None:
        """Reads a harmless key, to find out whether the proxy refuses more than one request."""
        if not self.is_recent:
            self._began = now()
        try:
            self._db.cache.get(key)
        except errors.Error as error:
            if is_refusal(error):
                self.rest()
                self._session.note_shut_out()

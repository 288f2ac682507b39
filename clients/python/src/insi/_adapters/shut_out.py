"""Paces a cache while a proxy refuses all its requests.

The proxy may be a rate limit that counts refused requests, so the process must send little. But a
cache that rests loses its writes, and other processes read their old values. So it must notice the
end within a second. Therefore calls and pending deletions share a single request a second.
tests/test_refused_cache.py asserts these promises.
"""

import contextlib

from .. import errors
from .._net.outages import is_outage, is_refusal
from .._net.runtime import now
from .._sync import Client

REST = 1.0  # seconds


class ShutOut:
    """Begins when a harmless read is refused. Ends when any call passes, or none is made."""

    def __init__(self, db: Client) -> None:
        self._db, self._session = db, db._inner._session
        self._harmless_key, self._rests_until = "", 0.0

    @property
    def is_active(self) -> bool:
        return self._session.is_shut_out

    @property
    def is_recent(self) -> bool:
        """It is active, or so few calls have passed that it may return."""
        return self._session.is_wary

    def note_refusal(self, harmless_key: str) -> None:
        """Finds out whether the proxy refuses more than one request."""
        if not self.is_active:
            self._harmless_key = harmless_key
            with contextlib.suppress(errors.Error):
                self._probe()

    def continues(self) -> bool:
        """Probes once the rest is over. Raises the error of an outage that is not a refusal."""
        if self.is_active and now() >= self._rests_until:
            self._probe()
        return self.is_active and now() < self._rests_until

    def rest(self) -> None:
        self._rests_until = now() + REST

    def _probe(self) -> None:
        """A call of the program would prove nothing, because a firewall may always refuse it."""
        try:
            self._db.cache.get(self._harmless_key)
        except errors.Error as error:
            if is_refusal(error):
                self.rest()
                self._session.note_shut_out()
            elif is_outage(error):
                raise

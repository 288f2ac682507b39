"""Whether a failure is an outage, and how to wait for its end.

In an outage any call would fail, so the same one may succeed later. A proxy's refusal counts as an
outage at first, because no quick check can tell a firewall from a fault that passes. Only after a
long time does `Refusals` conclude that the request itself is blocked.
"""

import itertools
import math
import time
from collections.abc import Callable

from .. import errors
from .runtime import Coro, log, now
from .session import Session, backoff
from .threads import run

REFUSAL_PATIENCE = 60.0  # seconds; tests shorten it


def is_outage(error: BaseException) -> bool:
    return isinstance(error, errors.Error) and error._is_outage


def is_refusal(error: BaseException) -> bool:
    """Whether the endpoints have refused a call, and may not do so for ever."""
    return isinstance(error, errors.Error) and error._is_refusal


def is_blocked(error: BaseException) -> bool:
    """Whether `Refusals` has found that a proxy refuses this very request, as a firewall does."""
    return isinstance(error, errors.Error) and error._is_blocked


def refusal_pause(refusals: int) -> float:
    return backoff(refusals, longest=REFUSAL_PATIENCE / 30)


class Refusals:
    """Decides for how long a worker repeats a request that the endpoints refuse.

    That is a minute, or `lease` if that is longer. Then a probe decides. If it reaches a node, the
    request is blocked; otherwise the time begins again. Once `is_stopping`, all requests share one
    timeout of the session. `what` is for the log.
    """

    def __init__(
        self,
        session: Session,
        what: str,
        lease: float = 0,
        is_stopping: Callable[[], bool] = bool,
    ) -> None:
        self._session, self._what = session, what
        self._lease, self._is_stopping = lease, is_stopping
        self._stops_at = math.inf
        self.reset()

    def reset(self) -> None:
        """Begins with another request."""
        self.count, self._deadline, self._is_last = 0, math.inf, False

    async def allow_retry(self, error: errors.Error) -> bool:
        """Takes the error of an attempt. Unlike `wait`, it does not pause."""
        if not is_refusal(error):
            return False
        if self._is_last:
            error._is_outage, error._is_refusal, error._is_blocked = False, False, True
            return False
        if self._is_stopping():
            self._stops_at = min(self._stops_at, now() + self._session.timeout)
        if now() >= self._stops_at:
            return False
        self.count += 1
        if self.count == 1:
            log.warning("cannot %s, and will try again: %r", self._what, error)
        if now() >= self._deadline:
            # One more attempt follows, because the route may have returned just before the probe.
            self._deadline, self._is_last = math.inf, await self._probe()
        self._deadline = min(self._deadline, now() + max(REFUSAL_PATIENCE, self._lease))
        return True

    async def wait(self, error: errors.Error) -> bool:
        """Takes the error of an attempt, and pauses if another one should follow."""
        if may_retry := await self.allow_retry(error):
            await self._session.closed.wait(refusal_pause(self.count))
        return may_retry

    async def retry[T](self, call: Callable[[], Coro[T]]) -> T:
        self.reset()
        while True:
            try:
                return await call()
            except errors.Error as error:
                if not await self.wait(error):
                    raise

    def retry_blocking[T](self, call: Callable[[], T]) -> T:
        """`retry` for a session with threads."""

        async def attempt() -> T:
            return call()

        return run(self.retry(attempt))

    async def _probe(self) -> bool:
        """Whether a pop reaches a node. Every worker may pop, and without a key it takes no job."""
        try:
            await self._session.write("/queue/pop")
        except errors.Error as error:
            return not (is_outage(error) or is_refusal(error))
        return True


def wait_out[T](
    call: Callable[[], T],
    what: str | None = None,
    pause: Callable[[float], object] = time.sleep,
    counts: Callable[[Exception], bool] = is_outage,
) -> T:
    """Repeats a blocking call for as long as an outage lasts, or until `pause` returns true.

    With `what`, it logs "cannot <what>". `counts` may add other errors, such as wrapped ones.
    """
    failures = itertools.count(1)
    while True:
        try:
            return call()
        except Exception as error:
            if not counts(error):
                raise
            if what:
                log.warning("cannot %s, and will try again: %r", what, error)
            if pause(backoff(next(failures), first=0.25)):
                raise

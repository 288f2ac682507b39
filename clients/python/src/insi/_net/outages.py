"""Whether a failure is an outage, and how to wait for its end.

In an outage any call would fail, so the same one may succeed later. Everything else concerns only
its own request. `Failures` in request.py decides that, when it makes the error of a call.
"""

import itertools
import time
from collections.abc import Callable

from .. import errors
from .runtime import T, log
from .session import backoff


def is_outage(error: BaseException) -> bool:
    return isinstance(error, errors.Error) and error._is_outage


def is_blocked(error: BaseException) -> bool:
    """Whether a proxy refuses this very request, as a firewall does, and passes others."""
    return isinstance(error, errors.Error) and error._is_blocked


def wait_out(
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

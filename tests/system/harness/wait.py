"""Waiting for a condition instead of for some time."""

import contextvars
import time

# How long a test waits for what must happen. On a busy machine, work takes ten times as long as
# alone. A bound that the product promises is checked with timing.py instead.
WAIT_SECONDS = 30.0

# True while `until` calls a condition, which gets another try if it has read something too early.
is_polling = contextvars.ContextVar("is_polling", default=False)


class Timeout(AssertionError):
    """The condition did not come true in time."""


def until(condition, what, timeout=WAIT_SECONDS, pause=0.005):
    """Calls condition until it returns something true, and returns that."""
    deadline = time.monotonic() + timeout
    while True:
        outside = is_polling.set(True)
        try:
            result = condition()
        finally:
            is_polling.reset(outside)
        if result:
            return result
        if time.monotonic() >= deadline:
            raise Timeout(f"not within {timeout:g} s: {what}")
        time.sleep(pause)

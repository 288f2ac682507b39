"""A worker retries its writes for longer than a producer does: nobody else could repeat them."""

import functools
import itertools
import math
import time
from collections.abc import Callable
from typing import Any, cast

import celery
from celery import signals
from celery.exceptions import Reject
from kombu.exceptions import OperationalError

from .. import errors
from .._adapters.common import FULL
from .._jobs.worker import SPACE_WAIT
from .._net.outages import Refusals, is_blocked, is_outage, is_refusal, wait_out
from .._net.runtime import log, now
from .._net.session import backoff
from .._sync import Client

_REPLY_PATIENCE = 3.0  # seconds; by default, whoever has asked waits for one

_has_worker = False


class StillFull(errors.Error):
    """Even a worker's write does not fit. Celery and kombu do not retry this error."""


def in_worker() -> bool:
    """Also checks for a task, because Celery may import a backend only when a task needs it."""
    task = celery.current_task
    return _has_worker or bool(task and not (task.request.is_eager or task.request.called_directly))


def _is_blocked(error: Exception) -> bool:
    return is_blocked(error.__cause__ or error)  # kombu may have wrapped it


def is_any_outage(error: Exception) -> bool:
    """kombu wraps the errors of a broker, which need not be INSI."""
    return (isinstance(error, OperationalError) and not _is_blocked(error)) or is_outage(error)


def patient[Method: Callable[..., Any]](method: Method) -> Method:
    """For the transport's calls. In a task they wait out an outage, as sending a task needs them.

    The worker's main loop must not wait. There a refusal becomes an outage, because kombu retries
    by an error's class, and any other error ends the worker.
    """

    @functools.wraps(method)
    def call(self: Any, *arguments: Any, **options: Any) -> Any:
        once = functools.partial(method, self, *arguments, **options)
        if celery.current_task:
            return retry_during_outage(self.db, "reach the broker", once)
        try:
            return once()
        except (errors.AuthenticationFailed, errors.BadResponse) as error:
            if in_worker() and is_outage(error):
                raise errors.Unavailable(str(error)) from error
            raise

    return cast(Method, call)


def retry_while_refused[T](db: Client, what: str, write: Callable[[], T]) -> T:
    if not in_worker():
        return write()
    return Refusals(db._inner._session, what).retry_blocking(write)


def send_reply(publish: Callable[[], object]) -> None:
    """Gives a refused reply up soon. kombu would repeat it for ever, in the worker's main loop."""
    deadline = now() + _REPLY_PATIENCE
    try:
        wait_out(publish, counts=lambda error: is_refusal(error) and now() < deadline)
    except errors.Error as error:
        if not is_refusal(error):
            raise
        log.warning("cannot reply to a control command: %r", error)


def retry_during_outage[T](db: Client, what: str, write: Callable[[], T]) -> T:
    if not in_worker():
        return write()
    return wait_out(lambda: retry_while_refused(db, what, write), what, counts=is_any_outage)


def retry_while_full[T](write: Callable[[], T]) -> T:
    deadline, refusals = math.inf, itertools.count(1)
    while in_worker():
        try:
            return write()
        except FULL as error:
            if deadline == math.inf:
                log.warning("retrying a write for up to %g s: %r", SPACE_WAIT, error)
                deadline = now() + SPACE_WAIT
            elif now() >= deadline:
                raise StillFull(f"no space after {SPACE_WAIT:g} s: {error}") from error
            time.sleep(backoff(next(refusals), first=0.1, longest=2))
    return write()


def insist[T](db: Client, what: str, write: Callable[[], T]) -> T:
    """In a worker, a task or a result waits for the cluster, and for space."""
    return retry_during_outage(db, what, lambda: retry_while_full(write))


def _note_role(signal: object, **rest: Any) -> None:
    global _has_worker
    _has_worker = signal is not signals.beat_init  # `worker --beat` forks a producer


def _fail_refused_retry(task: Any, retval: Any, **rest: Any) -> None:
    """Before 5.7, Celery drops a task whose `retry` cannot be sent, and leaves it PENDING."""
    reason = retval.reason if isinstance(retval, Reject) else None
    if isinstance(reason, Exception) and (isinstance(reason, StillFull) or _is_blocked(reason)):
        task.backend.mark_as_failure(task.request.id, reason, request=task.request)


for _signal in (signals.worker_init, signals.task_received, signals.beat_init):
    _signal.connect(_note_role)
if celery.VERSION < (5, 7):
    signals.task_postrun.connect(_fail_refused_retry)

"""Runs a task without `acks_late` at most once.

Celery acknowledges such a task from its main loop, while the task already runs. If the task blocks
or kills the worker, that ack is never sent. So the pool removes the job itself, just before the
task begins, and only the worker whose call has removed it runs the task.
"""

import functools
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from billiard.einfo import ExceptionInfo
from celery import current_app
from celery.exceptions import Ignore

from .. import errors
from .._runtime import log, now
from .._session import Session, write_request
from .._threads import run
from ._transport import Message

_LONGEST_OUTAGE = 24 * 3600


def wrap_pool(sender: Any, request: Any, **rest: Any) -> None:
    """Receives the signal `task_received`. No signal of Celery can keep a task from running."""
    if isinstance(request.message, Message) and not isinstance(sender.pool.on_apply, _Apply):
        sender.pool.on_apply = _Apply(sender.pool.on_apply)


@dataclass(slots=True)
class _Apply:
    on_apply: Callable[..., Any]

    def __call__(self, trace: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        request: Any = getattr(options.get("accept_callback"), "__self__", None)
        message = getattr(request, "message", None)
        if (
            isinstance(message, Message)
            and (leases := message.leases)
            and not request.task.acks_late
        ):
            leases.hand_over(job := message.delivery_tag)
            trace = _Trace(trace, leases.queue.name, job, leases.session)
        return self.on_apply(trace, *arguments, **options)


@dataclass(slots=True)
class _Trace:
    """Stands for the function with which Celery runs a task."""

    trace: Callable[..., Any]
    queue: str
    job: str
    session: Session | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return _Trace, (self.trace, self.queue, self.job)  # a pool's child has its own session

    def __call__(self, name: str, id: str, *arguments: Any, **options: Any) -> Any:
        try:
            self._remove_job()
        except Ignore as reason:
            log.warning("skipping task %s[%s]: %s", name, id, reason)
            return True, ExceptionInfo(internal=True), 0  # as if the task had raised it
        return self.trace(name, id, *arguments, **options)

    def _remove_job(self) -> None:
        """All attempts share an idempotency key, or a lost response would lose the task."""
        session = self.session or _session_of_child()
        request = write_request("/queue/remove", {"key": self.queue, "jobs": [self.job]})
        request.may_share = True
        try:
            reply = run(session.send_until(request, now() + _LONGEST_OUTAGE))
        except errors.Error as error:
            raise Ignore(f"cannot acknowledge it: {error!r}") from error
        if not reply.json["removed"]:
            raise Ignore("another worker has begun it, or it was removed from its queue")


@functools.cache
def _session_of_child() -> Session:
    session: Session = current_app.connection_for_read().transport.db._inner._session
    return session

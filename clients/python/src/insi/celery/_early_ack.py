"""Runs a task without `acks_late` at most once.

Celery acknowledges such a task from its main loop, while the task already runs. If the task blocks
or kills the worker, that ack is never sent. So the pool removes the job itself, just before the
task begins, and only the worker whose call has removed it runs the task.

A time limit must not interrupt that call: the cluster could remove a job whose task never runs.
"""

import contextlib
import functools
import itertools
import mmap
import os
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from billiard.einfo import ExceptionInfo
from billiard.exceptions import WorkerLostError
from celery.app import default_app
from celery.exceptions import Ignore

from .._net.outages import Refusals
from .._net.request import write_request
from .._net.runtime import log, now
from .._net.session import Session
from .._net.threads import run
from ._transport import Message

_LONGEST_OUTAGE = 24 * 3600
_TICKETS = 65536  # far more than the tasks that wait in a pool

_worker_app: Any = default_app  # a child that was spawned instead of forked has only this
_pids = memoryview(bytearray()).cast("i")  # the child that has each ticket; shared with forks


def note_app(sender: Any, **rest: Any) -> None:
    """Receives the signal `worker_init`. Any later `Celery()` replaces `current_app`."""
    global _worker_app, _pids
    _worker_app = sender.app
    _pids = memoryview(mmap.mmap(-1, _TICKETS * _pids.itemsize)).cast("i")


def wrap_pool(sender: Any, request: Any, **rest: Any) -> None:
    """Receives the signal `task_received`. No signal of Celery can keep a task from running."""
    if isinstance(request.message, Message) and not isinstance(sender.pool.on_apply, _Apply):
        sender.pool.on_apply = _Apply(sender.pool)


@dataclass(slots=True)
class _Trace:
    """Stands for the function with which Celery runs a task."""

    trace: Callable[..., Any]
    queue: str
    job: str
    session: Session | None = None
    ticket: int | None = None
    """With an index into `_pids`, the child acks as soon as it unpickles the task."""

    def __reduce__(self) -> tuple[Any, ...]:
        fields = self.trace, self.queue, self.job  # a child has its own session
        if self.ticket is None:
            return _Trace, fields
        return _ack_in_child, (_Trace(*fields), self.ticket)

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        return self.ack()(*arguments, **options)

    def ack(self, is_resent: bool = False) -> Callable[..., Any]:
        """Removes the job, and returns a function that runs the task, or one that skips it.

        All attempts share an idempotency key, or a lost response would lose the task. If the pool
        has resent the task, a child that died may have removed the job, and even begun the task.
        """
        try:
            if self._remove(self.session or _session_of_child()):
                return self.trace
            reason = "another worker has begun it, or it was removed from its queue"
        except Exception as error:  # noqa: BLE001 (during unpickling, it would end the child)
            reason = f"cannot acknowledge it: {error!r}"
        return _fail if is_resent else functools.partial(_skip, reason)

    def _remove(self, session: Session) -> bool:
        body = {"key": self.queue, "jobs": [self.job], "completed": True}
        request = write_request("/queue/remove", body)
        request.may_share = True
        request.on_refusal = Refusals(session, "acknowledge a task").wait
        return bool(run(session.send_until(request, now() + _LONGEST_OUTAGE)).json["removed"])


def _ack_in_child(trace: _Trace, ticket: int) -> Callable[..., Any]:
    is_resent = bool(_pids and _pids[ticket])
    if _pids:
        _pids[ticket] = os.getpid()
    return trace.ack(is_resent)


def _fail(*arguments: Any, **options: Any) -> Any:
    """Celery stores the failure and calls the errbacks, as for any child that is lost."""
    raise WorkerLostError("a child of the pool has ended while it acknowledged the task")


def _skip(reason: str, name: str, id: str, *arguments: Any, **options: Any) -> Any:
    log.warning("skipping task %s[%s]: %s", name, id, reason)
    try:
        raise Ignore(reason)
    except Ignore:
        return True, ExceptionInfo(internal=True), 0  # as if the task had raised it


@functools.cache
def _session_of_child() -> Session:
    session: Session = _worker_app.connection_for_read().transport.db._inner._session
    return session


class _Apply:
    """Stands for `on_apply` of a pool. Only prefork and gevent enforce time limits."""

    def __init__(self, pool: Any) -> None:
        self._pool, self._on_apply = pool, pool.on_apply
        self._in_children: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()
        self._tickets = itertools.count()
        if pool.uses_semaphore:  # only prefork does
            pool.shrink = functools.partial(self._shrink, pool.shrink)

    def __call__(self, trace: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        request: Any = getattr(options.get("accept_callback"), "__self__", None)
        message, pool = getattr(request, "message", None), self._pool
        if not isinstance(message, Message) or not message.leases or request.task.acks_late:
            return self._on_apply(trace, *arguments, **options)
        message.leases.hand_over(job := message.delivery_tag)
        trace = _Trace(trace, message.leases.queue.name, job, message.leases.session)
        if pool.uses_semaphore:
            if any(options.get(it) or pool.options.get(it) for it in ("timeout", "soft_timeout")):
                return self._apply_in_child(trace, *arguments, **options)
        elif pool.is_green and hasattr(pool, "timeout"):  # eventlet's has none
            limit = pool.timeout if options.get("timeout") is None else options["timeout"]
            if limit:
                return self._apply_in_greenlet(trace, limit, *arguments, **options)
        return self._on_apply(trace, *arguments, **options)

    def _apply_in_child(self, trace: _Trace, *arguments: Any, **options: Any) -> Any:
        """A child unpickles a task before it accepts it, and the limits start only then."""
        trace.ticket = ticket = next(self._tickets) % _TICKETS
        if _pids:
            _pids[ticket] = 0
        if result := self._on_apply(trace, *arguments, **options):
            self._in_children[result] = ticket
            # When the consumer stops, the pool discards all tasks that are not yet accepted. This
            # one may still run, so the pool must enforce its limits and read its outcome.
            result.discard = self._forget_unread
        return result

    def _forget_unread(self) -> None:
        """A discarded task that no child has reported may never be accepted."""
        for result, ticket in list(self._in_children.items()):
            if not (_pids and _pids[ticket]):
                del self._in_children[result]

    def _shrink(self, shrink: Callable[[int], None], n: int = 1) -> None:
        """A child that waits for its ack would seem idle, and lose its task."""
        waiting = [item for item in self._in_children.items() if not item[0].accepted()]
        if waiting and not any(_pids):  # spawned children report nothing; the autoscaler retries
            raise ValueError("cannot shrink the pool while a task is about to begin")
        for result, ticket in waiting:
            result.worker_pids = _pids[ticket : ticket + 1].tolist
        try:
            shrink(n)
        finally:
            for result, _ in waiting:
                del result.worker_pids

    def _apply_in_greenlet(
        self, trace: _Trace, limit: float, *arguments: Any, **options: Any
    ) -> Any:
        """The pool would start the limit together with the greenlet, so we enforce it instead."""
        from gevent import Timeout

        def run_task(*task: Any, **how: Any) -> Any:
            function = trace.ack()
            with contextlib.suppress(Timeout), Timeout(limit):
                return function(*task, **how)

        def report(outcome: Any) -> None:
            if outcome is None:
                options["timeout_callback"](False, limit)
            else:
                options["callback"](outcome)

        return self._on_apply(run_task, *arguments, **options | {"timeout": 0, "callback": report})

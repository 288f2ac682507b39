"""Keeps the child of a fork out of its parent's tasks and connections.

A fork leaves threads behind. But under gevent and eventlet they are greenlets, which continue in
the child: they would renew the parent's locks, take jobs, and read the parent's responses.
"""

import contextvars
import os
import socket
import sys
import threading
import weakref
from dataclasses import dataclass, field


@dataclass(slots=True)
class Owner:
    """The process in which a task may run."""

    pid: int = field(default_factory=os.getpid)


task_owner = contextvars.ContextVar[Owner | None]("insi_task_owner", default=None)

# Objects from the parent. Finalizing them would disturb the parent's work.
inherited: list[object] = []

# The sockets that a child must not share.
private_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def may_start_threads() -> bool:
    """False in uWSGI's master. It forks without the GIL, so its workers hang if a thread has it."""
    uwsgi = sys.modules.get("uwsgi")
    if not (uwsgi and hasattr(uwsgi, "worker_id")):
        return True
    return bool(uwsgi.worker_id()) or uwsgi.masterpid() not in (0, os.getpid())  # or a mule


def park_inherited_task() -> None:
    """Never returns in a task of the parent. An exception would nack jobs as it unwinds."""
    if (owner := task_owner.get()) and owner.pid != os.getpid():
        inherited.append(never := threading.Event())
        never.wait()


def _enter_child() -> None:
    if owner := task_owner.get():  # a handler has forked, and continues as a thread would
        owner.pid = os.getpid()
    # Closing them would involve the event loop, whose epoll instance is still the parent's.
    if descriptors := {sock.fileno() for sock in private_sockets} - {-1}:
        with socket.socket() as unconnected:
            for descriptor in descriptors:
                os.dup2(unconnected.fileno(), descriptor, inheritable=False)
    private_sockets.clear()  # a daemon closes all descriptors, and their numbers are reused


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_enter_child)

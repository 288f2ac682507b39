"""Stores revocations, because a task may wait for its ETA until all workers have forgotten them.

Each `revoke` gives the task's id a *mark* in the cache, with a random value. A task with an ETA
carries the mark that its id had when it was sent. If the mark has changed since, the task is
revoked. So no clocks are compared, and a later task may use the same id. A retry does not carry a
mark that came during the run that sends it. To show its age, a mark begins with its first TTL.
"""

import contextlib
import functools
import secrets
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import celery
from kombu import serialization
from kombu.utils.functional import maybe_list

from .. import _client
from .._adapters.common import Cluster, in_parts
from .._net.runtime import now
from .._net.session import Session
from .._net.threads import run
from .._values import LONGEST_DELAY, Entry, Json

_MARK_SECONDS = LONGEST_DELAY + 86400  # within this time, each waiting task reaches a worker


def has_eta(message: Json) -> bool:
    headers = message.get("headers")
    return isinstance(headers, dict) and all(map(headers.get, ("task", "id", "eta")))


def read_command(body: bytes, content_type: str, encoding: str) -> Any:
    """Decodes a control command of this process, which may not trust its own signature."""
    if serialization.registry.type_to_name.get(content_type) == "auth":
        from celery.security.serialization import SecureSerializer  # needs cryptography

        signed = SecureSerializer()._unpack(body)
        return read_command(signed["body"], signed["content_type"], signed["content_encoding"])
    return serialization.loads(body, content_type, encoding, force=True)


def note_start(task: Any, **rest: Any) -> None:
    """Receives the signal `task_prerun`."""
    task.request.insi_began = now()


def _is_of_this_run(mark: Entry, id: str) -> bool:
    """Whether the running task has this id, and began before the mark was set."""
    task = celery.current_task
    if not task or task.request.id != id or (began := task.request.get("insi_began")) is None:
        return False
    age = float(mark.text.partition("/")[0]) - (mark.ttl or 0)
    return age <= now() - float(began)


class Revocations:
    def __init__(self, cluster: Cluster, key_of: Callable[[str], str]) -> None:
        self._cluster, self._key_of = cluster, key_of

    def store(self, command: Json) -> None:
        """Marks the tasks that a control command revokes. That helps to drain a full cache."""

        def write(ids: Sequence[str], ttl: float) -> list[Any]:
            mark = {"value": f"{ttl}/{secrets.token_hex(6)}", "ttl": ttl, "follow_up": True}
            tx = self._cluster.db.tx()
            for id in ids:
                tx.call("/cache/set", mark | {"key": self._key_of(id)})
            return tx.commit().results

        if command.get("method") in ("revoke", "terminate"):
            in_parts(
                [str(id) for id in maybe_list(command["arguments"].get("task_id")) or ()],
                lambda ids: self._cluster.with_ttl(_MARK_SECONDS, functools.partial(write, ids)),
            )

    def _marks(self, session: Session, tasks: Sequence[Json]) -> list[Entry | None]:
        keys = [self._key_of(str(task["headers"]["id"])) for task in tasks]
        return in_parts(keys, lambda part: run(_client.Client(session).cache.get_many(part)))

    def stamp(self, task: Json) -> Json:
        """The message to send for a task with an ETA."""
        (mark,) = self._marks(self._cluster.db._inner._session, [task])
        if not mark or _is_of_this_run(mark, task["headers"]["id"]):
            return task
        return task | {"revocation": mark.text}

    def flag(self, session: Session, tasks: Sequence[Json]) -> None:
        """Sets `is_revoked` in each of these received tasks with an ETA."""
        for task, mark in zip(tasks, self._marks(session, tasks), strict=True):
            task["is_revoked"] = mark is not None and mark.text != task.get("revocation")


@contextlib.contextmanager
def discarding_if_revoked(message: Json) -> Iterator[None]:
    """Makes Celery discard a flagged task that it receives in this block, and no other one."""
    if not message.get("is_revoked"):
        yield
        return
    from celery.worker.state import revoked  # producers need not load the worker

    was_known = (id := message["headers"]["id"]) in revoked
    revoked.add(id)
    try:
        yield
    finally:
        if not was_known:
            revoked.discard(id)

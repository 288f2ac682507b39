"""Finds out how a job has ended. Its ack has stored the result in the cache."""

import contextlib

from . import errors
from ._runtime import Mailbox, now
from ._session import Session
from ._streams import Batch, Stream, watcher
from ._tx import read_settings
from ._values import Json, Value, read_entry

_LOOK_EVERY = 1.0  # seconds; no stream reports that a job has become a dead letter


def result_key(queue: str, job: str) -> str:
    return f"{queue}/result/{job}"


async def wait_for_result(session: Session, queue: str, job: str, wait: float) -> Value | None:
    deadline = now() + wait
    result = await _look(session, queue, job)
    if result is not None or now() >= deadline:
        return result
    stored: Mailbox[Value] = session.runtime.mailbox()
    stream = watcher(session, result_key(queue, job), "cache", None, exact=True)
    session.runtime.spawn(_report(stream, stored))
    try:
        while result is None and (left := deadline - now()) > 0:
            if (result := await stored.get(min(left, _LOOK_EVERY))) is None:
                result = await _look(session, queue, job)
        return result
    finally:
        await stream.close()


async def _report(stream: Stream[Batch], stored: Mailbox[Value]) -> None:
    with contextlib.suppress(errors.Error):  # the stream only saves time; _look reports errors
        await stream._connect()
        async for batch in stream:
            for change in batch.changes:
                if (value := getattr(change, "value", None)) is not None:
                    stored.put(value)


async def _look(session: Session, queue: str, job: str) -> Value | None:
    """Follows the way of a job: queue, dead letters, result. A retry leads back, so look twice."""
    key = result_key(queue, job)
    for _ in range(2):
        if await _find(session, queue, job):
            return None
        with contextlib.suppress(errors.NotFound, errors.KeyTooLong):
            return read_entry(key, await session.read("/cache/get", key=key), "cache").value
        dead = (await read_settings(session, queue)).get("dead")
        if dead and (letter := await _find(session, dead, job)):
            failure = errors.JobFailed(f"job {job} is in {dead!r}: {letter.get('error', 'failed')}")
            failure.error = letter.get("error")
            raise failure
    raise errors.NotFound(f"queue {queue!r} has no job {job}, and no result of it")


async def _find(session: Session, queue: str, job: str) -> Json | None:
    with contextlib.suppress(errors.QueueNotFound):
        found = await session.read("/queue/items", key=queue, job=job, values="false")
        return next(iter(found["data"]), None)
    return None

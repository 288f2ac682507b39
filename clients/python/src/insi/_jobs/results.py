"""Finds out how a job has ended. Its ack has stored the result in the cache."""

import contextlib

from .. import errors
from .._background import OUTAGE
from .._net.request import read_request
from .._net.runtime import now
from .._net.session import Session
from .._tx import read_settings
from .._values import Entry, Json, Value, read_entry

_LOOK_EVERY = 1.0  # seconds; no stream reports that a job has become a dead letter
_CONNECTIONS = 100  # further waits of a client have only those checks


def result_key(queue: str, job: str) -> str:
    return f"{queue}/result/{job}"


async def wait_for_result(session: Session, queue: str, job: str, wait: float) -> Value | None:
    deadline = now() + wait
    result = await _look(session, queue, job)
    if result is not None or now() >= deadline:
        return result
    key, connected, own = result_key(queue, job), session.result_waits, object()
    try:
        while result is None and (turn := min(deadline - now(), _LOOK_EVERY)) > 0:
            if len(connected) < _CONNECTIONS:
                connected.add(own)
            if own not in connected:
                await session.closed.wait(turn)
            elif entry := await poll_cache(session, key, turn):
                return entry.value
            result = await _look(session, queue, job)
        return result
    finally:
        connected.discard(own)


async def poll_cache(session: Session, key: str, wait: float) -> Entry | None:
    """A long poll. It lasts for `wait` seconds even if it is refused, as beyond a limit."""
    request = read_request("/cache/get", {"key": key, "wait": f"{max(wait, 0.001):.3f}"})
    request.wait, end = max(wait, 0), now() + wait
    try:
        return read_entry(key, (await session.send(request)).json, "cache")
    except (errors.Closed, *OUTAGE):
        raise
    except errors.Error:
        await session.closed.wait(max(end - now(), 0))
        return None


async def _look(session: Session, queue: str, job: str) -> Value | None:
    """Follows the way of a job: queue, dead letters, result. A retry leads back, so look twice."""
    key = result_key(queue, job)
    for _ in range(2):
        if await find_job(session, queue, job):
            return None
        with contextlib.suppress(errors.NotFound, errors.KeyTooLong):
            return read_entry(key, await session.read("/cache/get", key=key), "cache").value
        dead = (await read_settings(session, queue)).get("dead")
        if dead and (letter := await find_job(session, dead, job)):
            failure = errors.JobFailed(f"job {job} is in {dead!r}: {letter.get('error', 'failed')}")
            failure.error = letter.get("error")
            raise failure
    raise errors.NotFound(f"queue {queue!r} has no job {job}, and no result of it")


async def find_job(session: Session, queue: str, job: str) -> Json | None:
    with contextlib.suppress(errors.QueueNotFound):
        found = await session.read("/queue/items", key=queue, job=job, values="false")
        return next(iter(found["data"]), None)
    return None

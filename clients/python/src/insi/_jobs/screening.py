"""Keeps jobs from a handler that was not written for them."""

import contextlib
from collections.abc import Iterable

from .. import errors
from .._net.runtime import log
from .._tx import QueueSpec, read_settings
from .job import Job

_FOREIGN_PAUSE = 10  # seconds, in which a worker of another version may take the job
_FAN_OUT = (
    "the job belongs to a fan_out, which 2.0.0 does not run; "
    "let all fan-outs end with workers of 1.3.0, and replace them by batches"
)


def _covers(patterns: Iterable[str], topic: str) -> bool:
    return any(topic.startswith(it[:-1]) if it.endswith("*") else topic == it for it in patterns)


def _foreign_topic(queue: QueueSpec, job: Job) -> str | None:
    if topics := queue.settings.get("topics"):
        with contextlib.suppress(ValueError):  # the job was pushed
            if not _covers(topics, job.event.topic):
                return job.event.topic
    return None


async def turn_away(queue: QueueSpec, job: Job) -> bool:
    """Fails or postpones a job that the handler must not get, and returns whether it has."""
    if "insi-part" in job.headers or "insi-parts" in job.headers:
        reason, is_final = _FAN_OUT, True
    elif topic := _foreign_topic(queue, job):
        reason, is_final = f"this worker's topics lack {topic!r}", False
        with contextlib.suppress(errors.Error):  # in doubt, the job stays
            stored = await read_settings(job._attempt.session, queue.name)
            is_final = not _covers(stored.get("topics", ()), topic)
        if not is_final:
            reason += "; if no worker needs it, name it in remove_topics"
    else:
        return False
    log.error("%s %s: %s", "failing" if is_final else "postponing", job._attempt.label, reason)
    await (job.fail(reason) if is_final else job.postpone(_FOREIGN_PAUSE))
    return True

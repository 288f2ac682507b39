"""The `order_key` of `apply_async`, and warnings where Celery does not keep the order."""

import warnings
from typing import Any

import celery

from .._values import MAX_KEY_BYTES, Json


def order_key_for(message: Json) -> str | None:
    """Celery passes options that it does not know as properties, but not on to a retry."""
    properties, headers, task = message["properties"], message["headers"], celery.current_task
    is_retry = bool(task and headers.get("retries") and headers.get("id") == task.request.id)
    if is_retry and (key := (task.request.get("properties") or {}).get("order_key")) is not None:
        properties.setdefault("order_key", key)
        _warn(f"a retry of {task.name} runs after the later tasks with its order_key")
    if properties.get("order_key") is None:
        return None
    key = str(properties["order_key"])
    if not 0 < len(key.encode()) <= MAX_KEY_BYTES:
        raise ValueError(f"order_key must have 1 to {MAX_KEY_BYTES} bytes")
    return key


def check_acks_late(request: Any, **rest: Any) -> None:
    """Receives the signal `task_received`. Only a worker knows when it acknowledges a task."""
    is_job = getattr(message := request.message, "leases", None)
    if is_job and message.properties.get("order_key") is not None and not request.task.acks_late:
        _warn(f"{request.task.name} lacks acks_late, so tasks with one order_key may overlap")


def _warn(message: str) -> None:
    warnings.warn(message, stacklevel=1)

"""The interface for asyncio: the same calls as in `insi`, to be awaited."""

import functools

from ._admin import Admin
from ._background import Background, Opening, OpeningStream
from ._blobs import Blobs, Download
from ._client import Client
from ._data import Cache, Counter, Counters
from ._jobs.batch import JobBatch
from ._jobs.job import Job
from ._jobs.queue import Queue
from ._lease import Lost, Signal
from ._lock import Lock
from ._net.asyncio import AsyncioRuntime
from ._net.session import Authority, Session
from ._net.tracer import Tracer
from ._net.url import Endpoints, hide
from ._streams import Mirror, Stream
from ._tx import Tx
from ._values import Duration

__all__ = [
    "Admin",
    "Background",
    "Blobs",
    "Cache",
    "Client",
    "Counter",
    "Counters",
    "Download",
    "Job",
    "JobBatch",
    "Lock",
    "Lost",
    "Mirror",
    "Opening",
    "OpeningStream",
    "Queue",
    "Signal",
    "Stream",
    "Tx",
    "connect",
]


def connect(
    endpoints: Endpoints = None,
    token: str | None = None,
    *,
    ca: Authority = None,
    timeout: Duration = 30,
    follow_leader: bool = True,
    tracing: Tracer | None = None,
) -> Client:
    """Makes a client, as `insi.connect` does. It belongs to the event loop that first uses it."""
    endpoints, token = hide(endpoints), hide(token)
    runtime = functools.partial(AsyncioRuntime, tracing)
    return Client(Session(runtime, endpoints, token, ca, timeout, follow_leader, tracing))

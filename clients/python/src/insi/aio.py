"""The interface for asyncio: the same calls as in `insi`, to be awaited."""

from ._admin import Admin
from ._asyncio import AsyncioRuntime
from ._background import Background, Opening, OpeningStream
from ._blobs import Blobs, Download
from ._client import Client
from ._data import Cache, Counter, Counters
from ._job import Job, Tx
from ._lease import Lost, Signal
from ._lock import Lock
from ._queue import Queue
from ._session import Authority, Session
from ._streams import Mirror, Stream
from ._url import Endpoints, hide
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
) -> Client:
    """Makes a client, as `insi.connect` does. It belongs to the event loop that first uses it."""
    endpoints, token = hide(endpoints), hide(token)
    return Client(Session(AsyncioRuntime, endpoints, token, ca, timeout, follow_leader))

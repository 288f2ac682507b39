"""The client library of INSI. Begin with `insi.connect()`, or `insi.aio.connect()`."""

import importlib
from typing import TYPE_CHECKING

from ._admin import ApiKey
from ._blobs import BlobInfo
from ._streams import Changes, Deleted, Event, Gap
from ._sync import (
    Admin,
    Background,
    Blobs,
    Cache,
    Client,
    Counter,
    Download,
    Job,
    Lock,
    Lost,
    Mirror,
    Queue,
    Stream,
    Tx,
    connect,
)
from ._tx import Commit
from ._values import Entry, RateLimit, Value
from .errors import (
    ApiKeyNotFound,
    AuthenticationFailed,
    BadRequest,
    BadResponse,
    BatchTooLarge,
    Closed,
    Conflict,
    Error,
    Forbidden,
    Insufficient,
    Internal,
    KeyReused,
    KeyTooLong,
    LeaseLost,
    LockLost,
    MethodNotAllowed,
    NoLeader,
    NotANumber,
    NotFound,
    OutcomeUnknown,
    Overflow,
    PayloadTooLarge,
    PreconditionFailed,
    QueueEmpty,
    QueueNotFound,
    QuotaExceeded,
    RangeNotSatisfiable,
    RateLimited,
    StorageFull,
    TooManySessions,
    TtlTooLong,
    Unavailable,
    UpgradePending,
    UpgradeRequired,
    ValueTooLarge,
)

if TYPE_CHECKING:
    from . import aio as aio
else:

    def __getattr__(name: str) -> object:
        if name == "aio":  # importing aiohttp takes longer than all the rest
            return importlib.import_module(".aio", __name__)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = [
    "Admin",
    "ApiKey",
    "ApiKeyNotFound",
    "AuthenticationFailed",
    "Background",
    "BadRequest",
    "BadResponse",
    "BatchTooLarge",
    "BlobInfo",
    "Blobs",
    "Cache",
    "Changes",
    "Client",
    "Closed",
    "Commit",
    "Conflict",
    "Counter",
    "Deleted",
    "Download",
    "Entry",
    "Error",
    "Event",
    "Forbidden",
    "Gap",
    "Insufficient",
    "Internal",
    "Job",
    "KeyReused",
    "KeyTooLong",
    "LeaseLost",
    "Lock",
    "LockLost",
    "Lost",
    "MethodNotAllowed",
    "Mirror",
    "NoLeader",
    "NotANumber",
    "NotFound",
    "OutcomeUnknown",
    "Overflow",
    "PayloadTooLarge",
    "PreconditionFailed",
    "Queue",
    "QueueEmpty",
    "QueueNotFound",
    "QuotaExceeded",
    "RangeNotSatisfiable",
    "RateLimit",
    "RateLimited",
    "StorageFull",
    "Stream",
    "TooManySessions",
    "TtlTooLong",
    "Tx",
    "Unavailable",
    "UpgradePending",
    "UpgradeRequired",
    "Value",
    "ValueTooLarge",
    "connect",
]

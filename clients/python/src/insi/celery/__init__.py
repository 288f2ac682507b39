"""Celery on INSI. Importing this module makes `insi://` and `insis://` known to Celery and kombu.

app = Celery(broker="insi://", backend="insi://")
"""

from celery.app.backends import BACKEND_ALIASES
from kombu.transport import TRANSPORT_ALIASES

from ._backend import Backend
from ._clients import SCHEMES
from ._transport import Transport

__all__ = ["Backend", "Transport"]

TRANSPORT_ALIASES.update(dict.fromkeys(SCHEMES, f"{__name__}:Transport"))
BACKEND_ALIASES.update(dict.fromkeys(SCHEMES, f"{__name__}:Backend"))

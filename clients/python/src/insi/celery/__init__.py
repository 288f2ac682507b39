"""Celery on INSI. Importing this module makes `insi://` and `insis://` known to Celery and kombu.

app = Celery(broker="insi://", backend="insi://")
"""

from typing import Any

from celery import signals
from celery.app.backends import BACKEND_ALIASES
from celery.loaders import default
from celery.loaders.app import AppLoader
from kombu.transport import TRANSPORT_ALIASES

from .._net.url import SCHEMES
from ._backend import Backend
from ._early_ack import note_app, wrap_pool
from ._order import check_acks_late
from ._retries import StillFull
from ._revocations import note_start
from ._transport import Transport

__all__ = ["Backend", "Loader", "StillFull", "Transport"]

TRANSPORT_ALIASES.update(dict.fromkeys(SCHEMES, f"{__name__}:Transport"))
BACKEND_ALIASES.update(dict.fromkeys(SCHEMES, f"{__name__}:Backend"))
signals.worker_init.connect(note_app)
signals.task_received.connect(wrap_pool)
signals.task_received.connect(check_acks_late)
signals.task_prerun.connect(note_start)


class Loader(AppLoader):
    """`CELERY_LOADER=insi.celery:Loader` makes Celery import this module, and changes nothing else.

    kombu has no entry points for transports.
    """

    def read_configuration(self, *arguments: Any, **options: Any) -> Any:
        if self.app.main == "default":  # without --app, Celery reads celeryconfig.py
            return default.Loader(self.app).read_configuration()
        return super().read_configuration(*arguments, **options)

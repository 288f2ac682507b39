"""`manage.py insi_worker`. Django finds it if INSTALLED_APPS has "insi"."""

import logging
from argparse import ArgumentParser
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, DEFAULT_TASK_QUEUE_NAME, task_backends

from ..._background import own_signals
from ...django_tasks import Backend


class Command(BaseCommand):
    help = "Runs tasks until SIGINT or SIGTERM, and then lets the running ones finish."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument(
            "--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="an alias in TASKS"
        )
        parser.add_argument(
            "--queue", action="append", help="can be repeated (default: all QUEUES)"
        )
        parser.add_argument("--concurrency", type=int, default=1, help="threads for each queue")

    def handle(self, *args: Any, **options: Any) -> None:
        alias = options["backend"]
        if alias not in task_backends or not isinstance(backend := task_backends[alias], Backend):
            raise CommandError(f"TASKS has no insi.django_tasks.Backend with the alias {alias!r}")
        queues = sorted(set(options["queue"] or backend.queues or [DEFAULT_TASK_QUEUE_NAME]))
        if backend.queues and (unknown := set(queues) - backend.queues):
            raise CommandError(f"the backend's QUEUES lack {', '.join(sorted(unknown))}")
        if options["concurrency"] < 1:
            raise CommandError("--concurrency must be at least 1")
        if not (settings.DEBUG or settings.LOGGING):  # Django would not even print failures
            logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        self.stdout.write(f"Running tasks of the queues: {', '.join(queues)}")
        with own_signals():
            backend.work(queues, options["concurrency"])

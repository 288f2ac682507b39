"""Django imports this first, so `shared_task` finds the application."""

import os

import insi.celery  # noqa: F401 (it registers insi://)
from celery import Celery

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "mysite.settings")

app = Celery("mysite", include=["mysite.tasks"])
app.config_from_object("django.conf:settings", namespace="CELERY")

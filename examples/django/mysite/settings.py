"""Cache, sessions, broker and results are all in INSI, at INSI_ENDPOINT with INSI_API_KEY."""

import os

SECRET_KEY = os.environ["DJANGO_SECRET_KEY"]
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
ROOT_URLCONF = "mysite.views"
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]

CACHES = {"default": {"BACKEND": "insi.django.Cache"}}
SESSION_ENGINE = "insi.django"

CELERY_BROKER_URL = "insi://"
CELERY_RESULT_BACKEND = "insi://"
CELERY_TASK_ACKS_LATE = True  # a task whose worker dies runs again
CELERY_BEAT_SCHEDULE = {"tick": {"task": "mysite.tasks.tick", "schedule": 2}}

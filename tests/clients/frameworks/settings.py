"""The settings of the tests and their workers."""

import os

INSTALLED_APPS = ["insi"]
TASKS = {
    "default": {
        "BACKEND": "insi.django_tasks.Backend",
        "QUEUES": ["default", "queue_1"],
        "OPTIONS": {"lease": int(os.environ.get("SITE_LEASE", "30")), "max_attempts": 2},
    }
}

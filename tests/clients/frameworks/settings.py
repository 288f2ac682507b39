"""The settings of the tests and their workers."""

import os
import signal
from pathlib import Path

INSTALLED_APPS = ["insi"]
TASKS = {
    "default": {
        "BACKEND": "insi.django_tasks.Backend",
        "QUEUES": ["default", "queue_1"],
        "OPTIONS": {"lease": int(os.environ.get("SITE_LEASE", "30")), "max_attempts": 2},
    }
}

if path := os.environ.get("SITE_TOUCH_ON_SIGTERM"):
    signal.signal(signal.SIGTERM, lambda *_: Path(path).touch())

"""Makes INSI known to the tests of kombu and Celery, and deselects those that cannot hold."""

import re
from pathlib import Path

import insi.celery  # noqa: F401
from celery.app.backends import BACKEND_ALIASES

PAGE = (Path(__file__).parents[3] / "docs/internals/testing.md").read_text()
CANNOT_HOLD = re.findall(r"`(test_\w+)`", PAGE.split("\n### Celery\n")[1].split("\n#")[0])

# Many of Celery's tests use a Redis as a notepad, and so are skipped unless the URL of the backend
# begins with "redis". A second name for our backend lets them run.
BACKEND_ALIASES["redis-in-name-only"] = BACKEND_ALIASES["insi"]


def pytest_collection_modifyitems(config, items):
    config.hook.pytest_deselected(items=[it for it in items if it.originalname in CANNOT_HOLD])
    items[:] = [it for it in items if it.originalname not in CANNOT_HOLD]

"""Makes INSI known to the tests of kombu and Celery, and deselects those that cannot hold."""

import insi.celery  # noqa: F401
from celery.app.backends import BACKEND_ALIASES

CANNOT_HOLD = {
    # The library moves to the next node itself, so kombu's connection keeps its first URL.
    "test_failover_switches_to_alternate_url",
    # These examine the channels or keys of the Redis backend.
    "test_asyncresult_forget_cancels_subscription",
    "test_asyncresult_get_cancels_subscription",
    "test_redis_subscribed_channels_leak",
    "test_chord_on_error",
    # It puts a Python object into a message's properties, which JSON cannot hold. Celery expects it
    # to fail on Redis, too.
    "test_chord_header_id_duplicated_on_rabbitmq_msg_duplication",
    # Celery does not pass the failure of a chain's task to a group that follows it. It expects this
    # test to fail on Redis, too.
    "test_error_propagates_from_chord",
    # With two cores, its sleeping tasks exceed its limit of 20 seconds. They do on Redis, too.
    "test_revoked_by_headers_complex_canvas",
    # These assume that `delay` returns before the worker receives the task. A waiting worker gets
    # it at the same moment.
    "test_replaced_task_nesting_level_0",
    "test_replaced_task_nesting_level_1",
    "test_replace_merge_stamps",
}

# Many of Celery's tests use a Redis as a notepad, and so are skipped unless the URL of the backend
# begins with "redis". A second name for our backend lets them run.
BACKEND_ALIASES["redis-in-name-only"] = BACKEND_ALIASES["insi"]


def pytest_collection_modifyitems(config, items):
    config.hook.pytest_deselected(items=[it for it in items if it.originalname in CANNOT_HOLD])
    items[:] = [it for it in items if it.originalname not in CANNOT_HOLD]

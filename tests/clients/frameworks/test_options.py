"""The options of the adapters that the frameworks' own tests do not know."""

import operator
from unittest import mock

import insi.django
import pytest
from channels.exceptions import ChannelFull
from django.conf import settings
from django.core.management import call_command
from django.tasks import default_task_backend
from django.test import override_settings
from insi.channels import ChannelLayer
from insi.flask import InsiCache

from . import jobs

HOUR = 3600


def hours_left(db):
    return {entry.key: round(entry.ttl / HOUR) for entry in db.cache.list()}


def test_each_write_of_flask_takes_its_timeout(db):
    cache = InsiCache(default_timeout=HOUR, prefix="", max_ttl=9 * HOUR)
    cache.set("default", 1)
    cache.set("set", 1, 2 * HOUR)
    cache.add("add", 1, 3 * HOUR)
    cache.set_many({"many": 1}, 4 * HOUR)
    cache.set("never", 1, 0)
    assert cache.add("lock", 1, -1) and not cache.add("lock", 1, -1) and cache.delete("lock")
    assert (cache.dec("set", 3), cache.inc("new", 5)) == (-2, 5)
    assert hours_left(db) == {"default": 1, "set": 2, "add": 3, "many": 4, "never": 9, "new": 9}


def test_django_lists_keys_with_the_reverse_key_function(db):
    cache = insi.django.Cache("", {"REVERSE_KEY_FUNCTION": "os.path.basename"})
    cache.set("users/ada", 1)
    assert cache.keys("*") == ["ada"]


def test_a_lock_of_django_takes_the_arguments_of_redis(db):
    cache = insi.django.Cache("", {"OPTIONS": {"prefix": ""}})
    lock = cache.lock("lock", timeout=5 * HOUR)
    assert lock.acquire(token="mine") and cache.get("lock") == "mine"
    assert not cache.lock("lock").acquire(blocking_timeout=0)
    assert not cache.lock("lock", blocking=False).acquire()
    assert not cache.lock("lock").owned()
    lock.extend(2 * HOUR, replace_ttl=True)
    assert hours_left(db) == {":1:lock": 2}
    with cache.lock("endless") as endless, pytest.raises(insi.django.LockError, match="timeout"):
        endless.extend(1)


def test_a_session_that_cannot_be_read_ends(db):
    with override_settings(CACHES={"default": {"BACKEND": "insi.django.Cache"}}):
        insi.django.SessionStore().create()
        (entry,) = db.cache.list()
        db.cache.set(entry.key, b"\x80\x05damaged")
        session = insi.django.SessionStore(entry.key[-32:])
        assert (session.load(), session.session_key) == ({}, None)


async def test_a_layer_keeps_to_its_prefix_its_capacities_and_max_ttl(db):
    other = ChannelLayer(group_expiry=3 * HOUR)
    lifetimes = {"group_expiry": 1e9, "max_ttl": 2 * HOUR}
    own = ChannelLayer(prefix="own", capacity=1, channel_capacity={"wide*": 2}, **lifetimes)
    for layer in own, other:
        await layer.group_add("group", "wide")
        await layer.group_send("group", {"n": 1})
    await own.send("wide", {"n": 2})
    await own.send("narrow", {"n": 3})
    for channel in "wide", "narrow":
        with pytest.raises(ChannelFull):
            await own.send(channel, {})
    assert hours_left(db) == {"own/group/wide": 2, "asgi/group/wide": 3}
    await own.flush()
    assert [queue.name for queue in db.queues()] == ["asgi/wide"]
    assert list(hours_left(db)) == ["asgi/group/wide"]


def test_a_worker_of_tasks_follows_its_options(db):
    options = {"PREFIX": "own/", "LEASE": 700, "MAX_ATTEMPTS": 7, "RESULT_TTL": 2 * HOUR}
    with override_settings(TASKS={"default": settings.TASKS["default"] | {"OPTIONS": options}}):
        result = jobs.repeat.using(queue_name="queue_1").enqueue("a", 2)
        with (
            mock.patch.object(insi.Queue, "worker", autospec=True) as worker,
            mock.patch("insi.django_tasks.run_until_signal", side_effect=operator.call),
        ):
            call_command("insi_worker", "--queue=queue_1", "--concurrency=3")
        (queue, handle), given = worker.call_args
        assert (worker.call_count, given) == (1, {"concurrency": 3})
        handle(queue.pop())
        assert default_task_backend.get_result(result.id).return_value == "aa"
    found = {one.name: (one.lease, one.max_attempts, one.dead) for one in db.queues()}
    assert found["own/queue_1"] == (700, 7, "own/.dead")
    assert hours_left(db) == {f"own/{result.id}": 2}

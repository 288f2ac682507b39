"""Runs Django's own tests of caches and sessions against the backend, and a few more.

PYTHONPATH must have the folder `tests` of Django's source distribution.
"""

import asyncio
import math
import os
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from unittest import mock

import django
from conftest import until
from django.conf import settings
from django.contrib.sessions.backends import cache as cache_engine
from django.contrib.sessions.backends import cached_db
from django.core.cache import CacheKeyWarning, cache
from django.test import SimpleTestCase, TestCase, override_settings
from django.test.runner import DiscoverRunner

import insi
from insi._adapters.common import Cluster
from insi._adapters.deletions import delete_all
from insi.django import Cache, LockError, LockNotOwnedError, SessionStore

BACKEND = "insi.django.Cache"
settings.configure(
    CACHES={"default": {"BACKEND": BACKEND}},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3"}},
    INSTALLED_APPS=["django.contrib.sessions", "cache", "sessions_tests"],
    ALLOWED_HOSTS=["testserver"],
    SECRET_KEY="for tests",
    USE_TZ=False,
)
django.setup()

# These need the settings.
from cache import tests as cache_tests
from sessions_tests import tests as session_tests

no_eviction = unittest.skip("INSI evicts by bytes, and counts no entries")


@override_settings(CACHES=cache_tests.caches_setting_for_tests(BACKEND=BACKEND))
class CacheTests(cache_tests.BaseCacheTests, TestCase):
    test_cull = no_eviction(cache_tests.BaseCacheTests.test_cull)
    test_zero_cull = no_eviction(cache_tests.BaseCacheTests.test_zero_cull)
    test_cull_delete_when_store_empty = no_eviction(
        cache_tests.BaseCacheTests.test_cull_delete_when_store_empty
    )


class CacheSessionTests(session_tests.CacheSessionTests):
    pass


class OwnSessionTests(session_tests.CacheSessionTests):
    backend = SessionStore


class CacheDBSessionTests(session_tests.CacheDBSessionTests):
    pass


def days(*keys):
    return [round(cache.ttl(key) / 86400) for key in keys]


class OwnTests(SimpleTestCase):
    def setUp(self):
        self.db = self.enterContext(insi.connect())
        self.addCleanup(cache.clear)

    def test_concurrent_increments_all_count_and_keep_the_timeout(self):
        async def increment():
            await asyncio.gather(*(cache.aincr("n") for _ in range(10)))

        cache.set("n", -20, 1000)
        with ThreadPoolExecutor(4) as threads:
            sums = list(threads.map(lambda _: cache.incr("n"), range(40)))
        asyncio.run(increment())
        self.assertEqual(sorted(sums), list(range(-19, 21)))
        self.assertEqual(cache.get("n"), 30)
        self.assertGreater(self.db.cache.get("django::1:n").ttl, 900)

    def test_integers_have_no_limit(self):
        cache.set("n", 2**63 - 1)
        self.assertEqual(cache.incr("n"), 2**63)
        self.assertEqual(cache.decr("n", 2**64), -(2**63))

    def test_a_timeout_above_the_servers_limit_is_shortened(self):
        cache.set("weeks", "v", 14 * 86400)
        cache.add("years", "v", 1000 * 86400)
        Cache("", {"OPTIONS": {"max_ttl": 2 * 86400}}).set("own", "v", 1000 * 86400)
        self.assertEqual(days("weeks", "years", "own"), [14, 400, 2])

    def test_without_a_timeout_an_entry_lasts_for_the_servers_limit(self):
        cache.set("set", 1, None)
        cache.decr("set", 2)  # the server cannot compute this
        cache.add("added", "v", None)
        cache.lock("lock").acquire()
        cache.set("touched", 1, 60)
        self.assertTrue(cache.touch("touched", None))
        self.assertEqual(days("set", "added", "lock", "touched"), [400] * 4)

    def test_keys_that_the_server_refuses_stay_distinct(self):
        values = {"x" * 500 + "a": 1, "x" * 500 + "b": 2, "nul\0": 3}
        with self.assertWarns(CacheKeyWarning):
            cache.set_many(values)
            self.assertEqual(cache.get_many(values), values)

    def test_many_keys_exceed_no_limit_of_a_transaction(self):
        values = {f"small{n}": n for n in range(1100)} | {
            f"large{n}": bytes(900_000) for n in range(8)
        }
        cache.set_many(values)
        self.assertEqual(cache.get_many(values), values)
        cache.delete_many(values)
        self.assertEqual(list(self.db.cache.list()), [])

    def test_each_call_keeps_to_its_version(self):
        cache.set_many({"a": 1, "b": 1, "c": 1})
        cache.set_many({"a": 2, "b": 2, "c": 2}, version=2)
        cache.delete_many(["a"], version=2)
        cache.delete_pattern("b*", version=2)
        self.assertEqual(asyncio.run(cache.aincr("c", version=2)), 3)
        self.assertTrue(cache.touch("c", 3 * 86400, version=2))
        self.assertEqual(round(cache.ttl("c", version=2) / 86400), 3)
        self.assertEqual(cache.get_many("abc", version=2), {"c": 3})
        with cache.lock("a", version=2, blocking_timeout=0):
            self.assertEqual(cache.keys("*", version=2), ["a", "c"])
        self.assertEqual(cache.get_many("abc"), {"a": 1, "b": 1, "c": 1})
        self.assertEqual(days("c"), [0])

    def test_the_servers_limit_is_remembered_for_a_while(self):
        def write(ttl):
            tried.append(round(ttl / 86400))
            self.db.cache.touch("missing", ttl)

        cluster, tried = Cluster(("http://127.0.0.1",), token="unused"), []
        for age in (-1, 1000, 1000):
            with mock.patch("insi._adapters.common._LIMIT_AGE", age), self.assertNoLogs("insi"):
                cluster.with_ttl(3650 * 86400, write)
        self.assertEqual(tried, [3650, 400, 3650, 400, 400])

    def test_a_value_that_cannot_be_stored_leaves_no_old_one(self):
        with self.assertLogs("insi", "WARNING"):
            for size in (5 << 20, 9 << 20):  # above limits.maxValue, and above limits.maxBody
                cache.set_many({"a": "old", "b": "old", "c": "old"})
                cache.set("a", bytes(size))
                self.assertEqual(cache.set_many({"b": bytes(size), "c": "new"}), ["b"])
                self.assertEqual(cache.get_many("abc"), {"c": "new"})
                self.assertEqual(len(cache.get_or_set("a", bytes(size))), size)
            with mock.patch("insi._adapters.object_cache.set_entry", side_effect=insi.StorageFull):
                cache.set("c", "newer")
        self.assertIsNone(cache.get("c"))

    def test_set_marks_entries_for_eviction_except_sessions(self):
        def marks(write):
            self.db.cache.delete_prefix("django:")
            write()
            (entry,) = self.db.cache.list("django:")
            return self.db.call(f"/cache/get?key={entry.key}").get("evict")

        self.assertTrue(marks(lambda: cache.set("k", "v")))
        self.assertTrue(marks(lambda: cache.set_many({"k": "v"})))
        self.assertFalse(marks(lambda: cache.add("new", "v")))
        self.assertFalse(marks(lambda: Cache("", {"OPTIONS": {"evict": False}}).set("k", "v")))
        for engine in (cache_engine, cached_db):
            self.assertFalse(marks(partial(cache.set, engine.KEY_PREFIX + "abc", {})))
        with (
            mock.patch.object(cache_engine.SessionStore, "cache_key_prefix", "own"),
            self.settings(SESSION_ENGINE=cache_engine.__name__),
        ):
            self.assertFalse(marks(lambda: cache.set("ownabc", {})))

    def test_an_outage_can_count_as_an_empty_cache(self):
        patient = Cache("", {"OPTIONS": {"IGNORE_EXCEPTIONS": True}})
        patient.set_many({"set": 1, "deleted": 1, "kept": 1})
        outage = mock.patch("insi._net.session.Session.send", side_effect=insi.NoLeader)
        with outage, self.assertLogs("insi", "WARNING") as logs:
            self.assertEqual(patient.get("kept", "default"), "default")
            patient.set("set", 2)
            self.assertFalse(patient.delete("deleted") or patient.add("new", 1))
            self.assertEqual((patient.get_many(["kept"]), patient.set_many({"x": 1})), ({}, ["x"]))
            self.assertRaises(insi.NoLeader, patient.set, cache_engine.KEY_PREFIX + "abc", {})
            self.assertRaises(insi.NoLeader, cache.get, "kept")
            self.assertEqual((patient.keys("*"), patient.ttl("kept")), ([], 0))
            self.assertRaises(insi.NoLeader, patient.lock("lock").acquire)
            with self.assertLogs("insi", "ERROR"):
                self.assertEqual(patient.delete_pattern("*"), 0)
        self.assertEqual(len(logs.output), 1)  # only the first call has waited
        until(lambda: patient.has_key("kept"))
        self.assertEqual(patient.get_many(["set", "deleted", "kept"]), {"kept": 1})

    def test_steady_writes_do_not_prolong_an_outage(self):
        def write_meanwhile(db, keys):
            delete_all(db, keys)
            patient.set("busy", 1)

        patient = Cache("", {"OPTIONS": {"ignore_exceptions": True}})
        with mock.patch("insi._adapters.deletions.delete_all", write_meanwhile):
            patient._cache._pending.add(["a", *map(str, range(1000))], is_down=True)
            until(lambda: patient.get("busy") and not patient._cache._pending._has_thread)

    def test_without_threads_a_call_ends_the_outage(self):
        patient = Cache("", {"OPTIONS": {"ignore_exceptions": True}})
        patient.set_many({"deleted": 1, "kept": 1})
        master = mock.Mock(worker_id=lambda: 0, masterpid=os.getpid)
        with mock.patch.dict(sys.modules, uwsgi=master), mock.patch("threading.Thread") as thread:
            with mock.patch("insi._net.session.Session.send", side_effect=insi.NoLeader) as send:
                self.assertFalse(patient.delete("deleted") or patient.get("kept"))
            with mock.patch("insi._adapters.deletions.now", lambda: math.inf):
                self.assertEqual(patient.get_many(["deleted", "kept"]), {"kept": 1})
        self.assertEqual((send.call_count, thread.call_count), (1, 0))

    def test_an_outage_ends_in_a_child_that_has_lost_the_thread(self):
        patient = Cache("", {"OPTIONS": {"ignore_exceptions": True, "timeout": 29}})
        patient.set_many({"deleted": 1, "kept": 1})
        outage = mock.patch("insi._net.session.Session.send", side_effect=insi.NoLeader)
        with outage, mock.patch("threading.Thread"):
            patient.delete("deleted")
        with mock.patch("insi._adapters.deletions.os", getpid=lambda: -1):
            until(lambda: patient.has_key("kept"))
        self.assertIsNone(cache.get("deleted"))

    def test_an_outage_logs_nobody_out(self):
        session = cache_engine.SessionStore()
        session["user"] = "ada"
        session.save()
        same = SessionStore(session.session_key)
        with mock.patch("insi._net.session.Session.send", side_effect=insi.NoLeader):
            self.assertRaises(insi.NoLeader, same.get, "user")
            self.assertRaises(insi.NoLeader, asyncio.run, same.aget("user"))
        self.assertFalse(same.is_empty())  # otherwise Django deletes the cookie
        self.assertEqual(same["user"], "ada")

    def test_a_session_that_changes_in_an_outage_does_not_revert(self):
        key = cached_db.KEY_PREFIX + "abc"
        cache.set(key, "old")
        with mock.patch("insi._net.session.Session.send", side_effect=insi.NoLeader):
            self.assertRaises(insi.NoLeader, cache.set, key, "new")
        self.assertIsNone(cache.get(key))
        until(lambda: not self.db.cache.get(cache._cache.key(cache.make_key(key)).name))

    def test_clear_leaves_other_entries_alone(self):
        self.db.cache.set("other", "v")
        self.addCleanup(self.db.cache.delete, "other")
        cache.set("k", "v")
        cache.clear()
        self.assertEqual([entry.key for entry in self.db.cache.list()], ["other"])

    def test_it_takes_a_url_and_the_options_of_django_redis(self):
        url = os.environ["INSI_ENDPOINT"].replace("http", "insi") + "?prefix=shop:"
        options = {"CLIENT_CLASS": "", "PASSWORD": "secret", "CONNECTION_POOL_KWARGS": {}}
        with self.assertWarnsRegex(UserWarning, "^the option password has no effect on INSI$"):
            shop = Cache(url, {"OPTIONS": options})
        self.addCleanup(shop.clear)
        shop.set("k", "v", 1000)
        self.assertEqual([entry.key for entry in self.db.cache.list()], ["shop:django::1:k"])
        self.assertAlmostEqual(shop.ttl("k"), 1000, delta=100)
        self.assertEqual(shop.ttl("missing"), 0)

    def test_patterns_are_those_of_redis(self):
        site = Cache("", {"KEY_PREFIX": "[a]:*"})
        site.set_many(dict.fromkeys(["a(1)", "a*", "a-", "ab", "ac", "a]", "ä&+%#"]))
        site.set("ad", 1, version=2)
        cache.set("ae", 1)
        for pattern, keys in {
            "a": "",
            "a?": "a* a- a] ab ac",
            "*(*)": "a(1)",
            r"a\*": "a*",
            "a[c-b]": "ab ac",
            "a[^b*-]": "a] ac",
            r"a[!\]]": "a]",
            "ä&+%#*": "ä&+%#",
        }.items():
            self.assertEqual(site.keys(pattern), keys.split(), pattern)
        self.assertEqual(site.delete_pattern("*"), 7)
        self.assertEqual(list(site.iter_keys("*", version=2)), ["ad"])
        self.assertEqual(site.delete_pattern("*", prefix=""), 1)

    def test_patterns_find_many_keys_and_hashed_ones(self):
        keys = ["k" * 500, "k\n", *(f"k&{n}" for n in range(1100))]
        with self.assertWarns(CacheKeyWarning):
            cache.set_many(dict.fromkeys([*keys, "x" * 500], 255))
            self.assertEqual(cache.incr(keys[0]), 256)
        self.assertCountEqual(cache.keys("k*"), keys)
        self.assertEqual(cache.keys("k" * 499 + "?"), keys[:1])
        self.assertEqual(cache.delete_pattern("k*"), len(keys))
        self.assertEqual(cache.keys("*"), ["x" * 500])

    def test_a_lock_has_one_holder(self):
        def increment(_):
            with lock:
                cache.set("n", cache.get("n", 0) + 1)

        lock = cache.lock("lock", sleep=0.005)
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(increment, range(20)))
            with lock:
                self.assertTrue(lock.owned() and cache.has_key("lock"))
                self.assertRaises(LockError, threads.submit(lock.release).result)
                self.assertFalse(cache.lock("lock").acquire(blocking=False))
                self.assertRaises(LockError, cache.lock("lock", blocking_timeout=0.01).__enter__)
            shared = cache.lock("lock", thread_local=False)
            self.assertTrue(shared.acquire(blocking=False))
            threads.submit(shared.release).result()
        self.assertEqual((cache.get("n"), lock.locked()), (20, False))

    def test_a_lock_expires_unless_it_is_extended(self):
        expired = cache.lock("lock", timeout=0.01)
        expired.acquire()
        with cache.lock("lock", timeout=1000) as lock:
            self.assertRaises(LockNotOwnedError, expired.extend, 1)
            self.assertRaises(LockNotOwnedError, expired.release)
            lock.extend(500)
            self.assertAlmostEqual(cache.ttl("lock"), 1500, delta=100)
            lock.reacquire()
            self.assertAlmostEqual(cache.ttl("lock"), 1000, delta=100)
        lock.acquire()
        cache.delete("lock")
        self.assertRaises(LockNotOwnedError, lock.reacquire)
        self.assertRaises(LockNotOwnedError, lock.release)


if __name__ == "__main__":
    sys.exit(bool(DiscoverRunner().run_tests(["__main__"])))

"""The caches. test_python.py runs the same suite with the oldest Django."""

import itertools
import os
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import flask
import flask_caching
import insi.django
import pytest
import redis
import test_backend_cache as upstream
from cachelib.serializers import JSONSerializer
from conformance import proxy as faults
from insi._adapters.object_cache import ObjectCache
from insi.channels import ChannelLayer
from insi.django_tasks import Backend
from insi.flask import InsiCache

from fake_server import Answer
from harness import binaries, seeds
from harness.wait import until

from .conftest import PATIENCE, overfill


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_djangos_own_tests_pass(node_in_memory, tmp_path):
    command = [sys.executable, f"{binaries.SOURCE}/clients/python/tests/django_suite.py"]
    variables = os.environ | node_in_memory | {"DJANGO_SETTINGS_MODULE": ""}
    ended = subprocess.run(
        command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
    )
    assert "OK (skipped=3)" in ended.stderr, ended.stderr


def test_a_lock_raises_the_error_that_applications_catch(db):
    with pytest.raises(redis.exceptions.LockError):
        insi.django.Cache("", {}).lock("lock").release()


def test_a_request_that_a_firewall_refuses_leaves_the_cache_on(firewall):
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    cache.set_many({"kept": 1, "outdated": 1})
    assert cache.set_many({"outdated": 2, "<script>": 2}) == ["outdated", "<script>"]
    assert cache.get_many(["kept", "outdated"]) == {"kept": 1}
    with pytest.raises(insi.BadResponse):
        insi.django.Cache("", {}).set("<script>", 1)


def test_a_key_that_a_firewall_refuses_does_not_prolong_an_outage(firewall):
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    cache.set_many({"kept": 1, "outdated": 1})
    lost_route = firewall.always(faults.is_any, faults.reply(Answer(404, b"no route")))
    cache.set_many({"outdated": 2, "<script>": 2})
    lost_route.times = 0
    until(lambda: cache.get("kept"), "the cache is on again", PATIENCE)
    assert cache.get("outdated") is None


@pytest.fixture(params=["django", "flask"])
def lenient(request, firewall):
    options = {"ignore_exceptions": True}
    if request.param == "flask":
        return InsiCache(**options)
    return insi.django.Cache("", {"OPTIONS": options})


def test_a_cache_that_is_shut_out_does_not_feed_a_rate_limit(db, firewall, lenient):
    lenient.set_many({"kept": 1, "page-7": "old"})
    limit, began = firewall.always(faults.is_any, faults.reply(Answer(403, b""))), time.monotonic()
    for number in range(200):
        assert lenient.get(f"page-{number}") is None
        lenient.set(f"page-{number}", "new")
    firewall.wait_for(faults.has("/cache/delete"), 3)
    assert limit.used <= 9 + 2 * (time.monotonic() - began)
    limit.times = 0
    until(lambda: len(list(db.cache.list())) == 1, "the old page is deleted", PATIENCE, 0.05)
    until(lambda: lenient.get("kept"), "the cache is on again", PATIENCE, 0.05)


def test_a_logout_just_after_a_refusal_holds_for_all_processes_at_once(db, firewall, lenient):
    lenient.set("session", 1)
    limit = firewall.always(faults.is_any, faults.reply(Answer(403, b"")))
    assert lenient.get("session") is None
    limit.times = 0
    assert lenient.delete("session") and not list(db.cache.list())


def test_a_counter_survives_a_refusal_of_other_calls(firewall, lenient):
    lenient.set("visits", 7)
    limit = firewall.always(faults.is_any, faults.reply(Answer(403, b"")))
    assert lenient.get("page") is None
    limit.times = 0
    count = lenient.inc if isinstance(lenient, InsiCache) else lenient.incr
    assert count("visits") == 8


def test_a_free_lock_does_not_seem_taken_after_a_refusal_of_other_calls(firewall, lenient):
    lenient.set("page", 1)
    limit = firewall.always(faults.is_any, faults.reply(Answer(403, b"")))
    assert lenient.get("page") is None
    limit.times = 0
    assert lenient.add("lock", 1) and not lenient.add("lock", 2)
    assert lenient.get("lock") == 1, "its holder checks this before the release"


@pytest.mark.parametrize("key, expected", [("known", "old"), ("missing", "new")])
def test_get_or_set_returns_the_stored_value_after_a_refusal(firewall, key, expected):
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    cache.set("known", "old")
    limit = firewall.always(faults.is_any, faults.reply(Answer(403, b"")))
    assert cache.get("page") is None
    limit.times = 0
    assert cache.get_or_set(key, "new") == cache.get(key) == expected


def test_refused_writes_of_one_key_share_its_deletion(firewall, lenient):
    lenient.set("page", "old")
    refuse, began = faults.reply(Answer(403, b"")), time.monotonic()
    writes = firewall.always(lambda request: "/cache/set" in request.path, refuse)
    deletions = firewall.always(faults.has("/cache/delete"), refuse)
    for _ in range(30):
        lenient.set("page", "new")
    assert writes.used >= 30 and deletions.used <= 30 + 30 * (time.monotonic() - began)


def test_a_proxy_that_refuses_all_writes_for_a_while_leaves_no_old_value(firewall):
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    cache.set_many({"kept": 1, "outdated": 1})
    read_only = firewall.always(faults.is_write, faults.reply(Answer(403, b"maintenance")))
    cache.set("outdated", 2)
    read_only.times = 0
    until(lambda: cache.get("kept"), "the cache is on again", PATIENCE)
    assert cache.get("outdated") is None


def test_a_refused_deletion_hides_only_its_key_until_it_succeeds(db, firewall):
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    cache.set_many({"kept": 1, "session": 1})
    rule = firewall.always(faults.has("/cache/delete"), faults.reply(Answer(403, b"not now")))
    cache.delete("session")
    firewall.wait_for(faults.has("/cache/delete"), 18)
    assert cache.get("session") is None and not cache.touch("session")
    with pytest.raises(ValueError, match="session"):
        cache.incr("session")
    assert cache.get_many(["kept", "session"]) == {"kept": 1}
    rule.times = 0
    until(lambda: len(list(db.cache.list())) == 1, "the key is deleted", PATIENCE, 0.05)


def test_the_keys_of_a_pattern_are_deleted_after_a_refusal(db, firewall):
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    cache.set_many({"kept": 1, "price/1": 1, "price/2": 1})
    rule = firewall.always(faults.has("/cache/delete"), faults.reply(Answer(403, b"not now")))
    cache.delete_pattern("price/*")
    assert cache.get("price/1") is None and cache.keys("*") == ["kept"]
    rule.times = 0
    until(lambda: len(list(db.cache.list())) == 1, "the keys are deleted", PATIENCE, 0.05)


def test_ever_new_keys_that_a_firewall_refuses_hold_up_no_deletion(db, firewall):
    """A site caches the results of searches, and a bot searches for scripts."""

    def is_deleted():
        cache.set(f"<script>{next(searches)}", 1)
        return not list(db.cache.list())

    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    searches = itertools.count()
    cache.set("session", 1)
    rule = firewall.always(faults.has("/cache/delete"), faults.reply(Answer(403, b"not now")))
    cache.delete("session")
    firewall.wait_for(faults.has("/cache/delete"), 21)
    rule.times = 0
    until(is_deleted, "the session is deleted", PATIENCE, 0.05)


def test_a_process_that_ends_reports_the_deletions_that_it_leaves(firewall):
    program = """if True:
        from insi._adapters.object_cache import ObjectCache
        cache = ObjectCache(None, prefix="", ignore_exceptions=True)
        cache.delete(cache.key("plain"))
        cache.delete(cache.key("<script>"))
    """
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert b"may keep old values" in ended.stderr


@pytest.mark.parametrize("call", ["get", "delete"])
def test_a_process_that_ends_in_an_outage_reports_only_changes(firewall, call):
    program = f"""if True:
        from insi._adapters.object_cache import ObjectCache
        cache = ObjectCache(None, prefix="", ignore_exceptions=True, timeout=0.1)
        cache.{call}(cache.key("k"))
    """
    firewall.cut()
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert (b"may keep old values" in ended.stderr) == (call == "delete")


def test_a_key_cannot_be_added_while_its_deletion_is_pending(db, firewall):
    """The deletion would free a lock that its next holder has taken with `add`."""
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    assert cache.get("lock") is None  # as after its timeout
    rule = firewall.always(faults.has("/cache/delete"), faults.reply(Answer(403, b"not now")))
    cache.delete("lock")
    assert not cache.add("lock", "mine")
    rule.times = 0
    until(lambda: cache.add("lock", "mine"), "the key is free", PATIENCE, 0.05)


def test_a_deletion_that_the_token_has_no_right_to_is_given_up(db, firewall):
    options = {
        "ignore_exceptions": True,
        "token": db.create_token(600, rights=["read"], all=True).token,
    }
    reader = insi.django.Cache("", {"OPTIONS": options})
    insi.django.Cache("", {}).set("k", 1)
    assert reader.get("k") == 1
    firewall.on(faults.is_write, faults.reply(Answer(403, b"not now")), times=3)
    reader.set("k", 2)
    until(lambda: reader.get("k") == 1, "the key is readable again", PATIENCE, 0.05)


@pytest.mark.parametrize("draw", range(3))
def test_no_deleted_key_returns_whatever_a_proxy_refuses(db, firewall, draw):
    def refuses(request):
        return concerns(request) if is_maintenance else dice.random() < chance

    dice, is_maintenance = random.Random(seeds.draw()), True
    concerns = dice.choice([faults.is_any, faults.is_write, faults.has("/transaction")])
    chance = dice.uniform(0, 0.4)
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}})
    keys = [f"key-{number}" for number in range(60)]
    cache.set_many(dict.fromkeys(keys, "old"))
    firewall.always(refuses, faults.reply(Answer(403, b"no")))
    for number, key in enumerate(dice.sample(keys, len(keys))):
        is_maintenance = number < 30
        match dice.randrange(4):
            case 0:
                cache.delete(key)
            case 1:
                cache.delete_many([key, "<script>"])  # this key is refused for ever
            case 2:
                cache.set(key, "<script>")
            case 3:
                cache.set(key, "new")
        assert cache.get(key) != "old"

    def is_deleted():
        return all(b"old" not in entry.bytes for entry in db.cache.list())

    until(is_deleted, "no process can read an old value", PATIENCE, 0.1)


def test_a_new_value_takes_the_place_of_a_pending_deletion(db, firewall, lenient):
    lenient.set("code", "old")
    rule = firewall.always(faults.has("/cache/delete"), faults.reply(Answer(403, b"not now")))
    lenient.delete("code")
    lenient.delete("other")

    def is_stored():  # not while the deletion is in flight
        return lenient.set("code", "new") is not False and lenient.get("code") == "new"

    until(is_stored, "the new value counts", PATIENCE, 0.05)
    rule.times = 0
    until(lambda: lenient.add("other", 1), "the deletions have ended", PATIENCE, 0.05)
    assert lenient.get("code") == "new"


@pytest.mark.parametrize("kind", ["everything", "writes", "rate limit"])
def test_a_cache_loses_nothing_from_a_second_after_a_refusal(db, firewall, lenient, kind):
    def refuses(request):
        nonlocal next_pass
        if kind == "rate limit" and time.monotonic() >= next_pass:
            next_pass = time.monotonic() + dice.uniform(0.1, 1)
            return False
        return kind != "writes" or faults.is_write(request)

    def use(key, value):
        if dice.random() < 0.5:
            assert lenient.get(key) in (None, written[key]), "an outdated value"
        else:
            lenient.set(key, value)
            written[key] = value

    dice, next_pass = random.Random(seeds.draw()), 0
    written = {f"key-{number}": 0 for number in range(20)}
    lenient.set_many(written | {"unchanged": 1})
    refusal = firewall.always(refuses, faults.reply(Answer(403, b"no")))
    end, values = time.monotonic() + dice.uniform(0.1, 4), itertools.count(1)
    while time.monotonic() < end:
        use(dice.choice(list(written)), next(values))
        time.sleep(dice.uniform(0, 0.1))
    refusal.times = 0
    time.sleep(1.5)  # the promise is about time

    assert lenient.get("unchanged") == 1
    fresh, began = dict.fromkeys(dice.sample(list(written), 10), "fresh"), time.monotonic()
    for key in fresh:
        lenient.set(key, "fresh")
    ended, pending = time.monotonic(), ObjectCache(None, prefix="")._pending
    until(lambda: not pending._has_thread, "the deletions have ended", PATIENCE, 0.05)
    assert all(lenient.get(key) in (None, value) for key, value in (written | fresh).items())
    deletions = firewall.seen(faults.has("/cache/delete"))
    in_flight = b"".join(sent.body for sent in deletions if began - 0.5 < sent.at < ended + 0.5)
    assert all(lenient.get(key) or f'{key}"'.encode() in in_flight for key in fresh)


def test_database_numbers_keep_sites_apart(db):
    sites = [insi.django.Cache(f"insi:///{number}?prefix=shop:", {}) for number in (0, 1, 10)]
    assert all(site.add("k", "v") for site in sites)
    sites[1].clear()
    assert [entry.key for entry in db.cache.list()] == ["shop:db10:django::1:k", "shop:django::1:k"]


def test_a_full_cache_keeps_its_locks_and_refuses_new_ones(small_db):
    cache = insi.django.Cache("", {})
    with cache.lock("held", timeout=1000) as lock:
        cache.set("page", bytes(20_000))
        overfill(small_db)
        assert not cache.has_key("page")
        assert lock.extend(10) and not cache.lock("held").acquire(blocking=False)
        with pytest.raises(insi.StorageFull):
            cache.lock("new").acquire()


def test_add_raises_in_a_full_cache_where_false_would_mean_taken(small_db):
    overfill(small_db)
    for cache in insi.django.Cache("", {}), flask_cache():
        with pytest.raises(insi.StorageFull):
            cache.add("lock", 1)
    assert not insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True}}).add("lock", 1)


def test_a_short_timeout_and_the_circuit_breaker_leave_a_frozen_leader(leader, request):
    insi.django.Cache("", {}).set_many({"deleted": 1, "kept": 1})
    cache = insi.django.Cache("", {"OPTIONS": {"ignore_exceptions": True, "timeout": 0.5}})
    request.addfinalizer(leader.kill)
    for process in leader.all_processes():
        process.signal(signal.SIGSTOP)
    cache.delete("deleted")
    assert until(lambda: cache.get_many(["deleted", "kept"]), "it reads", PATIENCE) == {"kept": 1}


class TestFlaskCaching(upstream.GenericCacheTests):
    @pytest.fixture
    def make_cache(self, db):
        return InsiCache

    def test_generic_timeout(self, node_in_memory):
        cache = InsiCache(node_in_memory["INSI_ENDPOINT"], token=node_in_memory["INSI_API_KEY"])
        super().test_generic_timeout(cache, lambda _: until(lambda: not cache.has("baz"), "expiry"))


def flask_cache(**config):
    app = flask.Flask("site")
    return flask_caching.Cache(app, config={"CACHE_TYPE": "insi.flask.InsiCache"} | config)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("setting", ["CACHE_INSI_URL", "CACHE_REDIS_URL"])
def test_the_settings_of_flask_caching_apply(db, setting):
    cache = flask_cache(
        CACHE_KEY_PREFIX="charts_",
        CACHE_DEFAULT_TIMEOUT=1000,
        CACHE_SERIALIZER=JSONSerializer,
        **{setting: "insi://?prefix=shop:"},
    )
    other = InsiCache("insi://?prefix=shop:", key_prefix="results_")
    assert cache.set("k", [1]) and other.set("k", b"\xff") and cache.get("k") == [1]
    entry = db.cache.get("shop:flask:charts_k")
    assert (entry.value, entry.ttl) == ("[1]", pytest.approx(1000, abs=100))
    cache.clear()
    assert (cache.get("k"), other.get("k")) == (None, b"\xff")


def test_flask_caching_does_not_clear_the_sessions_of_another_cache(db):
    sessions = InsiCache(prefix="site:")
    sessions.set("session:1", "ada")
    with pytest.raises(ValueError, match="CACHE_KEY_PREFIX"):
        flask_cache(CACHE_KEY_PREFIX="", CACHE_OPTIONS={"prefix": "site:"}).clear()
    assert flask_cache(CACHE_OPTIONS={"prefix": "site:"}).clear()
    assert sessions.get("session:1") == "ada" and sessions.clear()


def test_the_settings_of_flask_may_have_any_keys(db):
    assert InsiCache.factory(None, {404: "page.html"}, [], {}).set("k", 1)


@pytest.mark.parametrize(
    ("warning", "make"),
    [
        ("CACHE_REDIS_DB", lambda: flask_cache(CACHE_REDIS_DB=2, CACHE_INSI_URL="insi:///2")),
        ("CACHE_REDIS_URL", lambda: flask_cache(CACHE_REDIS_URL="redis://host/0")),
        ("CACHE_REDIS_PORT", lambda: flask_cache(CACHE_REDIS_PORT=1)),
        ("db", lambda: insi.django.Cache("", {"OPTIONS": {"db": "0"}})),
        ("max_entries", lambda: insi.django.Cache("", {"OPTIONS": {"MAX_ENTRIES": 2}})),
        ("db", lambda: ChannelLayer([{"address": "insi:///2", "db": 2}])),
        ("ignore_exceptions", lambda: ChannelLayer(ignore_exceptions=True)),
    ],
)
def test_no_option_is_dropped_in_silence(db, warning, make):
    with pytest.warns(UserWarning, match=warning):
        make()


@pytest.mark.parametrize(
    "make",
    [
        lambda: flask_cache(CACHE_REDIS_DB=10),
        lambda: flask_cache(CACHE_REDIS_URL="redis://host/2"),
        lambda: InsiCache(db=2),
        lambda: insi.django.Cache("insi:///0", {"OPTIONS": {"DB": "2"}}),
        lambda: ChannelLayer([{"address": "insi://", "db": 2}]),
        lambda: ChannelLayer([("127.0.0.1", 1, 2)]),
    ],
)
def test_a_database_that_the_url_lacks_is_refused(db, make):
    with pytest.raises(ValueError, match="to keep sites apart"):
        make()


@pytest.mark.parametrize(
    "make",
    [
        lambda url, options: insi.django.Cache([url], {"OPTIONS": options}),
        lambda url, options: flask_cache(CACHE_INSI_URL=url, CACHE_OPTIONS=options),
        lambda url, options: ChannelLayer([{"address": url}], **options),
        lambda url, options: Backend("a", {"OPTIONS": {"URL": url} | options}).get_result(""),
    ],
)
def test_no_frame_of_an_adapter_shows_the_token(make):
    with pytest.raises(ValueError, match="timeout") as raised:
        make("insi://:s3cret@127.0.0.1", {"token": "s3cret", "timeout": -1})
    ours = [entry.locals for entry in raised.traceback if "/src/insi/" in str(entry.path)]
    assert ours and "s3cret" not in repr(ours)


def test_a_function_is_memoized(db):
    cache, calls = flask_cache(), []
    remembered = cache.memoize()(lambda n: calls.append(n) or n)
    assert [remembered(1), remembered(1), remembered(2)] == [1, 1, 2]
    cache.delete_memoized(remembered)
    assert remembered(1) == 1 and calls == [1, 2, 1]


def test_flask_counts_atomically_and_reports_what_does_not_fit(db):
    cache = flask_cache().cache
    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(cache.inc, "n" * 20)) == list(range(1, 21))
    assert not cache.set("n", bytes(5 << 20)) and not cache.has("n")
    assert cache.set_many({"large": bytes(5 << 20), "small": 1}) == ["small"]

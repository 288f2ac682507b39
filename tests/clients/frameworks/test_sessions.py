"""Nobody is logged out in silence: by `clear`, or by a full cache."""

import hashlib
import itertools

import flask
import flask_session
import insi.django
import pytest
from asgiref.sync import async_to_sync
from django.core.cache import cache, caches
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from insi.flask import InsiCache

from .conftest import overfill
from .test_caches import flask_cache

BACKEND = {"BACKEND": "insi.django.Cache"}
CART = "x" * 20_000


def site(sessions=None, **default):
    return override_settings(
        CACHES={"default": BACKEND | default, "sessions": BACKEND | (sessions or {})},
        SESSION_ENGINE="insi.django",
        SESSION_CACHE_ALIAS="sessions" if sessions else "default",
    )


def log_in():
    session = insi.django.SessionStore()
    session.update({"user": "ada", "cart": CART})
    session.create()
    return lambda: insi.django.SessionStore(session.session_key)


def hashed(key, prefix, version):
    return hashlib.sha256(key.encode()).hexdigest()


@pytest.mark.parametrize("sessions", [None, {"KEY_PREFIX": "other", "VERSION": 2}])
def test_clear_keeps_sessions_and_a_pattern_deletes_them(db, sessions):
    with site(sessions):
        load = log_in()
        cache.set_many(dict.fromkeys([*range(1500), "é" * 200], "page"))
        cache.clear()
        assert (load()["user"], len(list(db.cache.list()))) == ("ada", 1)
        caches["sessions"].delete_pattern("django.contrib.sessions.*")
        assert "user" not in load()


def test_clear_refuses_if_it_cannot_tell_the_sessions(db):
    with site(KEY_FUNCTION=hashed), pytest.raises(ImproperlyConfigured, match="KEY_FUNCTION"):
        cache.clear()
    with site({"KEY_FUNCTION": hashed, "OPTIONS": {"prefix": "sessions:"}}):
        load = log_in()
        cache.clear()
        assert load()["user"] == "ada"


@pytest.mark.parametrize("options", [{}, {"ignore_exceptions": True}])
def test_a_session_of_django_that_does_not_fit_stays_as_it_was(small_db, options):
    with site(OPTIONS=options):
        load = log_in()
        overfill(small_db)
        session = load()
        session["cart"] += CART
        with pytest.raises(insi.StorageFull):
            session.save()
        assert dict(load()) == {"user": "ada", "cart": CART}


def test_the_pages_of_both_frameworks_are_evicted(small_db):
    pages, other = insi.django.Cache("", {}), flask_cache()
    pages.get_or_set("sync", CART, None)
    async_to_sync(pages.aget_or_set)("async", lambda: CART, None)
    other.set("page", CART)
    assert len(list(small_db.cache.list())) == 3
    overfill(small_db)
    assert not list(small_db.cache.list())


def test_flask_session_keeps_its_sessions_in_a_full_cache(small_db):
    app, sizes = flask.Flask("shop"), itertools.count(1)
    app.config.update(TESTING=True, SESSION_TYPE="cachelib", SESSION_CACHELIB=InsiCache())
    flask_session.Session(app)
    app.add_url_rule("/", "show", lambda: flask.session.get("cart", ""))
    app.add_url_rule("/add", "add", lambda: flask.session.update(cart=CART * next(sizes)) or "")
    app.add_url_rule("/logout", "logout", lambda: flask.session.clear() or "")
    browser = app.test_client()
    browser.get("/add")
    overfill(small_db)
    assert browser.get("/").text == CART
    with pytest.raises(insi.StorageFull):
        browser.get("/add")
    assert browser.get("/").text == CART
    browser.get("/logout")
    assert not list(small_db.cache.list())

"""Short-lived tokens, and further API keys of a scope: no restriction vanishes."""

import contextlib

import pytest

from harness.client import expect
from harness.subscriber import Refused, Stream

from .driver import Failed
from .proxy import at_level, has


def is_refused(client, op, only, **arguments):
    """By the library or by the node, whichever notices first."""
    with pytest.raises(Failed) as refusal:
        client(op, only=only, **arguments)
    return any(map(refusal.value.is_a, ("BadRequest", "Type", "Value")))


def test_a_token_has_its_restrictions_subject_and_limits(db, three):
    node = three.nodes[0]
    wanted = {"rights": ["read", "subscribe"], "prefix": "a/", "subject": "ada"}
    limits = {"subscribers": 1, "requests_per_second": 50}
    first, second = (db("sign_token", only=wanted | {"limits": limits}) for _ in range(2))
    with contextlib.closing(node.client(first)) as visitor:
        expect(visitor.get("a/1"), 404)
        expect(visitor.get("b"), 403)
        expect(visitor.set("a/1", "x"), 403)
        expect(visitor.post("/batchget", {"keys": ["a/1"] * 51}), 400, "BATCH_TOO_LARGE")
    with Stream(node, first, "a/t"), pytest.raises(Refused, match="TOO_MANY"):
        Stream(node, second, "a/t")


def test_what_has_come_out_empty_signs_nothing(db):
    for name, empty in ("prefix", ""), ("topics", []), ("subject", ""):
        for nothing in (empty, None):
            assert is_refused(db, "sign_token", {"rights": ["subscribe"], name: nothing})
    for nothing in ([], None):
        assert is_refused(db, "sign_token", {"prefix": "a/", "rights": nothing})
    for nothing in (0, None):
        assert is_refused(db, "sign_token", {"prefix": "a/", "limits": {"subscribers": nothing}})


def test_a_subject_and_limits_are_no_restriction(db):
    assert is_refused(db, "sign_token", {"subject": "ada"})
    assert is_refused(db, "sign_token", {"limits": {"subscribers": 1}})


def test_a_subject_waits_for_its_level(connect, proxy):
    proxy.change_answer = at_level(7)
    db = connect(timeout=4)
    call = db.start("sign_token", only={"prefix": "a/", "subject": "ada"})
    assert "release 0.9.0" in str(call.error("UpgradePending", "Unavailable"))
    assert not proxy.seen(has("/token"))


def test_a_key_of_an_existing_scope_keeps_its_restrictions(connect, three):
    root = connect(token=three.settings.root_token())
    scope = root("admin.create_key", name="first")["id"]
    for empty in ({"prefix": ""}, {"prefix": None}, {"rights": []}, {"rights": None}):
        only = {"rights": ["read"], "prefix": "a/"} | empty
        assert is_refused(root, "admin.add_key", only, name="k", scope=scope)
    added = root("admin.add_key", name="k", scope=scope, only={"prefix": "a/"})
    reader = connect(token=added["key"])
    reader("set", key="a/1", value="x")
    reader.fails("get", "Forbidden", key="b")


def test_a_key_may_be_given_no_lifetime(connect, three, name):
    if name == "go":
        pytest.skip("its CreateKey takes a lifetime of 0 for none")
    root = connect(token=three.settings.root_token())
    scope = root("admin.create_key", name="first")["id"]
    assert root("admin.add_key", name="k", scope=scope, only={"expires_in": None})["key"]

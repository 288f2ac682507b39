"""Short-lived tokens, and further API keys of a scope: no restriction vanishes."""

import contextlib

import pytest

from harness.client import expect
from harness.subscriber import Refused, Stream
from harness.wait import until

from .driver import PATIENCE, Failed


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
            assert is_refused(db, "sign_token", {"all": True, name: nothing})
    for nothing in ([], None):
        assert is_refused(db, "sign_token", {"all": True, "rights": nothing})
    for nothing in (0, None):
        assert is_refused(db, "sign_token", {"all": True, "limits": {"subscribers": nothing}})


def test_a_token_gets_what_its_request_leaves_out_only_with_all(db, connect):
    for only in {}, {"subject": "ada"}, {"prefix": "a/"}, {"rights": ["read"]}:
        assert is_refused(db, "sign_token", only)
    visitor = connect(token=db("sign_token", only={"prefix": "a/", "all": True}))
    visitor("set", key="a/1", value="x")
    visitor.fails("get", "Forbidden", key="b")


def test_a_key_of_an_existing_scope_keeps_its_restrictions(connect, three):
    root = connect(token=three.settings.root_token())
    scope = root("admin.create_key", name="first")["id"]
    for empty in (
        {"prefix": ""},
        {"prefix": None},
        {"rights": []},
        {"rights": None},
        {"expires_in": None},
    ):
        only = {"rights": ["read"], "prefix": "a/"} | empty
        assert is_refused(root, "admin.add_key", only, name="k", scope=scope)
    added = root("admin.add_key", name="k", scope=scope, only={"prefix": "a/"})
    reader = connect(token=added["key"])
    reader("set", key="a/1", value="x")
    reader.fails("get", "Forbidden", key="b")


def test_a_key_takes_its_data_along_only_on_request(connect, three, name):
    root = connect(token=three.settings.root_token())
    key = root("admin.create_key", name="leaked")
    tenant = connect(token=key["key"])
    tenant("set", key="k", value="x")
    if name != "go":  # it has only DeleteScope
        assert "revoke" in root.fails("admin.delete_key", "Type", "Value", id=key["id"]).message
        assert tenant("get", key="k")
    root("admin.delete_key", id=key["id"], data=True)
    until(lambda: key["id"] not in root("admin.list_keys"), "the key is deleted", PATIENCE)

"""The calls for the root token that the conformance suite leaves out."""

import json
import os
from datetime import datetime, timedelta
from unittest import mock

import pytest

import insi

ROOT = os.environ.get("INSI_API_KEY")  # each test then gets another token there


@pytest.fixture
def admin():
    with insi.connect(token=ROOT) as root:
        yield root.admin


def test_a_key_gets_its_expiry_and_its_scope_keeps_the_limits_that_nobody_changes(admin):
    limits = {"value_bytes": 1000, "blob_bytes": 2000, "subscribers": 3}
    key = admin.create_key("limited", expires_in=timedelta(hours=2), limits=limits)
    admin.set_limits(key.id, blob_bytes=None, subscribers=4)
    found = admin.limits(key.id)["limits"]
    assert [found[name] for name in limits] == [1000, None, 4]
    (listed,) = (one for one in admin.list_keys() if one["id"] == key.id)
    created, expires = (datetime.fromisoformat(listed[at]) for at in ("created_at", "expires_at"))
    assert (expires - created).total_seconds() == pytest.approx(7200, abs=100)


def test_shared_data_outlasts_a_revocation_and_is_deleted_only_on_request(admin):
    owner = admin.create_key("owner")
    revoked, deleted = (admin.create_key(name, scope=owner.id) for name in "ab")
    with insi.connect(token=owner.key) as db:
        db.set("k", "v")
        admin.revoke_key(revoked.id)
        with pytest.raises(ValueError, match="revoke_key"):
            admin.delete_key(deleted.id)
        assert db.get("k").value == "v"
        admin.delete_key(deleted.id, data=True)
        with pytest.raises(insi.AuthenticationFailed):
            db.get("k")


def test_each_change_of_the_members_has_its_call(admin):
    with mock.patch("insi._net.session.Session.send", return_value=mock.Mock()) as send:
        admin.join("a", "db3:2222")
        admin.transfer("b")
        admin.remove("c")
    assert [(one.args[0].path, json.loads(one.args[0].body)) for one in send.call_args_list] == [
        ("/admin/cluster/join", {"id": "a", "raft_address": "db3:2222"}),
        ("/admin/cluster/transfer", {"id": "b"}),
        ("/admin/cluster/remove", {"id": "c"}),
    ]

"""Tokens, lists of topics and the limits of a new scope wait until no node is of release 0.7.0."""

from contextlib import closing

import pytest

from harness.client import expect
from harness.quotas import shown
from harness.subscriber import Refused, Stream


def test_they_wait_for_the_level_and_then_work_for_old_keys(make_old):
    upgrade = make_old(level=6)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    key = cluster.create_key("shop")
    upgrade.install(first)
    upgrade.install(second)
    with closing(first.client(key)) as client, closing(first.root()) as root:
        expect(client.post("/token", {"expires_in": 600}), 503, "UPGRADE_PENDING")
        expect(root.create_key("trial", limits={"value_bytes": 1}), 503, "UPGRADE_PENDING")
        expect(root.create_key("plain"), 200)
        with pytest.raises(Refused, match="UPGRADE_PENDING"):
            Stream(first, key, ["a", "b"])

        upgrade.install(last)
        upgrade.wait_level()
        token = expect(client.post("/token", {"expires_in": 600, "topics": ["a", "b"]}), 200)
        with Stream(last, token.json["token"], ["a", "b"]) as stream:
            expect(client.publish("b", 1), 200)
            stream.wait(1)
        trial = expect(root.create_key("trial", limits={"value_bytes": 1}), 200).json["key"]
    cluster.wait_equal()
    with closing(last.client(trial)) as client:
        assert shown(client)["limits"]["value_bytes"] == 1


def test_no_node_of_level_7_accepts_a_token_with_limits(make_old):
    upgrade = make_old(count=2, level=7)
    new, old = upgrade.nodes
    key = upgrade.cluster.create_key("shop")
    limited = {"expires_in": 600, "limits": {"subscribers": 1}}
    upgrade.install(new)
    with closing(new.client(key)) as client, closing(old.client(key)) as old_client:
        expect(old_client.post("/token", limited), 400)
        for body in (limited, {"expires_in": 600, "subject": "ada"}):
            expect(client.post("/token", body), 503, "UPGRADE_PENDING")
        plain = expect(client.post("/token", {"expires_in": 600}), 200).json["token"]
        Stream(old, plain, "t").close()

        upgrade.install(old)
        upgrade.wait_level()
        token = expect(client.post("/token", limited), 200).json["token"]
    assert not token.startswith("insi_t1."), "0.8.0 would open it"
    with Stream(old, plain, "t"), Stream(old, token, "t"), pytest.raises(Refused, match="TOO_MANY"):
        Stream(old, token, "t")

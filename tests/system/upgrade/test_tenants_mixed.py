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

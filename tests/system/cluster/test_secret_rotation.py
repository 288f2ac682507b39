"""docs/operations/security.md: the steps for a leaked secret, as printed."""

import re
from contextlib import closing

import pytest

from harness.client import expect
from harness.manual import Manual


@pytest.mark.gate
def test_rotation_ends_leaked_tokens_and_keeps_data_and_other_keys(three, monkeypatch):
    manual = Manual(three, "Rotating a leaked secret", document="operations/security.md")
    first, leaked = three.nodes[0], three.settings.root_token()
    shop, unknown = three.create_key("shop"), three.create_key("unknown")
    for token, owner in ((leaked, "root"), (shop, "shop"), (unknown, "unknown")):
        with closing(first.client(token)) as client:
            expect(client.set("owner", owner), 200)

    def read(node, token):
        with closing(node.client(token)) as client:
            return client.get("owner")

    secret = manual.run(0, on=first).strip()
    for node in three.nodes:
        manual.run(1, on=node)
    three.rewrite(instanceSecret=secret)
    for node in three.nodes:
        manual.run(2, on=node)
    listed = manual.run(3, on=first)
    assert read(first, unknown).data == "unknown"
    monkeypatch.setenv("ID", re.search(r"(?m)^unknown .* (key_\w+)", listed)[1])
    manual.run(4, on=first)

    for node in three.nodes:
        assert (read(node, leaked).status, read(node, unknown).status) == (401, 401)
        assert read(node, three.settings.root_token()).data == "root"
        assert read(node, shop).data == "shop"

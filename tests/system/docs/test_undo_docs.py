"""The commands of docs/operations/undo.md, as an operator pastes them into sh."""

import os
import re
from contextlib import closing
from pathlib import Path

import pytest

from harness.certificates import Authority
from harness.client import expect
from harness.load import SteadyWrites
from harness.manual import blocks
from harness.rescue import HISTORY, UNDO, moment, run_undo, wait_history
from harness.restoring import back_up


@pytest.mark.extra
def test_each_mistake_is_undone_while_clients_write(make_cluster, tmp_path):
    authority = Authority(str(tmp_path / "ca"))
    cluster = make_cluster(3, tls=authority.sign(), serverMustUseTLS=True, **HISTORY).start()
    wait_history(cluster)
    node = cluster.nodes[0]
    find, keys = blocks("The steps", UNDO)
    backup = Path(cluster.scratch.file("backup"))
    with (
        closing(cluster.tenant("shop")) as shop,
        closing(cluster.tenant("blog")) as blog,
        SteadyWrites([each.root() for each in cluster.nodes]),
    ):
        expect(shop.batchset([("cart:1", "old"), ("price:1", "old"), ("price:2", "old")]), 200)
        expect(shop.queue_new("mail"), 200)
        expect(shop.push("mail", "hello"), 200)
        expect(blog.set("post", "old"), 200)
        blog_scope = blog.get_path("/limits").json["scope"]
        backup.write_bytes(back_up(node))

        for _ in range(25):  # a large delete takes many calls
            expect(shop.post("/delete/prefix", {"prefix": "cart:"}), 200)
        expect(shop.queue_purge("mail"), 200)
        real = {"2027-01-31T09:30:00Z": moment(), "/backup/insi-2027-01-31": str(backup)}
        expect(shop.batchset([("price:1", "wrong"), ("price:2", "wrong")]), 200)
        real["2027-01-31T09:50:00Z"] = moment()
        expect(shop.set("price:2", "new"), 200)
        with closing(node.root()) as root:
            expect(root.post("/admin/api/delete", {"scope": blog_scope, "data": True}), 200)
        audit = re.search(
            r"call=/delete/prefix .* scope=(\w+) index=(\d+)", run_undo(cluster, find)
        )
        real["$SCOPE"], real["4711"] = audit.groups()

        by_hand = blocks("By hand", "reference/rescue.md")
        for steps in [keys], blocks("From a backup", UNDO), by_hand:
            assert "OK" in run_undo(cluster, *steps, replace=real).splitlines()
            assert shop.get("cart:1").data == "old"
            expect(shop.delete("cart:1"), 200)
        printed = run_undo(cluster, *blocks("Overwritten values", UNDO), replace=real, status=1)
        assert "to overwrite: value 'price:1': old 'old', present 'wrong'" in printed
        assert printed.endswith("ended, but 1 kept key differs from the old state\n")
        assert [shop.get(key).data for key in ("price:1", "price:2")] == ["old", "new"]
        run_undo(cluster, *blocks("A queue", UNDO), replace=real)
        assert shop.pop("mail").json["value"] == "hello"
        run_undo(cluster, *blocks("A tenant", UNDO), replace=real | {"$SCOPE": blog_scope})
        blog.close()  # the server may have closed its idle connection
        assert blog.get("post").data == "old"
    assert not {"rescue", "+undo"} & set(os.listdir(cluster.settings.values["dataDir"]))

"""The commands of docs/operations/undo.md, as an operator pastes them into sh."""

import re
from contextlib import closing
from pathlib import Path

from harness.client import expect
from harness.manual import blocks
from harness.rescue import HISTORY, UNDO, empty_node, prepare_committed, run_undo, wait_history


def test_each_mistake_is_undone(make_cluster):
    cluster = make_cluster(**HISTORY).start()
    wait_history(cluster)
    node = cluster.nodes[0]
    find, shell, settings, write, prepare, start, keys, queue, tenant, remove = blocks(
        "The steps", UNDO
    )
    get_index, overwrite = blocks("Overwritten values", UNDO)
    assert shell == ["   sudo -u insi sh"]
    with closing(cluster.tenant("shop")) as shop, closing(cluster.tenant("blog")) as blog:
        expect(shop.batchset([("cart:1", "old"), ("cart:2", "old"), ("price:1", "old")]), 200)
        expect(shop.queue_new("mail"), 200)
        expect(shop.push("mail", "hello"), 200)
        expect(blog.set("post", "old"), 200)
        blog_scope = blog.get_path("/limits").json["scope"]

        for _ in range(25):  # a large delete takes many calls
            expect(shop.post("/delete/prefix", {"prefix": "cart:"}), 200)
        expect(shop.queue_purge("mail"), 200)
        expect(shop.set("price:1", "wrong"), 200)
        with closing(node.root()) as root:
            expect(root.post("/admin/api/delete", {"scope": blog_scope, "data": True}), 200)
        titles, leader = run_undo(cluster, get_index).splitlines()
        end = int(leader.split()[titles.split().index("MATCH")]) + 1
        expect(shop.set("cart:2", "new"), 200)

        audit = run_undo(cluster, find)
        scope, index = re.search(r"call=/delete/prefix .* scope=(\w+) index=(\d+)", audit).groups()
        with empty_node(cluster) as trial:  # a person is slower than the node's proof
            assert prepare_committed(trial.nodes[0], node.data, index) is None
        found = [f"SCOPE={scope}", f"BEFORE={index}"]
        overwrite = [line.replace("5230", str(end)) for line in overwrite]
        steps = settings, found, write, prepare, start, keys, overwrite, queue
        printed = run_undo(cluster, *steps, [f"SCOPE={blog_scope}"], tenant, remove)

        assert printed.splitlines().count("OK") == 4
        assert [shop.get(key).data for key in ("cart:1", "cart:2", "price:1")] == [
            "old",
            "new",
            "old",
        ]
        assert shop.pop("mail").json["value"] == "hello"
        assert blog.get("post").data == "old"
    assert not Path(cluster.settings.values["dataDir"], "rescue").exists()

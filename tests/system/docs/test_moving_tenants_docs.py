"""Tenants move to another cluster, as docs/operations/cluster.md says."""

from contextlib import closing
from pathlib import Path

from harness.client import expect
from harness.manual import blocks
from harness.rescue import run_undo
from harness.restoring import back_up, restore


def test_a_cluster_is_split(make_cluster, insic):
    old, new = make_cluster().start(), make_cluster()
    assert old.settings.root_token() != new.settings.root_token()
    keys = {name: old.create_key(name) for name in ("stays", "moves")}
    for name, key in keys.items():
        with closing(old.nodes[0].client(key)) as client:
            expect(client.set("name", name), 200)
    restore(new.nodes[0], back_up(old.nodes[0]))
    new.start()

    for cluster, own, other in ((old, "stays", "moves"), (new, "moves", "stays")):
        run = insic(
            "--config", cluster.config_path, "--root", "api", "delete", keys[other], "--data"
        )
        assert run.status == 0, run.error
        with closing(cluster.nodes[0].client(keys[own])) as client:
            assert client.get("name").data == own
        with closing(cluster.nodes[0].client(keys[other])) as client:
            assert client.get("name").status == 401


def test_one_tenant_is_moved(make_cluster):
    old, new = make_cluster().start(), make_cluster(limits={"newScope": {"blob_bytes": 1}}).start()
    key, content = old.create_key("shop"), bytes(range(256))
    with closing(old.nodes[0].client(key)) as client:
        expect(client.set("a value", "text"), 200)
        expect(client.atomic_add("a counter", 42), 200)
        expect(client.blob("PUT", "a/blob 1", content, Content_Type="image/png"), 200)
        expect(client.queue_new("jobs"), 200)
        expect(client.push("jobs", "one"), 200)
        scope = client.get_path("/limits").json["scope"]
    backup = Path(new.scratch.file("backup"))
    backup.write_bytes(back_up(old.nodes[0]))

    [move] = blocks("Move one tenant", "operations/cluster.md")
    run_undo(new, move, replace={"$SCOPE": scope, "/backup/insi-2027-01-31": str(backup)})

    with closing(new.nodes[0].client(key)) as client:
        assert client.get("a value").data == "text"
        assert client.atomic_get("a counter").json["value"] == 42
        assert client.blob("GET", "a/blob 1").body == content
        assert client.pop("jobs").json["value"] == "one"

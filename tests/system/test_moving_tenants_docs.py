"""Tenants move to another cluster, as docs/operations/cluster.md says."""

import os
import subprocess
from contextlib import closing

from harness import binaries
from harness.client import expect
from harness.manual import blocks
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


def test_one_tenant_is_moved(make_cluster, insic):
    environment = {"PATH": f"{binaries.BUILD}:{os.environ['PATH']}"}
    for name in ("OLD", "NEW"):
        cluster = make_cluster().start()
        environment[f"{name}_URL"] = f"http://127.0.0.1:{cluster.nodes[0].http_port}"
        environment[f"{name}_KEY"] = cluster.create_key("shop")

    def at(name, *arguments, **how):
        place = ["--endpoint", environment[f"{name}_URL"], "--key", environment[f"{name}_KEY"]]
        run = insic(*place, *arguments, **how)
        assert run.status == 0, run.error
        return run.out

    content = bytes(range(256))
    at("OLD", "set", "a value", "-", stdin=content)
    at("OLD", "atomic", "add", "a counter", "42")
    at("OLD", "blob", "put", "a/blob 1", "-", "--type", "image/png", stdin=content)
    at("OLD", "blob", "put", "empty", "-", stdin=b"")
    (script,) = blocks("Move one tenant", "operations/cluster.md")
    subprocess.run(["bash", "-c", "\n".join(script)], env=environment, check=True, timeout=60)

    assert at("NEW", "get", "a value", "--raw") == content
    assert at("NEW", "atomic", "get", "a counter") == b"42\n"
    assert at("NEW", "blob", "get", "a/blob 1") == content
    assert at("NEW", "blob", "list") == at("OLD", "blob", "list")

"""A backup under writers, all nodes lost, and a new cluster with its data."""

import os
import re

import pytest

from harness.client import expect
from harness.manual import Manual
from harness.subscriber import Subscriber
from harness.wait import until
from harness.writers import Writers

HEAD = 120
BLOB = os.urandom(300_000)


def state_hashes(manifest):
    """Of the state workers: in the manifest, each follows the checksum of the worker's file."""
    found = re.findall(rb"\xc4\x20.{32}\xcf(.{8})", manifest, re.S)
    assert len(found) == 3, manifest
    return found


def restored(node):
    """The manifest of the snapshot from which the node continues."""
    folder = os.path.join(node.data, "snapshots")
    with open(os.path.join(folder, min(os.listdir(folder)), "manifest"), "rb") as file:
        return file.read()


def manifest_of(backup):
    """It is the first file after the head (base/backup/backup.h)."""
    data = backup.read_bytes()
    size = int.from_bytes(data[40:48], "little")
    return data[HEAD : HEAD + size]


def fill(client):
    expect(client.blob("PUT", "blob", BLOB, cache_control="public"), 200)
    expect(client.set("value", "1"), 200)
    expect(client.atomic_add("counter", 7), 200)
    expect(client.cache_set("cache", "2", 3600), 200)
    expect(client.queue_new("queue"), 200)
    expect(client.push("queue", "item"), 200)
    expect(client.acquire("lock", ttl=86400, owner="ada"), 200)
    return expect(client.publish("topic", "event"), 200).index


def check(client):
    blob = expect(client.blob("GET", "blob"), 200)
    assert (blob.body, blob.headers["cache-control"]) == (BLOB, "public")
    assert expect(client.get("value"), 200).data == "1"
    assert expect(client.atomic_get("counter"), 200).json["value"] == 7
    assert expect(client.cache_get("cache"), 200).data == "2"
    assert expect(client.queue_peek("queue"), 200).json["value"] == "item"
    assert expect(client.lock_get("lock"), 200).json["holders"][0]["owner"] == "ada"


@pytest.mark.gate
def test_all_nodes_are_lost_and_restored_from_a_backup(three, insic, tmp_path):
    backup = tmp_path / "backup"
    token, other = three.create_key("tenant"), three.create_key("writers")
    leader = three.wait_leader()
    first, second = three.followers(leader)
    client = leader.client(token)
    position = fill(client)
    save = ["--config", three.config_path, "--root", "--target", first.id, "backup"]
    with Writers(leader, other):
        run = insic(*save, str(backup))
        assert run.status == 0, run.error
        assert run.text.startswith(f"{backup}: complete, ")
    assert expect(client.set("later", "1"), 200)
    client.close()
    assert os.listdir(tmp_path) == ["backup"]
    assert insic("backup", "--verify", str(backup)).out == run.out

    for node in three.nodes:
        node.kill()
    three.allow("event=rebuild_ordered", "event=cluster_replaced", "event=cluster_differs")
    manual = Manual(
        three,
        "All lost, with a backup",
        {"node0": first, "node1": leader},
        {"/backup/insi-2026-11-24": str(backup)},
    )
    manual.run(0)
    assert state_hashes(restored(first)) == state_hashes(manifest_of(backup))
    manual.run(1)
    client = first.client(token)
    check(client)
    assert client.get("later").status == 404
    subscriber = Subscriber(first, token, "topic", after=position)
    subscriber.wait(2)
    assert subscriber.gaps, "a position from before gets a gap"
    assert subscriber.indexes[0] > position + (1 << 40), "and then what is retained"
    subscriber.close()
    second.start(wait=False)
    second.log.wait_for("cluster_replaced")
    manual.run(2)
    manual.run(2, node1=second)
    three.wait_voters()
    three.wait_equal()
    assert "tenant" in manual.run(3)
    client.close()
    assert first.stop() == 0
    first.start(wait=False, options=["--restore", str(backup)])
    assert first.wait_exit() == 1
    assert "is not empty: start the node without --restore" in first.log.text()
    first.start()
    until(lambda: three.status(first)["node"], "it is a member again")

"""Blobs of 0.3.0, and the headers that blobs keep from level 3 on."""

from contextlib import closing

from harness.blobs import PIECE, digest
from harness.client import expect
from harness.quotas import use

CONTENT = bytes(range(256)) * (PIECE // 128)
STORED = {"content_disposition": "attachment", "cache_control": "public"}


def test_old_blobs_stay_as_they_are_and_new_ones_keep_their_headers(make_old, insic):
    upgrade = make_old(new=1, level=2)
    new, old = upgrade.nodes[:2]
    token = upgrade.cluster.create_key("blobs")
    for node in (old, new):
        with closing(node.client(token)) as client:
            expect(client.blob("PUT", node.id, b"", content_disposition="x" * 256), 200)
            expect(client.blob("PUT", node.id, CONTENT, content_type="a/b", **STORED), 200)
        flags = ["--endpoint", f"http://127.0.0.1:{node.http_port}", "--key", token]
        run = insic(*flags, "blob", "put", "k", "-", "--cache-control", "public", stdin=b"x")
        assert "UPGRADE_PENDING" in run.error
    with closing(new.client(token)) as client:
        strict = client.blob("PUT", "k", b"x", prefer="handling=strict", **STORED)
        expect(strict, 503, "UPGRADE_PENDING")
        expect(client.blob("PUT", "k", b"x", content_digest=digest(b"y")), 400)
        before, used = client.get_path("/blobs").data, use(client, "blob_bytes")
        assert [list(item) for item in before] == [["key", "bytes", "content_type", "index"]] * 2
        upgrade.cluster.wait_equal()

    for node in upgrade.nodes[1:]:
        upgrade.install(node)
    upgrade.wait_level()
    with closing(old.client(token)) as client:
        assert (client.get_path("/blobs").data, use(client, "blob_bytes")) == (before, used)
        got = expect(client.blob("GET", old.id), 200)
        assert (got.body, got.headers["cache-control"]) == (CONTENT, "private, no-cache")
        expect(client.blob("PUT", old.id, CONTENT, content_type="a/b", **STORED), 200)
        assert client.blob("HEAD", old.id).headers["cache-control"] == "public"
        assert use(client, "blob_bytes") == used + len("".join(STORED.values()))
    upgrade.cluster.wait_equal()

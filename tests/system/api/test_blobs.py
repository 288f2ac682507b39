"""Blobs on one node (docs/reference/blobs.md)."""

import os
import shutil
import signal
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import http2
from harness.blobs import PIECE, Download, Upload, digest, stored, wait_stored
from harness.certificates import Authority
from harness.client import BASE, expect
from harness.disk import Unavailable, slow_syncs
from harness.metrics import Metrics
from harness.quotas import expect_full, limit, use
from harness.raw import Closed, Raw, request
from harness.timing import expect_below
from harness.wait import until
from harness.writers import Writers

CONTENT = os.urandom(16 * PIECE)
LARGE = os.urandom(8 << 20)  # more than the buffers of sockets hold


def announce(node, token, length, *headers):
    """The answer to a PUT whose body is never sent."""
    with Raw(node.http_port) as raw:
        raw.send(request("PUT", "/blobs/k", token, None, [f"Content-Length: {length}", *headers]))
        return raw.answer()


def put_chunked(node, token, content):
    with Raw(node.http_port) as raw:
        raw.send(request("PUT", "/blobs/k", token, None, ["Transfer-Encoding: chunked"]))
        raw.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(content), content))
        return raw.answer()


@pytest.mark.parametrize("size", [0, 1, 65537, PIECE, PIECE + 1, 2 * PIECE, 1_000_000])
def test_a_blob_comes_back_as_it_was_stored(api, size):
    put = expect(api.blob("PUT", "k", CONTENT[:size], content_type="text/html"), 200)
    for method, body in (("HEAD", b""), ("GET", CONTENT[:size])):
        got = expect(api.blob(method, "k"), 200)
        assert got.body == body
        assert got.headers["etag"] == put.headers["etag"] == f'"{put.index}"'
        assert got.headers["content-length"] == str(size)
        assert got.headers["content-type"] == "text/html"
        assert got.headers["content-security-policy"] == "sandbox"
        assert got.headers["x-content-type-options"] == "nosniff"
        assert got.headers["referrer-policy"] == "no-referrer"
    expect(api.get("k"), 404)
    for _ in range(2):
        expect(api.blob("DELETE", "k"), 200)
        expect(api.blob("GET", "k"), 404, "NOT_FOUND")


def test_lists_and_the_calls_of_the_go_client(api, root):
    keys = ["a+b", "dir/../ä ?%", "dir//x"]
    first = expect(api.call("PUT", "/blobs/a+b", b"123"), 200).index
    for key in keys[1:]:
        expect(api.blob("PUT", key, key.encode(), content_type='a/b; c="d"'), 200)
    item = {"key": "a+b", "bytes": 3, "content_type": "application/octet-stream", "index": first}
    assert api.get_path("/blobs", limit=1).json == {"data": [item], "next": "a+b"}
    [last] = api.get_path("/blobs", prefix="dir/", after=keys[1]).data
    assert (last["key"], last["content_type"]) == (keys[2], 'a/b; c="d"')
    assert api.get_path("/blob/iterate/prefix", offset=1).data == keys[1:]
    assert api.get_path("/blob/get", key=keys[1]).body == keys[1].encode()
    expect(root.blob("GET", keys[1]), 404)
    expect(api.post("/blob/delete", {"key": keys[1]}), 200)
    expect(api.get_path("/blob/get", key=keys[1]), 404)


def test_bad_requests_name_their_cause(api):
    for key, headers, cause in [
        ("", {}, "empty"),
        ("k" * 481, {}, "480"),
        *[(key, {}, "percent-encoded") for key in ("%", "%00", "%ff")],
        *[("k", {"If-Match": tags}, "if-match") for tags in ("", "7", '"7', '"7",' * 33)],
        *[("k", {"Content-Type": text}, "Content-Type") for text in ("x" * 256, "ä")],
        ("k", {"Content-Range": "bytes 1-1/2"}, "Content-Range"),
        ("k", {"Content-Encoding": "gzip"}, "Content-Encoding"),
    ]:
        assert cause in expect(api.call("PUT", f"/blobs/{key}", b"x", headers), 400).json["message"]
    assert api.get_path("/blobs").data == []
    assert expect(api.blob("POST", "k"), 405).headers["allow"] == "GET, HEAD, PUT, DELETE"


def test_ranges(api):
    size, huge = len(CONTENT), 1 << 70
    tag = expect(api.blob("PUT", "k", CONTENT), 200).headers["etag"]
    for text, first, end in [
        ("0-0", 0, 1),
        (f"{PIECE - 1}-{3 * PIECE}", PIECE - 1, 3 * PIECE + 1),
        (f"{PIECE}-", PIECE, size),
        (f"5-{huge}", 5, size),
        ("-3", size - 3, size),
        (f"-{huge}", 0, size),
    ]:
        got = expect(api.blob("GET", "k", range=f"bytes={text}", if_range=tag), 206)
        assert got.headers["content-range"] == f"bytes {first}-{end - 1}/{size}"
        assert got.body == CONTENT[first:end]
    for text in (f"{size}-", f"{huge}-", "-0"):
        got = expect(api.blob("GET", "k", range=f"bytes={text}"), 416, "RANGE_NOT_SATISFIABLE")
        assert got.headers["content-range"] == f"bytes */{size}"
    for text in ("bytes=2-1", "bytes=-", "bytes=0-1,4-5", "lines=0-1"):
        assert expect(api.blob("GET", "k", range=text), 200).body == CONTENT
    assert expect(api.blob("GET", "k", range="bytes=0-0", if_range='"1"'), 200).body == CONTENT


def test_conditions(api, shared, token):
    expect(api.blob("PUT", "k", b"0", if_match="*"), 412, "PRECONDITION_FAILED")
    tag = expect(api.blob("PUT", "k", b"1", if_none_match="*"), 200).headers["etag"]
    expect(announce(shared, token, 1 << 30, "If-None-Match: *"), 412)
    for method in ("GET", "PUT", "DELETE"):
        expect(api.blob(method, "k", if_match=f'"other", W/{tag}'), 412)
    cached = expect(api.blob("GET", "k", if_none_match=f"W/{tag}"), 304)
    assert cached.headers["etag"] == tag and "content-length" not in cached.headers
    new = expect(api.blob("PUT", "k", b"2", if_match=f'"x", {tag}'), 200).headers["etag"]
    assert expect(api.blob("GET", "k", if_none_match=tag), 200).body == b"2"
    expect(api.blob("DELETE", "k", if_match=new), 200)


def test_uploads_at_the_same_time_are_never_mixed(shared, token):
    def put_and_get(number):
        client = shared.client(token)
        expect(client.blob("PUT", "k", bytes([number]) * 3 * PIECE), 200)
        body = expect(client.blob("GET", "k"), 200).body
        assert body == body[:1] * 3 * PIECE

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(put_and_get, range(32)))


def test_uploads_that_fail_leave_nothing(make_cluster):
    cluster = make_cluster(limits={"maxBlob": len(CONTENT)}).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    client = node.client(token)
    late = Upload(node, token, "k", CONTENT, "If-None-Match: *")
    expect(client.blob("GET", "k"), 404)
    expect(client.blob("PUT", "k", b"first"), 200)
    expect(late.finish(), 412)
    expect(announce(node, token, len(CONTENT) + 1), 413, "PAYLOAD_TOO_LARGE")
    expect(put_chunked(node, token, CONTENT + b"x"), 413)
    for leave in (Upload.close, Upload.reset):
        wait_stored(node, 1, 1, 0)
        leave(Upload(node, token, "k", CONTENT))
    wait_stored(node, 1, 1, 0)
    assert client.blob("GET", "k").body == b"first"
    expect(put_chunked(node, token, CONTENT), 200)
    assert stored(node) == (1, 16, 0)


def test_a_download_survives_an_overwrite_but_not_a_delete(cluster, node):
    token = cluster.create_key("tenant")
    client = node.client(token)
    expect(client.blob("PUT", "k", LARGE), 200)
    with Download(node, token, "k") as download, pytest.raises(Closed):
        expect(client.blob("DELETE", "k"), 200)
        wait_stored(node, 0, 0, 0)
        expect(client.blob("PUT", "k", LARGE), 200)
        download.answer()
    Download(node, token, "k").reset()
    with Download(node, token, "k") as download:
        expect(client.blob("PUT", "k", LARGE[::-1]), 200)
        node.restart_worker("storage", signal.SIGTERM)
        assert download.answer().body == LARGE


def test_uploads_count_for_the_limit_while_they_are_under_way(cluster, node):
    client = cluster.tenant("tenant")
    token, cost = client.token, len(CONTENT) + len("k" + "application/octet-stream") + 160
    limit(node, client, blob_bytes=cost)
    expect_full(announce(node, token, len(CONTENT) + 1), "blob_bytes")
    for content in (CONTENT + b"x", CONTENT * 2):
        expect_full(put_chunked(node, token, content), "blob_bytes")
        wait_stored(node, 0, 0, 0)
    upload = Upload(node, token, "k", CONTENT)
    assert use(client, "blob_bytes") == cost
    expect_full(client.blob("PUT", "empty"), "blob_bytes")
    expect(upload.finish(), 200)
    expect(client.blob("PUT", "k"), 200)
    assert use(client, "blob_bytes") == cost - len(CONTENT)
    expect(client.blob("DELETE", "k"), 200)
    assert use(client, "blob_bytes") == 0


def test_a_revoked_key_ends_its_downloads(shared, tenant):
    client = tenant.key()
    expect(client.blob("PUT", "k", LARGE), 200)
    with Download(shared, client.token, "k") as download, pytest.raises(Closed):
        expect(tenant.root.post("/admin/api/revoke", {"id": client.id}), 200)
        download.answer()


@pytest.mark.extra
def test_downloads_over_http_2(make_cluster, tmp_path):
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(tls=tls).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    client = node.client(token)
    curl = ["curl", "-fs", "--http2", "--cacert", tls["ca"], "-H", f"Authorization: {token}"]
    curl.append(f"https://localhost:{node.http_port}{BASE}/blobs/k")
    for content in (b"", LARGE * 6):  # more than curl's window
        expect(client.blob("PUT", "k", content), 200)
        assert subprocess.check_output(curl) == content
    assert subprocess.check_output([*curl, "-I"]).startswith(b"HTTP/2 200")
    assert subprocess.check_output([*curl, "-H", "If-None-Match: *"]) == b""
    with subprocess.Popen(curl, stdout=subprocess.PIPE) as download:
        download.stdout.read(1)
        expect(client.blob("DELETE", "k"), 200)
        wait_stored(node, 0, 0, 0)
        download.communicate(timeout=30)
    assert download.returncode != 0

    upload = [*curl, "-T", "-", "-w", "%{http_code}", "-H", f"Content-Digest: {digest(CONTENT)}"]
    for content, status, left in ((CONTENT[1:], b"400", (0, 0, 0)), (CONTENT, b"200", (1, 16, 0))):
        sent = subprocess.run(upload, input=content, stdout=subprocess.PIPE, check=False)
        assert sent.stdout.endswith(status)
        wait_stored(node, *left)


@pytest.mark.parametrize("size", [PIECE, PIECE + 1, 64 << 10, (64 << 10) + 1])
def test_a_short_download_survives_an_overwrite(make_cluster, tmp_path, size):
    """A closed window of HTTP/2 holds the download after its first step."""
    cluster = make_cluster(tls=Authority(tmp_path / "ca").sign()).start()
    node, token, body = cluster.nodes[0], cluster.create_key("tenant"), b""
    client = node.client(token)
    expect(client.blob("PUT", "k", CONTENT[:size]), 200)
    with http2.connect(node, struct.pack(">HI", http2.INITIAL_WINDOW_SIZE, 0)) as connection:
        flags, block = http2.END_HEADERS | http2.END_STREAM, http2.block("GET", "/blobs/k", token)
        connection.sendall(http2.frame(http2.HEADERS, flags, 1, block))
        http2.receive(connection, http2.HEADERS, 1)
        expect(client.blob("PUT", "k", b"new"), 200)
        connection.sendall(http2.window_update(0, size) + http2.window_update(1, size))
        while len(body) < size:
            body += http2.receive(connection, http2.DATA, 1)
    assert body == CONTENT[:size]


def test_a_deleted_tenant_leaves_nothing(cluster, node):
    token, root = cluster.create_key("tenant"), node.root()
    client = node.client(token)
    expect(root.blob("PUT", "0", b"stays"), 200)
    for number in range(260):  # more than one step removes
        expect(client.blob("PUT", str(number), CONTENT if number < 3 else b""), 200)
    upload = Upload(node, token, "k", CONTENT)
    expect(root.delete_key(token), 200)
    expect(upload.finish(), 401)
    wait_stored(node, 1, 1, 0)


def test_a_blob_outlives_the_snapshots_that_its_upload_causes(make_cluster):
    cluster = make_cluster(raft={"snapshotLogSize": "1MiB"}).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    with Upload(node, token, "k", LARGE) as upload:
        until(lambda: node.log.find("snapshot_made"), "a snapshot is made", 30, 0.1)
        expect(upload.finish(), 200)
    assert node.stop() == 0
    shutil.rmtree(os.path.join(node.data, "values"))
    node.start()
    assert node.client(token).blob("GET", "k").body == LARGE


def test_an_upload_beside_small_writes_is_whole(cluster, node):
    token, content = cluster.create_key("tenant"), LARGE * 2
    client = node.client(token)
    with ThreadPoolExecutor(1) as pool:
        upload = pool.submit(node.client(token).blob, "PUT", "k", content)
        while not upload.done():
            expect(client.set("k", "v"), 200)
    expect(upload.result(), 200)
    assert client.blob("GET", "k").body == content


@pytest.mark.extra
def test_a_blob_that_does_not_fit_the_disk(make_cluster, disk_of):
    cluster = make_cluster()
    node = cluster.nodes[0]
    disk_of(cluster, lambda disk: disk.tmpfs(192))
    node.start()
    client = node.root()
    expect(client.blob("PUT", "k", LARGE * 12), 507, "STORAGE_FULL")
    wait_stored(node, 0, 0, 0)
    until(lambda: client.blob("PUT", "k", CONTENT).status == 200, "there is room again", 60, 0.2)


def test_pages_of_other_origins(make_cluster):
    origin = "https://app.example"
    client = make_cluster(cors={"allowedOrigins": [origin]}).start().tenant("tenant")
    asked = client.blob("OPTIONS", "k", origin=origin, access_control_request_method="PUT")
    assert "PUT" in expect(asked, 200).headers["access-control-allow-methods"]
    for method in ("PUT", "GET"):
        headers = expect(client.blob(method, "k", origin=origin), 200).headers
        assert headers["access-control-allow-origin"] == origin
        assert "content-range, etag" in headers["access-control-expose-headers"]
        assert "content-disposition, content-encoding" in headers["access-control-expose-headers"]
        assert headers.get_all("vary") == ["Authorization, Origin"]
    assert client.blob("GET", "k").headers["vary"] == "Authorization, Origin"  # as for an <img>


@pytest.mark.timing
def test_an_upload_shares_the_slow_syncs_of_writers(make_cluster):
    """The upload needs some 100 syncs. With one piece at a time, it would need 1,000."""
    try:
        environment = slow_syncs(20)
    except Unavailable as reason:
        pytest.skip(str(reason))
    cluster = make_cluster(gateway={"processes": 1}).start(environment=environment)
    node, token, content = cluster.nodes[0], cluster.create_key("tenant"), LARGE * 4
    with Writers(node, token, count=4):
        expect(node.client(token).blob("PUT", "k", content), 200)
    metrics = Metrics(expect(node.root().call("GET", "/metrics"), 200).body.decode())
    # The writers cause syncs for as long as the upload takes, so this is a duration.
    expect_below(metrics.get("log_fsync_duration_seconds_count"), len(content) // PIECE, "syncs")


@pytest.mark.parametrize("content", [b"small", CONTENT], ids=["one piece", "pieces"])
def test_a_repeated_write_of_a_blob_does_not_undo_a_later_one(api, content):
    first = expect(api.blob("PUT", "k", content, Idempotency_Key="put"), 200).json
    expect(api.blob("DELETE", "k", Idempotency_Key="delete"), 200)
    expect(api.blob("PUT", "k", b"newer"), 200)
    expect(api.blob("DELETE", "k", Idempotency_Key="delete"), 200)
    assert expect(api.blob("PUT", "k", content, Idempotency_Key="put"), 200).json == first
    for other in ("PUT", "k", content[::-1]), ("PUT", "other", content), ("DELETE", "k"):
        expect(api.blob(*other, Idempotency_Key="put"), 422, "KEY_REUSED")
    assert api.blob("GET", "k").body == b"newer"

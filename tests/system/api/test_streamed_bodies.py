"""Bodies that the gateway takes while they arrive, over HTTP/1.1, TLS and HTTP/2."""

import json
import os
import signal
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from harness import binaries, http2, processes
from harness.certificates import Authority
from harness.client import BASE, expect
from harness.raw import Raw, request
from harness.wait import until

CHUNKED, EXPECT = "Transfer-Encoding: chunked", "Expect: 100-continue"
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
LARGE = os.urandom(4 << 20)  # more than any other body may have


def put(token, *headers, body=None, key="k"):
    return request("PUT", f"/blobs/{key}", token, body, headers)


def chunks(*parts):
    return b"".join(b"%X;a=b\r\n%s\r\n" % (len(p), p) for p in parts) + b"0\r\nSum: 1\r\n\r\n"


def test_uploads_keep_their_place_in_a_pipeline(shared, token, api):
    disguised = request("DELETE", "/blobs/a", token)
    requests = [
        request("GET", "/ping", token),
        put(token, body=LARGE, key="a"),
        request("POST", "/set", token, None, [CHUNKED]) + chunks(b'{"key":"k",', b'"value":"v"}'),
        b"\r\n" + put(token, CHUNKED, EXPECT, key="b") + chunks(b"x", LARGE),
        put(token, body=disguised, key="c"),
        put(token, key="d"),
    ]
    with Raw(shared.http_port) as raw:
        raw.send(b"".join(requests))
        assert [raw.answer().status for _ in requests] == [200] * len(requests)
        raw.send(put("unknown", body=disguised))
        expect(raw.answer(), 401)
        for byte in put(token, CHUNKED, key="e") + chunks(b"one", b"two"):
            raw.send(bytes([byte]))
        expect(raw.answer(), 200)
    contents = [LARGE, b"x" + LARGE, disguised, b"", b"onetwo"]
    assert [api.blob("GET", key).body for key in "abcde"] == contents


def test_a_refusal_comes_instead_of_100_continue(shared, token):
    for head, status in [
        (put(None, EXPECT, "Content-Length: 5"), 401),
        (put("unknown", EXPECT, CHUNKED), 401),
        (put(token, EXPECT, f"Content-Length: {2 << 30}"), 413),
        (put(token, EXPECT, f"Content-Length: {1 << 20}", "If-Match: *"), 412),
        (put(token, EXPECT, CHUNKED, "If-Match: *"), 412),
    ]:
        with Raw(shared.http_port) as raw:
            raw.send(head)
            answer = raw.socket.recv(4096)
            assert answer.startswith(b"HTTP/1.1 %d" % status) and b"Connection: close" in answer


def test_a_client_that_sends_everything_first_gets_its_refusal(shared):
    with Raw(shared.http_port) as raw:
        raw.send(put("unknown", body=LARGE * 16))
        expect(raw.answer(), 401)


def test_unclear_framing_is_refused(shared, token, api):
    for message in [
        put(token, CHUNKED, body=chunks(b"x")),
        put(token, "Content-Length: 1", body=b"x"),
        put(token, "Content-Length: -1"),
        put(token, "Transfer-Encoding: gzip, chunked"),
        put(token, "Expect: nothing", body=b"x"),
        put(token, CHUNKED) + b"1\nx\n0\n\n",
        put(token, CHUNKED, EXPECT) + b"1\r\nxx\r\n",
        put(token, CHUNKED) + b"1" + b"0" * 16 + b"\r\n",
        put(token, CHUNKED) + b"1;" + b"x" * 20_000,
    ]:
        with Raw(shared.http_port) as raw:
            raw.send(message)
            assert expect(raw.answer(), 400).headers["connection"] == "close"
    expect(api.blob("GET", "k"), 404)


@pytest.mark.extra
@pytest.mark.slow
def test_stalled_uploads_are_bounded_and_given_up(make_cluster):
    cluster = make_cluster(gateway={"processes": 1}).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    client = node.client(token)
    with ExitStack() as stack:
        stalled = [stack.enter_context(Raw(node.http_port, 30)) for _ in range(64)]
        for raw in stalled:
            raw.send(put(token, CHUNKED, EXPECT))
            assert raw.socket.recv(100) == CONTINUE
        assert "retry-after" in expect(client.blob("PUT", "k", LARGE), 429).headers
        expect(client.set("k", "v"), 200)
        for raw in stalled:
            assert "too slowly" in expect(raw.answer(), 400).json["message"]
    expect(client.blob("PUT", "k", LARGE), 200)


@pytest.mark.parametrize("length, most", [(len(LARGE), 64), (1000, 256)])
def test_one_tenant_cannot_take_all_uploads(make_cluster, length, most):
    cluster = make_cluster(gateway={"processes": 1}).start()
    node = cluster.nodes[0]
    greedy, other = cluster.create_key("greedy"), cluster.create_key("other")
    with ExitStack() as stack:
        for token, count in ((greedy, most), (other, 4)):
            for _ in range(count):
                raw = stack.enter_context(Raw(node.http_port))
                raw.send(put(token, f"Content-Length: {length}", EXPECT))
                assert raw.socket.recv(100) == CONTINUE
            expect(node.client(token).blob("PUT", "k", LARGE), 429)
        raw.send(LARGE[:length])
        expect(raw.answer(), 200)


def test_a_client_waits_for_a_busy_node(cluster, node):
    token, storage = cluster.create_key("tenant"), node.worker("storage")
    with Raw(node.http_port) as raw:
        raw.send(put(token, EXPECT, f"Content-Length: {1 << 30}"))
        assert raw.socket.recv(100) == CONTINUE
        storage.signal(signal.SIGSTOP)
        raw.socket.settimeout(0.5)
        with pytest.raises(TimeoutError):
            raw.send(LARGE * 6)
        storage.signal(signal.SIGCONT)


@pytest.fixture
def secure(make_cluster, tmp_path):
    """A node with TLS, and a token."""
    cluster = make_cluster(tls=Authority(tmp_path / "ca").sign(), limits={"maxBlob": "5MiB"})
    return cluster.start().nodes[0], cluster.create_key("tenant")


def curl_command(node, token, version, path, *arguments):
    command = ["curl", "-sS", "--noproxy", "*", f"--http{version}", "--expect100-timeout", "60"]
    command += ["--cacert", node.settings.values["tls"]["ca"], "-H", f"Authorization: {token}"]
    return [*command, *arguments, f"https://localhost:{node.http_port}{BASE}{path}"]


@pytest.mark.extra
@pytest.mark.parametrize("version", ["1.1", "2"])
def test_curl_uploads_over_tls(secure, tmp_path, version):
    node, token = secure
    file = tmp_path / "file"
    file.write_bytes(LARGE)

    def curl(path, *arguments, key=token, stdin=LARGE):
        command = curl_command(node, key, version, path, *arguments)
        return json.loads(subprocess.check_output(command, input=stdin, timeout=30))

    assert "index" in curl("/blobs/a", "-T", file)
    assert "index" in curl("/blobs/b", "-T", "-", "-H", EXPECT)
    assert "index" in curl("/blob/set", "-F", f"blob=@{file}", "-F", "key=c")
    assert curl("/blobs/a", "-T", file, key="x")["error_type"] == "AUTHENTICATION_FAILED"
    assert curl("/blobs/d", "-T", file, "-H", "If-Match: *")["error_type"] == "PRECONDITION_FAILED"
    assert curl("/blobs/a", "-T", "-", stdin=LARGE * 3)["error_type"] == "PAYLOAD_TOO_LARGE"
    assert [node.client(token).blob("GET", key).body for key in "abc"] == [LARGE] * 3


@pytest.mark.extra
@pytest.mark.varied
@pytest.mark.slow
@pytest.mark.parametrize(("version", "mib"), [("1.1", 4), ("2", 4), ("2", 2)])
def test_all_uploads_together_take_little_memory(make_cluster, tmp_path, version, mib):
    """The clients are not curl 7.88, which spins while the window of HTTP/2 is closed. 64 of those
    would leave the node no processor."""
    cluster = make_cluster(tls=Authority(tmp_path / "ca").sign(), gateway={"processes": 1}).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    gateway, sizes = node.worker("gateway"), []
    seconds = 150  # the uploads share the node, so each lasts as long as all together
    content = LARGE[: mib << 20]

    def upload():
        if version == "2":
            return http2.put(node, token, "/blobs/k", content, seconds)
        with closing(node.client(token, seconds)) as client:
            return client.blob("PUT", "k", content).body

    def measure():
        sizes.append(processes.anonymous_mib(gateway.pid))
        return all(answer.done() for answer in answers)

    with ThreadPoolExecutor(64) as pool:
        answers = [pool.submit(upload) for _ in range(64)]
        until(measure, "the uploads end", seconds, 0.02)
    assert all("index" in json.loads(answer.result()) for answer in answers)
    assert binaries.sanitized() or max(sizes) < 64


@pytest.mark.extra
def test_answers_that_are_not_taken_hold_no_room_of_uploads(secure):
    node, token = secure
    with http2.connect(node, struct.pack(">HI", http2.INITIAL_WINDOW_SIZE, 0)) as connection:
        for stream in range(1, 180, 2):
            block = http2.block("PUT", f"/blobs/{stream}", token)
            connection.sendall(http2.frame(http2.HEADERS, http2.END_HEADERS, stream, block))
            connection.sendall(http2.frame(http2.DATA, http2.END_STREAM, stream, b"data"))
            http2.receive(connection, http2.HEADERS, stream)
        assert len(node.client(token).get_path("/blobs").data) == 90


def test_streams_of_one_connection_do_not_disturb_each_other(secure):
    node, token = secure

    def begin(stream, key=token, **headers):
        block = http2.block("PUT", f"/blobs/{stream}", key, headers)
        return http2.frame(http2.HEADERS, http2.END_HEADERS, stream, block)

    def data(stream, flags=0):
        return http2.frame(http2.DATA, flags, stream, b"data")

    with http2.connect(node) as connection:
        connection.sendall(begin(1) + data(1) + begin(3, "unknown") + data(3))
        assert b"AUTHENTICATION_FAILED" in http2.receive(connection, http2.DATA, 3)
        assert http2.receive(connection, http2.RST_STREAM, 3) == bytes(4)
        connection.sendall(data(3) + begin(5) + data(5))
        connection.sendall(http2.frame(http2.RST_STREAM, 0, 5, bytes(4)))
        for stream, length, words in [(7, "3", b"longer"), (9, "5", b"shorter")]:
            connection.sendall(begin(stream, **{"content-length": length}))
            connection.sendall(data(stream, http2.END_STREAM))
            assert words in http2.receive(connection, http2.DATA, stream)
        trailers = b"\0" + http2.text("sum") + http2.text("1")
        last = http2.END_STREAM | http2.END_HEADERS
        connection.sendall(data(1) + http2.frame(http2.HEADERS, last, 1, trailers))
        assert b"index" in http2.receive(connection, http2.DATA, 1)
        connection.sendall(begin(11) + data(11))
    listed = node.client(token).get_path("/blobs").data
    assert [(blob["key"], blob["bytes"]) for blob in listed] == [("1", 8)]

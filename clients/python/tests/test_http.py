"""The HTTP of the blocking client, against a server that sends the bytes that a test gives it."""

import concurrent.futures
import contextlib
import gzip
import itertools
import json
import select
import socket
from unittest import mock
from urllib.parse import quote

import pytest

import insi
from insi._net.http import Pool
from insi._net.request import read_request
from insi._net.runtime import Exchange, parse_json

OK = b"HTTP/1.1 200 OK\r\n"
WHOLE = OK + b'Content-Length: 7\r\n\r\n{"n":1}'
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
PACKED = gzip.compress(b'{"n":1}')
STREAM = OK + b"content-TYPE: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"


class Server:
    """The test plays the server, while the calls of `db` run in another thread."""

    def __init__(self, stack):
        self._stack = stack
        self.start = stack.enter_context(concurrent.futures.ThreadPoolExecutor()).submit
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.listener.settimeout(30)
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.db = stack.enter_context(insi.connect(self.url))

    def write(self):
        """Begins a write that is not retried, so that no retry hides a fault."""
        return self.start(self.db.call, "/admin/x", {"a": 1})

    def accept(self):
        self.peer = self._stack.enter_context(self.listener.accept()[0])
        self.peer.settimeout(30)
        return self.peer.recv(65536)

    def answer(self, response, close=False):
        """Answers a write on a new connection, and returns its result."""
        call = self.write()
        self.accept()
        with contextlib.suppress(ConnectionError):
            self.peer.sendall(response)
        if close:
            self.peer.close()
        return call.result(30)


@pytest.fixture
def server():
    with contextlib.ExitStack() as stack:
        yield Server(stack)


@contextlib.contextmanager
def spy(name, effect=None):
    method = mock.Mock(side_effect=effect or getattr(socket.socket, name))
    with mock.patch.object(socket.socket, name, lambda *arguments: method(*arguments)):
        yield method


def test_head_and_body_are_sent_together(server):
    with spy("sendall") as sendall:
        server.answer(WHOLE)
    request = sendall.call_args_list[0].args[1]
    assert request.startswith(b"POST /db/api/v1/admin/x HTTP/1.1\r\nHost: 127.0.0.1:")
    assert request.endswith(b'Content-Length: 7\r\n\r\n{"a":1}')


@pytest.mark.parametrize("size", [1, 65536])
@pytest.mark.parametrize(
    "response",
    [
        WHOLE,
        CHUNKED + b'3;x=y\r\n{"n\r\n4\r\n":1}\r\n0\r\nA-Trailer: 1\r\n\r\n',
        b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n" + WHOLE,
        WHOLE.replace(OK, OK + b"A: b;\r\n  c;\n\td\r\n"),
        WHOLE.replace(OK, OK + b"A: \x01\x7f\xff\r\nB c : d\r\ne\r\nContent-Length: 7\r\n"),
        WHOLE.replace(b"\r", b""),
        CHUNKED.replace(OK, OK + b"Content-Length: 1\r\n") + b'7 \r\n{"n":1}\r\n0\r\n\r\n',
        OK + b"Content-Encoding: gzip\r\nContent-Length: %d\r\n\r\n%b" % (len(PACKED), PACKED),
    ],
    ids=["length", "chunked", "1xx", "folded", "malformed", "bare LF", "two framings", "gzip"],
)
def test_a_response_arrives_in_any_pieces_and_its_connection_is_kept(server, response, size):
    server.answer(WHOLE)
    recv = socket.socket.recv
    with spy("recv", lambda sock, _: recv(sock, size)):
        for _ in range(2):
            call = server.write()
            assert recv(server.peer, 65536)
            server.peer.sendall(response)
            assert call.result(30) == {"n": 1}


def test_a_body_without_framing_ends_with_the_connection(server):
    for _ in range(2):
        assert server.answer(OK + b'\r\n{"n":1}', close=True) == {"n": 1}


@pytest.mark.parametrize(
    "response",
    [WHOLE.replace(OK, OK + b"Connection: close\r\n"), WHOLE.replace(b"1.1", b"1.0"), WHOLE * 2],
    ids=["close", "1.0", "surplus"],
)
def test_a_connection_that_cannot_be_reused_is_closed(server, response):
    assert server.answer(response) == {"n": 1}
    assert server.peer.recv(1) == b""


BROKEN = {
    "nothing": (b"", "closed before"),
    "cut head": (OK, "closed before"),
    "cut body": (OK + b"Content-Length: 9\r\n\r\n{}", "closed before"),
    "cut chunks": (CHUNKED + b"2\r\n{}\r\n", "closed before"),
    "ssh": (b"SSH-2.0\r\n", "not valid HTTP"),
    "upgrade": (b"HTTP/1.1 101 Go\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n", "not valid HTTP"),
    "long head": (OK + b"A: " + b"a" * 200_000, "exceed"),
    "many 1xx": (b"HTTP/1.1 100 Continue\r\n\r\n" * 8000, "exceed"),
    "long trailer": (CHUNKED + b"0\r\nA: " + b"a" * 200_000, "exceed"),
}


@pytest.mark.parametrize(("response", "cause"), BROKEN.values(), ids=list(BROKEN))
def test_a_broken_response_is_an_unknown_outcome(server, response, cause):
    with pytest.raises(insi.OutcomeUnknown, match=cause):
        server.answer(response, close=True)


@pytest.mark.parametrize("farewell", [b"", b"HTTP/1.1 408 Request Timeout\r\n\r\n"])
def test_an_idle_connection_that_was_closed_gets_no_request(server, farewell):
    with spy("sendall") as sendall:
        server.answer(WHOLE)
    server.peer.sendall(farewell)
    server.peer.close()
    assert select.select([sendall.call_args_list[0].args[0]], [], [], 30)[0]
    assert server.answer(WHOLE) == {"n": 1}


def test_an_interrupted_call_closes_its_connection(server):
    with spy("recv", KeyboardInterrupt), pytest.raises(KeyboardInterrupt) as kept:
        server.db.get("k")
    server.accept()
    assert server.peer.recv(1) == b"", f"it stays open as long as {kept}"
    assert server.answer(WHOLE) == {"n": 1}


def test_a_refusal_is_read_although_the_upload_broke_off(server):
    upload = server.start(server.db.blobs.put, "b", itertools.repeat(bytes(65536)))
    server.accept()
    body = b'{"error_type":"PAYLOAD_TOO_LARGE","message":"no"}'
    server.peer.sendall(b"HTTP/1.1 413 No\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
    server.peer.close()
    assert isinstance(upload.exception(30), insi.PayloadTooLarge)


def test_a_dropped_stream_closes_its_connection(server):
    opened = server.start(lambda: bool(server.db.subscribe("t")))
    server.accept()
    frame = b"id: 1\n\n"
    server.peer.sendall(STREAM + b"%x\r\n%b\r\n" % (len(frame), frame))
    assert opened.result(30)
    assert server.peer.recv(1) == b""


@pytest.mark.parametrize("text", ["a\r\nB: c", "a\nb", "a\rb"])
def test_a_line_break_is_refused(server, text):
    for path, headers in [("/" + text, {}), ("/", {"A": text}), ("/", {text: "a"})]:
        with pytest.raises(ValueError, match="line break"):
            Pool(server.url, None, {}).request("GET", path, headers, None, 30, Exchange())


def test_a_query_is_quoted_as_urllib_does_it():
    key = "".join(map(chr, range(300))) + "\U0001f600"
    assert read_request("/get", {"key": key}).path == f"/get?key={quote(key)}"


def test_only_a_whole_body_of_json_is_parsed():
    assert parse_json(b' \r\n\t{"n": 1}\n') == {"n": 1}
    for body in (b"", b"{", b"{}x", b"{} {}", b"\x0c{}", b"\xef\xbb\xbf{}", b'"\xff"'):
        assert parse_json(body) is None


def test_base64_bypasses_the_json_encoder(db):
    value, encoder = b"\x80" * 3000, json.JSONEncoder
    with mock.patch.object(encoder, "encode", autospec=True, side_effect=encoder.encode) as encode:
        db.cache.set("a", value, 60)  # as Django's set
        db.tx().cache_set("b", value, 60).commit()  # as its set_many
    assert max(len(str(call.args[1])) for call in encode.call_args_list) < len(value)
    assert db.cache.get("a").bytes == db.cache.get("b").bytes == value


@pytest.mark.parametrize(
    "value",
    ["", "7", '{"error_type":"X"}', "\ufeff\0é\uffff", b"\xed\xa0\x80", b"\x80" * (3 << 20)],
    ids=["empty", "number", "JSON", "text", "surrogate", "large"],
)
def test_a_read_bypasses_json_and_returns_the_same_entry(db, value):
    for keys in (db, db.cache):
        keys.set("k", bytes(2000))
        keys.get("k")  # the first large value comes as JSON
    db.set("k", value)
    db.cache.set("k", value, 60)
    with mock.patch("json.JSONDecoder.raw_decode", side_effect=AssertionError):
        entry, cached = db.get("k"), db.cache.get("k")
    assert [entry] == db.get_many(["k"])
    assert cached == insi.Entry("k", value, None, pytest.approx(45, abs=15), "cache")


def test_chunks_of_an_upload_may_be_empty_or_wide(db):
    db.blobs.put("b", iter([b"a", b"", memoryview(b"bcde").cast("H"), bytearray(b"f")]))
    assert db.blobs.get("b").read() == b"abcdef"


def test_a_node_refuses_a_large_upload_early(db):
    db.blobs.put("b", "first")
    with pytest.raises(insi.PreconditionFailed):
        db.blobs.put("b", bytes(8 << 20), if_absent=True)
    assert db.blobs.get("b").read() == b"first"


@pytest.mark.parametrize(("query", "key"), [("a é", "a é"), ("5%25 é", "5% é"), ("%41", "A")])
def test_the_path_of_a_call_may_be_quoted_or_not(db, query, key):
    db.set(key, "v")
    assert db.call(f"/get?key={query}")["data"] == "v"
    with pytest.raises(insi.BadRequest, match="hex digits"):
        db.call(f"/get?key={query}%")

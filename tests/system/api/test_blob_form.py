"""POST /blob/set: a blob as a multipart form, as the client of the Go INSI sends it."""

import os

import pytest

from harness.blob_form import BLOB, END, KEY, TYPE, field, post
from harness.blobs import PIECE, digest
from harness.client import expect
from harness.raw import Raw, request


@pytest.mark.parametrize("size", [0, 100, PIECE, 9 * PIECE + 1])
@pytest.mark.parametrize("order", [1, -1])
def test_the_fields_come_in_any_order(api, size, order):
    content = (b"\r\n--frontie\r\n" + os.urandom(size))[:size]
    fields = [KEY, field("blob", content, "Content-Type: a/b")]
    expect(post(api, b"".join(fields[::order]) + END), 200)
    answer = api.blob("GET", "k")
    assert (answer.body, answer.headers["content-type"]) == (content, "a/b")
    assert api.get_path("/blob/iterate/prefix", prefix="").data == ["k"]


def test_a_bad_form_names_its_fault_and_stores_nothing(api):
    large = field("blob", bytes(3 * PIECE))
    for body, words in [
        (KEY + END, "needs the fields"),
        (large + END, "needs the fields"),
        (KEY + large, "ends before"),
        (b"", "ends before"),
        (KEY + BLOB + BLOB + END, "twice"),
        (large + field("key", b"k" * 2000) + END, "480"),
        (field("key", b"\xff") + BLOB + END, "UTF-8"),
        (field("key", b"") + BLOB + END, "'key'"),
        (KEY + field("file", b"x") + END, "unknown field 'file'"),
        (bytes(2 * PIECE) + b"\r\n" + KEY + BLOB + END, "besides the field 'blob'"),
        (b"--frontier\r\n\r\nx\r\n" + END, "has no name"),
        (field("key", b"k", "X: " + "x" * 9000) + END, "too long"),
        (KEY + field("blob", b"eA==", "Content-Transfer-Encoding: base64") + END, "Encoding"),
    ]:
        assert words in expect(post(api, body), 400).json["message"]
    expect(post(api, KEY + BLOB + END, **{"Content-Type": "text/plain"}), 400)
    expect(post(api, KEY + BLOB + END, **{"If-None-Match": "*"}), 400)
    assert api.get_path("/blobs").data == []


def test_a_digest_is_that_of_the_whole_form(api):
    content = os.urandom(3 * PIECE)
    body = b"preamble\r\n" + field("blob", content) + KEY + END + b"epilogue"
    expect(post(api, body, **{"Content-Digest": digest(content)}), 400)
    expect(api.blob("GET", "k"), 404)
    expect(post(api, body, **{"Content-Digest": digest(body), "Cache-Control": "max-age=0"}), 200)
    got = api.blob("GET", "k")
    assert (got.body, got.headers["cache-control"]) == (content, "private, no-cache")


def test_a_form_that_is_too_large_is_refused_at_once(shared, token):
    headers = [f"Content-Type: {TYPE}", f"Content-Length: {2 << 30}"]
    with Raw(shared.http_port) as raw:
        raw.send(request("POST", "/blob/set", token, None, headers))
        expect(raw.answer(), 413)

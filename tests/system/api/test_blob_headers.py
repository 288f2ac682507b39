"""Digests, stored headers, Vary and tokens in the query (docs/reference/blobs.md)."""

import base64
import hashlib
import os
from contextlib import closing

import pytest

from harness.blobs import PIECE, digest
from harness.client import expect, query
from harness.quotas import expect_full, limit, use
from harness.raw import Raw, request
from harness.wait import until

DISPOSITION, CACHING = 'attachment; filename="a, b.txt"', "private, max-age=60"
STORED = {"content_disposition": DISPOSITION, "cache_control": CACHING}
SHA_512 = f"sha-512=:{base64.b64encode(hashlib.sha512(b'abc').digest()).decode()}:"


def md5(content):
    return base64.b64encode(hashlib.md5(content, usedforsecurity=False).digest()).decode()


@pytest.fixture
def put(shared, token):
    """put(content, *lines): a PUT of the blob k with these lines of headers."""

    def send(content, *lines, rest=b""):
        with Raw(shared.http_port) as raw:
            raw.send(request("PUT", "/blobs/k", token, content, lines) + rest)
            return raw.answer()

    return send


@pytest.fixture
def anybody(shared):
    with closing(shared.client(None)) as client:
        yield client


# ---- digests


@pytest.mark.parametrize("size", [0, 1, PIECE, 9 * PIECE + 1])
@pytest.mark.parametrize("is_chunked", [False, True])
def test_a_wrong_digest_leaves_the_old_blob_and_frees_the_quota(api, put, size, is_chunked):
    content = os.urandom(size)

    def send(of_sha_256, of_md5):
        lines = [f"Content-Digest: {digest(of_sha_256)}", f"Content-MD5: {md5(of_md5)}"]
        if not is_chunked:
            return put(content, *lines)
        chunk = b"%x\r\n%s\r\n" % (size, content) if size else b""
        return put(None, "Transfer-Encoding: chunked", *lines, rest=chunk + b"0\r\n\r\n")

    expect(put(b"old"), 200)
    used = use(api, "blob_bytes")
    assert "Content-Digest" in expect(send(b"other", content), 400, "BAD_REQUEST").json["message"]
    assert "Content-MD5" in expect(send(content, b"other"), 400, "BAD_REQUEST").json["message"]
    assert api.blob("GET", "k").body == b"old"
    until(lambda: use(api, "blob_bytes") == used, "the uploads are dropped")
    expect(send(content, content), 200)
    assert api.blob("GET", "k").body == content


def test_sha_256_is_found_in_any_dictionary(put):
    for lines in [
        ["{}"],
        [SHA_512 + ",{}"],
        ["{} ,\tunknown=::"],
        [SHA_512, "", "{}"],
        ["{}", "{}"],
        ['other=:AA==:;p="a, \\"b", {};q;r=1'],
    ]:
        headers = [f"Content-Digest: {line.format(digest(b'abc'))}" for line in lines]
        expect(put(b"abc", *headers), 200)
        assert "does not match" in expect(put(b"abd", *headers), 400).json["message"]
    unpadded = digest(b"abc").removesuffix("=:") + ":"
    expect(put(b"abc", f"Content-Digest: {unpadded}"), 200)


def test_a_digest_that_cannot_be_checked_is_refused(put):
    for line in (f"Content-Digest: {SHA_512}", "Content-Digest:", "Trailer: X, Content-Digest"):
        assert "not checked" in expect(put(b"abc", line), 400).json["message"]


def test_malformed_headers_are_refused_before_the_body(put):
    good, in_hex = digest(b"abc"), hashlib.sha256(b"abc").hexdigest()
    for name, *values in [
        *[
            ("Content-Digest", value)
            for value in (
                "sha-256",
                "sha-256=::",
                f"sha-256=:{in_hex}:",
                f"sha-256=:{md5(b'abc')}:",
                good.replace(":", ""),
                good.replace("sha", "SHA"),
                good[:-1],
                good + "x",
                f"other=1, {good}",
                f'other=::;p="open, {good}',
                f",{good}",
            )
        ],
        ("Content-Digest", good, digest(b"other")),
        *[("Content-MD5", value) for value in ("", in_hex[:32], "*" * 24, "A" * 24)],
        ("Content-MD5", md5(b"abc"), md5(b"other")),
        *[("Content-Disposition", value) for value in ("x" * 256, "a\tb")],
        ("Content-Disposition", "inline", "attachment"),
        *[("Cache-Control", value) for value in ("x" * 256, "a\tb")],
        ("Cache-Control", "x" * 127, "x" * 127),
    ]:
        answer = put(None, "Content-Length: 3", *[f"{name}: {value}" for value in values])
        assert name.lower() in expect(answer, 400).json["message"].lower(), values


# ---- stored headers


@pytest.mark.parametrize("size", [2, 3 * PIECE])
def test_stored_headers_come_back_until_the_next_put(api, size):
    tag = expect(api.blob("PUT", "k", bytes(size), **STORED), 200).headers["etag"]
    for method, asked, status, disposition in [
        ("GET", {}, 200, DISPOSITION),
        ("HEAD", {}, 200, DISPOSITION),
        ("GET", {"range": "bytes=0-0"}, 206, DISPOSITION),
        ("GET", {"if_none_match": tag}, 304, None),
    ]:
        headers = expect(api.blob(method, "k", **asked), status).headers
        assert headers.get_all("cache-control") == [CACHING]
        assert headers["content-disposition"] == disposition
    for asked, status in [({"range": f"bytes={size}-"}, 416), ({"if_match": '"1"'}, 412)]:
        headers = expect(api.blob("GET", "k", **asked), status).headers
        assert "cache-control" not in headers and "content-disposition" not in headers
    assert api.get_path("/blobs").data[0].items() >= STORED.items()

    expect(api.blob("PUT", "k", b"new", cache_control=""), 200)
    headers = api.blob("GET", "k").headers
    assert (headers["cache-control"], headers["content-disposition"]) == ("private, no-cache", None)
    assert not STORED.keys() & api.get_path("/blobs").data[0].keys()


def test_stored_headers_keep_their_bytes(api, put):
    for encoding in ("utf-8", "latin-1"):
        sent = "ä".encode(encoding).decode("latin-1").ljust(255, "x")
        expect(put(b"", f"Content-Disposition: {sent}"), 200)
        assert api.blob("GET", "k").headers["content-disposition"] == sent
        assert api.get_path("/blobs").data[0]["content_disposition"].rstrip("x") == "ä"
    expect(put(b"", "Cache-Control: public ", "Cache-Control:", "Cache-Control: immutable"), 200)
    headers = api.blob("GET", "k").headers
    assert (headers["cache-control"], headers["content-disposition"]) == ("public, immutable", None)


def test_what_fetch_adds_to_a_conditional_put_is_not_stored(api):
    for sent, shown in [
        ({"cache_control": "no-cache", "pragma": "no-cache"}, "private, no-cache"),
        ({"cache_control": "no-cache"}, "no-cache"),
        ({"cache_control": "public", "pragma": "no-cache"}, "public"),
    ]:
        expect(api.blob("PUT", "k", b"", **sent), 200)
        assert api.blob("GET", "k").headers["cache-control"] == shown


def test_stored_headers_count_for_the_quota_from_the_beginning(api, shared, put):
    content = bytes(2 * PIECE)
    cost = 160 + len("k" + "application/octet-stream" + DISPOSITION + CACHING) + len(content)
    limit(shared, api, blob_bytes=cost - 1)
    lines = [f"Content-Disposition: {DISPOSITION}", f"Cache-Control: {CACHING}"]
    expect_full(put(None, f"Content-Length: {len(content)}", *lines), "blob_bytes")
    limit(shared, api, blob_bytes=cost)
    expect(put(content, *lines), 200)
    assert use(api, "blob_bytes") == cost
    expect(api.blob("DELETE", "k"), 200)
    assert use(api, "blob_bytes") == 0


# ---- caches and pages


def test_every_answer_varies_with_the_token(api, anybody, shared, token):
    answers = [api.blob(method, "k") for method in ("GET", "PUT", "GET", "HEAD", "POST")]
    answers += [api.blob("GET", "k", if_none_match="*"), anybody.blob("GET", "k")]
    answers += [api.get_path("/blobs"), api.get("k"), api.get_path("/none")]
    for answer in answers:
        assert answer.headers.get_all("vary") == ["Authorization"], answer
    with Raw(shared.http_port) as raw:
        raw.send(request("GET", "/events/stream?topic=t", token))
        assert expect(raw.answer(), 200).headers["vary"] == "Authorization"


def test_a_download_takes_an_api_key_from_the_query(api, anybody, root, token):
    expect(api.blob("PUT", "k", b"mine"), 200)
    strict = {"Prefer": "handling=strict"}
    for path, names in (("/blobs/k", {}), ("/blob/get", {"key": "k"})):
        target = query(path, token=token, **names)
        assert expect(anybody.call("GET", target, None, strict), 200).body == b"mine"
        expect(anybody.call("HEAD", target), 200)
        expect(anybody.call("GET", target, None, {"Authorization": "wrong"}), 401)
        for wrong in ("", token + "x", root.token):
            answer = expect(anybody.get_path(path, token=wrong, **names), 401)
            assert token not in answer.body.decode() and root.token not in answer.body.decode()
    for method, path in (("PUT", "/blobs/k"), ("DELETE", "/blobs/k"), ("GET", "/blobs")):
        expect(anybody.call(method, query(path, token=token)), 401)
    assert token not in expect(root.get_path("/metrics"), 200).body.decode()


def test_rights_and_prefix_hold_for_a_token_in_the_query(anybody, root):
    for restriction in ({"prefix": "public/"}, {"rights": ["write"]}):
        key = root.post("/admin/api/create", {"key_name": "page"} | restriction).json["key"]
        expect(anybody.get_path("/blobs/k", token=key), 403, "FORBIDDEN")


def test_of_all_calls_only_streams_take_the_root_token_from_the_query(anybody, root, shared):
    for path in ("/admin/backup", "/admin/cluster", "/admin/api/list", "/join"):
        expect(anybody.get_path(path, token=root.token), 401, "AUTHENTICATION_FAILED")
    with Raw(shared.http_port) as raw:
        raw.send(request("GET", query("/events/stream", topic="t", token=root.token)))
        expect(raw.answer(), 200)

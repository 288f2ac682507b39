"""A blob is stored and returned whole, or the call fails."""

import dataclasses
import gzip

import pytest

from harness.client import expect

from .driver import REFUSED
from .proxy import is_write, reset

CONTENT = "head,rest"


def test_a_file_is_whole_when_its_upload_is_retried(db, proxy, api):
    source = db.open("source", value=CONTENT)
    proxy.on(is_write, reset)
    db.fails("blobs.put", "OutcomeUnknown", key="b", source=source)
    db("blobs.put", key="b", source=source)
    assert api.blob("GET", "b").body == CONTENT.encode()


def test_a_stream_that_an_upload_has_read_is_refused(db, proxy, api):
    source = db.open("source", value=CONTENT, stream=True)
    proxy.on(is_write, reset)
    db.fails("blobs.put", "OutcomeUnknown", key="b", source=source)
    assert "open it again" in db.fails("blobs.put", *REFUSED, key="b", source=source).message
    expect(api.blob("GET", "b"), 404)


def test_a_source_at_its_end_is_refused(db, api):
    db("blobs.put", key="b", source=db.open("source", value=CONTENT, skip=5))
    source = db.open("source", value=CONTENT, skip=len(CONTENT))
    assert "open it again" in db.fails("blobs.put", *REFUSED, key="b", source=source).message
    assert api.blob("GET", "b").body == b"rest"


@pytest.mark.parametrize("stream", [False, True])
def test_an_empty_source_is_an_empty_blob(db, api, stream):
    db("blobs.put", key="b", source=db.open("source", value="", stream=stream))
    assert db("blobs.stat", key="b")["size"] == 0


def test_a_proxy_that_compresses_half_of_a_blob_is_noticed(db, proxy, api, tmp_path):
    def compress_half(request, answer):
        if "/blobs/" not in request.path:
            return answer
        headers = answer.headers | {"content-encoding": "gzip"}
        return dataclasses.replace(answer, body=gzip.compress(answer.body[:4]), headers=headers)

    expect(api.blob("PUT", "b", CONTENT.encode()), 200)
    proxy.change_answer = compress_half
    db.fails("blobs.get", "BadResponse", key="b", file=str(tmp_path / "copy"))

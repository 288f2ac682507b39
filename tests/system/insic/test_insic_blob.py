"""insic blob: files and pipes in both directions, and what happens when a transfer fails."""

import fcntl
import json
import os
import stat

import pytest

from fake_server import HOLD, NO_LEADER, Answer, FakeServer, answer, three
from harness.blobs import digest
from harness.client import expect
from harness.terminal import on_a_terminal

CONTENT = os.urandom(3 << 20)


@pytest.fixture
def flags(shared, token):
    return ["--endpoint", f"http://127.0.0.1:{shared.http_port}", "--key", token]


@pytest.fixture
def blob(insic, flags):
    insic.write("in", CONTENT)
    return lambda *arguments, **how: insic(*flags, "blob", *arguments, **how)


@pytest.mark.parametrize("key", ["a/../b c?%+é", ".."])
def test_a_file_comes_back(blob, tmp_path, key):
    assert blob("put", key, "in", "--type", "image/png").text == "OK\n"
    assert blob("get", key, "out").text == "OK\n"
    assert (tmp_path / "out").read_bytes() == CONTENT
    assert blob("list").text.splitlines()[1].rsplit(None, 2) == [key, "3145728", "image/png"]
    assert blob("delete", key).text == "OK\n"
    assert "does not exist" in blob("get", key, "other").error
    assert sorted(os.listdir(tmp_path)) == ["in", "out"]


@pytest.mark.parametrize("words", ["put k -", "delete k --if-index {index}"])
def test_a_copy_that_a_proxy_sends_late_changes_nothing(insic, api, token, words):
    def send(asked):
        names = "idempotency-key", "idempotency-slot", "if-match"
        headers = {name: asked.headers[name] for name in names if name in asked.headers}
        return api.blob(asked.method, "k", asked.body, **headers)

    index = expect(api.blob("PUT", "k", b"first"), 200).index
    with FakeServer(answer(index=1)) as proxy:
        words = words.format(index=index).split()
        assert insic("--endpoint", proxy.url, "--key", token, "blob", *words, stdin=b"old").out
    applied = expect(send(proxy.asked[-1]), 200).index
    expect(api.blob("PUT", "k", b"new"), 200)
    assert expect(send(proxy.asked[-1]), 200).index == applied
    assert api.blob("GET", "k").body == b"new"


@pytest.mark.parametrize("size", [0, 1, 4 << 20, 5 << 20])
def test_pipes_and_json(insic, flags, blob, size):
    content = os.urandom(size)
    run = insic(*flags, "-o", "json", "blob", "put", "k", "-", stdin=content)
    assert json.loads(run.out)["index"] > 0
    assert blob("get", "k").out == content
    assert json.loads(insic(*flags, "-o", "json", "blob", "get", "k", "f").out) == {"bytes": size}


def test_a_file_on_stdin_is_refused_at_its_end(blob, tmp_path):
    with open(tmp_path / "in", "rb", buffering=0) as file:
        file.seek(-4, os.SEEK_END)
        runs = [blob("put", "k", "-", preexec_fn=lambda: os.dup2(file.fileno(), 0)) for _ in "12"]
    assert [run.status for run in runs] == [0, 1]
    assert "open it again" in runs[1].error
    assert blob("get", "k").out == CONTENT[-4:]


def test_a_pipe_is_read_before_a_node_has_to_wait_for_it(insic):
    with three(insic, [NO_LEADER], [Answer()], []) as servers:
        assert insic("--root", "blob", "put", "k", "-", stdin=CONTENT).text == "OK\n"
    for server in servers[:2]:
        assert server.last.headers["content-length"] == str(len(CONTENT))
        assert server.last.body == CONTENT
        assert server.last.headers["content-digest"] == digest(CONTENT)


def test_a_file_goes_with_its_digest(insic):
    insic.write("in", CONTENT)
    with FakeServer(Answer()) as server:
        assert insic.at(server, "blob", "put", "k", "in").text == "OK\n"
    assert (server.last.headers["content-digest"], server.last.body) == (digest(CONTENT), CONTENT)


def test_stat_shows_what_put_has_stored(insic, flags, blob):
    name = 'attachment; filename="ä"'
    assert blob("put", "key", "in", "--disposition", name, "--cache-control", "public").status == 0
    shown = json.loads(insic(*flags, "-o", "json", "blob", "stat", "key").out)
    assert shown == {
        "key": "key",
        "bytes": len(CONTENT),
        "content_type": "application/octet-stream",
        "index": shown["index"],
        "content_disposition": name,
        "cache_control": "public",
    }
    assert blob("stat", "key").text == "".join(f"{one}: {shown[one]}\n" for one in shown)
    for key in ("k", "other"):
        missing = blob("stat", key)
        assert (missing.status, missing.error) == (1, blob("get", key).error)
    assert "--disposition must be" in blob("put", "k", "in", "--disposition", "a\r\nb: c").error
    assert "--cache-control must be" in blob("put", "k", "in", "--cache-control", "x" * 256).error


def test_errors_name_their_cause(blob, tmp_path):
    assert "cannot read none: No such file" in blob("put", "k", "none").error
    assert "Is a directory" in blob("put", "k", ".").error
    assert "--type must be" in blob("put", "k", "in", "--type", "a\r\nb: c").error
    assert "KEY_TOO_LONG" in blob("put", "k" * 500, "in").error
    assert blob("put", "k", "in").status == 0
    with open(tmp_path / "out.part", "wb") as part:
        fcntl.flock(part, fcntl.LOCK_EX)
        assert "another download" in blob("get", "k", "out").error


def test_a_named_pipe_is_not_replaced(blob, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with open(tmp_path / "pipe", "r+b", buffering=0) as pipe:
        assert blob("put", "k", "-", stdin=b"bytes").status == blob("get", "k", "pipe").status == 0
        assert stat.S_ISFIFO(os.stat(tmp_path / "pipe").st_mode) and pipe.read(9) == b"bytes"


@pytest.mark.parametrize("file", ["out", "-"])
@pytest.mark.parametrize(
    "how",
    [
        {"body": CONTENT, "cut": True},
        pytest.param({"pieces": (b"a part", HOLD)}, marks=pytest.mark.slow),
    ],
)
def test_an_incomplete_download_never_has_the_name(insic, tmp_path, how, file):
    insic.write("out", "the old one")
    with FakeServer(Answer(headers={"Content-Type": "a/b"}, **how)) as server:
        run = insic.at(server, "--timeout", "4s", "blob", "get", "k", file)
    assert run.status == 1 and "stopped sending before the end" in run.error
    assert os.listdir(tmp_path) == ["out"] and (tmp_path / "out").read_text() == "the old one"


def test_a_terminal_shows_the_progress(insic, flags):
    insic.write("in", CONTENT)
    for words in (["put", "k", "in"], ["get", "k", "out"]):
        assert b"2 of 3 MiB" in on_a_terminal(insic.folder, *flags, "blob", *words)


def test_a_reader_that_has_gone_is_not_blamed_on_the_server(blob):
    assert blob("put", "k", "in").status == 0
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        assert blob("get", "k", stdout=pipe).error == "Error: cannot write stdout: Broken pipe\n"

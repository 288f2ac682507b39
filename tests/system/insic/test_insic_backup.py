"""insic backup: a file has its name only when it is complete, and what is wrong is said."""

import hashlib
import os
import struct

import pytest

from fake_server import HANG, Answer, ClosedPort, FakeServer, refusal
from harness.terminal import on_a_terminal
from insic_tool import KEY

NAMES = ["manifest", "storage.mdb", "cacheq.mdb", "events.mdb"]


def sealed(content):
    return content + hashlib.sha256(content).digest()


def make_backup(size=300_000):
    """As base/backup/backup.h describes it."""
    parts = [bytes([number]) * size for number in range(1, len(NAMES))]
    sums = b"".join(hashlib.sha256(part).digest() for part in parts)
    head = struct.pack("<8sIIQ", b"INSIBAK\n", 1, len(NAMES), 77)
    head += b"".join(struct.pack("<16sQ", name.encode(), size) for name in NAMES)
    return sealed(head + sealed(sums.ljust(size - 32)) + b"".join(parts))


WHOLE = make_backup()
CHANGED = WHOLE[:5000] + b"!" + WHOLE[5001:]
DAMAGED = sealed(WHOLE[:-33] + b"!")  # before it was sent, as 0.6.0 would send it


def served(body, **how):
    return Answer(body=body, headers={"Content-Type": "application/octet-stream"}, **how)


def test_a_backup_is_saved_and_verified(insic):
    with FakeServer(served(WHOLE)) as server:
        run = insic.at(server, "backup", "b")
        assert (run.status, run.err) == (0, b"")
        assert run.text == f"b: complete, {len(WHOLE)} bytes, state after log index 77\n"
        assert insic.at(server, "backup", "-").out == WHOLE
    assert server.last.path == "/db/api/v1/admin/backup"
    assert os.listdir(insic.folder) == ["b"]
    assert os.stat(os.path.join(insic.folder, "b")).st_mode & 0o777 == 0o600
    assert insic("backup", "--verify", "b").out == run.out
    assert insic("backup", "--verify", "-", stdin=WHOLE).status == 0


@pytest.mark.parametrize(
    "answer, message",
    [
        (served(WHOLE, cut=True), "stopped sending before the end"),
        (served(CHANGED), "bytes of the backup have changed on the way"),
        (served(DAMAGED), "the node's snapshot is damaged"),
        (served(b"x" * 1000), "is not a backup"),
        (refusal(403, "FORBIDDEN", "this call needs the root token"), "needs the root token"),
        (refusal(507, "STORAGE_FULL", "no room for a snapshot"), "no room for a snapshot"),
    ],
    ids=["cut", "changed", "damaged", "strange", "forbidden", "full"],
)
def test_what_fails_leaves_the_last_backup_alone(insic, answer, message):
    path = insic.write("b", "the last one")
    with FakeServer(answer) as server:
        run = insic.at(server, "backup", "b")
    assert run.status == 1
    assert message in run.error
    assert os.listdir(insic.folder) == ["b"]
    with open(path, encoding="utf-8") as file:
        assert file.read() == "the last one"


@pytest.mark.slow
def test_a_long_wait_for_the_only_server_is_named(insic):
    """Behind a load balancer, insic cannot tell a frozen node from a large snapshot."""
    with FakeServer(HANG) as server:
        flags = "--endpoint", server.url, "--key", KEY, "--timeout", "4s"
        with insic.start(*flags, "backup", "b") as running:
            running.wait_error(f"Still waiting for {server.url}")


@pytest.mark.slow
def test_a_long_wait_for_the_last_server_is_named(insic):
    """Its connect timeout is shorter than --timeout, so no timer of libcurl wakes insic in time."""
    with ClosedPort() as dead, FakeServer(HANG) as server:
        flags = "--endpoint", f"{dead.url},{server.url}", "--key", KEY, "--timeout", "6s"
        with insic.start(*flags, "backup", "b") as running:
            running.wait_error(f"Still waiting for {server.url}")


def test_a_full_disk_is_named(insic):
    with FakeServer(served(WHOLE)) as server, open("/dev/full", "wb") as full:
        run = insic.at(server, "backup", "-", stdout=full)
    assert run.status == 1
    assert "cannot write stdout: No space left on device" in run.error


@pytest.mark.parametrize(
    "content, message",
    [
        (WHOLE[:-1], "is incomplete"),
        (b"", "is incomplete"),
        (CHANGED, "its bytes have changed"),
        (DAMAGED, "was made from a damaged snapshot"),
        (WHOLE + b"x", "its bytes have changed"),
        (WHOLE[:8] + b"\2" + WHOLE[9:], "was made by a newer release"),
    ],
    ids=["cut", "empty", "changed", "damaged", "longer", "newer"],
)
def test_verify_says_what_is_wrong(insic, content, message):
    insic.write("b", content)
    run = insic("backup", "--verify", "b")
    assert (run.status, run.out) == (1, b"")
    assert message in run.error


def test_a_missing_file_is_named(insic):
    assert "cannot read b: No such file" in insic("backup", "--verify", "b").error
    with FakeServer(served(WHOLE)) as server:
        assert "cannot create x/b.part: No such" in insic.at(server, "backup", "x/b").error


def test_progress_is_shown_on_a_terminal(insic):
    with FakeServer(served(make_backup(1 << 20))) as server:
        shown = on_a_terminal(insic.folder, "--endpoint", server.url, "--key", "k", "backup", "b")
    assert b"of 4 MiB" in shown

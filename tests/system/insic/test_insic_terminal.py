"""No control character of a user reaches a terminal. Pipes get every byte."""

import contextlib
import os
import pty
import re
import select
import signal
import tty

import pytest

from harness.client import expect
from harness.wait import WAIT_SECONDS
from insic_tool import INSIC

TEXT = "a\x1b[2J\x9b2J\x07\x7f\rz"
SHOWN = r"a\u001b[2J\u009b2J\u0007\u007f\u000dz"
CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")


@pytest.fixture
def terminal(insic, shared, token):
    """Runs insic on a terminal, until it ends or has shown `until`. Returns what it has shown."""
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token, NO_COLOR="1"
    )

    def run(*words, until=None):
        screen, device = pty.openpty()
        tty.setraw(device)
        environment = {"PATH": os.environ["PATH"]} | insic.environment
        streams = [(os.POSIX_SPAWN_DUP2, device, fd) for fd in (1, 2)]
        pid = os.posix_spawn(INSIC, [INSIC, *words], environment, file_actions=streams)
        os.close(device)
        shown = b""
        with contextlib.suppress(OSError):  # EIO, when insic has ended
            while not (until and until.encode() in shown):
                if not select.select([screen], [], [], WAIT_SECONDS)[0]:
                    break
                shown += os.read(screen, 65536)
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        os.close(screen)
        return shown.decode()

    return run


def test_results_show_control_characters_as_text(terminal, insic):
    insic("set", TEXT, TEXT)
    insic("queue", "new", "q")
    insic("queue", "push", "q", TEXT)
    insic("blob", "put", "b", "-", stdin=TEXT.encode())
    insic("publish", "t", TEXT)
    for words in (
        ["get", TEXT],
        ["get", TEXT, "--raw"],
        ["batchget", TEXT],
        ["iterate", "prefix", "", "--values"],
        ["queue", "peek", "q"],
        ["blob", "get", "b"],
        ["blob", "get", "b", "/dev/stderr"],
    ):
        shown = terminal(*words)
        assert SHOWN in shown and not CONTROL.search(shown), words
    for words in (["-o", "json", "get", TEXT], ["export"]):
        shown = terminal(*words)
        assert r"\u009b2J" in shown and not CONTROL.search(shown), words
    for words in (["watch", ""], ["subscribe", "t", "--after", "0"]):
        shown = terminal(*words, until=SHOWN + "\n")
        assert SHOWN in shown and not CONTROL.search(shown), words
    assert insic("get", TEXT, "--raw").text == insic("blob", "get", "b").text == TEXT


def test_a_name_cannot_pose_as_another_line_or_column(terminal, insic, api, root):
    name, shown = "a\tb\r\nc", r"a\u0009b\u000d\u000ac"
    insic("set", name, "v")
    insic("publish", name, "v")
    assert terminal("iterate", "prefix", "", "--values") == terminal("batchget", name)
    assert terminal("batchget", name) == shown + "\tv\n"
    assert insic("batchget", name).out == insic("iterate", "prefix", "", "--values").out
    assert insic("batchget", name).out == name.encode() + b"\tv\n"
    for words in (["watch", ""], ["subscribe", "a*", "--after", "0"]):
        assert shown in terminal(*words, until="v\n"), words
    added = terminal("--key", root.token, "api", "add", name)
    key = re.search(r"API Key: +(\S+)", added)[1]
    for screen in (added, terminal("--key", key, "ping"), terminal("api", "verify", key)):
        assert shown in screen
    expect(api.queue_new("q"), 200)
    job = expect(api.call("POST", "/queue/push", {"key": "q", "value": "v", "unique": name}), 200)
    assert "a?b??c\n" in terminal("queue", "items", "q", job.json["job"])
    assert b"a\tb?\n          c\n" in insic("queue", "items", "q", job.json["job"]).out


def test_text_stays_text_and_other_bytes_do_not_pass(terminal, insic):
    text = "€\t😀\r\n" * 20000  # so that writes end inside characters
    insic("set", "k", "-", stdin=text.encode() + b"\x9b\xe2\x82")
    assert terminal("get", "k") == text + "???\n"


def test_the_stderr_of_a_job_is_filtered(terminal, api):
    expect(api.queue_new("q"), 200)
    api.push("q", TEXT)
    assert SHOWN in terminal("work", "q", "--", "sh", "-c", "cat >&2", until=SHOWN)


@pytest.mark.usefixtures("terminal")
def test_the_headers_of_a_blob_are_shown_like_a_table(insic):
    insic("blob", "put", "b", "-", "--disposition", "a\x9b2J", stdin=b"x")
    assert "a?2J\n" in insic("blob", "stat", "b").text
    assert "a\x9b2J" in insic("-o", "json", "blob", "stat", "b").text


def test_a_list_without_a_limit_stops_at_100(terminal, api):
    expect(api.batchset([(f"k{number:03}", "") for number in range(151)]), 200)
    *keys, note = terminal("iterate", "prefix", "k", "50").splitlines()
    assert keys == [f"k{number:03}" for number in range(50, 150)]
    assert note == "Note: more keys follow; continue with: insic iterate prefix 'k' 150"
    ranged = terminal("iterate", "prefix", "k", "--reverse", "--to", "k150")
    assert ranged.endswith("insic iterate prefix 'k' 100 --to 'k150' --reverse\n")
    expect(api.queue_new("q"), 200)
    pushes = [{"call": "/queue/push", "key": "q", "value": ""}] * 101
    expect(api.post("/transaction", {"do": pushes}), 200)
    _, *jobs, note = terminal("queue", "items", "q").splitlines()
    assert len(jobs) == 100 and "more jobs follow" in note

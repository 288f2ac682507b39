"""insic watch against scripted servers: what is asked and printed, the command, and what a reset and a
lost stream become."""

import json
import re
import signal
from pathlib import Path

import pytest

from fake_server import HOLD, FakeServer, stream
from harness.wait import WAIT_SECONDS, until
from insic_tool import KEY

BEGIN = b"id:\nretry: 1000\n\n"


def frame(*changes, index=None, reset=False):
    """A change: (key, value), (key,) if it was deleted, or a dictionary."""
    listed = [
        one if isinstance(one, dict) else
        {"key": one[0], "value": one[1]} if len(one) > 1 else {"key": one[0], "deleted": True}
        for one in changes
    ]
    body = ({"reset": True} if reset else {}) | ({"index": index} if index else {}) | {"changes": listed}
    identity = f"id: {index}\n" if index else "id:\n" if reset else ""
    return f"{identity}data: {json.dumps(body)}\n\n".encode()


def watch(insic, server, *arguments):
    return insic.start("--endpoint", server.url, "--key", KEY, "watch", *arguments)


def test_changes_are_lines(insic):
    expired = {"key": "a", "deleted": True, "expired": True}
    pieces = [BEGIN, frame(("a", "1"), reset=True), frame(index=7), frame(("b", "2"), ("a", "3"), index=8)]
    with FakeServer(stream(*pieces, frame(("b",), index=9), frame(expired), HOLD)) as server:
        with watch(insic, server, "x", "--of", "cache") as running:
            lines = running.wait_lines(5)
            assert running.end(signal.SIGTERM).status == 0
        assert lines == ["set\ta\t1", "set\tb\t2", "set\ta\t3", "deleted\tb", "expired\ta"]
        assert server.last.path == "/db/api/v1/watch"
        assert server.last.query == {"prefix": "x", "of": "cache", "ping": "2"}


def test_it_resumes_after_the_last_index(insic):
    first = stream(BEGIN, frame(("a", "1"), index=7, reset=True), b"id: 9\n: ping\n\n")
    with FakeServer(first, stream(frame(("a", "2"), index=12)), stream(HOLD)) as server:
        with watch(insic, server, "x", "--exact") as running:
            running.wait_lines(2)
            running.wait_error("Reconnected")
            assert running.lines == ["set\ta\t1", "set\ta\t2"]
        assert [asked.headers.get("last-event-id") for asked in server.asked][:2] == [None, "9"]
        assert server.last.query == {"key": "x", "ping": "2"}


def test_after_a_reset_only_differences_are_reported(insic):
    """The second stream ends before its state is complete, so the third begins again."""
    first = stream(BEGIN, frame(("a", "1"), ("b", "1"), ("c", "1"), index=7, reset=True))
    second = stream(b"id: 7\n\n", frame(("a", "1"), ("b", "2"), reset=True))
    third = stream(BEGIN, frame(("b", "2"), ("d", "1"), reset=True), frame(index=20), HOLD)
    with FakeServer(first, second, third) as server:
        with watch(insic, server, "") as running:
            lines = running.wait_lines(7)
        assert lines[:5] == ["set\ta\t1", "set\tb\t1", "set\tc\t1", "set\tb\t2", "set\td\t1"]
        assert sorted(lines[5:]) == ["deleted\ta", "deleted\tc"]
        assert [asked.headers.get("last-event-id") for asked in server.asked] == [None, "7", None]


def test_it_says_that_changes_after_the_given_index_are_lost(insic):
    """It cannot know which keys were deleted since then."""
    pieces = [b"id: 5\nretry: 1000\n\n", frame(("a", "1"), reset=True), frame(index=9), HOLD]
    with FakeServer(stream(*pieces)) as server:
        with watch(insic, server, "x", "--after", "5") as running:
            running.wait_error("Reset: not all changes after index 5 are retained")
            assert running.wait_lines(1) == ["set\ta\t1"]


def test_json_is_printed_as_it_came(insic):
    frames = [frame(("a", "1"), reset=True), frame(("a",), index=3)]
    with FakeServer(stream(*frames, HOLD)) as server:
        with watch(insic, server, "x", "-o", "json", "--after", "2") as running:
            lines = running.wait_lines(2)
        assert [json.loads(line) for line in lines] == [
            {"reset": True, "changes": [{"key": "a", "value": "1"}]},
            {"index": 3, "changes": [{"key": "a", "deleted": True}]},
        ]
        assert server.last.headers["last-event-id"] == "2"


def test_a_command_gets_each_change(insic):
    large = "x" * 200000
    script = 'echo "$INSI_KIND $INSI_KEY ${INSI_VALUE-unset} $(wc -c)"; [ "$INSI_KEY" != b ]'
    pieces = [frame(("a", "1 2"), index=1, reset=True), frame(("b", large), ("a",), index=2)]
    with FakeServer(stream(*pieces, HOLD)) as server:
        with watch(insic, server, "x", "--", "sh", "-c", script) as running:
            lines = running.wait_lines(3)
            running.wait_error("Error: 'sh' failed for key 'b' with status 1")
    assert lines == ["set a 1 2 3", "set b unset 200000", "deleted a  0"]


def test_a_command_that_cannot_run_ends_it(insic):
    with FakeServer(stream(frame(("a", "1"), index=1, reset=True), HOLD)) as server:
        run = insic.at(server, "watch", "x", "--", "/no/such/program")
    assert run.status == 127 and "cannot run '/no/such/program'" in run.error


def _has_passed_on_its_signals(pid):
    """None is pending, and after that the process sleeps again."""
    status = Path(f"/proc/{pid}/status")
    is_taken = re.search(r"^ShdPnd:\s+0+$", status.read_text(), re.M)
    return is_taken and re.search(r"^State:\s+S", status.read_text(), re.M)


def test_it_ends_after_the_command_that_runs(insic, tmp_path):
    """Otherwise an old command could still write when the next insic has started newer ones."""
    script = f'echo begun; while [ ! -e {tmp_path}/go ]; do sleep 0.2; done; touch {tmp_path}/done'
    with FakeServer(stream(frame(("a", "1"), ("b", "1"), index=1, reset=True), HOLD)) as server:
        with watch(insic, server, "x", "--", "sh", "-c", script) as running:
            running.wait_lines(1)
            running.process.send_signal(signal.SIGTERM)
            until(lambda: _has_passed_on_its_signals(running.process.pid), "insic has the signal")
            (tmp_path / "go").touch()
            assert running.process.wait(WAIT_SECONDS) == 0
            assert (tmp_path / "done").exists() and running.end().text == "begun\n"


def test_it_continues_at_another_node(make_cluster, insic):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    client = cluster.nodes[1].client(cluster.create_key("watch"))
    _write_once(client, "/set", value="1")
    arguments = ["--config", cluster.config_path, "--key", client.token, "watch", "k"]
    with insic.start(*arguments) as running:
        assert running.wait_lines(1) == ["set\tk\t1"]
        cluster.nodes[0].kill()
        _write_once(client, "/set", value="2")
        _write_once(client, "/delete")
        assert running.wait_lines(3, 30) == ["set\tk\t1", "set\tk\t2", "deleted\tk"]
        running.wait_error("Reconnected to node")
    client.close()


def _write_once(client, path, **fields):
    """An attempt of unknown outcome may take effect, too, so all have one idempotency key."""
    body = {"key": "k"} | fields
    until(lambda: client.post(path, body, json.dumps(body)).status == 200, f"{path} {body}")


@pytest.mark.parametrize(
    "words, message",
    [
        ("a b", "put '--' before the command"),
        ("a --after x", "--after must be an index such as 42, not 'x'"),
        ("a --values", "'watch' has no flag '--values'"),
        ("a --form cache -- true", "'watch' has no flag '--form'"),
        ("", "'watch' takes at least 1 argument, not 0"),
    ],
)
def test_usage(insic, words, message):
    with FakeServer() as server:
        run = insic.at(server, "watch", *words.split())
    assert run.status == 2 and not server.asked
    assert message in run.error

"""insic: short-lived tokens, several topics, the limits of a new scope, and its one question."""

import os
import pty
import subprocess

import pytest

from harness.client import expect
from harness.subscriber import Refused, Stream
from insic_tool import INSIC


def server(node, token):
    return ["--endpoint", f"http://127.0.0.1:{node.http_port}", "--key", token]


def test_a_token_follows_several_topics(shared, api, insic):
    token = insic(*server(shared, api.token), "token", "10m", "--topic", "a", "--topic", "b/*").text
    first = expect(api.publish("a", 1), 200).index
    for topic in ("c", "b/1"):
        expect(api.publish(topic, 1), 200)
    visitor = server(shared, token.strip())
    with insic.start(*visitor, "subscribe", "b/1", "*", "--after", str(first - 1)) as running:
        running.wait_lines(2)
        assert [line.split("'")[1] for line in running.lines] == ["a", "b/1"]
    assert "value_bytes" in insic(*visitor, "limits").text
    assert insic(*visitor, "get", "a").status == 1
    assert insic(*visitor, "subscribe", "a", "--aftr").status == 2


def test_a_token_has_a_subject_and_limits(shared, api, insic):
    words = [*server(shared, api.token), "token", "10m", "--subject", "ada"]
    assert "BAD_REQUEST" in insic(*words).error
    words.append("--all")
    first, second = (insic(*words, "--limit", "subscribers=1").text.strip() for _ in range(2))
    with Stream(shared, first, "t"), pytest.raises(Refused, match="TOO_MANY"):
        Stream(shared, second, "t")
    assert insic(*words, "--limit", "value_bytes=1").status == 1


def test_the_longest_token_can_be_used(shared, api, insic):
    prefix = "p" * 480
    topics = [word for end in ("", "*") for word in ("--topic", prefix + end)] * 2
    for restriction in (["--prefix", prefix, *topics], [f"--topic={n:0128}" for n in range(16)]):
        signed = insic(
            *server(shared, api.token), "token", "1m", "--subject", "s" * 128, *restriction
        )
        assert len(signed.text) > 2000
        assert insic(*server(shared, signed.text.strip()), "ping").status == 0


def test_a_new_scope_takes_limits(shared, root, insic):
    add = [*server(shared, root.token), "api", "add", "trial", "--limit", "cache_bytes=1KiB"]
    key_id = insic(*add, "--limit", "subscribers=3").text.split()[-2]
    limits = root.get_path("/limits", scope=key_id).json["limits"]
    assert (limits["cache_bytes"], limits["subscribers"]) == (1024, 3)
    for wrong in ("cachebytes=1", "subscribers", "subscribers=1MiB"):
        assert insic(*add, "--limit", wrong).status == 2


@pytest.mark.parametrize(
    ("flags", "typed", "is_deleted"),
    [([], b"y\n", True), ([], b"\n", False), ([], b"yesterday\n", False), (["--yes"], b"", True)],
)
def test_api_delete_asks_on_a_terminal(shared, tenant, flags, typed, is_deleted):
    screen, device = pty.openpty()
    os.write(screen, typed)
    words = [*server(shared, tenant.root.token), "api", "delete", tenant.owner.id, "--data", *flags]
    streams = {"stdin": device, "stdout": device, "stderr": device}
    done = subprocess.run(["setsid", "-wc", INSIC, *words], **streams, timeout=30, check=False)
    os.close(device)
    os.close(screen)
    assert done.returncode == (0 if is_deleted else 1)
    expect(tenant.owner.ping(), 401 if is_deleted else 200)

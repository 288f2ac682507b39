"""insic waits where a server asks it to, keeps its place in a line, and reports the best error."""

import json
import threading
import time

import pytest

from fake_server import (
    DROP,
    HANG,
    NO_LEADER,
    Answer,
    FakeServer,
    SilentPort,
    answer,
    refusal,
    stream,
)
from harness.client import expect
from harness.wait import until

DONE = answer(index=1, fence=7, data="v")
REPLACED = refusal(409, "CONFLICT", "a repeated request took the place of this one")


def limited(seconds=0):
    return Answer(429, refusal(429, "RATE_LIMITED").body, {"Retry-After": str(seconds)})


def paths(server):
    return [asked.path.removeprefix("/db/api/v1") for asked in server.asked]


@pytest.mark.parametrize(
    "words, good",
    [
        (["get", "k"], DONE),
        (["import", "items"], DONE),
        (["export", "--of", "values"], answer(data=[])),
        (["queue", "pop", "q", "--wait", "1s", "--lease", "0s"], answer(value="v")),
        (["blob", "put", "k", "items"], DONE),
        (["blob", "get", "k"], Answer(headers={"Content-Type": "a/b"})),
    ],
)
def test_a_request_is_repeated_after_429(insic, words, good):
    insic.write("items", '{"key":"k","value":"v"}')
    with FakeServer(limited(), limited(), good) as server:
        run = insic.at(server, *words)
    assert (run.status, run.err) == (0, b"")
    assert server.asked == [server.last] * 3


def test_a_stream_is_opened_after_429(insic):
    gone = refusal(401, "AUTHENTICATION_FAILED")
    with FakeServer(limited(), stream(b": ping\n\n"), gone) as server:
        assert insic.at(server, "subscribe", "t").error.startswith("Connected to ")


def test_it_waits_as_long_as_the_server_asks_within_the_timeout(insic):
    with FakeServer(limited(1), limited(60)) as server:
        begin = time.monotonic()
        run = insic.at(server, "get", "k")
    assert time.monotonic() - begin >= 1 and len(server.asked) == 2
    assert run.status == 1 and run.error.endswith("(RATE_LIMITED)\n")


@pytest.mark.parametrize("trouble", [limited(), NO_LEADER, DROP])
def test_a_release_is_repeated(insic, trouble):
    with FakeServer(DONE, trouble, DONE) as server:
        run = insic.at(server, "lock", "l", "--", "true")
    assert (run.status, run.err) == (0, b"")
    assert paths(server) == ["/lock/acquire", "/lock/release", "/lock/release"]


def test_a_release_whose_response_was_lost_is_not_a_lost_lock(insic):
    with FakeServer(DONE, DROP, refusal(422, "KEY_REUSED"), refusal(409, "LOCK_LOST")) as server:
        run = insic.at(server, "lock", "l", "--", "true")
    assert (run.status, run.err) == (0, b"")


@pytest.mark.slow
@pytest.mark.parametrize(
    "trouble", [[limited(60)], [limited(60), HANG], [refusal(401, "AUTHENTICATION_FAILED")]]
)
def test_a_lock_that_stays_is_reported(insic, trouble):
    with FakeServer(DONE, *trouble) as server:
        run = insic.at(server, "--timeout", "4s", "lock", "l", "--", "sh", "-c", "exit 4")
    assert run.status == 4
    assert run.error == (
        "Warning: cannot release lock 'l': no; it may stay for up to 30 s, "
        "or until 'insic unlock l 7'\n"
    )


@pytest.mark.extra
@pytest.mark.slow
def test_a_long_wait_is_repeated_while_the_request_before_is_open(insic):
    """The second request is refused, so the first one has to stay until the third has come."""
    third = threading.Event()

    def respond(asked):
        number = len(server.asked)
        if number == 1:
            third.wait(30)
            return REPLACED
        if number == 2:
            return limited()
        third.set()
        return DONE

    with FakeServer(respond=respond) as server:
        words = "lock", "l", "--ttl", "1h", "--wait", "1h", "--", "echo", "ran"
        run = insic.at(server, "--timeout", "3500ms", *words)  # it repeats after three timeouts
    assert (run.status, run.text) == (0, "ran\n")
    assert server.asked[:3] == [server.asked[0]] * 3 and paths(server)[3:] == ["/lock/release"]
    assert server.asked[0].json["wait"] == 60 and server.asked[0].headers["idempotency-key"]


def test_the_grant_of_a_late_copy_that_replaces_a_wait_is_released(insic):
    def respond(asked):
        if len(server.asked) == 1:
            return REPLACED
        if asked.path.endswith("/lock/get"):
            return answer(holders=[{"owner": server.asked[0].json["owner"], "fence": 5}])
        return DONE

    with FakeServer(respond=respond) as server:
        run = insic.at(server, "lock", "l", "--wait", "1h", "--", "true")
    assert run.status == 0
    assert paths(server)[:4] == ["/lock/acquire", "/lock/get", "/lock/release", "/lock/acquire"]
    assert server.asked[2].json["fence"] == 5


def conflicts(root):
    lines = root.get_path("/metrics").body.decode().splitlines()
    return sum(
        float(line.split()[-1]) for line in lines if "/lock/acquire" in line and "409" in line
    )


@pytest.mark.extra
@pytest.mark.slow
def test_a_long_wait_keeps_its_place(insic, cluster, node):
    token = cluster.create_key("line")
    api, root = node.client(token), node.root()
    insic.environment.update(INSI_ENDPOINT=f"http://127.0.0.1:{node.http_port}", INSI_API_KEY=token)
    fence = expect(api.acquire("l", ttl=60), 200).json["fence"]

    def waiter(name, *flags):
        return insic.start(
            *flags, "lock", "l", "--wait", "1h", "--", "sh", "-c", f"echo {name} >> f"
        )

    def wait_for_line(count):
        until(lambda: expect(api.lock_get("l"), 200).json["waiting"] == count, f"{count} wait")

    with waiter("first", "--timeout", "3500ms") as first:
        wait_for_line(1)
        with waiter("second") as second, waiter("killed") as killed:
            wait_for_line(3)
            killed.process.kill()
            wait_for_line(2)
            before = conflicts(root)
            until(lambda: conflicts(root) > before, "the first one has repeated its request")
            expect(api.release("l", fence), 200)
            assert first.end().status == second.end().status == 0
    api.close()
    root.close()
    assert (insic.folder / "f").read_text() == "first\nsecond\n"


def slow_without_leader(asked):
    """As a node: /readyz says so at once, other calls after the request timeout."""
    return NO_LEADER if asked.path.endswith("/readyz") else HANG


@pytest.mark.timing
@pytest.mark.parametrize("place", [0, 2])
def test_a_node_without_a_leader_is_worth_more_than_silent_ones(insic, place):
    with SilentPort() as one, SilentPort() as two, FakeServer(respond=slow_without_leader) as node:
        bindings = [one.binding, two.binding]
        bindings.insert(place, node.binding)
        insic.configure(*bindings)
        run = insic("--root", "--timeout", "600ms", "-o", "json", "get", "k")
    assert run.status == 1 and run.error == "Error: no leader is known (NO_LEADER)\n"
    assert json.loads(run.out)["error_type"] == "NO_LEADER"


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize("words", [["set", "k", "v"], ["queue", "pop", "q", "--lease", "0s"]])
def test_after_no_leader_a_silent_node_does_not_make_the_outcome_unknown(insic, words):
    with FakeServer(NO_LEADER) as node, SilentPort() as silent:
        insic.configure(node.binding, silent.binding)
        run = insic("--root", "--timeout", "8s", *words)
    assert run.error == "Error: no leader is known (NO_LEADER)\n"

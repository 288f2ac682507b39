"""insic leaves a node that is silent, and an endpoint that refuses it."""

import contextlib
import time

import pytest

from fake_server import DROP, HANG, NO_LEADER, Answer, Asked, FakeServer, answer, refusal
from harness.wait import until

DONE = answer(index=1, fence=7, data="v", value="v", id="1-1-1")
DONE.headers["Content-Type"] = "application/json"
READY = answer(status="ok")
DENIED = refusal(401, "AUTHENTICATION_FAILED")


class Node(FakeServer):
    """Gives one answer to probes, and another one to calls, after a delay."""

    def __init__(self, probe: Answer, call: Answer, delay: float = 0):
        super().__init__(call, level=5)
        self.probe, self.delay, self.probes = probe, delay, []

    def on_request(self, asked: Asked) -> Answer:
        if asked.path.endswith("/readyz"):
            self.probes.append(asked)
            return self.probe
        reply = super().on_request(asked)
        self.over.wait(0 if reply is self.health else self.delay)
        return reply


@pytest.fixture
def serve(insic):
    with contextlib.ExitStack() as stack:

        def start(*nodes: Node) -> tuple[Node, ...]:
            insic.configure(*(stack.enter_context(node).binding for node in nodes))
            return nodes

        yield start


@pytest.mark.parametrize(
    "line, probe",
    [
        ("get k", HANG),
        ("set k v", NO_LEADER),
        ("queue pop q --lease 1m --wait 1m", HANG),
        ("lock l --wait 1m -- true", NO_LEADER),
        ("lock l --wait 1h -- true", NO_LEADER),
    ],
)
def test_a_call_moves_to_the_node_that_is_ready(insic, serve, line, probe):
    silent, electing, ready = serve(Node(probe, HANG), Node(NO_LEADER, HANG), Node(READY, DONE))
    run = insic("--root", "--timeout", "5m", *line.split())
    assert (run.status, run.error, electing.asked) == (0, "", [])
    assert not silent.probes[0].token
    for name in ("idempotency-key", "idempotency-slot"):
        assert silent.last.headers.get(name) == ready.asked[0].headers.get(name)


@pytest.mark.parametrize(
    "line, own, others",
    [
        ("set k v", READY, READY),
        ("set k v", NO_LEADER, NO_LEADER),
        ("set k v", Answer(404, b"hidden"), READY),
        ("queue pop q", NO_LEADER, READY),
    ],
    ids=["slow", "electing", "hidden", "without a key"],
)
def test_a_call_stays(insic, serve, line, own, others):
    slow, other = serve(Node(own, DONE, delay=1.4), Node(others, DONE))
    assert insic("--root", *line.split()).status == 0
    assert (len(slow.asked), other.asked) == (1, [])


def test_the_slots_of_a_worker_share_their_probes_and_all_move(insic, serve):
    first, second = serve(Node(READY, HANG), Node(NO_LEADER, HANG))
    began = time.monotonic()
    with insic.start("--root", "--timeout", "5m", "work", "q", "--jobs", "8", "--", "true"):
        until(lambda: len(first.probes) >= 2, "it probes")
        first.probe, second.probe = HANG, READY
        until(lambda: len(second.asked) == 8, "all slots move")
    assert len(first.probes) <= time.monotonic() - began


@pytest.mark.parametrize("status", [None, 200, 302, 403, 404, 502, 503])
def test_an_endpoint_that_refuses_is_left(insic, serve, status):
    refused = Answer(status, b"a page") if status else DENIED
    proxy, node = serve(Node(refused, refused), Node(READY, DONE))
    if status:
        proxy.health = refused
    for line in ("get k", "set k v", "blob get k", "cache set k v --evict"):
        run = insic("--root", *line.split())
        assert (run.status, run.error) == (0, ""), line
    assert len(node.asked) == 4 and node.last.json["evict"]


@pytest.mark.parametrize(
    "replies, error",
    [
        ([DENIED, DENIED, NO_LEADER], "AUTHENTICATION_FAILED"),
        ([NO_LEADER, NO_LEADER, DENIED], "NO_LEADER"),
        ([DENIED, Answer(404, b"a page")], "AUTHENTICATION_FAILED"),
        ([DROP, Answer(404, b"a page")], "OUTCOME_UNKNOWN"),
    ],
)
def test_the_most_telling_refusal_is_reported(insic, serve, replies, error):
    serve(*(Node(READY, reply) for reply in replies))
    assert insic("--root", "--timeout", "2s", "set", "k", "v").error.endswith(f"({error})\n")

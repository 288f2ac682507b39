"""insic leaves a node that is silent, and an endpoint that refuses it."""

import contextlib
import select
import socket
import time
from collections.abc import Callable

import pytest

from fake_server import (
    DROP,
    HANG,
    NO_LEADER,
    Answer,
    Asked,
    FakeServer,
    SilentPort,
    answer,
    refusal,
)
from harness.certificates import Authority
from harness.wait import until

DONE = answer(index=1, fence=7, data="v", value="v", id="1-1-1")
DONE.headers["Content-Type"] = "application/json"
READY = answer(status="ok")
DENIED = refusal(401, "AUTHENTICATION_FAILED")


class Node(FakeServer):
    """Gives one answer to probes, and another one to calls, after a delay."""

    def __init__(self, probe: Answer | Callable[[], Answer], call: Answer, delay: float = 0, **how):
        super().__init__(call, **how)
        self.probe, self.delay, self.probes = probe, delay, []

    def on_request(self, asked: Asked) -> Answer:
        if asked.path.endswith("/readyz"):
            self.probes.append(asked)
            return self.probe() if callable(self.probe) else self.probe
        reply = super().on_request(asked)
        self.over.wait(0 if reply is self.health else self.delay)
        return reply


def ready_after(sick: Node, call: Answer, **how) -> Node:
    """A node that serves calls, but is ready only once `sick` has got a call and a probe.

    Otherwise a pause of the test could make insic move earlier, while it still probes /healthz.
    """
    return Node(lambda: READY if sick.asked and sick.probes else NO_LEADER, call, **how)


def accept_call(port: SilentPort) -> socket.socket:
    """Returns the next connection that has no probe, with its request still unread."""
    while True:
        connection = port.socket.accept()[0]
        if (request := connection.recv(4096, socket.MSG_PEEK)) and b"/readyz" not in request:
            return connection
        connection.close()


@pytest.fixture
def serve(insic):
    with contextlib.ExitStack() as stack:

        def start(*nodes: Node, more: str = "") -> tuple[Node, ...]:
            insic.configure(*(stack.enter_context(node).binding for node in nodes), more=more)
            return nodes

        yield start


@pytest.mark.parametrize(
    "line, probe",
    [
        ("get k", HANG),
        ("set k v", NO_LEADER),
        ("queue pop q --lease 1m --wait 1m", HANG),
        ("lock l --wait 1h -- true", NO_LEADER),
    ],
)
def test_a_call_moves_to_the_node_that_is_ready(insic, serve, line, probe):
    silent = Node(probe, HANG)
    _, electing, ready = serve(silent, Node(NO_LEADER, HANG), ready_after(silent, DONE))
    run = insic("--root", "--timeout", "5m", *line.split())
    assert (run.status, run.error, electing.asked) == (0, "", [])
    assert not silent.probes[0].token
    for name in ("idempotency-key", "idempotency-slot"):
        assert silent.last.headers.get(name) == ready.asked[0].headers.get(name)


@pytest.mark.parametrize(
    "line", ["set k v", "cache set k v --evict", "blob get k", "blob put k cluster.yaml"]
)
def test_a_frozen_first_endpoint_costs_no_share_of_the_timeout(insic, serve, line):
    serve(SilentPort(), Node(READY, DONE))
    run = insic("--root", "--timeout", "10m", *line.split())
    assert (run.status, run.error) == (0, "")


def test_probes_use_tls_and_trust_only_the_ca(insic, serve, tmp_path):
    (tmp_path / "other").mkdir()
    tls, untrusted = (Authority(folder).sign() for folder in (tmp_path, tmp_path / "other"))
    good, bad = ((files["cert"], files["key"]) for files in (tls, untrusted))
    silent = Node(HANG, HANG, certificate=good)
    nodes = silent, Node(READY, DONE, certificate=bad), ready_after(silent, DONE, certificate=good)
    serve(*nodes, more="tls: {{cert: {cert}, key: {key}, ca: {ca}}}\n".format(**tls))
    assert insic("--root", "--timeout", "10m", "set", "k", "v").status == 0
    assert [bool(node.probes) for node in nodes] == [True, False, True]


def test_a_moved_wait_for_a_lock_stays_open_to_keep_its_place(insic, serve):
    slow, ready = serve(SilentPort(), Node(NO_LEADER, HANG))
    words = "--root", "--timeout", "5m", "lock", "l", "--wait", "1h", "--", "true"
    with insic.start(*words), accept_call(slow) as acquire:
        ready.probe = READY
        until(lambda: ready.asked, "the wait moves")
        assert ready.last.headers["idempotency-key"].encode() in acquire.recv(4096)
        assert not select.select([acquire], [], [], 0)[0], "insic has left the line"


@pytest.mark.parametrize("wait", [1, 60])
def test_a_short_wait_for_a_lock_moves_without_a_key(insic, serve, wait):
    """With a key, a lock that is granted just after insic was killed would stay for its TTL."""
    failed, ready = serve(sick := Node(NO_LEADER, HANG), ready_after(sick, DONE))
    run = insic("--root", "--timeout", "10m", "lock", "l", "--wait", f"{wait}s", "--", "true")
    assert (run.status, run.error) == (0, "") and "idempotency-key" not in failed.last.headers
    assert ready.asked[0].path.endswith("/lock/get") and ready.asked[1].json["wait"] <= wait - 1


@pytest.mark.long
@pytest.mark.parametrize("line", ["lock l --wait 1m -- true", "set k -"])
def test_a_call_that_is_costly_to_move_waits_for_the_whole_probe(insic, serve, line):
    serve(silent := Node(HANG, HANG), ready_after(silent, DONE))
    began = time.monotonic()
    assert insic("--root", "--timeout", "10m", *line.split(), stdin=b"v" * 100_000).status == 0
    assert time.monotonic() - began > 2.9


@pytest.mark.long
@pytest.mark.parametrize(
    "replies, outcome",
    [
        ([refusal(404, "QUEUE_EMPTY")], "(QUEUE_EMPTY)"),
        ([refusal(422, "KEY_REUSED"), DONE], "1-1-1"),
        ([refusal(422, "KEY_REUSED"), HANG], "(OUTCOME_UNKNOWN)"),
    ],
)
def test_a_moved_pop_neither_waits_twice_nor_abandons_its_job(insic, serve, replies, outcome):
    failed, ready = serve(sick := Node(NO_LEADER, HANG), ready_after(sick, HANG))
    failed.answers.append(NO_LEADER)
    ready.answers += replies
    run = insic("--root", "queue", "pop", "q", "--lease", "1m", "--wait", "7s")
    assert outcome in run.out.decode() + run.error
    pops = [asked for asked in ready.asked if asked.path.endswith("/pop")]
    assert [pop.json.get("wait") for pop in pops] == [7, None, 7][: 1 + len(replies)]
    assert len({pop.headers["idempotency-key"] for pop in [failed.asked[0], *pops]}) == 1


@pytest.mark.long
def test_a_read_waits_only_for_the_rest_of_its_time(insic, serve):
    healthy, _ = serve(Node(READY, HANG), Node(DROP, DROP))
    healthy.answers.append(DONE)
    assert insic("--root", "cache", "get", "k", "--wait", "1m").status == 0
    assert float(healthy.last.query["wait"]) <= 59


@pytest.mark.parametrize("line", ["cache get k --wait 1m", "backup file"])
def test_a_wrong_token_fails_fast_beside_a_frozen_node(insic, serve, line):
    serve(Node(READY, DENIED), SilentPort())
    run = insic("--root", *line.split())
    assert run.error.endswith("(AUTHENTICATION_FAILED)\n")


@pytest.mark.parametrize("line", ["set k v", "blob get k"])
def test_a_call_returns_to_its_node_if_the_ready_one_refuses_it(insic, serve, line):
    electing, other = serve(sick := Node(NO_LEADER, HANG), ready_after(sick, DENIED))
    electing.answers.append(DONE)
    run = insic("--root", "--timeout", "5m", *line.split())
    assert (run.status, run.error, len(other.asked)) == (0, "", 1)


@pytest.mark.parametrize(
    "line, own",
    [("set k v", READY), ("queue pop q --lease 0s", NO_LEADER)],
    ids=["slow", "without a key"],
)
def test_a_call_stays(insic, serve, line, own):
    def tempt() -> Answer:
        # After 1.5 s, insic may rightly leave a ready node whose answer to the probe is late.
        may_leave = own is READY and time.monotonic() - began >= 1.5
        return READY if slow.asked and not may_leave else NO_LEADER

    slow, other = serve(Node(own, DONE, delay=1.4), Node(tempt, DONE))
    began = time.monotonic()
    assert insic("--root", "--timeout", "5m", *line.split()).status == 0
    assert (len(slow.asked), other.asked) == (1, [])


@pytest.mark.slow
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
        run = insic("--root", "--timeout", "5m", *line.split())
        assert (run.status, run.error) == (0, ""), line
    assert len(node.asked) == 4 and node.last.json["evict"]


@pytest.mark.parametrize(
    "replies, error",
    [
        ([DENIED, DENIED, NO_LEADER], "AUTHENTICATION_FAILED"),
        pytest.param([NO_LEADER, NO_LEADER, DENIED], "NO_LEADER", marks=pytest.mark.slow),
        ([DENIED, Answer(404, b"a page")], "AUTHENTICATION_FAILED"),
        pytest.param([DROP, Answer(404, b"a page")], "OUTCOME_UNKNOWN", marks=pytest.mark.slow),
    ],
)
def test_the_most_telling_refusal_is_reported(insic, serve, replies, error):
    hidden = Answer(404, b"a page")  # so that no probe moves the write after a pause
    serve(*(Node(hidden, reply) for reply in replies))
    # Where a node may still recover, insic retries for much of its timeout.
    timeout = "5m" if error == "AUTHENTICATION_FAILED" else "8s"
    assert insic("--root", "--timeout", timeout, "set", "k", "v").error.endswith(f"({error})\n")

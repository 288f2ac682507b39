"""insic leaves a node that is silent, and an endpoint that refuses it."""

import contextlib
import select
import time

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

    def __init__(self, probe: Answer, call: Answer, delay: float = 0, **how):
        super().__init__(call, level=5, **how)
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
    silent, electing, ready = serve(Node(probe, HANG), Node(NO_LEADER, HANG), Node(READY, DONE))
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
    nodes = [
        Node(probe, call, certificate=(files["cert"], files["key"]))
        for probe, call, files in [(HANG, HANG, tls), (READY, DONE, untrusted), (READY, DONE, tls)]
    ]
    serve(*nodes, more="tls: {{cert: {cert}, key: {key}, ca: {ca}}}\n".format(**tls))
    assert insic("--root", "--timeout", "10m", "set", "k", "v").status == 0
    assert [bool(node.probes) for node in nodes] == [True, False, True]


def test_a_moved_wait_for_a_lock_stays_open_to_keep_its_place(insic, serve):
    slow, ready = serve(SilentPort(), Node(READY, HANG))
    with insic.start("--root", "--timeout", "5m", "lock", "l", "--wait", "1h", "--", "true"):
        with slow.socket.accept()[0] as health:
            health.recv(4096)
            health.sendall(b'HTTP/1.0 200 OK\r\n\r\n{"level":5}')
        with slow.socket.accept()[0] as acquire:
            until(lambda: ready.asked, "the wait moves")
            assert ready.last.headers["idempotency-key"].encode() in acquire.recv(4096)
            assert not select.select([acquire], [], [], 0)[0], "insic has left the line"


@pytest.mark.parametrize("wait", [1, 60])
def test_a_short_wait_for_a_lock_moves_without_a_key(insic, serve, wait):
    """With a key, a lock that is granted just after insic was killed would stay for its TTL."""
    failed, ready = serve(Node(NO_LEADER, HANG), Node(READY, DONE))
    run = insic("--root", "--timeout", "10m", "lock", "l", "--wait", f"{wait}s", "--", "true")
    assert (run.status, run.error) == (0, "") and "idempotency-key" not in failed.last.headers
    assert ready.asked[0].path.endswith("/lock/get") and ready.asked[1].json["wait"] <= wait - 1


@pytest.mark.long
@pytest.mark.parametrize("line", ["lock l --wait 1m -- true", "set k -"])
def test_a_call_that_is_costly_to_move_waits_for_the_whole_probe(insic, serve, line):
    serve(Node(HANG, HANG), Node(READY, DONE))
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
    failed, ready = serve(Node(NO_LEADER, HANG), Node(READY, HANG))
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
    electing, other = serve(Node(NO_LEADER, HANG), Node(READY, DENIED))
    electing.answers.append(DONE)
    run = insic("--root", *line.split())
    assert (run.status, run.error, len(other.asked)) == (0, "", 1)


@pytest.mark.parametrize(
    "line, own, others",
    [("set k v", READY, READY), ("queue pop q", NO_LEADER, READY)],
    ids=["slow", "without a key"],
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

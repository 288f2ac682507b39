"""POST /pipeline on one node. test_rights.py also tries every call in a pipeline."""

import json
import signal
import socket
from contextlib import closing

import pytest

from harness import metrics, quotas
from harness.client import expect
from harness.idempotency import BUMP, NAME, WRITES, expect_replay, first_time, send
from harness.raw import Raw, request
from harness.wait import until

MIB = 1 << 20


def write(path, body, **more):
    return {"call": path, "body": body} | more


def set_call(key, value="1"):
    return write("/set", {"key": key, "value": value})


def get_call(key):
    return {"call": f"/get?key={key}"}


def statuses(answers):
    return [answer.status for answer in answers]


def test_each_call_succeeds_or_fails_alone(api):
    index = expect(api.set("old", "é"), 200).index
    answers = api.pipeline(
        get_call("old"),
        write("/setnx", {"key": "old", "value": "2"}),
        set_call("new"),
        get_call("none"),
        write("/set", {"key": "no value"}),
        write("/batchget", {"keys": ["old", "none"]}),
        write("/set", {"key": "old", "value": "3", "exists": False}),
        write("/transaction", {"do": [{"call": "/cache/bump"} | BUMP, {"call": "/bump"} | BUMP]}),
        {"call": "/iterate/prefix?prefix=ol&values=true&consistency=stale"},
        {"call": "/ping", "body": None, "idempotency_key": None, "slot": None},
    )
    assert statuses(answers) == [200, 409, 200, 404, 400, 200, 409, 200, 200, 200]
    assert answers[0].json == {"data": "é", "index": index}
    assert answers[1].json == api.setnx("old", "2").json
    assert answers[5].data == [answers[0].json, None]
    assert answers[8].json == api.iterate("ol", values="true").json
    assert expect(api.get("new"), 200).index == answers[2].index
    assert all(answer.headers == {} for answer in answers)


def test_a_thousand_writes_are_one_write_of_their_connection(api):
    answers = api.pipeline(*[write("/bump", BUMP)] * 1000)
    assert sorted(int(expect(answer, 200).json["value"]) for answer in answers) == [*range(1, 1001)]
    found = api.pipeline(*[get_call("n")] * 1000)
    assert {answer.data for answer in found} == {"1000"}
    expect(api.post("/pipeline", {"do": [get_call("n")] * 1001}), 400, "BATCH_TOO_LARGE")


@pytest.mark.parametrize("has_slot", [False, True])
def test_a_retry_may_travel_alone_or_in_a_pipeline(api, has_slot):
    expect(api.set("number", "5"), 200)
    for number, (path, body) in enumerate(WRITES, 1):
        key, slot = f"{NAME} {number}", f"{NAME}:{number}" if has_slot else None
        call = write(path, body, idempotency_key=key, slot=slot)
        alone = first_time(api.post(path, body, key, slot)) if number % 2 else None
        (inner,) = api.pipeline(call)
        assert inner.headers == ({"replayed": True} if alone else {}), path
        alone = alone or api.post(path, body, key, slot)
        assert (inner.status, inner.json) == (200, alone.json)
        expect_replay(api.post(path, body, key, slot), alone)
    assert expect(api.get("number"), 200).data == "9"


def test_a_body_is_hashed_with_its_own_bytes(api):
    body = b'{ "key" :\t"\\u006e",\n"value": 1 , "exact": false }'
    item = b'{"body" : %s , "call":"/bump", "idempotency_key":"k"}'
    first = first_time(api.post("/bump", body, "k"))
    answer = api.post(
        "/pipeline", b'{"do":[%s,%s]}' % (item % body, item % body.replace(b" ", b""))
    )
    same, other = expect(answer, 200).json["results"]
    assert same == {"status": 200, "body": first.json, "replayed": True}
    assert other["body"]["error_type"] == "KEY_REUSED"
    assert answer.headers["Insi-Level"] == first.headers["Insi-Level"]


def test_a_late_copy_in_a_slot_is_refused(api):
    first_time(send(api, "/bump", BUMP, 2))
    (late,) = api.pipeline(write("/bump", BUMP, idempotency_key="k", slot=f"{NAME}:1"))
    expect(late, 422, "KEY_REUSED")


@pytest.mark.parametrize(
    ("call", "words"),
    [
        (write("/queue/pop", {"key": "q"}), "needs a 'lease'"),
        (write("/queue/pop", {"key": "q", "lease": 0}), "needs a 'lease'"),
        (write("/queue/pop", {"key": "q", "lease": 9, "wait": 1}), "cannot 'wait'"),
        (write("/lock/acquire", {"key": "l"}), "send it alone"),
        (write("/pipeline", {"do": [get_call("a")]}), "send it alone"),
        (write("/blob/delete", {"key": "a"}), "send it alone"),
        *[
            ({"call": path}, "send it alone")
            for path in ("/watch?key=a", "/events/stream?topic=a", "/blobs/a", "/admin/cluster")
            + ("/admin/backup", "/metrics", "/console", "/alias/set")
        ],
        ({"call": "/get?key=a&after=1&wait=1"}, "cannot wait"),
        ({"call": "/get?key=%"}, "query"),
        ({"call": "/get?key=" + "a" * 20000}, "too long"),
        (write("/get", {"key": "a"}), "takes no 'body'"),
        ({"call": "/set", "key": "a", "value": "1"}, "belong in its 'body'"),
        ({"call": "/set"}, "not a valid JSON object"),
        (write("/set", "text"), "must be an object"),
        (write("/queue/purge?dry_run=1", {"key": "q"}), "dry_run"),
        (set_call("a") | {"idempotency-key": "k"}, "'idempotency-key'"),
        (set_call("a") | {"idempotency_key": 1}, "must be a string"),
        (set_call("a") | {"idempotency_key": ""}, "1 to 128"),
        (set_call("a") | {"slot": f"{NAME}:1"}, "needs an Idempotency-Key"),
        ({"body": {}}, "'call' is a path"),
        (7, "'call' is a path"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_bad_call_fails_alone(api, call, words):
    before, refused, after = api.pipeline(set_call("before"), call, set_call("after"))
    assert words in expect(refused, 400, "BAD_REQUEST").json["message"]
    assert statuses([before, after, api.get("a")]) == [200, 200, 404]


def test_an_unknown_path_and_a_lone_surrogate_fail_alone(api):
    calls = [{"call": "/none"}, set_call("a", "\ud800"), set_call("b")]
    results = expect(api.post("/pipeline", json.dumps({"do": calls}).encode()), 200).json["results"]
    assert [result["status"] for result in results] == [404, 400, 200]
    assert results[0]["body"]["reason"] == "path"


def test_a_request_that_is_refused_makes_no_call(api):
    body = {"do": [set_call("a")]}
    for header in ("Idempotency-Slot", "If-Match", "If-None-Match"):
        assert (
            header
            in expect(api.call("POST", "/pipeline", body, {header: "*"}), 400).json["message"]
        )
    expect(api.post("/pipeline?dry_run=true", body), 400)
    expect(api.post("/pipeline", body | {"dry_run": True}), 400)
    expect(api.post("/pipeline", {"do": []}), 400)
    expect(api.call("POST", "/pipeline", body, {"Authorization": "Bearer none"}), 401)
    broken = json.dumps(body).encode()[:-2] + b',{"call":"/set","body":{"key"}}]}'
    assert expect(api.post("/pipeline", broken), 400).json["call"] == 1
    expect(api.get("a"), 404)


def test_each_call_of_a_strict_pipeline_is_strict(api):
    body = {"do": [write("/set", {"key": "a", "value": "1", "colour": 1})]}
    answer = api.call("POST", "/pipeline", body, {"Prefer": "handling=strict"})
    assert expect(answer, 200).json["results"][0]["status"] == 400


def test_reads_beyond_16_mib_are_refused(api):
    value = "x" * (MIB - 1000)
    large = [set_call("large", value), set_call("escaped", "\1" * 200_000)]
    assert statuses(api.pipeline(*large)) == [200, 200]
    (both,) = api.pipeline(write("/batchget", {"keys": ["large", "escaped"]}))
    assert [item["data"] for item in both.data] == [call["body"]["value"] for call in large]
    answers = api.pipeline(*[get_call("large")] * 999, set_call("a"))
    assert statuses(answers) == [200] * 16 + [413] * 983 + [200]
    assert {answer.data for answer in answers[:16]} == {value}


@pytest.mark.sanitized
def test_writes_with_huge_answers_have_an_unknown_outcome(make_cluster):
    """Under sanitizers, a busy machine needs more than the default timeout for these answers."""
    api = make_cluster(limits={"requestTimeout": "60s"}).start().tenant("tenant")
    expect(api.set("escaped", "\1" * 300_000), 200)
    read = write("/transaction", {"do": [{"call": "/get", "key": "escaped"}] * 4})
    *reads, small = api.pipeline(*[read] * 11, set_call("a"))
    assert sorted(statuses(reads)) == [200] * 9 + [503] * 2
    assert {answer.error_type for answer in reads} == {None, "OUTCOME_UNKNOWN"}
    expect(small, 200)


def test_each_call_counts_for_limits_and_metrics(cluster, node):
    with closing(cluster.tenant("shop")) as client, closing(node.root()) as root:
        before = metrics.read(root)
        assert statuses(client.pipeline(set_call("a"), get_call("b"), get_call("c"))) == [
            200,
            404,
            404,
        ]
        after = metrics.read(root)
        for path, count in (("/set", 1), ("/get", 2), ("/pipeline", 1)):
            counts = [found.get("http_requests_total", route=path) for found in (before, after)]
            assert counts == [0, count]
        counts = [
            found.get("scope_requests_total") - found.get("scope_requests_total", scope="root")
            for found in (before, after)
        ]
        assert counts[1] == counts[0] + 3

        quotas.limit(node, client, requests_per_second=1)
        first, *others = client.pipeline(*[get_call("a")] * 100)
        expect(first, 200)
        limited = [answer for answer in others if answer.status == 429]
        assert len(limited) > 50 and all(answer.headers["retry_after"] >= 1 for answer in limited)
        refused = statuses(client.pipeline(*[write("/queue/pop", {"key": "q"})] * 100))
        assert refused.count(429) > 50 and set(refused) <= {400, 429}


@pytest.mark.sanitized
def test_a_client_may_leave_while_its_calls_wait(node):
    with closing(node.root()) as client:  # the check of an API key could wait for storage
        expect(client.set("n", "0"), 200)
        body = {
            "do": [write("/bump", BUMP)] * 100 + [write("/cache/set", {"key": "sent", "value": ""})]
        }
        node.signal_worker("storage", signal.SIGSTOP)
        try:
            with Raw(node.http_port) as raw:
                raw.send(request("POST", "/pipeline", client.token, json.dumps(body).encode()))
                until(lambda: client.cache_get("sent").status == 200, "all calls have started")
                raw.reset()
        finally:
            node.signal_worker("storage", signal.SIGCONT)
        until(lambda: client.get("n").data == "100", "the writes go on without their client")


@pytest.mark.parametrize("offset", [0, 19_000], ids=["one step each", "several steps each"])
def test_reads_end_when_their_client_has_left(shared, api, offset):
    for first in range(0, offset + 1000, 1000):
        expect(api.batchset([(f"k{first + n}", "") for n in range(1000)]), 200)
    calls = [{"call": f"/iterate/prefix?offset={offset}&limit=100"}] * 300 + [set_call("a")]
    with Raw(shared.http_port) as raw:
        raw.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # sent with the FIN
        raw.send(request("POST", "/pipeline", api.token, json.dumps({"do": calls}).encode()))
        raw.socket.shutdown(socket.SHUT_WR)
        *reads, written = expect(raw.answer(), 200).json["results"]
    assert all("has closed" in read["body"].get("message", "") for read in reads[200:])
    assert written["status"] == 200

"""Which node a library asks, what it repeats, and what it reports when it gives up."""

import dataclasses
import gzip
import random
import re
import threading
import time

import pytest

from fake_server import NO_LEADER, Answer, ClosedPort, answer, refusal
from harness import binaries, timing
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import INSIC, PATIENCE, Failed, also_green
from .proxy import cut_answer, drop_answer, has, hold, is_any, is_write, reply, reset, swallow

UNKNOWN = refusal(503, "OUTCOME_UNKNOWN")


def rate_limited(seconds):
    limited = refusal(429, "RATE_LIMITED")
    limited.headers["retry-after"] = str(seconds)
    return limited


def nodes_of_calls(db, proxy):
    """Makes some calls, and returns the nodes that got them."""
    begin = len(proxy.requests)
    for _ in range(3):
        db("set", key="k", value="1")
        db("get", key="k")
    return {request.node for request in proxy.requests[begin:] if is_any(request)}


@pytest.mark.parametrize("fault", ["cut", "503", pytest.param("frozen", marks=pytest.mark.slow)])
@also_green
def test_a_client_stays_with_one_node_until_that_fails(db, proxy, api, fault):
    (first,) = nodes_of_calls(db, proxy)
    if fault == "cut":
        proxy.cut(first)
    elif fault == "frozen":
        proxy.freeze(first)
    else:
        proxy.always(lambda request: request.node == first, reply(NO_LEADER))

    # Calls that fail together must not move on once each.
    adds = [db.start("counter.add", key="n", amount="1") for _ in range(3)]
    assert sorted(add.result() for add in adds) == ["1", "2", "3"]
    proxy.heal()
    (second,) = nodes_of_calls(db, proxy)
    assert second != first
    assert reading.counter(api, "n") == 3


@pytest.mark.parametrize("fate", [swallow, reset])
@also_green
def test_a_client_with_one_endpoint_leaves_all_its_dead_connections(connect, proxy, fate):
    """The machine behind a load balancer has lost power, or has started again."""
    db, all_sent = connect(endpoints=proxy.urls[:1]), threading.Event()
    proxy.always(has("/get"), hold(all_sent))
    reads = [db.start("get", key="k") for _ in range(6)]
    proxy.wait_for(has("/get"), len(reads))
    all_sent.set()
    for read in reads:
        read.result()
    db("lock", key="l", ttl=6)
    proxy.doom(fate)
    is_renewal = has("/lock/renew")
    until(lambda: proxy.seen(lambda one: is_renewal(one) and one.status), "a renewal", PATIENCE)
    # Each dead connection would cost an attempt. A busy machine may cost one more.
    assert len(proxy.seen(is_renewal)) <= 3


@also_green
@pytest.mark.also_insic
def test_a_write_whose_answers_are_lost_happens_once(db, proxy, api):
    jobs = db.open("queue", name="jobs")
    expect(api.queue_new("jobs"), 200)
    writes = [
        (db, "counter.add", {"key": "n", "amount": "5"}),
        (db, "counter.take", {"key": "n", "amount": "1"}),
        (db, "tx", {"calls": [{"op": "add", "key": "n", "amount": "10"}]}),
        (db, "call", {"path": "/atomic/add", "body": {"key": "n", "delta": 100}}),
        (db, "create", {"key": "k", "value": "a"}),
        (db, "cas", {"key": "k", "old": "a", "value": "b"}),
        (db, "append", {"key": "k", "value": "c"}),
        (db, "append", {"key": "k", "value": "c"}),
        (db, "cache.add", {"key": "c", "amount": "1"}),
        (db, "rate_limit", {"key": "c", "limit": 5, "per": 600}),
        (db, "publish", {"topic": "t", "data": 1}),
        (jobs, "queue.push", {"value": "x"}),
    ]
    for target, op, arguments in writes:
        begin = len(proxy.seen(is_write))
        for fault in (drop_answer, cut_answer):
            proxy.on(lambda request: is_write(request) and not request.has("/queue/new"), fault)
        target(op, **arguments)
        assert reading.counter(api, "n") in (5, 4, 14, 114), f"{op} has happened again"
        attempts = [one for one in proxy.seen(is_write)[begin:] if not one.has("/queue/new")]
        assert len(attempts) >= 3
        assert len({(one.key, one.slot, one.body) for one in attempts}) == 1, attempts
        assert attempts[0].key, op

    assert reading.counter(api, "n") == 114
    assert reading.values(api) == {"k": "bcc"}
    assert api.cache_get("c").data == "2"
    assert reading.items(api, "jobs") == (1, 0, 0)


LOSSES = {
    "dropped": drop_answer,
    "cut": cut_answer,
    "unknown": reply(UNKNOWN),
    "proxy": reply(Answer(502, b"bad gateway")),
}


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.also_insic
def test_a_write_passes_a_failing_node_and_one_without_a_leader(db, proxy, api, loss):
    is_add = has("/atomic/add")
    proxy.on(is_add, LOSSES[loss])
    proxy.on(is_add, reply(NO_LEADER))
    assert db("counter.add", key="n", amount="1") == "1"
    assert [one.node for one in proxy.seen(is_add)] == [0, 1, 2]
    assert len({(one.key, one.slot, one.body) for one in proxy.seen(is_add)}) == 1


@pytest.mark.parametrize("loss", ["dropped", "cut", "proxy"])
@pytest.mark.also_insic
def test_a_read_passes_a_failing_node_and_one_without_a_leader(db, proxy, api, loss):
    expect(api.set("k", "1"), 200)
    proxy.always(lambda one: is_any(one) and one.node == 0, LOSSES[loss])
    proxy.always(lambda one: is_any(one) and one.node == 1, reply(NO_LEADER))
    assert db("get", key="k")["value"] == "1"


@also_green
def test_a_read_is_repeated(db, proxy, api):
    expect(api.set("k", "1"), 200)
    for fault in (drop_answer, cut_answer, reply(NO_LEADER)):
        proxy.on(is_any, fault)
    assert db("get", key="k")["value"] == "1"


@pytest.mark.also_insic
def test_what_cannot_be_repeated_safely_is_not_repeated(connect, db, proxy, api, three, tmp_path):
    expect(api.queue_new("jobs"), 200)
    for value in "ab":
        expect(api.push("jobs", value), 200)
    source = tmp_path / "source"
    source.write_text("content")
    root = connect(token=three.settings.root_token())
    for client, op, arguments in (
        (db, "call", {"path": "/queue/pop", "body": {"key": "jobs"}}),
        (db, "blobs.put", {"key": "b", "file": str(source)}),
        (db, "call", {"path": "/alias/set"}),
        (root, "admin.create_key", {"name": "once"}),
    ):
        client("get", key="k")  # HTTP libraries repeat by themselves on a connection that was used
        begin = len(proxy.seen())
        proxy.on(is_any, drop_answer)
        client.fails(op, "OutcomeUnknown", **arguments)
        assert len(proxy.seen()) == begin + 1, arguments
    assert reading.items(api, "jobs") == (1, 0, 0)


@pytest.mark.also_insic
def test_a_blob_is_not_refused_for_its_own_success(db, proxy, api, tmp_path):
    source = tmp_path / "source"
    source.write_text("content")
    proxy.on(is_write, drop_answer)
    try:
        db("blobs.put", key="b", file=str(source), if_absent=True)
    except Failed as error:
        assert error.is_a("OutcomeUnknown"), error
    assert api.blob("GET", "b").body == b"content"


@also_green
@pytest.mark.also_insic
def test_a_download_that_is_cut_does_not_pass_for_whole(db, proxy, api, tmp_path):
    content, copy = random.randbytes(300_000), tmp_path / "copy"
    expect(api.blob("PUT", "b", content), 200)
    rule = proxy.on(
        lambda request: request.method == "GET" and "/blobs/" in request.path, cut_answer
    )
    download = db.start("blobs.get", key="b", file=str(copy))
    try:
        assert download.result()["size"] == len(content)
    except Failed:
        assert rule.used
    else:
        assert copy.read_bytes() == content


@pytest.mark.also_insic
def test_a_download_that_a_proxy_compresses_is_right_or_fails(db, proxy, api, tmp_path):
    content, copy = random.randbytes(600_000).hex().encode(), tmp_path / "copy"
    expect(api.blob("PUT", "large", content), 200)
    expect(api.blob("PUT", "small", content[:1000]), 200)

    def download(expected, status, coding="gzip", **arguments):
        def compress(request, answer):
            if "/blobs/" not in request.path or answer.status != status:
                return answer
            headers = answer.headers | {"content-encoding": coding}
            return dataclasses.replace(answer, body=gzip.compress(answer.body, 1), headers=headers)

        proxy.change_answer = compress
        try:
            size = db("blobs.get", file=str(copy), **arguments)["size"]
        except Failed as error:
            assert db.driver.name == INSIC or "compressed" in error.message
            return None
        assert copy.read_bytes() == expected
        return size

    assert download(content, 200, key="large") in (None, len(content))
    assert download(content[:1000], 200, "unknown", key="small") is None
    size = download(content[:1000], 200, key="small")
    assert size == (None if db.driver.name in ("go", "js") else 1000)
    if db.driver.name != INSIC:  # which neither resumes nor asks for ranges
        assert download(content[9:], 206, key="large", offset=9) is None
        proxy.on(lambda request: "/blobs/" in request.path, cut_answer)
        assert download(content, 206, key="large") is None
    asked = proxy.seen(lambda request: "/blobs/" in request.path)
    assert {request.headers["accept-encoding"] for request in asked} == {"identity"}


@pytest.mark.also_insic
def test_retry_after_is_obeyed(db, proxy):
    proxy.on(is_write, reply(rate_limited(1)))
    db("set", key="k", value="1")
    first, second, *_ = proxy.seen(is_write)
    assert second.at - first.at > 0.99
    assert (second.key, second.body) == (first.key, first.body)


def test_every_other_error_has_its_type_and_is_not_repeated(db, proxy):
    with open(f"{binaries.SOURCE}/docs/reference/http.md", encoding="utf-8") as page:
        rows = re.findall(r"^\| (\d{3}) \| ([A-Z_, ]+) \|", page.read(), re.MULTILINE)
    errors = [
        (int(status), error_type)
        for status, types in rows
        for error_type in types.split(", ")
        if status not in ("401", "422", "429", "503")  # test_slots.py has KEY_REUSED
    ]
    assert len(errors) > 20
    for number, (status, error_type) in enumerate(errors, 1):
        proxy.on(is_any, reply(refusal(status, error_type, "the server's words")))
        # A write that meets INTERNAL may count as one of unknown outcome.
        body = {"body": {"key": "k", "value": "1"}} if status != 500 else {}
        error = db.fails("call", error_type, path="/set", **body)
        assert "the server's words" in error.message
        assert len(proxy.seen()) == number

    proxy.on(is_write, reply(answer(409, error_type="OF_A_LATER_RELEASE", message="news")))
    assert "news" in db.fails("set", key="k", value="1").message


@pytest.mark.timing
def test_a_client_backs_off_and_gives_up_in_time(connect, proxy):
    proxy.always(is_any, reply(NO_LEADER))
    # In one client, the read would move on, too, and the write might always skip the same node.
    writer, reader = connect(timeout=3), connect(timeout=3)
    begun = time.monotonic()
    write, read = writer.start("set", key="k", value="1"), reader.start("get", key="k")
    read.error("Unavailable", "NoLeader")  # which may be a kind of Unavailable
    error = write.error("Unavailable", "NoLeader", "OutcomeUnknown")
    timing.expect_below(time.monotonic() - begun, 4, "seconds until it gives up")
    # On a busy machine, even the proxy's refusal may come after an attempt has ended.
    timing.expect_below(error.is_a("OutcomeUnknown"), 1, "writes whose refusal came too late")
    assert {request.node for request in proxy.seen(has("/set"))} == {0, 1, 2}
    assert len(proxy.seen(has("/set"))) < 60


@also_green
@pytest.mark.also_insic
@pytest.mark.expiry
def test_a_refused_connection_has_written_nothing(connect, proxy, servers, three):
    closed = servers.enter_context(ClosedPort())
    connect(endpoints=[closed.url], timeout=3).fails("set", "Unavailable", key="k", value="1")

    # So even a write without an idempotency key goes to the next node.
    endpoints = [closed.url, proxy.urls[0]]
    connect(endpoints=endpoints, token=three.settings.root_token())("admin.create_key", name="k")


@pytest.mark.also_insic
def test_one_unknown_outcome_outweighs_all_later_refusals(connect, proxy):
    firsts = [drop_answer, reply(UNKNOWN), reply(Answer(504, b"a load balancer's page"))]
    laters = [
        NO_LEADER,
        rate_limited(1),
        refusal(507, "STORAGE_FULL"),
        refusal(401, "AUTHENTICATION_FAILED"),
        refusal(413, "PAYLOAD_TOO_LARGE"),  # another node may have higher limits
        refusal(400, "VALUE_TOO_LARGE"),
    ]
    writes = []
    for first in firsts:
        for later in laters:
            key = f"k{len(writes)}"

            def concerns(request, key=key):
                return is_write(request) and request.json["key"] == key

            proxy.on(concerns, first)
            proxy.always(concerns, reply(later))
            db = connect(timeout=4)
            db("get", key=key)  # HTTP libraries repeat by themselves on a connection that was used
            writes.append(db.start("set", key=key, value="1"))
    for write in writes:
        write.error("OutcomeUnknown")


@also_green
def test_silence_is_an_unknown_outcome_only_for_a_write(connect, proxy):
    db = connect(timeout=4)
    proxy.freeze()
    write, read = db.start("set", key="k", value="1"), db.start("get", key="k")
    write.error("OutcomeUnknown")
    read.error("Unavailable")


@pytest.mark.also_insic
def test_a_replayed_refusal_is_a_known_outcome(db, proxy, api):
    expect(api.set("k", "1"), 200)
    proxy.on(is_write, drop_answer)
    db.fails("create", "Conflict", key="k", value="2")

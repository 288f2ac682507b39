"""Traces, as the real SDKs export them. The drivers for asyncio and Node.js also instrument HTTP."""

import json
import os
from pathlib import Path

import pytest

from fake_server import refusal
from harness.client import expect
from harness.cluster import Cluster
from harness.quotas import limit, use
from harness.wait import until

from .driver import NAMES, PATIENCE
from .proxy import (
    Connection,
    Request,
    drop_answer,
    has,
    is_probe,
    replace_answer,
    reply,
)
from .runs import Player, sleep, step
from .test_headers import FULL, writes
from .test_job_features import queue_of
from .test_refusals import page

SECRET = "the value of a job"
REQUEST = {"name": "POST /orders", "tenant": "acme"}
OWN_SPAN = "00f067aa0ba902b7"
OWN = {"traceparent": f"00-{'4b' * 16}-{OWN_SPAN}-01"}


@pytest.fixture
def driver(get_driver, name):
    return get_driver(name, INSI_TEST_TRACING="1")


@pytest.fixture
def db(connect):
    return connect(tracing="link")


def spans(driver, name=None):
    found = [one for one in driver.start("spans").result() if name in (None, one["name"])]
    return sorted(found, key=lambda one: one["start"])


def wait_spans(driver, name, count=1):
    what = f"{driver.name} has exported {count} of {name!r}"
    return until(lambda: len(found := spans(driver, name)) >= count and found, what, PATIENCE, 0.02)


def parent_in(headers):
    return headers["traceparent"].split("-")[2]


def is_traced(request: Request) -> bool:
    return b"traceparent" in request.body


def headers_of(api, queue="jobs"):
    return [item.get("headers", {}) for item in api.all_items(queue)]


def test_attempts_are_linked_to_their_push_and_own_the_calls_of_their_job(db, driver, api, token):
    jobs, later = queue_of(db), queue_of(db, name="later")
    job = jobs("queue.push", value=SECRET, headers={"own": "1"}, within=REQUEST)
    [request], [push] = spans(driver, REQUEST["name"]), spans(driver, "push jobs")
    about = {
        "messaging.system": "insi",
        "messaging.destination.name": "jobs",
        "messaging.message.id": job,
    }
    sent = {"messaging.operation.name": "push", "messaging.operation.type": "send"}
    assert (push["kind"], push["parent"], push["attributes"]) == (
        "producer",
        request["id"],
        about | sent,
    )

    work = jobs.start(
        "queue.work", concurrency=1, retry_delay=0, within={"name": "main", "tenant": "none"}
    )
    asks = []
    for answer in (
        {"fail": "no stock"},
        {"postpone": 0},
        {"calls": [{"op": "push", "queue": later, "value": SECRET}]},
    ):
        asks.append(work.next())
        asks[-1].answer(**answer)
    attempts = wait_spans(driver, "process jobs", 3)
    work.stop()
    assert [(ask.span, ask.tenant) for ask in asks] == [(one["id"], "acme") for one in attempts]
    assert asks[0].headers["own"] == "1" and parent_in(asks[0].headers) == push["id"]
    for attempt, number in zip(attempts, (1, 2, 2), strict=True):
        assert (attempt["kind"], attempt["parent"], attempt["links"]) == (
            "consumer",
            None,
            [push["id"]],
        )
        assert attempt["attributes"].items() >= (about | {"messaging.insi.attempt": number}).items()
    assert "no stock" in attempts[0]["error"] and "error.type" in attempts[0]["attributes"]
    assert [one["error"] for one in attempts[1:]] == [None, None]
    [follower] = spans(driver, "push later")
    assert follower["parent"] == attempts[2]["id"]
    assert [parent_in(headers) for headers in headers_of(api, "later")] == [follower["id"]]

    everything = spans(driver)
    assert not any(text in json.dumps(everything) for text in (SECRET, token))
    if driver.name in ("asyncio", "js"):  # the instrumentation works, and sees calls within a span
        assert push["id"] in [one["parent"] for one in everything if one["kind"] == "client"]


def test_a_step_that_runs_is_a_span_below_its_attempt(db, driver):
    jobs, later = queue_of(db), queue_of(db, name="later")
    job, player = jobs("queue.push", value="v"), Player(jobs)
    run = player.next()
    (ask,) = run.begin("charge")
    ask.answer(result=SECRET, calls=[{"op": "push", "queue": later, "value": "v"}])
    run.results()
    run.fail_step("mail", fail="no stamp")
    run.reraise()
    run = player.next()
    run.passes(step("charge"))
    run.suspends(sleep("nap"))
    failed, suspended = wait_spans(driver, "process jobs", 2)
    assert failed["error"] and suspended["error"] is None

    charge, mail = [one for one in spans(driver) if one["name"].startswith("step ")]
    assert (charge["name"], charge["kind"], charge["error"]) == ("step charge", "internal", None)
    assert charge["attributes"] == {"messaging.message.id": job, "messaging.insi.attempt": 1}
    assert charge["parent"] == mail["parent"] == failed["id"]
    assert ask.span == spans(driver, "push later")[0]["parent"] == charge["id"]
    assert "no stamp" in mail["error"] and SECRET not in json.dumps(spans(driver))


@pytest.mark.expiry
def test_a_refusal_a_timeout_and_a_popped_job_end_their_spans(db, driver, proxy):
    jobs = queue_of(db)
    db("set", key="taken", value="1")
    calls = [
        {"op": "push", "queue": jobs, "value": "v"},
        {"op": "create", "key": "taken", "value": "2"},
    ]
    db.fails("tx", "Conflict", calls=calls)
    assert spans(driver, "push jobs")[0]["error"]

    jobs("queue.push", value="v")
    jobs.open("queue.pop")("job.nack", error="not now")
    job = jobs.open("queue.pop")
    proxy.on(has("/queue/ack"), reply(refusal(507, "STORAGE_FULL")))
    job.fails("job.ack", "StorageFull")
    job("job.ack")  # its span must not keep the refusal
    assert jobs("queue.pop") is None
    first, second = spans(driver, "process jobs")
    assert "not now" in first["error"] and second["error"] is None
    assert first["links"] == second["links"] == [spans(driver, "push jobs")[1]["id"]]

    jobs("queue.push", value="v")
    work = jobs.start("queue.work", concurrency=1, timeout=0.1, retry_delay=600)
    ask = work.next()
    assert "timeout" in wait_spans(driver, "process jobs", 3)[2]["error"]
    ask.answer()
    work.stop()


def test_the_callers_headers_win_and_context_that_does_not_fit_is_left_out(db, driver, api, three):
    jobs = queue_of(db)
    jobs("queue.push", value="v", headers=OWN, within=REQUEST)
    jobs("queue.push", value="v", headers=FULL, within=REQUEST)
    jobs("queue.push", value="v", headers={"n": "x" * 8000}, within=REQUEST | {"tenant": "t" * 200})
    own, full, nearly = headers_of(api)
    assert (own, full, set(nearly)) == (
        OWN | {"baggage": "tenant=acme"},
        FULL,
        {"n", "traceparent"},
    )
    assert spans(driver, "push jobs")[0]["links"] == [OWN_SPAN]

    # At its quota, a consumer can pass on a job only if it adds nothing.
    expect(api.queue_purge("jobs"), 200)
    empty = until(lambda: (size := use(api, "queue_bytes")) < 400 and size, "the jobs are freed")
    expect(api.push("jobs", "v"), 200)
    job = jobs.open("queue.pop")
    limit(three.nodes[0], api, queue_bytes=1)
    db("tx", calls=[{"op": "ack", "job": job}, {"op": "push", "queue": jobs, "value": "v"}])
    assert headers_of(api) == [{}]
    limit(three.nodes[0], api, queue_bytes=empty + 1100)
    for options in {}, {"order_key": "k"}:
        jobs("queue.push", value="v", within=REQUEST | {"tenant": "t" * 2000}, **options)
    assert headers_of(api) == [{}] * 3


def test_a_write_is_repeated_without_its_context_only_if_it_has_not_happened(db, proxy, api):
    jobs = queue_of(db, topics=["t"])
    jobs("queue.create")
    proxy.on(is_traced, drop_answer)
    proxy.on(is_traced, reply(refusal(507, "STORAGE_FULL")))
    jobs.fails("queue.push", "OutcomeUnknown", value="v")
    assert len(headers_of(api)) == 1

    for status in 403, 413:  # baggage can come from visitors, and a firewall may dislike it
        proxy.heal()
        proxy.always(is_traced, reply(page(status)))
        assert all(call.result() for call in writes(db, jobs))
    assert headers_of(api)[1:] == [{}] * 8


@pytest.mark.extra
@pytest.mark.parametrize("refuser", ["proxy", "node", "both"])
def test_a_refusal_that_hides_a_success_does_not_double_a_write(db, proxy, api, refuser):
    async def refuse_answer(connection: Connection, request: Request) -> None:
        await connection.forward(request)
        await connection.respond(request, page(403))

    jobs = queue_of(db, topics=["t"])
    jobs("queue.create")
    calls = [
        (jobs, "queue.push", {"value": "v"}),
        (jobs, "queue.push", {"value": "v", "order_key": "k"}),
        (db, "publish", {"topic": "t", "data": 1}),
        (db, "tx", {"calls": [{"op": "push", "queue": jobs, "value": "v"}]}),
    ]
    for count, (target, op, arguments) in enumerate(calls, 1):
        if refuser == "proxy":
            proxy.always(is_traced, refuse_answer)
        else:  # the second node has a lower maxBody
            proxy.on(is_traced, drop_answer if refuser == "node" else refuse_answer)
            proxy.on(is_traced, reply(refusal(413, "PAYLOAD_TOO_LARGE")))
        call = target.start(op, **arguments)
        assert call.ended.wait(PATIENCE) and len(headers_of(api)) == count
        call.error("OutcomeUnknown")


@pytest.mark.extra
def test_a_write_stays_in_doubt_if_it_is_refused_without_its_context_too(db, proxy, api):
    jobs = queue_of(db)
    jobs("queue.create")
    for count, options in enumerate([{}, {"order_key": "k"}], 1):
        proxy.heal()
        proxy.on(is_traced, drop_answer)
        proxy.on(is_traced, reply(refusal(400, "BAD_REQUEST")))
        proxy.always(lambda sent: sent.has("/queue/push") and not is_traced(sent), reply(page(403)))
        jobs.fails("queue.push", "OutcomeUnknown", value="v", **options)
        assert len(headers_of(api)) == count


@pytest.mark.extra
def test_the_refusal_of_one_copy_does_not_double_a_write(db, proxy, api):
    jobs = queue_of(db)
    jobs("queue.create")
    proxy.on(is_traced, replace_answer(refusal(507, "STORAGE_FULL")))
    jobs.fails("queue.push", "StorageFull", value="v")
    assert len(headers_of(api)) == 1


@pytest.mark.extra
def test_a_traced_write_reports_a_refusal_that_the_cluster_remembers(db, api):
    expect(api.set("log", "x" * (half := 2_200_000)), 200)
    calls = [{"op": "publish", "topic": "t", "data": 1}]
    calls += [{"op": "append", "key": "log", "value": "x" * half}]
    assert db.fails("tx", "ValueTooLarge", calls=calls).call == 1


@pytest.mark.extra
def test_a_context_is_found_in_any_letter_case(db, driver, api):
    jobs = queue_of(db)
    jobs("queue.create")
    other = {"TraceParent": OWN["traceparent"]}
    for headers in other, {"TRACEPARENT": "the exact name wins"} | OWN:
        expect(api.post("/queue/push", {"key": "jobs", "value": "v", "headers": headers}), 200)
        job = jobs.open("queue.pop")
        assert job("job.headers") == headers
        job("job.ack")
    assert [one["links"] for one in spans(driver, "process jobs")] == [[OWN_SPAN]] * 2


@pytest.mark.extra
def test_a_wait_for_a_result_makes_no_span(db, driver):
    jobs = queue_of(db, results=600)
    job = jobs("queue.push", value="v")
    before = len(spans(driver))
    assert jobs("queue.result", id=job, wait=0.2, within=REQUEST) is None
    assert [one["name"] for one in spans(driver)[before:]] == [REQUEST["name"]]


def test_each_run_of_a_schedule_begins_a_trace(db, driver, api, proxy):
    expect(api.set("jobs/schedule/s", "0"), 200)  # so it makes up a time at once
    proxy.on(has("/queue/push"), reply(refusal(409, "CONFLICT")))  # another program seems faster
    schedule = {"name": "s", "cron": "0 0 * * *", "value": "v", "within": REQUEST}
    running = [queue_of(db).start("queue.schedule", **schedule)]
    running.append(
        db.start(
            "every", name="task", interval=0.05, within=REQUEST, handler=lambda ask: ask.answer()
        )
    )
    found = wait_spans(driver, "push jobs") + wait_spans(driver, "run task", 2)
    for call in running:
        call.stop()
    assert len({one["trace"] for one in found}) == len(found) and not any(
        one["parent"] for one in found
    )
    assert [(one["error"], {"traceparent": one["id"]}) for one in spans(driver, "push jobs")] == [
        (None, headers | {"traceparent": parent_in(headers)}) for headers in headers_of(api)
    ]


@pytest.mark.extra
def test_an_idle_consumer_makes_no_span(connect, driver, proxy):
    """It begins within a span, as in a program that starts its workers during a request."""
    db = connect(tracing="link", follow_leader=True)
    inside = {"within": {"name": "main", "tenant": "none"}}
    db("lock", key="l", ttl=6, **inside)
    db("register", key="r", value="v", ttl=6, **inside)
    db("mirror", prefix="cfg/", **inside)
    jobs = db.open("queue", name="jobs")
    jobs("queue.create")
    before = len(spans(driver))

    proxy.on(has("/queue/pop"), reply(refusal(404, "QUEUE_EMPTY")), times=10)
    assert jobs("queue.pop", **inside) is None
    running = [jobs.start("queue.work", concurrency=2, **inside)]
    running.append(jobs.start("queue.schedule", name="s", cron="0 0 1 1 *", value="v", **inside))
    for path, count in ("/queue/pop", 11), ("/lock/renew", 1), ("/cache/set", 2):
        proxy.wait_for(has(path), count)
    proxy.freeze(0)
    proxy.wait_for(is_probe)
    proxy.heal()
    proxy.disconnect()
    proxy.wait_for_stream(2)
    assert [one["name"] for one in spans(driver)[before:] if one["name"] != "main"] == []
    for call in running:
        call.stop()


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.skipif(not {"python", "go", "js"} <= set(NAMES), reason="it needs all languages")
def test_one_trace_through_three_languages_and_a_killed_leader(get_driver):
    """INSI_TEST_SPANS names a file for the spans, which tests/docs/trace_picture.py draws."""
    drivers = {name: get_driver(name, INSI_TEST_TRACING="1") for name in ("python", "go", "js")}
    cluster = Cluster(3)
    try:
        cluster.start()
        urls = [f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes]
        options = {"endpoints": urls, "token": cluster.create_key("shop"), "tracing": "child"}
        web, billing, mail = dbs = [driver.connect(**options) for driver in drivers.values()]
        mailer = queue_of(mail, name="mailer", topics=["invoices.sent"])
        mailer("queue.create")
        mailing = mailer.start("queue.work", concurrency=1)
        working = queue_of(billing, name="invoices").start(
            "queue.work", concurrency=1, retry_delay=0.1
        )
        push = {"op": "push", "queue": web.open("queue", name="invoices"), "value": "9"}
        web("tx", calls=[{"op": "set", "key": "order:9", "value": "2"}, push], within=REQUEST)
        first = working.next()
        cluster.wait_leader().kill()
        first.answer(fail="the tax service is down")
        working.next().answer(calls=[{"op": "publish", "topic": "invoices.sent", "data": 9}])
        (last := mailing.next()).answer()
        wait_spans(drivers["go"], "process invoices", 2)
        wait_spans(drivers["js"], "process mailer")
        for call in working, mailing:
            call.stop()
        for db in dbs:
            db("close")
    finally:
        problems = cluster.finish(False, "one trace")
    assert not problems, "\n".join(problems)

    found = [span | {"service": name} for name, one in drivers.items() for span in spans(one)]
    if path := os.environ.get("INSI_TEST_SPANS"):
        Path(path).write_text(json.dumps(found))
    names = {span["id"]: span["name"] for span in found}
    shown = [
        (span["service"], span["name"], names.get(span["parent"]), span["error"])
        for span in found
        if span["kind"] != "client"
    ]
    assert sorted(shown, key=str) == [
        ("go", "process invoices", "push invoices", "the tax service is down"),
        ("go", "process invoices", "push invoices", None),
        ("go", "publish invoices.sent", "process invoices", None),
        ("js", "process mailer", "publish invoices.sent", None),
        ("python", "POST /orders", None, None),
        ("python", "push invoices", "POST /orders", None),
    ]
    assert len({span["trace"] for span in found}) == 1 and last.tenant == "acme"

"""Endpoints that refuse a client, and which errors end background work."""

import itertools

import pytest

from fake_server import NO_LEADER, Answer, ClosedPort, answer, refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import drop_answer, has, is_any, is_probe, is_write, reply, reset, swallow
from .test_jobs import EFFECT, LEASE, fill, wait_empty
from .test_streams import wait_equal


def page(status: int) -> Answer:
    return Answer(status, b"<html>a proxy</html>", {"content-type": "text/html"})


WRONG_TOKEN = refusal(401, "AUTHENTICATION_FAILED")
REFUSALS = {"token": WRONG_TOKEN} | {str(code): page(code) for code in (200, 302, 401, 403, 404)}


def at(*nodes: int):
    return lambda request: request.node in nodes


# ---- calls


@pytest.mark.parametrize("kind", REFUSALS)
def test_a_client_leaves_an_endpoint_that_refuses_it(connect, proxy, api, kind):
    proxy.always(at(0, 1), reply(REFUSALS[kind]))
    db = connect()
    adds = [db.start("counter.add", key="n", amount="1") for _ in range(9)]
    assert sorted(add.result() for add in adds) == list("123456789")
    assert db("get", key="k") is None
    assert [request.node for request in proxy.seen(has("/get"))] == [2]

    connect()("set", key="k", value="1", exists=False)
    assert connect().open("mirror", prefix="")("mirror.read") == {"k": "1"}


@pytest.mark.also_insic
def test_a_request_that_a_proxy_finds_too_large_is_not_repeated(db, proxy):
    proxy.always(has("/set"), reply(page(413)))
    db.fails("set", key="k", value="1")
    assert len(proxy.seen(has("/set"))) == 1


@pytest.mark.parametrize(
    "kind, error", [("token", "AuthenticationFailed"), ("404", "BadResponse")], ids=["token", "404"]
)
def test_a_wrong_token_or_address_fails_fast_with_a_node_down(connect, proxy, servers, kind, error):
    proxy.always(is_any, reply(REFUSALS[kind]))
    closed = servers.enter_context(ClosedPort())
    db = connect(endpoints=[proxy.urls[0], closed.url], timeout=300)
    db.fails("set", error, key="k", value="1")
    db.fails("mirror", error, prefix="")
    if kind == "token":  # Python's consumers wait for the route of a proxy
        db.open("queue", name="jobs").fails("queue.work", error, concurrency=1)


@pytest.mark.also_insic
def test_a_revoked_token_fails_fast_with_one_of_two_endpoints_down(connect, proxy, servers):
    db = connect(endpoints=[proxy.urls[0], servers.enter_context(ClosedPort()).url], timeout=300)
    db("set", key="k", value="1")
    proxy.always(is_any, reply(WRONG_TOKEN))
    db.fails("get", "AuthenticationFailed", key="k")


def test_a_call_fails_once_most_endpoints_refuse_it(connect, proxy):
    db = connect(timeout=300)
    db("set", key="k", value="1")
    for node, reason in enumerate([WRONG_TOKEN, page(404), NO_LEADER]):
        proxy.always(at(node), reply(reason))
    db.fails("get", "AuthenticationFailed", key="k")
    assert [request.node for request in proxy.seen(has("/get"))] == [0, 1, 2]


@pytest.mark.parametrize("kind", ["token", "404"])
@pytest.mark.also_insic
def test_one_refusal_does_not_end_a_call_during_an_election(db, proxy, kind):
    proxy.always(at(0), reply(REFUSALS[kind]))
    proxy.on(has("/atomic/add"), reply(NO_LEADER), times=4)
    assert db("counter.add", key="n", amount="1") == "1"


@pytest.mark.also_insic
def test_a_first_call_returns_to_its_node_if_the_ready_one_refuses_it(connect, proxy):
    """A node holds calls during an election, while another cluster is ready."""
    proxy.always(lambda one: is_probe(one) and one.node == 0, reply(NO_LEADER))
    proxy.always(lambda one: is_any(one) and one.node == 1, reply(WRONG_TOKEN))
    proxy.on(has("/get"), swallow)
    assert connect(endpoints=proxy.urls[:2])("get", key="k") is None


@pytest.mark.also_insic
def test_a_call_finds_the_last_node_past_a_refusing_and_a_frozen_one(db, proxy):
    proxy.always(lambda one: is_any(one) and one.node == 0, reply(WRONG_TOKEN))
    proxy.freeze(1)
    proxy.on(lambda one: is_probe(one) and one.node == 2, reply(NO_LEADER))
    assert db("get", key="k") is None


# ---- background work


def reads(prefix: str):
    return lambda request: request.call == "/get" and request.query["key"].startswith(prefix)


REQUESTS = {  # that a task repeats
    "consumer": lambda request: request.call in ("/queue/pop", "/queue/list"),
    "subscriber": has("/events/stream"),
    "watcher": lambda request: request.call == "/watch" and request.query["prefix"] == "watched",
    "mirror": lambda request: request.call == "/watch" and request.query["prefix"] == "mirrored",
    "every": reads("tick"),
    "schedule": reads("reports/"),
    "registration": has("/cache/set"),
}

# What each endpoint answers.
TEMPORARY = {kind: [REFUSALS[kind]] for kind in ("200", "401", "403", "404")} | {
    "internal": [refusal(500, "INTERNAL")],
    "unknown type": [refusal(409, "OF_A_LATER_RELEASE")],
    "token at most endpoints": [WRONG_TOKEN, WRONG_TOKEN, NO_LEADER],
}
FATAL = {
    "AuthenticationFailed": [WRONG_TOKEN] * 3,
    "Forbidden": [refusal(403, "FORBIDDEN")],
    "BadRequest": [refusal(400, "BAD_REQUEST")],
    "NoSuchCall": [answer(404, error_type="NOT_FOUND", reason="path")],
}


def start_tasks(connect, proxy, answers: list[Answer]):
    """Starts each task, and then the fault. Returns the calls that last, and the mirror."""
    db = connect(endpoints=proxy.urls[: len(answers)])
    mirror = db.open("mirror", prefix="mirrored")
    db("register", key="up", value="1", ttl=4)
    tasks = {
        "consumer": fill(db, ["before"], lease=LEASE).start("queue.work", concurrency=1),
        "subscriber": db.start("subscribe", topic="t", after="0"),
        "watcher": db.start("watch", prefix="watched"),
    }
    db("publish", topic="t", data="before")
    tasks["subscriber"].next()
    tasks["watcher"].next()
    tasks["consumer"].next().answer()
    proxy.wait_for(lambda request: request.has("/queue/ack") and request.status)

    for node, reason in enumerate(answers):
        proxy.always(at(node), reply(reason))
    proxy.disconnect()
    # These two are mostly asleep, so they meet the fault with their first call.
    tasks["every"] = db.start("every", name="tick", interval=1)
    reports = db.open("queue", name="reports")
    tasks["schedule"] = reports.start("queue.schedule", name="n", cron="0 0 1 1 *", value="x")
    return tasks, mirror


@pytest.mark.parametrize("kind", TEMPORARY)
def test_background_work_survives(connect, proxy, api, kind):
    tasks, mirror = start_tasks(connect, proxy, TEMPORARY[kind])
    proxy.requests.clear()

    def have_all_retried() -> bool:
        """The first failure may be an unknown outcome, so it takes two."""
        for task in tasks.values():
            assert not task.ended.is_set(), f"{task} has ended with {task.reply}"
        return all(len(proxy.seen(own)) > 2 * len(TEMPORARY[kind]) for own in REQUESTS.values())

    until(have_all_retried, "each task retries", PATIENCE, 0.05)
    expect(api.cache_delete("up"), 200)
    proxy.heal()
    expect(api.push("jobs", "after"), 200)
    expect(api.batchset([("watched", "after"), ("mirrored", "after")]), 200)
    connect()("publish", topic="t", data="after")
    assert tasks["consumer"].next().value == "after"
    assert tasks["subscriber"].next()["data"] == "after"
    assert tasks["watcher"].next()["value"] == "after"
    wait_equal(mirror, {"mirrored": "after"})
    tasks["every"].next().answer()
    until(lambda: api.get("reports/schedule/n").status == 200, "it is scheduled", PATIENCE, 0.05)
    until(lambda: api.cache_get("up").status == 200, "it is registered", PATIENCE, 0.05)


@pytest.mark.parametrize("error", FATAL)
def test_background_work_ends(connect, proxy, error):
    tasks, mirror = start_tasks(connect, proxy, FATAL[error])
    for task in tasks.values():
        task.error(error)
    until(lambda: not mirror("mirror.state")["connected"], "the mirror is disconnected", PATIENCE)


def test_a_brief_refusal_costs_no_lease_no_attempt_and_no_result(connect, proxy, api):
    db = connect(endpoints=proxy.urls[:1])
    for call in ("/lock/renew", "/queue/extend", "/queue/ack"):
        proxy.on(has(call), reply(page(404)), times=3)
    lock = db.open("lock", key="l", ttl=6)
    jobs = db.open("queue", name="jobs", lease=6, results=600)
    pushed = jobs("queue.push", value="x")
    job = jobs.start("queue.work", concurrency=1).next()
    for call in ("/lock/renew", "/queue/extend"):
        proxy.wait_for(has(call), 4)
    assert not lock("lock.lost") and not job.lost.is_set()
    job.answer(calls=EFFECT, value="done")
    wait_empty(api)
    assert jobs("queue.result", id=pushed) == {"value": "done"}
    assert reading.counter(api, "effects") == 1


def test_a_write_without_a_key_is_not_repeated_where_it_was_refused(db, proxy, api):
    """The last endpoint may have written, although the others have refused the request."""
    pop = has("/queue/pop")
    fill(db, ["a", "b"])
    proxy.on(pop, reply(page(403)), times=2)
    proxy.on(pop, drop_answer)
    db.fails("call", "OutcomeUnknown", path="/queue/pop", body={"key": "jobs"})
    assert reading.items(api, "jobs") == (1, 0, 0)


@pytest.mark.parametrize("replicas", [2, 3])
def test_a_replica_of_a_proxy_that_lacks_the_route_costs_no_result(connect, proxy, api, replicas):
    jobs = connect(endpoints=proxy.urls[:1]).open("queue", name="jobs", lease=600, results=600)
    pushed = jobs("queue.push", value="x")
    job = jobs.start("queue.work", concurrency=1).next()
    turns = itertools.cycle(range(replicas))  # of a balancer in front of them

    def meets_it(request) -> bool:
        return request.has("/queue/ack") and next(turns) == 0

    proxy.always(meets_it, reply(page(404)))
    job.answer(value="done")
    wait_empty(api)
    assert jobs("queue.result", id=pushed) == {"value": "done"}


@pytest.mark.parametrize("refused", [is_any, is_write], ids=["all", "writes"])
def test_a_lost_route_is_an_outage_and_costs_no_result(connect, proxy, api, refused):
    jobs = connect(endpoints=proxy.urls[:1]).open("queue", name="jobs", lease=600, results=600)
    pushed = jobs("queue.push", value="x")
    job = jobs.start("queue.work", concurrency=1).next()
    proxy.always(refused, reply(page(404)))
    job.answer(value="done")
    proxy.wait_for(has("/queue/ack"), 4)
    proxy.heal()
    wait_empty(api)
    assert jobs("queue.result", id=pushed) == {"value": "done"}


@pytest.mark.parametrize("times", [1, 2])
def test_a_stray_refusal_behind_one_address_fails_no_call(connect, proxy, times):
    db = connect(endpoints=proxy.urls[:1])
    db("set", key="k", value="1")
    proxy.on(has("/set"), reply(page(404)), times)
    db("set", key="k", value="2")
    rule = proxy.on(has("/get"), reply(page(404)), times)
    assert db("get", key="k") and rule.used == times


def test_broken_connections_do_not_count_as_stray_refusals(connect, proxy):
    db = connect(endpoints=proxy.urls[:1])
    db("set", key="k", value="1")
    proxy.on(has("/get"), reset, 3)
    rule = proxy.on(has("/get"), reply(page(404)), 2)
    assert db("get", key="k") and rule.used == 2

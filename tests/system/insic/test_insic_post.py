"""`insic work --post` sends jobs to a route, and acks only those that the route calls done."""

import html
import itertools
import math
import random
import signal
import threading
import time
import urllib.parse
from pathlib import Path

import pytest

from fake_route import DONE, LOGIN, READY, SECRET, Route, await_drained, done, start_worker
from fake_server import DROP, HANG, HOLD, NO_LEADER, Answer, ClosedPort, FakeServer, answer, refusal
from harness import batches, quotas, seeds
from harness.certificates import Authority
from harness.client import expect
from harness.wait import until
from insic_tool import KEY
from test_insic_work import REVOKED, STOPPING, Script, attempts, fill, popped

WRITE = {"call": "/set", "key": "written", "value": "x"}
MAINTENANCE = Answer(503, b"", {"Retry-After": "600"})
ONCE = {"max_attempts": 1, "dead": "q.dead"}
BACKOFF = pytest.approx(0.75, abs=0.25)


@pytest.fixture
def route():
    with Route() as server:
        yield server


@pytest.fixture
def work(insic, shared, token, route):
    """Starts a worker of the queue q, at the shared node."""
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    return lambda *flags, to=route: start_worker(insic, to, *flags)


def finish(running):
    with running:
        return running.end()


def errors(api):
    return {item["value"]: item["error"] for item in api.all_items("q.dead")}


def after(event, response=DONE):
    return lambda _: event.wait(60) and response


def settlements(server):
    """The fields of the nacks that a scripted node has got. It must have got no ack."""
    assert not server.calls("ack")
    return [
        {name: value for name, value in nack.json.items() if name not in ("key", "id")}
        for nack in server.calls("nack")
    ]


# ---- requests and outcomes


def test_a_request_has_the_job_and_the_secret_but_not_the_key(work, api, route, token):
    fill(api)
    fields = {"encoding": "base64", "headers": {"tenant": "é\n"}, "order_key": "k"}
    value = "/wAA" * 100_000
    job = api.push("q", value, **fields).json["job"]
    run = finish(
        work("--burst", "--jobs", "3", "--post-header", "Host: shop", "--post-header", "A: b")
    )
    assert (run.status, run.error, await_drained(api)["completed"]) == (0, "", 1)
    assert (
        route.jobs[0].items()
        >= (fields | {"key": "q", "job": job, "attempt": 1, "value": value}).items()
    )
    headers = {"host": "shop", "a": "b", "content-type": "application/json", "connection": "close"}
    for asked in route.asked:
        assert asked.target == "/jobs?of=q" and asked.headers.items() >= headers.items()
        assert token not in str(asked)
    assert [bool(asked.token) for asked in route.asked if asked.token != SECRET] == [True, False]


def test_no_other_response_acks_or_writes(work, api, route):
    trailer = b"A: " + b"b" * 1000 + b"\r\n"
    failures = {
        'HTTP 200 without an "outcome" in valid JSON: <h1>Please sign in': LOGIN,
        "HTTP 204": Answer(204, b""),
        "HTTP 307": Answer(307, b"", {"Location": "/jobs"}),
        "HTTP 404: no ?? order": Answer(404, b"no \xff\0 order" + b"x" * 5000),
        "HTTP 500": Answer(500, done(WRITE).body),
        "dnoe": answer(outcome="dnoe"),
        "ready": READY,
        "u0000": answer(outcome="done\0"),
        "Fatal error": Answer(200, DONE.body + b"Fatal error"),
        '"n":1?}': Answer(200, b'{"outcome":"done","n":1\0}'),
        '"fail","outcome"': Answer(200, b'{"outcome":"fail","outcome":"done"}'),
        "no mail\néé": answer(outcome="retry", error="no mail\n" + "é" * 900),
        'does not take: {"outcome": "done", "doo"': answer(outcome="done", doo=[WRITE]),
        'does not take: {"outcome": "retry"': answer(outcome="retry", do=[WRITE]),
        '"do" is not a list': answer(outcome="done", do=WRITE),
        '"delay" is not a number': answer(outcome="postpone", delay="5"),
        "from 0 to 30 days": answer(outcome="postpone", delay=1e30),
        '"error" is not a string': answer(outcome="retry", error=[]),
        "not valid HTTP": Answer(200, DONE.body, {"Content-Length": "many"}),
        "is not valid HTTP": Answer(200, b"zz\r\n", {"Transfer-Encoding": "chunked"}),
        "HTTP": Answer(200, b"x", {"Transfer-Encoding": "unknown"}),
        "headers": Answer(200, b"0\r\n" + trailer * 2000, {"Transfer-Encoding": "chunked"}),
        'more than 1 MiB outside of "do": {"outcome": "done", "more": [{}, {}': answer(
            outcome="done", more=[{}] * 300_000
        ),
        "invalid syntax": Answer(200, b'{"outcome":"done","do":[,]}'),
        "larger than 16 MiB": Answer(pieces=itertools.repeat(b" " * 65536)),
        "do[1] was refused": done(WRITE, {"call": "/check", "key": "none", "exists": True}),
        "QUEUE_NOT_FOUND": done(WRITE, {"call": "/queue/push", "key": "none", "value": ""}),
        "LEASE_LOST": lambda job: done(WRITE, {"call": "/queue/ack", "key": "q", "id": job["id"]}),
        "colour": done(WRITE | {"colour": 5}),
        "BAD_REQUEST": done(WRITE, 7),
        "KEY_TOO_LONG": done(WRITE | {"key": "k" * 500}),
        "BATCH_TOO_LARGE": done(*[WRITE] * 1000),
    }
    route.script = {text: [response] for text, response in failures.items()}
    fill(api, *failures, **ONCE)
    run = finish(work("--burst"))
    found = errors(api)
    assert {text: found.get(text) for text in failures if text not in found.get(text, "")} == {}
    assert (run.status, len(route.jobs), api.get("written").status) == (1, len(failures), 404)


@pytest.mark.parametrize(
    "response, nack",
    [
        (answer(outcome="retry", error="no", delay=2.5), {"delay": 2.5, "error": "no"}),
        (answer(outcome="retry", error="no", delay=None), {"delay": BACKOFF, "error": "no"}),
        (answer(outcome="postpone", delay=600), {"counts": False, "delay": 600}),
        (answer(outcome="postpone"), {"counts": False, "delay": BACKOFF}),
        (answer(outcome="fail"), {"dead": True, "error": 'the route answered "fail"'}),
        (Answer(429), {"counts": False, "delay": 1}),
        (Answer(429, headers={"Retry-After": "7"}), {"counts": False, "delay": 7}),
        (Answer(429, headers={"Retry-After": "9999999"}), {"counts": False, "delay": 300}),
        (MAINTENANCE, {"counts": False, "delay": 300}),
        (Answer(504, b""), {"delay": 90, "error": "HTTP 504"}),
        *[
            (crash, None)
            for crash in (DROP, Answer(body=DONE.body, cut=True), Answer(502), Answer(503))
        ],
    ],
)
def test_each_response_has_its_nack(insic, route, response, nack):
    route.usual = response
    with Script(insic, {"lease": 90}, pop=[popped(), REVOKED]) as server:
        finish(start_worker(insic, route))
    assert len(route.jobs) == 1 and settlements(server) == ([nack] if nack else [])


@pytest.mark.slow
@pytest.mark.parametrize(
    "flag, response, error",
    [
        ("--job-timeout", HANG, "timed out after 4s (--job-timeout)"),
        (
            "--timeout",
            Answer(pieces=(DONE.body, HOLD)),
            "the response began, but did not end within --timeout",
        ),
    ],
)
def test_after_a_timeout_the_job_waits_a_lease(insic, route, flag, response, error):
    route.usual = response
    with Script(insic, {"lease": 90}, pop=[popped(), REVOKED]) as server:
        finish(start_worker(insic, route, flag, "4s"))
    assert settlements(server) == [{"delay": 90, "error": error}]


def test_fail_needs_no_setting_of_the_queue(work, api, route):
    route.script["v"] = [answer(outcome="fail")]
    fill(api, "v", lease=600)
    assert finish(work("--burst")).status == 1
    assert [letter["attempts"] for letter in api.all_items("q~dead")] == [1]


def test_no_error_shows_the_secret(work, api, route):
    route.script = {
        "page": [Answer(500, f"Bearer {SECRET}".replace("/", "\\/").encode())],
        "trace": [answer(outcome="fail", error=f"check('{SECRET[:15]}...')", **{SECRET: 1})],
        "call": [done(WRITE | {SECRET: 1})],
    }
    fill(api, *route.script, **ONCE)
    run = finish(work("--burst"))
    for text in (run.error, *map(errors(api).get, route.script)):
        assert "****" in text and SECRET[:8] not in text and SECRET[-8:] not in text


def test_escapes_do_not_reveal_the_secret(work, api, route, insic):
    secret = insic.environment["INSI_POST_SECRET"] = "Zq8+N2x/0p&R7'wT%4k\\Y6="
    quotes = [
        secret,
        html.escape(secret),
        urllib.parse.quote(secret, safe=""),
        secret.replace("\\", "\\\\").replace("/", "\\/").replace("&", "\\u0026"),
    ]
    route.tokens = lambda token: token == secret
    route.usual = lambda job: Answer(500, f"<{job['value']}> & 5%".encode())
    fill(api, *quotes, **ONCE)
    finish(work("--burst"))
    assert errors(api) == {quote: f"HTTP 500: <{'*' * len(quote)}> & 5%" for quote in quotes}


# ---- do


def test_calls_commit_as_they_were_written(work, api, route):
    data = "[1.10,1e400,123456789012345678901234567890]"
    body = (
        f'\ufeff{{"do": [ {{"call":"\\/events","topic":"t","data":{data}}} ],\n"outcome":"done"}}'
    )
    route.script["v"] = [Answer(201, body.encode())]
    route.usual = Answer(200, b'{"outcome":"done","do":[ ]}')
    fill(api, "v", topics=["t"])
    assert finish(work("--burst")).error == ""
    assert data in route.jobs[1]["value"]  # the job of a consumer group


def test_a_forbidden_call_fails_only_its_job(work, tenant, route):
    route.script["outside"] = [done(WRITE)]
    fill(tenant.owner, "outside", "good", **ONCE)
    assert finish(work("--burst", "--key", tenant.key(prefix="q").token)).status == 1
    assert "FORBIDDEN" in errors(tenant.owner)["outside"]
    assert await_drained(tenant.owner)["completed"] == 1


def test_a_commit_waits_for_space(work, api, route, shared):
    route.usual = done({"call": "/cache/set", "key": "result", "value": "x" * 1000, "ttl": 600})
    quotas.limit(shared, api, cache_bytes=500)
    fill(api, "v", **ONCE)
    with work("--burst") as running:
        running.wait_error("QUOTA_EXCEEDED")
        quotas.limit(shared, api, cache_bytes=5000)
        assert running.end().status == 0
    assert (len(route.jobs), api.cache_get("result").status) == (1, 200)


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize(
    "refused, text",
    [(refusal(507, "STORAGE_FULL"), "STORAGE_FULL"), (Answer(413, b"-"), "HTTP 413")],
)
def test_a_commit_keeps_its_lease_until_it_gives_up(insic, route, refused, text):
    route.usual = done(WRITE)
    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "1"
    with Script(
        insic, {"lease": 6}, pop=[popped(), REVOKED], transaction=[refused] * 1000
    ) as server:
        finish(start_worker(insic, route))
    [nack] = settlements(server)
    assert text in nack["error"] and server.calls("extend") and len(route.jobs) == 1


def test_batches_order_keys_and_a_rate_limit(work, api, route):
    route.script = {
        "part": [
            lambda job: done(
                {"call": "/queue/push", "key": "q", "value": "more", "batch": job["batch"]}
            )
        ],
        "2": [answer(outcome="retry", delay=0), answer(outcome="postpone", delay=0)],
    }
    fill(api, rate_limit=2, rate_per=0.2)
    batches.begin(api, "b")
    batches.push_parts(api, "q", "b", ["part"])
    expect(batches.write(api, "seal", "b"), 200)
    for value in "123":
        expect(api.push("q", value, order_key="k"), 200)
    assert finish(work("--burst", "--jobs", "3")).status == 0
    assert [job["value"] for job in route.jobs if job.get("order_key") == "k"] == list("12223")
    assert batches.progress(api, "b")[2:] == (0, 2, 0)


# ---- probes


@pytest.mark.parametrize("outage, losses", [(LOGIN, 2), (MAINTENANCE, 0)])
def test_jobs_wait_during_an_outage(work, api, route, outage, losses):
    fill(api, "first", **ONCE)
    with work("--jobs", "2") as running:
        await_drained(api)
        route.outage = outage
        fill(api, *"abcdef")
        until(lambda: len(route.refused) >= 8, "the probes repeat")
        assert running.err.count(b"is not ready") == 1
        route.outage = None
        assert await_drained(api)["completed"] >= 7 - losses
    assert sum("job" in body for body in route.refused) <= 2


def test_a_slot_that_was_idle_probes_first_and_then_pops_nothing(insic, route):
    def late():
        time.sleep(1.1)  # the idle time is the scenario
        route.outage = LOGIN
        return popped()

    with Script(insic, pop=[late]) as server, start_worker(insic, route) as running:
        until(lambda: len(route.refused) >= 3, "the probes repeat")
        assert running.end(signal.SIGTERM).status == 0
    assert (route.jobs, settlements(server), len(server.calls("pop"))) == (
        [],
        [{"counts": False}],
        1,
    )


def test_a_job_without_a_connection_uses_no_attempt(insic, route):
    def stop():
        route.__exit__()
        return popped()

    with Script(insic, pop=[stop]) as server:
        assert finish(start_worker(insic, route, "--burst")).status == 1
    assert settlements(server) == [{"counts": False}]


@pytest.mark.slow
@pytest.mark.parametrize("limit", [Answer(429), Answer(503, headers={"Retry-After": "0"})])
def test_probes_do_not_take_all_turns_of_a_rate_limiter(work, api, route, limit):
    respond, turns = route.respond, itertools.cycle([True, False, False])
    route.respond = lambda asked: respond(asked) if asked.token != SECRET or next(turns) else limit
    fill(api, "v", **ONCE)
    with work() as running:
        assert await_drained(api)["completed"] == 1
        warnings = running.end(signal.SIGTERM).error
        assert warnings.count("limits its rate") == warnings.count('"postpone" or "retry"') == 1


@pytest.mark.extra
def test_the_probes_of_other_slots_do_not_starve_a_limited_one(work, api, route):
    respond, turn = route.respond, threading.Lock()

    def limit(asked):
        if asked.token == SECRET:
            if not turn.acquire(blocking=False):
                return Answer(503, headers={"Retry-After": "1"})
            threading.Timer(1.5, turn.release).start()
        return respond(asked)

    route.respond = limit
    fill(api, *"abcdefghijkl", **ONCE)
    with work("--jobs", "5"):
        until(lambda: api.queue_length("q").json["completed"], "a job gets a turn", 60, 0.2)


@pytest.mark.slow
def test_maintenance_that_began_like_a_rate_limiter_stops_the_pops(work, api, route, insic):
    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "1"
    route.usual = MAINTENANCE
    fill(api, "first")
    with work() as running:
        running.wait_error("limits its rate")
        route.outage = MAINTENANCE
        fill(api, *"abcdefghij")
        running.wait_error("is not ready")
        assert api.queue_length("q").json["length"] >= 4


@pytest.mark.extra
@pytest.mark.slow
def test_a_lasting_429_lets_the_queue_look_stalled(work, api, route, insic):
    def ban(_):
        route.outage = Answer(429)
        return route.outage

    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "1"
    route.usual = ban
    fill(api, "v", **ONCE)
    with work():
        until(lambda: route.outage, "the ban begins")
        until(lambda: api.queue_length("q").json["oldest"] > 2, "the job stays ready", 30, 0.2)
        route.usual, route.outage = DONE, None
        assert await_drained(api)["completed"] == 1


@pytest.mark.extra
@pytest.mark.slow
def test_a_second_lasting_429_stops_also_a_slot_that_had_no_job_between(work, api, route, insic):
    def ban(_):
        both_slots.wait(30)
        route.outage = Answer(429)
        return route.outage

    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "1"
    both_slots = threading.Barrier(2)
    fill(api, **ONCE)
    with work("--jobs", "2"):
        for bans in (1, 2):
            route.usual = ban
            jobs = [api.push("q", value).json["job"] for value in "ab"]
            until(lambda: route.outage, "the ban begins")
            expect(api.queue_remove("q", jobs[:1]), 200)
            until(lambda: api.queue_length("q").json["oldest"] > 2, "the job stays ready", 30, 0.2)
            route.usual, route.outage = DONE, None
            assert await_drained(api)["completed"] == bans


def test_an_old_429_does_not_send_a_job_into_a_known_outage(work, api, route):
    def limit(asked):
        if next(requests) >= 2:
            return respond(asked)
        both_slots.wait(30)
        return Answer(429)

    def is_settled():
        queue = api.queue_length("q").json
        return len(route.jobs) > 1 or (queue["length"] and queue["oldest"] > 0)

    respond, requests, both_slots = route.respond, itertools.count(), threading.Barrier(2)
    route.respond = limit
    fill(api, **ONCE)
    with work("--jobs", "2") as running:
        until(lambda: api.queue_length("q").json["waiting"] == 2, "both slots pop")
        route.outage = Answer(500)
        api.push("q", "first")
        running.wait_error("is not ready")
        api.push("q", "second")
        until(is_settled, "the second job is sent or waits")
    assert [job["value"] for job in route.jobs] == ["first"]


def draw_limiter():
    """Slots, jobs, the seconds between turns, and whether a 429 has Retry-After."""
    chance = random.Random(seeds.draw())
    return [*map(chance.choice, ([1, 2, 3, 4], [1, 2, 9], [1, 2, 8], [False, True]))]


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize(
    "case",
    [(1, 1, 8, False), (4, 1, 2, True)]
    + [pytest.param(case, marks=pytest.mark.long) for case in [(8, 1, 2, True), *[None] * 4]],
)
def test_the_probes_of_a_slot_take_at_most_three_turns_from_a_job(work, api, route, insic, case):
    """One at its start, one after it was idle, and one after a lasting 429."""
    slots, jobs, period, tells_delay = case or draw_limiter()
    respond, lock, turns, turn_at = route.respond, threading.Lock(), [], 0

    def limit(asked):
        nonlocal turn_at
        with lock:
            if asked.token == SECRET:
                if (delay := math.ceil(turn_at - time.monotonic())) > 0:
                    return Answer(429, headers={"Retry-After": str(delay)} if tells_delay else {})
                turn_at = time.monotonic() + period
                turns.append("job" in asked.json)
        return respond(asked)

    insic.environment["INSI_TEST_REFUSAL_PATIENCE"] = "1"  # so a 429 is lasting after five seconds
    route.respond = limit
    fill(api, *"v" * jobs, **ONCE)
    with work("--jobs", str(slots)):
        until(lambda: any(turns) or len(turns) > 3 * slots, "a job's turn comes", 170, 0.2)
    assert any(turns[: 3 * slots + 1])


@pytest.mark.parametrize(
    "outage, advice",
    [
        (Answer(301), "--post-header 'X-Forwarded-Proto: https'"),
        (Answer(401), "INSI_POST_SECRET"),
        (Answer(403), "--post-header 'Host: NAME'"),
        (Answer(404), "URL of --post"),
        (Answer(419), "CSRF"),
        (Answer(429, headers={"Retry-After": "60"}), "rate limit"),
        (DONE, '{"probe":true}'),
    ],
)
def test_a_burst_fails_and_names_the_likely_cause(insic, route, outage, advice):
    route.outage = outage
    with Script(insic) as server:
        run = finish(start_worker(insic, route, "--burst", "--jobs", "2"))
    assert (run.status, server.asked) == (1, []) and advice in run.error


@pytest.mark.parametrize("tokens", [bool, lambda token: token in (SECRET, "")])
def test_an_open_route_gets_no_job(insic, route, tokens):
    route.tokens = tokens
    with Script(insic) as server:
        run = finish(start_worker(insic, route, "--jobs", "4"))
    assert (run.status, server.asked, run.error.count("anybody could")) == (1, [], 1)


def test_a_rate_limiter_does_not_hide_an_open_route(insic):
    with Script(insic), FakeServer(READY, Answer(429), READY, Answer(401)) as route:
        assert "accepts a request with a wrong secret" in finish(start_worker(insic, route)).error


def test_a_route_may_drop_strangers(insic):
    with Script(insic, pop=[REVOKED]) as server, FakeServer(READY, Answer(401), DROP) as route:
        run = finish(start_worker(insic, route))
    assert "cannot check" in run.error and server.calls("pop")


# ---- leases and signals


def test_it_awaits_the_response_while_the_cluster_is_down(insic, route):
    go = threading.Event()
    route.usual = after(go, done(WRITE))
    with (
        Script(insic, {"lease": 1}, pop=[popped(), REVOKED], transaction=[NO_LEADER]) as server,
        start_worker(insic, route) as running,
    ):
        route.await_jobs(1)
        server.left["extend"] = [NO_LEADER] * 1000
        until(lambda: len(server.left["extend"]) < 993, "the lease has ended")
        go.set()
        running.end()
    assert (len(server.calls("transaction")), settlements(server)) == (2, [])


def test_a_removed_job_frees_its_slot(work, api, route):
    route.script["endless"] = [HANG]
    jobs = fill(api, "endless", "next", lease=6)
    with work() as running:
        route.await_jobs(1)
        expect(api.queue_remove("q", jobs[:1]), 200)
        assert await_drained(api)["completed"] == 1
        running.wait_error("the lease was lost")


@pytest.mark.parametrize("last", [signal.SIGTERM, signal.SIGKILL])
def test_one_signal_awaits_the_responses_and_a_second_gives_jobs_back(work, api, route, last):
    go = threading.Event()
    route.script = {"slow": [after(go, done(WRITE))], "endless": [HANG]}
    fill(api, "slow", "endless", "next", lease=600)
    with work("--jobs", "2") as running:
        route.await_jobs(2)
        running.process.terminate()
        running.wait_error(STOPPING)
        go.set()
        until(lambda: api.get("written").status == 200, "the slow job commits")
        assert running.end(last).status == (0 if last == signal.SIGTERM else -last)
    assert (attempts(api), attempts(api, "delayed")) == ([("next", 0)], [("endless", 0)])


def test_a_signal_ends_a_probe(insic, route):
    route.outage = HANG
    with Script(insic), start_worker(insic, route, "--timeout", "10m") as running:
        until(lambda: route.refused, "a probe comes")
        assert running.end(signal.SIGTERM).status == 0


@pytest.mark.timing
@pytest.mark.extra
def test_only_the_job_that_kills_the_application_fails(work, api, route):
    crash = threading.Condition()

    def run(job):
        if job["value"] == "poison":
            time.sleep(0.5)
        with crash:
            if job["value"] == "poison":
                crash.notify_all()
            elif not crash.wait(1.5):
                return DONE
        return DROP

    route.usual = run
    fill(api, "poison", *"abc", lease=3, max_attempts=3, dead="q.dead")
    with work("--jobs", "4"):
        await_drained(api, 120)
    assert list(errors(api)) == ["poison"]


# ---- connections and settings


def test_https_waits_for_a_trusted_certificate(work, api, insic, tmp_path):
    tls, other = Authority(tmp_path / "own").sign(), Authority(tmp_path / "other").path("ca.crt")
    fill(api, "a", "b", **ONCE)
    with Route(certificate=(tls["cert"], tls["key"])) as route:
        assert finish(work("--burst", to=route)).status == 1
        insic.environment["SSL_CERT_FILE"] = other
        with work(to=route) as running:
            running.wait_error("set SSL_CERT_FILE")
            assert not route.asked
            Path(tls["ca"]).replace(other)
            assert await_drained(api)["completed"] == 2


def test_a_closed_connection_keeps_no_local_port(work, api, route):
    def local_ports():
        rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
        return {row[1] for row in rows if row[2] == f"0100007F:{route.port:04X}"}

    route.usual = Answer(200, DONE.body, {"Connection": "keep-alive"})  # so insic closes first
    fill(api, *"abc")
    before = local_ports()
    finish(work("--burst"))
    assert len(route.jobs) == 3 and local_ports() <= before


def test_it_warns_of_the_root_token_and_of_plain_http(work, root):
    with ClosedPort() as closed:
        closed.url = f"http://0.0.0.0:{closed.port}"  # leads to this machine
        run = finish(work("--burst", "--key", root.token, to=closed))
    assert "with the root token" in run.error and "unencrypted" in run.error


def test_wrong_settings_send_nothing(insic, route):
    post = ["--post", route.url]
    urls = ["", route.binding, f"{route.url}#a"] + [
        begin + route.binding for begin in ("ftp://", "http:///", "http://ada:hidden@")
    ]
    lines = [
        "hidden",
        "A:",
        ": hidden",
        "A b: hidden",
        "A: hidden\r\nB: c",
        "authorization: hidden",
    ]
    cases = [
        *[(["--post", url], SECRET, "--post must be") for url in urls],
        *[([*post, "--post-header", line], SECRET, "--post-header") for line in lines],
        *[
            (post, secret, "INSI_POST_SECRET")
            for secret in ("", "hidden789012345", "hidden " * 3, KEY)
        ],
        ([], SECRET, "or --post"),
        ([route.url], SECRET, "put --post"),
        ([*post, "--", "true"], SECRET, "no command"),
        ([*post, "--newline"], SECRET, "--newline needs"),
        ([*post, "--header", "A: b"], SECRET, "no flag '--header'"),
        (["--post-header", "A: b", "--", "true"], SECRET, "needs --post"),
    ]
    for words, secret, text in cases:
        run = insic.at(route, "work", "q", *words, env={"INSI_POST_SECRET": secret})
        assert run.status == 2 and text in run.error and "hidden" not in run.error, words
    assert not route.asked

"""The headers of jobs, over HTTP and with insic. tests/unit/cacheq/test_fields.c carries them
through every state."""

import json
from contextlib import closing
from itertools import pairwise

import pytest

from harness.calls import both_ways
from harness.client import expect
from harness.maps import wait_for_pops
from harness.nemesis import wipe
from harness.queues import Popper
from harness.quotas import expect_full, limit, use
from harness.restoring import back_up, restore
from harness.wait import until

LONG = 3600
ODD = {"a": "", "A": '"\\\0\n<é😀', '{"[': "}", "data": "1", "$(x) y": "\x1b[31m"}
FULL = {"n": "v" * 8191}
# The longest JSON that headers can be.
ESCAPED = {chr(1 + one // 7) + chr(14 + one % 7): "\x01" * 254 for one in range(32)}
WRONG = [
    ([], "must be an object"),
    ("a=b", "must be an object"),
    ({"a": 1}, "must be a string"),
    ({"a": None}, "must be a string"),
    ({"a": {"b": "c"}}, "must be a string"),
    ({"": "b"}, "1 to 128 bytes"),
    ({"é" * 64 + "x": "b"}, "1 to 128 bytes"),
    ({str(one): "" for one in range(33)}, "more than 32"),
    ({"n": "é" * 4096}, "8192 bytes"),
]


@pytest.fixture
def jobs(api):
    expect(api.queue_new("q", lease=LONG, dead="dead", topics=["t"]), 200)
    return api


def call(send, client, name, **fields):
    found = expect(send(client, f"/queue/{name}", {"key": "q"} | fields), 200).json
    return found.get("results", [found])[0]


def listed(client, key="q", **query):
    return [item.get("headers") for item in client.all_items(key, **query)]


@both_ways
@pytest.mark.parametrize("headers", [ODD, FULL, ESCAPED, {"é" * 64: ""}], ids=range(4))
def test_headers_come_wherever_the_value_does(jobs, send, headers):
    call(send, jobs, "push", value="/w==", encoding="base64", headers=headers, order_key="k")
    peeked = jobs.post("/transaction", {"do": [{"call": "/queue/peek", "key": "q"}]})
    wanted = {"key": "q", "value": "/w==", "encoding": "base64", "headers": headers}
    assert peeked.json["results"] == [jobs.queue_peek("q").json] == [wanted]
    assert listed(jobs) == listed(jobs, order_key="k") == [headers]
    assert listed(jobs, values="false") == listed(jobs, max_bytes=0) == [None]
    popped = call(send, jobs, "pop", count=1)
    assert popped["headers"] == popped["items"][0]["headers"] == headers
    assert popped["order_key"] == "k"
    call(send, jobs, "nack", id=popped["id"])
    assert call(send, jobs, "pop", lease=0)["headers"] == headers


@pytest.mark.parametrize("nothing", [{}, None])
def test_a_job_without_headers_has_no_field_and_costs_nothing_more(jobs, nothing):
    costs = [use(jobs, "queue_bytes")]
    for fields in {}, {"headers": nothing}:
        expect(jobs.post("/queue/push", {"key": "q", "value": "v"} | fields), 200)
        costs.append(use(jobs, "queue_bytes"))
    assert costs[2] - costs[1] == costs[1] - costs[0]
    shown = [jobs.queue_peek("q").json, *jobs.all_items("q"), *jobs.pop("q", count=2).json["items"]]
    assert len(shown) == 5 and not any("headers" in item for item in shown)


@pytest.mark.parametrize(
    ("path", "body"),
    [("/queue/push", {"key": "q", "value": "v"}), ("/events", {"topic": "t", "data": 1})],
)
def test_wrong_headers_are_refused(jobs, path, body):
    for headers, message in WRONG:
        wrong = body | {"headers": headers}
        assert message in expect(jobs.post(path, wrong), 400, "BAD_REQUEST").json["message"]
        together = {"do": [{"call": path} | body, {"call": path} | wrong]}
        assert expect(jobs.post("/transaction", together), 400).json["call"] == 1
        piped = jobs.post("/pipeline", {"do": [{"call": path, "body": wrong}]})
        assert piped.json["results"][0]["status"] == 400
    assert listed(jobs) == []


@pytest.mark.expiry
def test_headers_never_change(jobs):
    job = jobs.push("q", "first", unique="u", delay=LONG, headers=ODD).json["job"]
    assert listed(jobs, state="delayed") == [ODD]
    assert jobs.push("q", "second", unique="u", priority=3, headers={"b": "c"}).json["existed"]
    expect(jobs.pop("q", lease=0.01), 200)
    until(lambda: listed(jobs) == [ODD], "the lease ends")
    for _ in range(2):  # the second pop repeats the first
        popped = jobs.post("/queue/pop", {"key": "q"}, key="once").json
        assert popped["headers"] == ODD
    expect(jobs.extend("q", popped["id"], LONG), 200)
    expect(jobs.nack("q", popped["id"], dead=True, error="broken"), 200)
    assert listed(jobs, "dead") == [ODD]
    expect(jobs.queue_move("dead"), 200)
    expect(jobs.queue_new("q", expire_after=1), 200)
    until(lambda: listed(jobs, "dead", job=job) == [ODD], "the job expires")


def test_each_group_gets_the_headers_of_an_event(jobs):
    expect(jobs.queue_new("other", topics=["*"], order_by_topic=True), 200)
    event = {"topic": "t", "data": 1, "headers": ODD}
    expect(jobs.post("/events", event), 200)
    expect(jobs.post("/events", event | {"follow_up": True}), 200)
    calls = [{"call": "/events"} | event | {"headers": headers} for headers in (FULL, {})]
    expect(jobs.post("/transaction", {"do": calls}), 200)
    piped = jobs.post("/pipeline", {"do": [{"call": "/events", "body": event}]})
    assert piped.json["results"][0]["status"] == 200
    assert listed(jobs) == listed(jobs, "other", order_key="t") == [ODD, ODD, FULL, None, ODD]
    assert {item["value"] for item in jobs.all_items("q")} == {'{"topic":"t","data":1}'}

    expect(jobs.queue_new("other", max_length=1), 200)
    assert "other" not in expect(jobs.post("/events", event), 507).json["message"]
    expect(jobs.post("/events", event | {"follow_up": True}), 200)


def test_subscribers_get_no_headers_and_events_retain_none(jobs):
    sizes = [use(jobs, "event_bytes")]
    for topic in "tu":  # with a group, and without
        for headers in FULL, {}:
            expect(jobs.post("/events", {"topic": topic, "data": 1, "headers": headers}), 200)
            sizes.append(
                until(lambda: (size := use(jobs, "event_bytes")) > sizes[-1] and size, "it counts")
            )
    assert len({after - before for before, after in pairwise(sizes)}) == 1


def test_headers_count_for_the_quota_until_the_job_is_done(jobs, shared):
    empty = use(jobs, "queue_bytes")
    limit(shared, jobs, queue_bytes=empty + 12000)
    expect(jobs.push("q", "v", headers=FULL), 200)
    assert 8192 < use(jobs, "queue_bytes") - empty < 8400
    expect_full(jobs.push("q", "v", headers=FULL), "queue_bytes")
    expect_full(jobs.post("/events", {"topic": "t", "data": 1, "headers": FULL}), "queue_bytes")

    limit(shared, jobs, queue_bytes=1)
    ack = {"call": "/queue/ack", "key": "q", "id": jobs.pop("q").json["id"]}
    push = {"call": "/queue/push", "key": "q", "value": "v", "headers": FULL}
    expect(jobs.post("/transaction", {"do": [ack, push]}), 200)
    expect(jobs.pop("q", lease=0), 200)
    assert use(jobs, "queue_bytes") - empty < 200


def test_headers_count_for_the_bounds_of_one_call(jobs):
    """90 jobs with empty values have more than 4 MiB, and 360 more than 16 MiB."""
    for group in "abc":
        expect(jobs.queue_new(group, topics=["t"]), 200)
    events = [{"call": "/events", "topic": "t", "data": 1, "headers": ESCAPED}] * 90
    expect(jobs.post("/transaction", {"do": events}), 413)
    for half in events[:45], events[45:]:
        expect(jobs.post("/transaction", {"do": half}), 200)
    page = jobs.queue_items("q", limit=1000).json
    assert len(page["data"]) < 90 and "next" in page
    assert len(jobs.pop("q", count=1000).json["items"]) == 85
    moved = jobs.queue_move("a", to="dead").json
    assert (moved["moved"], moved["more"]) == (85, True)
    peeks = [{"call": "/queue/peek", "key": "b"}] * 1000
    expect(jobs.post("/transaction", {"do": peeks}), 413)


def test_headers_reach_a_waiting_pop_fill_the_cache_and_are_in_backups(make_cluster):
    cluster = make_cluster(1, cache={"maxBytes": "1MiB"})
    cluster.start()
    [node] = cluster.nodes
    token = cluster.create_key("jobs")
    with closing(node.client(token)) as client:
        expect(client.queue_new("q"), 200)
        with closing(node.client(token)) as other:
            popper = Popper(other, 30)
            wait_for_pops(cluster, 1)
            assert client.push("q", "v", headers=ESCAPED).json["new_length"] == 0
            assert popper.join().json["headers"] == ESCAPED
        pushed = 0
        while pushed < 200 and (answer := client.push("q", "", headers=FULL)).status == 200:
            pushed += 1
        expect(answer, 507, "STORAGE_FULL")
        assert 120 < pushed < 128
        backup = back_up(node)
    node.kill()
    wipe(node)
    restore(node, backup)
    cluster.start()
    with closing(node.client(token)) as client:
        assert listed(client) == [FULL] * pushed


# ---- insic ----


@pytest.fixture
def run(insic, shared, token, jobs):
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    return insic


def test_insic_sends_and_prints_headers(run, jobs):
    flags = ["--header", "a=b=c", "--header=é\t=", "--header", "a=b=c"]
    wanted = {"a": "b=c", "é\t": ""}
    job = run("queue", "push", "q", "v", "--print-job", *flags).text.strip()
    assert run("publish", "t", "text", *flags).status == 0
    assert run("publish", "t", "1.10", "--json", "--follow-up", *flags).status == 0
    assert run("queue", "push", "q", "plain").status == 0
    assert listed(jobs) == [wanted] * 3 + [None]
    assert 'headers:  {"a":"b=c","\\u00E9\\t":""}\n' in run("queue", "items", "q", job).text
    lines = run("queue", "pop", "q", "--count", "9", "--print-headers").text.splitlines()
    rows = [line.split("\t") for line in lines]
    assert [json.loads(row[0]) for row in rows] == [wanted] * 3 + [{}]
    assert rows[2][2] == '{"topic":"t","data":1.10}'


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--header", "a"], "NAME=VALUE"),
        (["--header", "=b"], "NAME=VALUE"),
        (["--header", "a=b", "--header", "a=c"], "two different values"),
        (["--header", "a=" + "x" * 8192], "8192 bytes"),
    ],
)
def test_insic_drops_no_header(run, jobs, flags, message):
    for words in ("queue", "push", "q", "v"), ("publish", "t", "1", "--json"):
        done = run(*words, *flags)
        assert done.status != 0 and message in done.error
    assert listed(jobs) == []


def test_a_transaction_of_insic_with_headers_stays_strict(run, jobs):
    push = {"call": "/queue/push", "key": "q", "value": "v"}
    wrong = [push | {"x": 1}, push | {"headers": {"a": 1}}]  # without headers, x is only a warning
    assert "unknown field 'x'" in run("transaction", json.dumps(wrong)).error
    assert run("transaction", json.dumps([push | {"headers": ODD}])).status == 0
    assert listed(jobs) == [ODD]


def test_the_command_of_insic_work_gets_one_variable(run, jobs):
    for headers in ODD | {"PATH": "/nowhere"}, {}, ESCAPED:
        expect(jobs.push("q", "v", headers=headers), 200)
    script = 'test -z "$A" && printenv INSI_HEADERS'
    done = run("work", "q", "--burst", "--", "sh", "-c", script, env={"INSI_HEADERS": "inherited"})
    assert [json.loads(line) for line in done.text.splitlines()] == [
        ODD | {"PATH": "/nowhere"},
        {},
        ESCAPED,
    ]

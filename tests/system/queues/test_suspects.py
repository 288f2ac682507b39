"""Suspects, the view into a queue, and its bounds, over HTTP.

tests/unit/cacheq/test_workloads.c tests their promises.
"""

import re
from contextlib import closing

import pytest

from harness import timing
from harness.calls import both_ways
from harness.client import expect
from harness.wait import until

LONG = 3600


@pytest.fixture
def jobs(api):
    expect(api.queue_new("q", lease=LONG, max_attempts=3, dead="dead"), 200)
    return api


def call(send, client, name, **fields):
    found = expect(send(client, f"/queue/{name}", {"key": "q"} | fields), 200).json
    return found.get("results", [found])[0]


def length(client, key="q"):
    return expect(client.queue_length(key), 200).json


def make_suspects(client, values):
    for value in values:
        expect(client.push("q", value), 200)
    for _ in range(2):
        with timing.expiring():
            items = expect(client.pop("q", count=9, lease=0.05), 200).json["items"]
        assert ["suspect" in item for item in items] == [False] * len(values)
        until(lambda: length(client)["leased"] == 0, "the leases end")


def values(client, key="q", **query):
    return "".join(item["value"] for item in client.all_items(key, limit=1, **query))


@both_ways
def test_a_consumer_holds_one_suspect_and_gets_the_jobs_behind_the_others(jobs, send):
    name = "é" * 64
    make_suspects(jobs, "abc")
    expect(jobs.push("q", "d"), 200)
    assert values(jobs) == "abcd" and length(jobs)["length"] == 4
    items = call(send, jobs, "pop", count=9, consumer=name)["items"]
    assert [(one["value"], one.get("suspect")) for one in items] == [("a", True), ("d", None)]
    assert {one["consumer"] for one in jobs.all_items("q", state="leased")} == {name}
    refusal = expect(send(jobs, "/queue/pop", {"key": "q", "consumer": name}), 404, "QUEUE_EMPTY")
    assert "suspects" in refusal.json["message"] and "reason" not in refusal.json
    assert call(send, jobs, "pop", consumer="other")["value"] == "b"
    call(send, jobs, "nack", id=items[0]["id"], counts=False)
    assert [one["suspect"] for one in call(send, jobs, "pop", count=9)["items"]] == [True, True]


def test_a_suspect_that_returns_goes_to_a_waiting_pop_which_can_be_repeated(jobs):
    make_suspects(jobs, "a")
    first = expect(jobs.pop("q", consumer="c"), 200).json
    expect(
        jobs.post("/queue/nack", {"key": "q", "id": first["id"], "counts": False, "delay": 0.2}),
        200,
    )
    body = {"key": "q", "consumer": "c", "wait": 30}
    second, again = (expect(jobs.post("/queue/pop", body, key="once"), 200).json for _ in range(2))
    assert second["suspect"] and again["suspect"] and second["id"] == again["id"]
    assert jobs.all_items("q", job=first["job"])[0]["consumer"] == "c"


@pytest.mark.expiry
def test_a_crash_in_the_last_attempt_earns_a_retrial_and_the_dead_letter_names_it(jobs):
    key = "long/" + "x" * 100
    expect(jobs.queue_new(key, max_attempts=3, dead="dead"), 200)
    expect(jobs.push(key, "poison"), 200)
    pops = [expect(jobs.pop(key, wait=30, lease=0.05, consumer=name), 200).json for name in "abcd"]
    assert [one["attempt"] for one in pops] == [1, 2, 3, 3]
    until(lambda: length(jobs, "dead")["length"] == 1, "the retrial ends")
    [letter] = jobs.all_items("dead")
    assert (letter["attempts"], letter["consumer"], letter["from"]) == (3, "d", key)
    expect(jobs.post("/queue/move", {"key": "dead"}), 200)
    assert not {"consumer", "from"} & set(jobs.all_items(key)[0])


@both_ways
def test_no_dead_removes_the_dead_letter_queue_and_max_attempts(jobs, send):
    def settings():
        return {"dead", "max_attempts", "lease"} & set(
            jobs.get_path("/queue/list", prefix="q").data[0]
        )

    call(send, jobs, "new", no_dead=False)
    assert len(settings()) == 3
    call(send, jobs, "new", no_dead=True)
    assert settings() == {"lease"}


@pytest.mark.expiry
def test_jobs_that_expire_without_a_dead_letter_queue_are_reported(cluster, node):
    with closing(cluster.tenant("shop")) as client:
        expect(client.queue_new("texts", expire_after=1), 200)
        for _ in range(3):
            expect(client.push("texts", "late"), 200)
        assert node.log.wait_for("expired_jobs_discarded").fields["queue"] == "texts"
        until(lambda: client.get_path("/queue/list").data[0].get("discarded") == 3, "all expire")
        expect(client.queue_new("texts", expire_after=0), 200)  # before any scrape
    with closing(node.root()) as root:
        text = root.call("GET", "/metrics").body.decode()
    assert re.search(r'^insi_queue_discarded_total\{.*queue="texts"\} 3$', text, re.MULTILINE)
    assert len(node.log.so_far("expired_jobs_discarded")) == 1


@pytest.mark.extra
@pytest.mark.expiry
def test_an_idle_node_logs_the_rest_of_the_deleted_jobs_after_a_minute(cluster, node):
    with closing(cluster.tenant("shop")) as client:
        for queue in ("texts", "bills"):
            expect(client.queue_new(queue, expire_after=1), 200)
            expect(client.push(queue, "late"), 200)
            line = node.log.wait_for("expired_jobs_discarded", queue=queue, timeout=90)
            assert line.fields["jobs"] == "1"


@pytest.mark.parametrize(
    ("name", "fields"),
    [(name, {"order_key": wrong}) for name in ("pop", "new") for wrong in ("k", 7)]
    + [("new", {"max_length": wrong}) for wrong in (-1, 1.5, "9", True)]
    + [("new", {"expire_after": wrong}) for wrong in (-1, 0.5, "9", 400 * 86400 + 1)]
    + [("new", {"no_dead": True, "dead": "d"})]
    + [("new", {"no_dead": "yes"}), ("new", {"dead": ""})],
)
@both_ways
def test_bad_fields_are_named(jobs, send, name, fields):
    refusal = expect(send(jobs, f"/queue/{name}", {"key": "q"} | fields), 400, "BAD_REQUEST")
    assert next(iter(fields)) in refusal.json["message"]


@both_ways
def test_a_bad_consumer_is_refused(jobs, send):
    for wrong in ("c" * 129, 7, ["c"]):
        refusal = expect(send(jobs, "/queue/pop", {"key": "q", "consumer": wrong}), 400)
        assert "consumer" in refusal.json["message"]


def test_the_jobs_of_one_key_are_listed_with_the_holder_first(jobs):
    for value, key in zip("axbyc", "kjkjk", strict=True):
        job = expect(jobs.push("q", value, order_key=key), 200).json["job"]
    lease = expect(jobs.pop("q"), 200).json["id"]
    shown = [(one["value"], one["state"]) for one in jobs.all_items("q", limit=1, order_key="k")]
    assert shown == [("a", "leased"), ("b", "blocked"), ("c", "blocked")]
    by_state = [values(jobs, order_key="k", state=one) for one in ("ready", "leased", "blocked")]
    assert by_state == ["", "a", "bc"] and values(jobs, order_key="none") == ""
    expect(jobs.post("/queue/nack", {"key": "q", "id": lease, "dead": True}), 200)
    assert (values(jobs, order_key="k"), values(jobs, "dead", order_key="k")) == ("bc", "a")
    plain_page = jobs.queue_items("q", limit=1).json["next"]
    for wrong in ({"job": job}, {"after": plain_page}, {"order_key": "k" * 481}):
        expect(jobs.queue_items("q", **{"order_key": "k"} | wrong), 400)


@both_ways
def test_an_empty_pop_has_its_reason_and_blocked_jobs_their_age(jobs, send):
    def reasons():
        body = {"key": "q", "wait": 0.02}
        answers = send(jobs, "/queue/pop", {"key": "q"}), jobs.post("/queue/pop", body)
        return {expect(answer, 404, "QUEUE_EMPTY").json.get("reason") for answer in answers}

    assert reasons() == {None}
    for value in "ab":
        expect(jobs.push("q", value, order_key="k"), 200)
    expect(jobs.pop("q"), 200)
    assert reasons() == {"blocked"} == {jobs.queue_peek("q").json["reason"]}
    expect(jobs.queue_new("q", max_leased=1), 200)
    expect(jobs.push("q", "c"), 200)
    assert reasons() == {"max_leased"}
    expect(jobs.queue_new("q", paused=True), 200)
    assert reasons() == {"paused"} == {jobs.queue_peek("q").json["reason"]}
    together = jobs.post("/transaction", {"do": [{"call": "/queue/length", "key": "q"}]}).json
    for row in (length(jobs), *together["results"], *jobs.get_path("/queue/list", prefix="q").data):
        assert 0.04 < row["oldest_blocked"] < LONG


@both_ways
def test_max_length_refuses_only_producers(jobs, send):
    call(send, jobs, "new", max_length=2, expire_after=LONG)
    expect(jobs.queue_new("q", topics=["t"]), 200)
    [listed] = jobs.get_path("/queue/list", prefix="q").data
    assert (listed["max_length"], listed["expire_after"]) == (2, LONG)
    call(send, jobs, "push", value="a")
    call(send, jobs, "push", value="b", unique="u", delay=LONG)
    lease = call(send, jobs, "pop")["id"]
    push = {"key": "q", "value": "c"}
    for path, body in (("/queue/push", push), ("/events", {"topic": "t", "data": 1})):
        refusal = expect(send(jobs, path, body), 507, "QUOTA_EXCEEDED").json
        assert refusal["reason"] == "max_length"
        assert ("'q' has reached its max_length of 2" in refusal["message"]) == (body is push)
    assert call(send, jobs, "push", value="b", unique="u")["existed"]
    call(send, jobs, "push", value="c", follow_up=True)
    calls = [{"call": "/queue/push"} | push, {"call": "/queue/ack", "key": "q", "id": lease}]
    expect(jobs.post("/transaction", {"do": calls}), 200)
    call(send, jobs, "new", max_length=0, expire_after=0)
    call(send, jobs, "push", value="d")
    assert not {"max_length", "expire_after"} & set(
        jobs.get_path("/queue/list", prefix="q").data[0]
    )


@pytest.mark.expiry
def test_a_job_that_waits_too_long_becomes_a_dead_letter_or_is_deleted(jobs):
    for key in ("q", "plain"):
        expect(jobs.queue_new(key, expire_after=1), 200)
        expect(jobs.push(key, "a", unique="u"), 200)
        expect(jobs.push(key, "later", delay=LONG), 200)
    until(lambda: length(jobs, "dead")["length"] == 1, "the job expires")
    [letter] = jobs.all_items("dead")
    assert (letter["error"], letter["from"]) == ("expired", "q")
    until(lambda: length(jobs, "plain")["length"] == 0, "the job is deleted")
    assert length(jobs, "plain")["delayed"] == 1
    assert "existed" not in expect(jobs.push("q", "a", unique="u"), 200).json


def test_a_pop_gets_no_job_of_a_backlog_that_is_expiring(jobs):
    pushes = [{"call": "/queue/push", "key": "q", "value": "old"}] * 600
    expect(jobs.post("/transaction", {"do": pushes}), 200)
    until(lambda: length(jobs)["oldest"] > 2, "they are old", pause=0.1)
    calls = [
        {"call": "/queue/new", "key": "q", "expire_after": 1},
        {"call": "/queue/pop", "key": "q"},
    ]
    refusal = expect(jobs.post("/transaction", {"do": calls}), 404, "QUEUE_EMPTY")
    assert refusal.json["reason"] == "expiring"

"""insic for a person on call: finds a job, lists workers, and shows fair keys."""

import json

import pytest

from harness.client import expect
from test_insic_batches import queue, table  # noqa: F401 - a fixture


@pytest.fixture
def jobs(queue):  # noqa: F811
    return queue


def test_find_reads_each_text_of_all_jobs_and_runs(jobs, insic, api):
    def found(*words):
        rows = json.loads(insic("find", *words, "-o", "json").out)["data"]
        return [(row["queue"], row["state"], row["value"]) for row in rows]

    expect(api.queue_new("runs", keep_runs=600), 200)
    expect(api.push("runs", "keyed", order_key="é47"), 200)
    expect(api.pop("runs"), 200)
    expect(api.push("q", "letter"), 200)
    expect(api.nack("q", api.pop("q").json["id"], error="no order é47"), 200)
    filler = {"call": "/queue/push", "key": "q", "value": "other"}
    expect(api.post("/transaction", {"do": [filler] * 1000}), 200)
    job = expect(api.push("q", '"\\u00E947"'), 200).json["job"]
    expect(api.push("q", "/wDDqTQ3", encoding="base64"), 200)
    expect(api.push("q", "named", unique="é47", delay=600), 200)
    expect(api.push("q", "fair", fair_key="Shop é47", delay=900), 200)
    matches = [
        ("runs", "completed", "keyed"),
        ("dead", "dead", "letter"),
        ("q", "delayed", "named"),
        ("q", "delayed", "fair"),
        ("q", "ready", '"\\u00E947"'),
        ("q", "ready", "/wDDqTQ3"),
    ]
    assert found("é47") == matches
    assert found("é47", "--prefix", "q") == matches[2:]
    assert found("sHOP") == [matches[3]] and found(job) == [matches[4]]
    assert found(job[1:]) == []
    cut = insic("find", "é47", "--limit", "2")
    assert [row["STATE"] for row in table(cut)] == ["completed", "dead"]
    assert "more jobs follow" in cut.error
    nothing = insic("find", "é48")
    assert (nothing.status, nothing.text) == (1, "")
    assert "in 1 queue without --keep-runs, such as 'q'" in nothing.error
    assert insic("find", "").status == 2


def test_workers_of_all_queues_have_their_leases(jobs, api):
    expect(api.queue_new("r", lease=600), 200)
    for key, named in ("q", {"consumer": "web-1"}), ("q", {"consumer": "web-1"}), ("r", {}):
        expect(api.push(key, "job"), 200)
        expect(api.pop(key, **named), 200)
    rows = [(row["QUEUE"], row["CONSUMER"], row["LEASED"]) for row in table(jobs("workers"))]
    assert rows == [("q", "web-1", "2"), ("r", "-", "1")]
    [row] = json.loads(jobs("workers", "r", "-o", "json").out)["data"]
    assert (row["queue"], row["waiting"]) == ("r", 0) and row["held"] >= 0


def test_fair_keys_have_flags_and_columns(jobs):
    assert "needs --fair-rate-per" in jobs("new", "q", "--fair-rate-limit", "2").error
    jobs("new", "q", "--fair-max-leased", "4", "--fair-rate-limit", "2", "--fair-rate-per", "1m")
    jobs("push", "q", "ping", "--fair-key", "shop")
    [row] = table(jobs("list", "q"))
    assert (row["FAIR-MAX-LEASED"], row["FAIR-RATE-LIMIT"]) == ("4", "2/1m0s")
    assert table(jobs("items", "q"))[0]["FAIR-KEY"] == "shop"

"""Fair keys, and the list of a queue's workers. tests/unit/cacheq/test_fair.c draws the turns."""

from contextlib import closing

import pytest

from harness.calls import both_ways
from harness.client import expect
from harness.queues import Popper
from harness.runs import runs
from harness.wait import until

LIMITS = {"fair_max_leased": 1, "fair_rate_limit": 5, "fair_rate_per": 60}


def push_all(client, *values):
    """The first letter of a value is its fair key."""
    for value in values:
        expect(client.push("q", value, fair_key=value[0]), 200)


def test_a_small_customer_passes_a_backlog_and_peeks_agree(api):
    expect(api.queue_new("q", lease=600), 200)
    push_all(api, "a1", "a2", "a3", "b1", "b2", "c1")
    assert [one["value"] for one in api.all_items("q")] == ["a1", "a2", "a3", "b1", "b2", "c1"]
    for value in "a1", "b1", "c1", "a2", "b2", "a3":
        assert api.queue_peek("q").json["value"] == value
        popped = api.pop("q").json
        assert (popped["value"], popped["fair_key"]) == (value, value[0])


@both_ways
def test_the_limits_are_shown_hold_jobs_back_and_are_removed(api, send):
    def settings():
        [queue] = api.get_path("/queue/list").data
        return {name: queue[name] for name in LIMITS if name in queue}

    expect(send(api, "/queue/new", {"key": "q", "lease": 600} | LIMITS), 200)
    assert settings() == LIMITS
    push_all(api, "a1", "a2")
    expect(api.pop("q"), 200)
    assert expect(send(api, "/queue/pop", {"key": "q"}), 404).json["reason"] == "fair_limit"
    expect(api.queue_new("q", fair_max_leased=0, fair_rate_limit=0), 200)
    assert settings() == {} and api.pop("q").json["value"] == "a2"


def test_resumes_in_shows_that_only_rates_hold_jobs_back(api):
    expect(api.queue_new("q", fair_rate_limit=1, fair_rate_per=600), 200)
    push_all(api, "a1", "a2", "b1")
    expect(api.pop("q"), 200)
    assert "resumes_in" not in api.queue_length("q").json
    expect(api.pop("q"), 200)
    assert 500 < api.queue_length("q").json["resumes_in"] <= 640


def test_a_job_keeps_its_key_as_a_dead_letter_and_in_its_runs(api):
    expect(api.queue_new("q", lease=600, keep_runs=600), 200)
    push_all(api, "a1")
    expect(api.nack("q", api.pop("q").json["id"], dead=True), 200)
    assert api.all_items("q~dead")[0]["fair_key"] == "a"
    expect(api.queue_move("q~dead"), 200)
    assert {one["fair_key"] for one in [*runs(api, "q"), api.pop("q").json]} == {"a"}


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("/queue/push", {"fair_key": "", "value": "v"}),
        ("/queue/push", {"fair_key": "é" * 241, "value": "v"}),
        ("/queue/new", {"fair_max_leased": -1}),
        ("/queue/new", {"fair_rate_limit": 1}),
        ("/queue/new", {"fair_rate_per": 1}),
    ],
)
def test_a_bad_field_is_named(api, path, fields):
    answer = expect(api.post(path, {"key": "q"} | fields), 400, "BAD_REQUEST")
    assert next(iter(fields)) in answer.json["message"]


def test_workers_are_those_that_hold_leases_or_wait(shared, api):
    expect(api.get_path("/queue/workers", key="q"), 404, "QUEUE_NOT_FOUND")
    expect(api.queue_new("q", lease=600), 200)
    push_all(api, "a1", "a2", "a3")
    for consumer in "two", "one", "two":
        expect(api.pop("q", consumer=consumer), 200)
    with closing(shared.client(api.token)) as other:
        popper = Popper(other, 30, leases=True)
        until(lambda: api.queue_length("q").json["waiting"], "the pop waits")
        waiting, *busy = api.get_path("/queue/workers", key="q").data
        push_all(api, "a4")
        expect(popper.join(), 200)
    assert waiting == {"leased": 0, "waiting": 1}
    assert [(one["consumer"], one["leased"]) for one in busy] == [("one", 1), ("two", 2)]
    assert 0 <= busy[0]["held"] <= busy[1]["held"] < 60

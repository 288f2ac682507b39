"""The rate limit of a queue and pause_for, in the API and the metrics."""

import re
from contextlib import closing

import pytest

from harness.client import expect
from harness.queues import Popper
from harness.wait import until

DAY = 86400


def reason(client):
    return expect(client.pop("q"), 404, "QUEUE_EMPTY").json.get("reason")


def states(client):
    """The queue as /queue/length, /queue/list and a transaction show it."""
    measured = client.post("/transaction", {"do": [{"call": "/queue/length", "key": "q"}]})
    listed = client.get_path("/queue/list").data[0]
    return client.queue_length("q").json, listed, measured.json["results"][0]


def test_a_limit_holds_ready_jobs_back_until_it_is_raised(api, shared, token):
    expect(api.queue_new("q", rate_limit=2, rate_per=DAY), 200)
    for value in "ab":
        expect(api.push("q", value), 200)
    assert len(api.pop("q", count=10, lease=600).json["items"]) == 2
    assert reason(api) is None and all("resumes_in" not in state for state in states(api))
    expect(api.push("q", "c"), 200)
    assert reason(api) == "rate_limit"
    assert expect(api.pop("q", wait=0.05, lease=0), 404).json["reason"] == "rate_limit"
    assert api.queue_peek("q").json["value"] == "c"
    for state in states(api):
        assert DAY - 600 < state["resumes_in"] <= DAY
        assert state["length"] == 1 and "pause_for" not in state
    assert {"rate_limit": 2, "rate_per": DAY}.items() <= states(api)[1].items()
    with closing(shared.client(token)) as worker:
        popper = Popper(worker, 60)
        until(lambda: api.queue_length("q").json["waiting"], "the pop waits")
        expect(api.queue_new("q", rate_limit=3, rate_per=DAY), 200)
        assert popper.join().json["value"] == "c"
    expect(api.queue_new("q", rate_limit=0), 200)
    assert not {"rate_limit", "rate_per"} & states(api)[1].keys()


def test_a_waiting_pop_gets_its_job_when_the_window_has_passed(api):
    expect(api.queue_new("q", rate_limit=1, rate_per=0.3, lease=600), 200)
    for value in "ab":
        expect(api.push("q", value), 200)
    for _ in range(2):
        expect(api.pop("q", wait=30), 200)
    first, second = api.all_items("q", state="leased")
    assert round(first["held"] - second["held"], 3) >= 0.3


def test_pause_for_ends_by_itself_or_with_a_resume(api):
    expect(api.queue_new("q", pause_for=600), 200)
    expect(api.push("q", "v"), 200)
    assert reason(api) == "paused"
    for state in states(api):
        assert 500 < state["pause_for"] == state["resumes_in"] <= 600 and not state["paused"]
    expect(api.queue_new("q", paused=True), 200)
    assert all("resumes_in" not in state for state in states(api))
    expect(api.queue_new("q", paused=False, pause_for=0.2), 200)
    expect(api.pop("q", wait=30, lease=0), 200)


@pytest.mark.parametrize(
    ("field", "settings"),
    [
        ("rate_per", {"rate_limit": 3}),
        ("rate_limit", {"rate_per": 3}),
        *[("rate_limit", {"rate_limit": n, "rate_per": 1}) for n in (-1, 1.5, "3", 10**9 + 1)],
        *[("rate_per", {"rate_limit": 3, "rate_per": s}) for s in (0, -1, "1", 31 * DAY + 1)],
        *[("pause_for", {"pause_for": s}) for s in (-1, True, 31 * DAY + 1)],
    ],
)
def test_a_wrong_setting_is_refused(api, field, settings):
    body = {"key": "q"} | settings
    assert f"'{field}'" in expect(api.call("POST", "/queue/new", body), 400).json["message"]
    expect(api.queue_length("q"), 404)


def test_the_metrics_show_whether_jobs_wait_for_the_limit_or_for_consumers(node):
    def shown(key):
        text = root.call("GET", "/metrics").body.decode()
        lines = re.findall(
            rf'^insi_queue_(r[ae]\w+)\{{.*queue="{key}"\}} (\S+)$', text, re.MULTILINE
        )
        return {name: float(value) for name, value in lines}

    with closing(node.root()) as root:
        expect(root.queue_new("plain"), 200)
        expect(root.queue_new("q", rate_limit=1, rate_per=DAY), 200)
        for value in "ab":
            expect(root.push("q", value), 200)
        assert shown("plain") == {}
        assert shown("q") == {"resumes_in_seconds": 0, "rate_limit": 1, "rate_per_seconds": DAY}
        expect(root.pop("q"), 200)
        assert shown("q")["resumes_in_seconds"] > DAY - 600

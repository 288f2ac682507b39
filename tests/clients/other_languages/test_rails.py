"""Active Job behaves as Rails documents it."""

import json

import pytest

from harness.client import expect

from .shops import SECRET, Rails


@pytest.fixture
def framework():
    return Rails


@pytest.mark.parametrize(
    ("steps", "ran", "acked", "error"),
    [
        ("IOError IOError ok", "IOError IOError ok", ["ok"], None),
        ("IOError", "IOError IOError IOError", [], "broken"),
        ("RangeError ok", "RangeError", [], None),
        ("NotImplementedError ok", "NotImplementedError", [], "broken"),
    ],
    ids=["retry_on", "attempts", "discard_on", "unhandled"],
)
def test_exceptions(working, steps, ran, acked, error):
    working.evaluate(f"ScriptedJob.perform_later(*%w[{steps}])")
    working.wait_drained()
    assert (working.words("ran"), working.words("acked")) == (ran.split(), acked)
    dead = working.jobs("default.dead")
    assert [error in job["error"] for job in dead] == ([True] if error else [])


def test_a_retry_waits_in_another_queue_and_is_pushed_once_by_a_job_that_runs_twice(shop):
    name = shop.evaluate("print ScriptedJob.perform_later('KeyError', 'ok').provider_job_id")
    shop.serve()
    lost = expect(shop.api.pop("shop:default", lease=600), 200).json
    assert lost["job"] == name
    assert shop.post("/insi/jobs", lost, Authorization=f"Bearer {SECRET}") == 200
    expect(shop.api.nack("shop:default", lost["id"]), 200)
    shop.work()
    shop.wait_drained()
    retry = shop.wait_delayed("slow")
    assert retry["due"] == pytest.approx(3600, abs=100)
    shop.skip_delay(retry, "slow")
    shop.work("slow")
    shop.wait_drained("slow")
    assert (shop.words("ran"), shop.words("acked")) == (["KeyError", "KeyError", "ok"], ["ok"])


def test_lower_priorities_come_first(shop):
    shop.evaluate("[50, nil, -50, 1].each { BillOrderJob.set(priority: _1).perform_later('a') }")
    popped = [shop.api.pop("shop:default").json["value"] for _ in range(4)]
    assert [json.loads(value)["priority"] for value in popped] == [-50, None, 1, 50]


def test_a_job_of_a_newer_deploy_is_retried(working):
    expect(working.api.queue_new("shop:default", max_attempts=2, dead="shop:default.dead"), 200)
    working.evaluate("class NewJob < ActiveJob::Base; end; NewJob.perform_later")
    working.wait_drained()
    assert working.counts()["failed"] == 2
    assert "NewJob" in working.jobs("default.dead")[0]["error"]

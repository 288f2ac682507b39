"""Active Job behaves as Rails documents it."""

import json

import pytest

from harness.client import expect
from harness.wait import until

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


def test_jobs_wait_while_the_database_is_down(shop):
    shop.run("""sed -i '/active_job.railtie/a require "active_record/railtie"' config/app*.rb""")
    shop.env["DATABASE_URL"] = "sqlite3:shop.sqlite"
    shop.run("touch shop.sqlite")
    shop.evaluate("%w[outage ok].each { ScriptedJob.perform_later(_1) }")
    shop.serve()
    shop.work_until_warned("database is down")
    assert (shop.words("ran"), shop.jobs("default.dead")) == (["outage"], [])
    shop.run("touch continue && rmdir shop.sqlite")
    shop.wait_drained()
    assert sorted(shop.words("acked")) == ["ok", "outage"]


def test_a_job_that_cannot_reach_the_cluster_is_retried(shop):
    shop.evaluate("ScriptedJob.perform_later('ok')")
    shop.work()
    shop.env["INSI_ENDPOINT"] = f"http://127.0.0.1:{shop.cluster.ports.take()}"
    shop.serve()
    until(lambda: shop.counts()["failed"], "an attempt fails", 90, 0.05)
    assert not shop.jobs("default.dead")

"""Active Job behaves as Rails documents it."""

import json

import pytest

from harness.client import expect
from harness.wait import until

from .shops import SECRET, Rails


@pytest.fixture
def framework():
    return Rails


@pytest.mark.varied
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
    shop.add_database()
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


@pytest.mark.parametrize("secret", [SECRET, ""])
def test_the_route_needs_its_secret(shop, secret):
    shop.env["INSI_POST_SECRET"] = secret
    shop.serve()
    assert shop.post("/insi/jobs", {"probe": True}) == 401
    for sent in ("", SECRET[:-1], SECRET):
        status = shop.post("/insi/jobs", {"probe": True}, Authorization=f"Bearer {sent}")
        assert status == (200 if sent == secret == SECRET else 401)


def test_the_route_refuses_a_body_that_is_not_json(shop):
    shop.serve()
    curl = f"curl -s -H 'Authorization: Bearer {SECRET}' -w ' %{{http_code}}' -d '{{'"
    assert shop.run(f"{curl} 127.0.0.1:{shop.port}/insi/jobs") == "the body is not JSON 400"


def add_job(shop: Rails, body: str) -> None:
    (shop.folder / "app/jobs/own_job.rb").write_text(
        f"""class OwnJob < ActiveJob::Base
          def note(text) = Insi.call("/append", key: "shop:ran", value: "#{{text}} ")
          {body}
        end"""
    )


def add_users(shop: Rails) -> None:
    shop.add_database()
    (shop.folder / "app/models").mkdir()
    (shop.folder / "app/models/user.rb").write_text("class User < ActiveRecord::Base; end")
    shop.evaluate("User.connection.create_table(:users)")


def test_a_job_sees_that_it_was_cancelled(shop):
    add_job(
        shop,
        """def perform
          note Rails.cache.read("state")
          sleep 0.1 until File.exist?("continue")
          note Rails.cache.read("state")
        end""",
    )
    shop.evaluate("Rails.cache.write('state', 'wanted'); OwnJob.perform_later")
    shop.serve()
    shop.work()
    until(lambda: shop.words("ran"), "the job runs", 90, 0.05)
    shop.evaluate("Rails.cache.write('state', 'cancelled'); File.write('continue', '')")
    shop.wait_drained()
    assert shop.words("ran") == ["wanted", "cancelled"]


def test_only_visitors_meet_the_middleware(shop):
    shop.edit("config/application.rb", "config.api_only", "config.hosts << 'a'; config.api_only")
    shop.evaluate("BillOrderJob.perform_later('a')")
    shop.serve()
    shop.work_until_idle()
    assert (shop.words("billed"), shop.post("/orders", {"order": "b"})) == (["a"], 403)


def test_jobs_share_no_state_and_free_their_connections(shop):
    add_users(shop)
    shop.env["DATABASE_URL"] += "&pool=1"
    add_job(
        shop,
        """class Current < ActiveSupport::CurrentAttributes; attribute :who; end
        def perform
          connection = User.connection # the other job waits for it
          note "#{Current.who}#{User.count}"
          Current.who = "leaked"
          connection.raw_connection.execute("INSERT INTO users DEFAULT VALUES")
        end""",
    )
    shop.evaluate("20.times { OwnJob.perform_later }")
    shop.serve()
    shop.work_until_idle()
    assert (shop.words("ran"), shop.counts()["failed"]) == ([str(n) for n in range(20)], 0)


def test_a_job_that_overtakes_its_sql_commit_is_retried(shop):
    """It calls the adapter, because perform_later of Rails 7.2 would wait for the commit."""
    add_users(shop)
    add_job(shop, "def perform(user) = note(user.id)")
    shop.serve()
    shop.work()
    shop.evaluate("""User.transaction do
          OwnJob.queue_adapter.enqueue(OwnJob.new(User.create!))
          sleep 0.1 while Insi.call("/queue/length?key=shop:default")["failed"].zero?
        end""")
    shop.wait_drained()
    assert (shop.words("ran"), shop.jobs("default.dead")) == (["1"], [])


@pytest.mark.varied
@pytest.mark.parametrize(
    ("rule", "failed", "dead"), [("", 2, 1), ("discard_on ActiveJob::DeserializationError", 0, 0)]
)
def test_a_job_whose_record_was_deleted_ends(shop, rule, failed, dead):
    add_users(shop)
    add_job(shop, f"{rule}; def perform(user) = note(user.id)")
    expect(shop.api.queue_new("shop:default", max_attempts=2, dead="shop:default.dead"), 200)
    shop.evaluate("OwnJob.perform_later(User.create!.destroy)")
    shop.serve()
    shop.work()
    shop.wait_drained()
    assert (shop.counts()["failed"], len(shop.jobs("default.dead"))) == (failed, dead)


def test_development_mode_finds_a_job_that_was_written_after_the_start(shop):
    shop.edit("config/application.rb", "eager_load = true", "eager_load = false")
    shop.serve()
    assert shop.post("/insi/jobs", {"probe": True}, Authorization=f"Bearer {SECRET}") == 200
    add_job(shop, "def perform = note('new')")
    shop.evaluate("OwnJob.perform_later")
    shop.work_until_idle()
    assert (shop.words("ran"), shop.counts()["failed"]) == (["new"], 0)

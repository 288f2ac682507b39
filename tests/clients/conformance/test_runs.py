"""A queue's `keep_runs` and its past runs. The server's own tests have the rules."""

import pytest

from harness.client import expect

from .driver import PATIENCE
from .test_rate_limits import names

WEEK = 7 * 86400


def test_the_runs_of_a_job_tell_its_story(db, api):
    jobs = db.open("queue", name="jobs", lease=600, keep_runs=WEEK)
    pushed = {"value": "invoice", "priority": 3, "order_key": "ada", "headers": {"tenant": "acme"}}
    job, other = jobs("queue.push", **pushed), jobs("queue.push", value="")
    assert jobs("queue.runs") == [] and jobs("queue.oldest_run") is None
    first = expect(api.pop("jobs", consumer="worker 1"), 200).json
    jobs("queue.remove", ids=[other])
    expect(api.post("/queue/nack", {"key": "jobs", "id": first["id"], "error": "no paper"}), 200)
    jobs.open("queue.pop")("job.ack")

    completed, failed = jobs("queue.runs_of_job", id=job)
    pushed |= {"job": job, "size": 7}
    assert (pushed | {"outcome": "completed", "attempt": 2}).items() <= completed.items()
    assert (pushed | {"outcome": "failed", "attempt": 1}).items() <= failed.items()
    assert (failed["consumer"], failed["error"]) == ("worker 1", "no paper")
    assert completed.get("error") is None and completed.get("preview") is None
    assert 0 <= completed["ended_ago"] <= failed["ended_ago"] <= failed["age"] < PATIENCE
    held = api.get_path("/queue/runs", key="jobs", job=job).data[1].get("held", 0)
    assert (failed.get("held") or 0) == pytest.approx(held)

    *later, removed = jobs("queue.runs")
    assert [run["job"] for run in later] == [job, job]
    assert {"job": other, "outcome": "removed", "attempt": 0}.items() <= removed.items()
    assert removed["value"] == ""
    assert removed["ended_ago"] <= jobs("queue.oldest_run") < PATIENCE


@pytest.mark.parametrize("missing", [None, "", "no id"])
def test_a_missing_id_does_not_get_the_runs_of_other_jobs(db, missing):
    jobs = db.open("queue", name="jobs", keep_runs=WEEK)
    jobs("queue.remove", ids=[jobs("queue.push", value="a")])
    assert names("job", jobs.fails("queue.runs_of_job", "BadRequest", id=missing))


def test_bytes_stay_bytes_and_a_large_value_has_a_preview(db):
    values = [b"\xff\0", "x" * 20000, b"\xff" * 20000]
    jobs = db.open("queue", name="jobs", keep_runs=WEEK)
    for value in values:
        jobs("queue.remove", ids=[jobs("queue.push", value=value)])
    assert [(run.get("value"), run.get("preview"), run["size"]) for run in jobs("queue.runs")] == [
        (None, b"\xff" * 1024, 20000),
        (None, "x" * 1024, 20000),
        (values[0], None, 2),
    ]


def test_the_list_continues_over_pages(db, api):
    jobs = db.open("queue", name="jobs", keep_runs=WEEK)
    jobs("queue.create")
    for half in range(501), range(501, 1002):
        calls = [{"call": "/queue/push", "key": "jobs", "value": str(number)} for number in half]
        expect(api.post("/transaction", {"do": calls}), 200)
        expect(api.pop("jobs", count=len(calls), lease=0), 200)
    assert [int(run["value"]) for run in jobs("queue.runs")] == [*range(1002)][::-1]


def test_the_setting_is_stored_shown_and_removed(db):
    jobs = db.open("queue", name="jobs", keep_runs=WEEK)
    for call in "queue.runs", "queue.oldest_run":
        jobs.fails(call, "QueueNotFound")
    jobs("queue.remove", ids=[jobs("queue.push", value="a")])
    db.open("queue", name="jobs", lease=60)("queue.create")
    assert db("queues", prefix="jobs")[0]["keep_runs"] == WEEK, "no option, no change"
    assert len(jobs("queue.runs")) == 1
    db.open("queue", name="jobs", keep_runs=0)("queue.create")
    assert db("queues", prefix="jobs")[0].get("keep_runs") is None
    assert jobs("queue.runs") == []


@pytest.mark.parametrize("duration", [-1, 32 * 86400])
def test_a_wrong_duration_is_named_and_creates_nothing(db, api, duration):
    jobs = db.start("queue", name="jobs", keep_runs=duration)
    assert jobs.ended.wait(PATIENCE)
    assert names("keep_runs", jobs.error() if "error" in jobs.reply else jobs.fails("queue.pop"))
    expect(api.queue_length("jobs"), 404)

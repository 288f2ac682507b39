"""insic with past runs. test_insic_docs.py has the common case."""

import base64
import json
import re

import pytest

from fake_server import FakeServer, answer
from harness.client import expect
from test_insic_batches import queue, table  # noqa: F401 - a fixture

OLDEST = r"Note: the queue's oldest run ended \w+ ago; earlier ones are not known\n"


@pytest.fixture
def jobs(queue):  # noqa: F811
    run = queue("new", "q", "--keep-runs", "7d", "--max-attempts", "2", "--dead", "dead")
    assert run.text == "OK\n"
    return queue


def push(api, value="v", **fields):
    return expect(api.push("q", value, **fields), 200).json["job"]


def complete(api, value="v", **fields):
    job = push(api, value, **fields)
    expect(api.ack("q", api.pop("q").json["id"]), 200)
    return job


def fail(api, error="no"):
    lease = expect(api.pop("q", consumer="worker"), 200).json["id"]
    expect(api.post("/queue/nack", {"key": "q", "id": lease, "error": error}), 200)


def test_the_setting_is_shown_kept_and_removed(jobs, api):
    assert jobs("runs", "q").error == "Note: the queue has no runs now\n"
    job = complete(api)
    jobs("new", "q", "--lease", "1m")
    assert table(jobs("list", "q"))[0]["KEEP-RUNS"] == "168h0m0s"
    for wrong, status, cause in ("7", 2, "--keep-runs"), ("32d", 1, "'keep_runs'"):
        run = jobs("new", "q", "--keep-runs", wrong)
        assert run.status == status and cause in run.error
    assert [row["JOB"] for row in table(jobs("runs", "q"))] == [job]
    jobs("new", "q", "--keep-runs", "0s")
    assert "KEEP-RUNS" not in jobs("list", "q").text
    for words, status in (["runs", "q"], 0), (["runs", "q", job], 1), (["again", "q", job], 1):
        run = jobs(*words)
        assert run.status == status and "new q --keep-runs 7d' turns that on" in run.error


def test_zero_needs_a_unit_and_m_gets_a_warning(jobs):
    run = jobs("new", "q", "--keep-runs", "0")
    assert run.status == 2 and "not '0'; write 0s\n" in run.error
    for key, keep in ("new", "1m"), ("q", "3m"):
        run = jobs("new", key, "--keep-runs", keep)
        assert run.text == "OK\n" and run.error.count("\n") == 1
        assert run.error.startswith(f"Warning: --keep-runs {keep} means minutes, not months")
    assert table(jobs("list", "q"))[0]["KEEP-RUNS"] == "3m0s"
    for keep in "3min", "90m", "1m30s", "0m":
        assert jobs("new", "q", "--keep-runs", keep).error == ""


@pytest.mark.parametrize(
    ("keep", "oldest", "status"), [("1m", 90000, 2), ("1m", 80000, 0), ("30m", 90000, 0)]
)
def test_what_may_be_a_month_does_not_delete_days_of_runs(insic, keep, oldest, status):
    page = answer(data=[], oldest=oldest, index=7)
    with FakeServer(page) as server:
        run = insic.at(server, "queue", "new", "q", "--keep-runs", keep)
    assert run.status == status and f"write {keep}in, or days up to 31d" in run.error
    assert any(asked.method == "POST" for asked in server.asked) == (status == 0)


def test_the_list_is_short_and_the_story_of_a_job_is_whole(jobs, api):
    job = push(api, "v" * 50, priority=2, order_key="k", headers={"a": "b"})
    fail(api, "first line\noutcome:  completed\x1b[2J")
    expect(api.ack("q", api.pop("q").json["id"]), 200)
    other = complete(api, "x" * 20000)

    run = jobs("runs", "q")
    assert run.status == 0 and re.fullmatch(OLDEST, run.error) and "\x1b" not in run.text
    rows = [line.split()[:3] for line in run.text.splitlines()[1:]]
    assert rows == [[other, "completed", "1"], [job, "completed", "2"], [job, "failed", "1"]]
    assert "(19.5KiB)" in run.text and "v" * 40 + "..." in run.text
    run = jobs("runs", "q", "--limit", "2")
    assert len(table(run)) == 2 and "more runs follow" in run.error

    run = jobs("runs", "q", job)
    assert re.sub(r"(?m)^(age|ended|held): +[\d.]+(us|ms|s)$", r"\1", run.text) == (
        f"job:      {job}\nage\npriority: 2\norder_key: k\n"
        f'headers:  {{"a":"b"}}\nvalue:    {"v" * 50}\n\n'
        "outcome:  completed\nattempt:  2\nended\nheld\n\n"
        "outcome:  failed\nattempt:  1\nended\nheld\nconsumer: worker\n"
        "error:    first line\n          outcome:  completed?[2J\n"
    )
    assert re.fullmatch(OLDEST, run.error)
    assert f"preview:  {'x' * 1024}\n" in jobs("runs", "q", other).text
    page = json.loads(jobs("runs", "q", job, "-o", "json").text)
    assert len(page["data"]) == 2 and page["oldest"] >= 0


def test_a_job_without_a_run_is_an_error_that_says_how_far_runs_reach(jobs, api):
    complete(api)
    waiting = push(api)
    for command in "runs", "again":
        run = jobs(command, "q", waiting)
        assert (run.status, run.text) == (1, "")
        assert re.fullmatch(f"Error: queue 'q' has no run of job '{waiting}'\n{OLDEST}", run.error)
        assert "'job'" in jobs(command, "q", "").error
        assert "QUEUE_NOT_FOUND" in jobs(command, "misspelt", waiting).error
    assert len(api.all_items("q")) == 1


def test_again_pushes_the_fields_of_the_run_as_a_new_job(jobs, api):
    value = base64.b64encode(b"\xff\0").decode()
    fields = {"encoding": "base64", "priority": -3, "order_key": "k", "headers": {"a": "é"}}
    job = complete(api, value, unique="once", **fields)
    run = jobs("again", "q", job)
    [item] = api.all_items("q")
    assert (run.text, run.error) == (f"New job: {item['job']}\nOK\n", "") and item["job"] != job
    assert (fields | {"value": value}).items() <= item.items() and "unique" not in item
    assert json.loads(jobs("again", "q", job, "-o", "json").text)["job"] not in (job, item["job"])


def test_again_refuses_what_would_not_be_the_same_job(jobs, api):
    refused = {
        complete(api, "x" * 20000): "only a preview",
        push(api): "queue retry",
    }
    fail(api)
    fail(api)
    refused[push(api)] = "not 'completed'"
    fail(api)
    for job, cause in refused.items():
        run = jobs("again", "q", job)
        assert (run.status, run.text) == (1, "") and cause in run.error
    assert len(api.all_items("q")) == 1

"""insic with rate limits and batches of jobs. test_insic_docs.py has the common cases."""

import json
import re
import time

import pytest

from fake_server import FakeServer
from harness import batches, binaries
from harness.client import expect


@pytest.fixture
def queue(insic, shared, token, api):
    """Runs `insic queue …`. The queue q exists, and its jobs die after one attempt."""
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    expect(api.queue_new("q", lease=600, max_attempts=1, dead="dead"), 200)
    return lambda *words: insic("queue", *words)


def table(run):
    titles, *rows = (re.split(r"  +", line) for line in run.text.splitlines())
    return [dict(zip(titles, row, strict=True)) for row in rows]


def test_a_limit_and_a_timed_pause_say_when_the_next_job_may_start(queue, api):
    titles = table(queue("list", "q"))[0].keys()
    assert queue("new", "q", "--rate-limit", "1", "--rate-per", "1h").text == "OK\n"
    for value in "abc":
        expect(api.push("q", value), 200)
    assert queue("pop", "q").status == 0
    run = queue("pop", "q")
    assert run.status == 1 and re.search(r"rate limit; .* start in (59m|1h0m)\d+s\n$", run.error)
    [row] = table(queue("list", "q"))
    assert row["RATE-LIMIT"] == "1/1h0m0s" and row["RESUMES-IN"].startswith(("59m", "1h"))
    assert queue("length", "q").text == "2\n"
    queue("new", "q", "--rate-limit", "9", "--rate-per", "250ms")
    assert table(queue("list", "q"))[0]["RATE-LIMIT"] == "9/250ms"

    queue("new", "q", "--rate-limit", "0")
    assert queue("pause", "q", "--for", "10m").text == "OK\n"
    assert re.search(r"is paused; .* start in (9m|10m)\d+s\n$", queue("pop", "q").error)
    queue("resume", "q")
    assert table(queue("list", "q"))[0].keys() == titles | {"OLDEST"}
    assert "QUEUE_NOT_FOUND" in queue("pause", "misspelt", "--for", "1s").error


def test_a_burst_waits_for_the_limit_but_not_for_a_pause(insic, queue, api):
    expect(api.queue_new("q", rate_limit=1, rate_per=1.2), 200)
    for value in "abc":
        expect(api.push("q", value), 200)
    began = time.monotonic()
    run = insic("work", "q", "--burst", "--jobs", "2", "--", "cat")
    assert (run.status, run.text, run.error) == (0, "abc", "")
    assert time.monotonic() - began > 2.4

    expect(api.push("q", "d"), 200)
    expect(api.queue_new("q", pause_for=600), 200)
    run = insic("work", "q", "--burst", "--", "cat")
    assert (run.status, run.text) == (0, "") and "is paused; the next job may" in run.error


def test_work_runs_parts_that_add_parts_and_then_the_final_job(insic, queue, api):
    assert queue("batch", "new", "b 1", "reports", "--always").text == "OK\n"
    assert "already exists" in queue("batch", "new", "b 1", "reports").error
    for value in "adds", "fails":
        assert queue("push", "q", value, "--batch", "b 1").status == 0
    assert queue("batch", "seal", "b 1").text == "OK\n"
    assert [row["BATCH"] for row in table(queue("items", "q"))] == ["b 1", "b 1"]
    script = f"""case $(cat) in
        adds) {binaries.BUILD}/insic queue push q added --batch "$INSI_BATCH";;
        fails) printf 'no \\033[31mluck' >&2; exit 1;;
    esac"""
    assert insic("work", "q", "--burst", "--", "sh", "-c", script).status == 1
    counts = "state: sealed\nended: true\nopen: 0\nsucceeded: 2\nfailed: 1\nthen: reports\nalways: true\n"
    assert queue("batch", "get", "b 1").text == counts
    [row] = table(queue("batch", "failures", "b 1"))
    assert (row["VALUE"], row["ERROR"]) == ("fails", "dead: no ?[31mluck")

    insic.environment["INSI_BATCH"] = "of an outer job"
    run = insic("work", "reports", "--burst", "--", "sh", "-c", 'echo "$(cat) [$INSI_BATCH]"')
    assert run.text == "b 1 []\n"
    assert "Conflict: the batch has ended" in queue("push", "q", "late", "--batch", "b 1").error
    assert queue("batch", "delete", "b 1").text == "OK\n"
    for verb in "get", "seal", "cancel", "parts", "failures":
        assert queue("batch", verb, "b 1", "--exit-codes").status == 3


def test_a_cancel_is_listed_with_its_failures_in_pages(queue, api):
    for name in "a", "b":
        batches.begin(api, name)
    batches.push_parts(api, "q", "b", [str(number) for number in range(1001)])
    parts = [{"QUEUE": "q", "JOB": item["job"]} for item in api.all_items("q")]
    assert table(queue("batch", "parts", "b")) == parts
    run = queue("batch", "cancel", "b")
    assert (run.text, run.error) == ("OK\n", "")
    batches.final_job(api, error="batch: cancelled")
    waiting, ended = table(queue("batch", "list"))
    assert (waiting["STATE"], waiting["ENDED"], waiting["THEN"]) == ("filling", "-", "reports")
    assert (ended["STATE"], ended["FAILED"], ended["ENDED"][-1]) == ("cancelled", "1001", "s")
    assert len({row["VALUE"] for row in table(queue("batch", "failures", "b"))}) == 1001


def test_a_cancel_after_the_end_is_reported(insic, queue, api):
    batches.begin(api, "b", seal_after=0.001)
    batches.final_job(api, error="batch: abandoned")
    calls = json.dumps([batches.step("cancel", "b")])
    run = queue("batch", "cancel", "b", "--exit-codes")
    assert (run.status, run.text) == (3, "") and "it was not cancelled" in run.error
    run = insic("transaction", calls)  # which has committed, so nobody must send it again
    assert (run.status, run.text) == (0, "OK\n") and "it was not cancelled" in run.error


def test_a_transaction_fills_a_batch_and_refuses_a_malformed_field(insic, queue, api):
    push = {"call": "/queue/push", "key": "q", "value": "v"}
    calls = [batches.step("new", "b", then="r"), push | {"batch": "b"}, batches.step("seal", "b")]
    assert insic("transaction", json.dumps(calls)).text == "OK\n1\nOK\n"
    limit = {"call": "/queue/new", "key": "q", "rate_limit": 5}
    for call, field in (push | {"batch": 7}, "'batch'"), (limit, "'rate_per'"):
        run = insic("transaction", json.dumps([call]))
        assert run.status == 1 and field in run.error
    assert batches.progress(api, "b") == ("sealed", False, 1, 0, 0)
    assert queue("length", "q").text == "1\n"


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("new q --rate-limit 5", "needs --rate-per"),
        ("new q --rate-limit 5 --rate-per 0s", "needs --rate-per"),
        ("new q --rate-per 1s", "needs --rate-limit"),
        ("new q --rate-limit 5 --rate-per 60", "--rate-per must be a duration"),
        ("pause q --for 0s", "--for must be a duration"),
        ("push q v --batch b --unique u", "exclude each other"),
        ("batch new b --then=reports", "--then"),
        ("batch failures b --limit 0", "--limit must be at least 1"),
    ],
)
def test_a_mistake_sends_nothing(insic, words, cause):
    with FakeServer() as server:
        run = insic.at(server, "queue", *words.split())
    assert run.status == 2 and cause in run.error and not server.asked


@pytest.mark.parametrize("flag", ["--batch", "--unique", "--order-key"])
def test_an_unset_variable_never_adds_a_plain_job(queue, api, flag):
    run = queue("push", "q", "v", flag, "")
    assert run.status == 1 and "BAD_REQUEST" in run.error and not api.all_items("q")

"""insic with steps and signals. test_insic_copy.py and test_undo.py bring journals back."""

import json

import pytest

from fake_route import DONE, await_drained
from fake_server import FakeServer, answer
from harness.client import expect
from harness.wait import until
from harness.waiting_jobs import begin, item, pause, record, send, signal, step
from test_insic_batches import queue, table  # noqa: F401 - a fixture
from test_insic_post import finish, route, work  # noqa: F401 - fixtures


@pytest.fixture
def jobs(queue):  # noqa: F811
    return queue


def test_a_signal_wakes_its_job_and_keeps_the_digits_of_its_data(jobs, insic, api):
    job = begin(api, "q", "order", pause("#wait 1 packed"))
    for _ in range(2):
        assert jobs("signal", "q", job, "packed", "--unique", "event 7").text == "OK\n"
    data = '{"weight":1.10,"id":123456789012345678901234567890,"by":"é b"}'
    piped = insic("queue", "signal", "q", job, "weighed", "-", stdin=f" {data}\n".encode())
    assert piped.status == jobs("signal", "q", job, "#skip", "-1").status == 0
    found = item(api, "q", job)
    assert found["state"] == "ready"
    assert found["journal"][1:] == [
        signal("packed", unique="event 7"),
        {"signal": "weighed", "value": data},
        signal("#skip", -1),
    ]


def test_a_wrong_signal_is_not_sent_and_its_error_names_the_cause(jobs, api):
    job = begin(api, "q", "order")
    ended = begin(api, "q", "ended")
    expect(api.queue_remove("q", [ended]), 200)
    for words, status, cause in [
        ([job, "approved", "no"], 2, "[json] is not valid JSON"),
        ([job, "approved", ""], 2, "[json] is not valid JSON"),
        ([job, "--uniq"], 2, "--uniq"),
        ([job, "approved", "null"], 1, "'value'"),
        ([job, ""], 1, "'signal'"),
        ([job, "approved", "--unique", ""], 1, "'unique'"),
        (["7", "approved"], 1, "'job'"),
        ([ended, "approved", "--exit-codes"], 3, "NOT_FOUND"),
    ]:
        run = jobs("signal", "q", *words)
        assert (run.status, run.text) == (status, "") and cause in run.error, run
    assert "journal" not in item(api, "q", job)


def test_a_list_has_the_size_of_a_journal_and_one_job_its_entries(jobs, api):
    plain = expect(api.push("q", "plain", delay=600), 200).json["job"]
    assert "JOURNAL" not in jobs("items", "q", "--state", "delayed").text
    assert jobs("items", "q", plain).text.endswith("value:    plain\n")
    journal = [
        step("charge", "r" * 2000),
        step("#sleep cool off", 1_800_000_000_000),
        step("#wait 1 a\nstep  forged", "no time"),
        signal("packed", {"number": 7}, unique="event"),
    ]
    job = expect(api.push("q", "order", delay=900, journal=journal), 200).json["job"]
    listed = jobs("items", "q", "--state", "delayed")
    assert [row["JOURNAL"] for row in table(listed)] == ["-", "2.2KiB"]
    assert "rrr" not in jobs("items", "q", "--state", "delayed", "-o", "json").text
    assert jobs("items", "q", job).text.partition("value:    order\n\n")[2].splitlines() == [
        "ENTRY   NAME                    UNIQUE  VALUE",
        f'step    charge                  -       "{"r" * 2000}"',
        "step    #sleep cool off         -       until 2027-01-15T08:00:00.000Z",
        'step    #wait 1 a?step  forged  -       "no time"',
        'signal  packed                  event   {"number": 7}',
    ]
    assert json.loads(jobs("items", "q", job, "-o", "json").out)["data"][0]["journal"] == journal
    assert jobs("items", "q", job, "--raw").text == "order"


def test_a_job_runs_again_without_its_journal(jobs, api):
    jobs("new", "q", "--keep-runs", "1h")
    job = expect(api.push("q", "order", journal=[step("charge")]), 200).json["job"]
    expect(api.ack("q", api.pop("q").json["id"]), 200)
    assert jobs("again", "q", job).status == 0
    assert "journal" not in expect(api.pop("q"), 200).json


def test_a_transaction_records_a_step_and_sends_a_signal(jobs, insic, api):
    expect(api.push("q", "order"), 200)
    job = expect(api.pop("q"), 200).json
    calls = [
        {"call": "/queue/step", "key": "q", "id": job["id"], "lease": 600} | step("charge"),
        {"call": "/queue/signal", "key": "q", "job": job["job"]} | signal("packed"),
    ]
    assert insic("transaction", json.dumps(calls)).text == "OK\nOK\n"
    assert item(api, "q", job["job"])["journal"] == [step("charge"), signal("packed")]


def test_an_older_cluster_gets_no_signal_and_no_journal(insic):
    push = {"call": "/queue/push", "key": "q", "value": "v", "journal": [step("charge")]}
    with FakeServer(respond=lambda _: answer(status="ok", level=11)) as server:
        for words in ["queue", "signal", "q", "j1", "packed"], ["transaction", json.dumps([push])]:
            run = insic.at(server, *words)
            assert run.status == 1 and "UPGRADE_PENDING" in run.error, run
        assert server.asked == []


def test_a_route_keeps_its_step_and_a_burst_leaves_the_waiting_job(work, route, api):  # noqa: F811
    def handle(job):
        journal = job.get("journal", [])
        if not journal:
            record(api, job, step("charge", "r" * 100_000))
        return DONE if signal("packed") in journal else answer(outcome="postpone", delay=600)

    route.usual = handle
    expect(api.queue_new("q", lease=600, max_attempts=1, dead="q.dead"), 200)
    job = expect(api.push("q", "order"), 200).json["job"]
    run = finish(work("--burst"))
    assert run.status == 0 and "0 ready, 0 leased, 1 delayed" in run.error
    with work():
        expect(send(api, "q", job, signal("other")), 200)
        route.await_jobs(2)
        until(lambda: item(api, "q", job)["state"] == "delayed", "the job waits again")
        expect(send(api, "q", job, signal("packed")), 200)
        assert await_drained(api)["completed"] == 1
    assert [one["attempt"] for one in route.jobs] == [1, 1, 1]
    charge = step("charge", "r" * 100_000)
    assert route.jobs[-1]["journal"] == [charge, signal("other"), signal("packed")]

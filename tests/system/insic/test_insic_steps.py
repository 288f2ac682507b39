"""insic with steps and signals. test_insic_copy.py and test_undo.py bring journals back."""

import json

import pytest

from fake_route import DONE, await_drained
from fake_server import answer
from harness import batches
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
    job = begin(api, "q", "order", order_key="7")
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
        (["approved"], 2, "takes 3 to 4 arguments"),
        (["approved", "--order-key", ""], 2, "--order-key must not be empty"),
        ([job, "approved", "true", "--order-key", "7"], 2, "takes 2 to 3 arguments"),
        (["approved", "null", "--order-key", "7"], 1, "'value'"),
        (["approved", "--order-key", "8", "--exit-codes"], 3, "NOT_FOUND"),
        ([job, "approved", "--start", "x"], 1, "'start'"),
    ]:
        run = jobs("signal", "q", *words)
        assert (run.status, run.text) == (status, "") and cause in run.error, run
    assert "journal" not in item(api, "q", job)


def test_an_order_key_names_its_holder_or_else_the_queues_dead_letter(jobs, api):
    def push(key, order_key, is_dead=False):
        expect(api.queue_new(key, max_attempts=1, dead="dead"), 200)
        job = expect(api.push(key, "order", order_key=order_key), 200).json["job"]
        if is_dead:
            expect(api.nack(key, api.pop(key, lease=600).json["id"]), 200)
        return ("dead" if is_dead else key), job

    def send_by(order_key, *flags):
        return jobs("signal", "q", "paid", "9", "--order-key", order_key, "--exit-codes", *flags)

    expect(api.queue_new("q", max_attempts=1, dead="dead"), 200)
    expect(api.post("/queue/delete", {"key": "dead"}), 200)
    assert send_by("7").status == 3 and send_by("7", "--optional").text == "OK\n"
    others = [push("other", "7", True), push("other", "foreign", True), push("q", "8", True)]
    found = [push("q", "7", True), push("q", "8")]
    others.append(push("q", "8"))
    assert send_by("7", "--unique", "event").text == "OK\n"
    assert "index" in json.loads(send_by("8", "--unique", "event", "-o", "json").out)
    assert "index" in json.loads(send_by("7", "--unique", "event", "-o", "json").out)
    assert send_by("foreign").status == 3
    for place in found:
        assert item(api, *place)["journal"] == [signal("paid", 9, unique="event")]
    assert not any("journal" in item(api, *place) for place in others)
    assert "QUEUE_NOT_FOUND" in jobs("signal", "none", "paid", "--order-key", "7").error


def test_a_message_starts_its_job_once_and_an_ack_restarts_it(jobs, insic, api):
    flags = "--order-key", "7", "--start", "-", "--priority", "3", "--fair-key", "shop"
    first, second = (insic("queue", "signal", "q", "add", n, *flags, stdin=b"\xff") for n in "12")
    job = expect(api.pop("q"), 200).json
    assert (first.text, second.text) == (f"New job: {job['job']}\nOK\n", "OK\n")
    assert (job["value"], job["priority"], job["fair_key"]) == ("/w==", 3, "shop")
    assert job["journal"] == [signal("add", n) | {"start": True} for n in (1, 2)]
    assert "message  add   1" in jobs("items", "q", job["job"]).text
    assert jobs("ack", "q", job["id"], "--taken", "0,1").status == 2
    assert (
        "unread" in jobs("ack", "q", job["id"], "--taken", "[0]", "--all-read", "-o", "json").text
    )
    again = insic("queue", "ack", "q", job["id"], "--taken", "[0]", "--restart", "-", stdin=b"\xfe")
    assert again.text == "OK\n"
    found = item(api, "q", job["job"])
    assert (found["value"], found["journal"]) == ("/g==", job["journal"][1:])


def test_a_cancel_removes_a_new_job_and_signals_one_that_has_run(jobs, api):
    job = begin(api, "q", "order", pause("#sleep nap"), order_key="7")
    new = expect(api.push("q", "new"), 200).json["job"]
    assert "is removed" in jobs("cancel", "q", new).text
    assert jobs("cancel", "q", new, "--exit-codes").status == 3
    for words in [job], ["--order-key", "7"]:
        assert "is cancelled" in jobs("cancel", "q", *words).text
    found = item(api, "q", job)
    assert found["state"] == "ready"
    assert [entry["signal"] for entry in found["journal"][1:]] == ["#cancel"]


def test_a_past_run_shows_what_has_failed_and_what_was_undone(jobs, api):
    jobs("new", "q", "--keep-runs", "1h")
    journal = [signal("upgrade"), step("flight", 1), step("#failed hotel", "no room"), step("undo")]
    job = expect(api.push("q", "trip", journal=journal), 200).json["job"]
    expect(api.ack("q", api.pop("q").json["id"]), 200)
    assert table(jobs("runs", "q"))[0]["OUTCOME"] == "completed, 1 step failed"
    assert jobs("runs", "q", job).text.splitlines()[-5:] == [
        "ENTRY          NAME           VALUE",
        "unread signal  upgrade        -",
        "step           flight         -",
        'failure        #failed hotel  "no room"',
        "step           undo           -",
    ]


def test_a_list_of_dead_letters_names_the_step_and_the_error(jobs, api):
    expect(api.push("q", "import"), 200)
    error = "ValueError: bad\n  File \"a.py\"\nCaused by: KeyError\nIn step 'row 2'"
    expect(api.nack("q", api.pop("q").json["id"], error=error), 200)
    assert table(jobs("items", "dead"))[0]["ERROR"] == "In step 'row 2': ValueError: bad"


def test_children_return_results_through_insic(jobs, insic, work, route, api):  # noqa: F811
    expect(api.queue_new("parents"), 200)
    parent = begin(api, "parents", "report", step("#call parts"))
    assert jobs("batch", "new", "b", "parents", "--parent", parent).text == "OK\n"
    batches.push_parts(api, "q", "b", ["ack", "big", "exact", "plain"])
    child = api.pop("q").json
    assert f"parent:   {parent} in parents\n" in jobs("items", "q", child["job"]).text
    assert "children: b\n" in jobs("items", "parents", parent).text
    assert jobs("ack", "q", child["id"], "--result", "[7]").text == "OK\n"
    results = {"big": "r" * (256 << 10), "exact": 10**30, "plain": None}
    route.usual = lambda job: answer(outcome="done", result=results[job["value"]])
    assert finish(work("--burst")).status == 1
    batches.push_parts(api, "q", "b", ["command"])
    assert insic("work", "q", "--burst", "--", "true").status == 0
    assert [(row["RESULT"], row["ERROR"]) for row in table(jobs("batch", "results", "b"))] == [
        ("[7]", "-"),
        ("-", 'dead: "result" is larger than 256 KiB'),
        (str(10**30), "-"),
        ("null", "-"),
        ("null", "-"),
    ]


def test_a_route_takes_messages_and_restarts_its_job(work, route, api):  # noqa: F811
    replies = {
        "a": {"taken": "all"},
        "b": {"taken": [0], "restart": "c", "do": [{"call": "/set", "key": "k", "value": "v"}]},
        "c": {"taken": [0], "result": "of a job that is no child"},
    }
    route.usual = lambda job: answer(outcome="done", **replies[job["value"]])
    expect(api.queue_new("q", lease=600, max_attempts=1, dead="q.dead"), 200)
    for key in "abb":
        message = {"key": "q", "order_key": key, "start": key} | signal("add")
        expect(api.post("/queue/signal", message), 200)
    finish(work("--burst"))
    assert [(one["value"], len(one["journal"])) for one in route.jobs] == [
        ("a", 1),
        ("b", 2),
        ("c", 1),
    ]
    [letter] = api.all_items("q.dead")
    assert letter["value"] == "a" and "the ack was refused: 'taken' must be" in letter["error"]


def test_now_warns_of_a_job_that_returns_to_its_sleep_or_wait(jobs, api):
    nap, first = step("#sleep a b", 4_102_444_800_000), pause("#wait 1 go")
    second, timeout = pause("#wait 2 go"), step("#timeout 1 go")
    cases = [
        ([nap, signal("go")], "'#sleep a b' until 2100-01-01T00:00:00.000Z; to end"),
        ([signal("#skip"), first, signal("stop"), step("added by a deploy")], "'#wait 1 go'"),
        ([first, timeout, second], "'#wait 2 go'"),
        ([first, timeout, second, signal("go")], None),
        ([nap, signal("#skip")], None),
        ([step("#sleep a", 1000), step("#try 1 b", "down")], None),
    ]
    ids = [expect(api.push("q", "x", delay=600, journal=one), 200).json["job"] for one, _ in cases]
    run = jobs("now", "q", *ids)
    assert (run.status, run.text) == (0, "OK (6 jobs made ready)\n")
    warned = [f"job {job} returns to {to}" for job, (_, to) in zip(ids, cases, strict=True) if to]
    for line, warning in zip(run.error.splitlines(), warned, strict=True):
        assert warning in line and "'#skip'" in line


def test_a_list_has_the_size_of_a_journal_and_one_job_its_entries(jobs, api):
    plain = expect(api.push("q", "plain", delay=600), 200).json["job"]
    assert "JOURNAL" not in jobs("items", "q", "--state", "delayed").text
    assert jobs("items", "q", plain).text.endswith("value:    plain\n")
    journal = [
        step("charge", "r" * 2000),
        step("#sleep cool off", 1_800_000_000_000),
        step("#wait 1 a\nstep  forged", "no time"),
        signal("packed", {"number": 7}, unique="event"),
        step("#try 1 ship", "down"),
        step("#failed ship", "down"),
    ]
    job = expect(api.push("q", "order", delay=900, journal=journal), 200).json["job"]
    listed = jobs("items", "q", "--state", "delayed")
    assert [row["JOURNAL"] for row in table(listed)] == ["-", "2.2KiB"]
    assert "rrr" not in jobs("items", "q", "--state", "delayed", "-o", "json").text
    assert jobs("items", "q", job).text.partition("value:    order\n\n")[2].splitlines() == [
        "ENTRY    NAME                    UNIQUE  VALUE",
        f'step     charge                  -       "{"r" * 2000}"',
        "step     #sleep cool off         -       until 2027-01-15T08:00:00.000Z",
        'step     #wait 1 a?step  forged  -       "no time"',
        'signal   packed                  event   {"number": 7}',
        'failure  #try 1 ship             -       "down"',
        'failure  #failed ship            -       "down"',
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

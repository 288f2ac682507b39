"""The console in a real browser: the journal of a job, and sending it a signal."""

import pytest

from harness import batches
from harness.client import expect
from harness.console import MARKUP, PHONE, TOO_WIDE
from harness.waiting_jobs import begin, item, pause, send, signal, step, suspend

END = 4_102_444_800_000
UNTIL = "until 2100-01-01 00:00:00 UTC"
JOURNALS_LOADED = """performance.getEntriesByType('resource')
    .filter(({name}) => name.includes('journal=true')).length"""
POLLS = """performance.getEntriesByType('resource')
    .filter(({name}) => name.includes('/queue/items')).length"""


@pytest.fixture
def orders(console, api, token):
    expect(api.queue_new("orders", lease=600, max_attempts=1, dead="dead", keep_runs=3600), 200)
    console.sign_in(token)


def test_only_a_jobs_page_loads_its_journal_and_shows_it_as_text(console, api, orders):
    result = {"receipt": MARKUP * 10}
    steps = step(MARKUP, MARKUP[:20]), step("charge", result), step(f"#wait 1 {MARKUP}\u202e", END)
    errors = {f"#try 2 {MARKUP}": f'"{MARKUP}"', "#failed a": "é" * 900, "#failed b": None}
    job = begin(api, "orders", "order 7", *steps, *map(step, errors, errors.values()))
    console.use_screen(PHONE, "dark")
    console.visit("queues", key="orders", state="delayed")
    assert console.wait_row(Job=job)["Journal"].endswith(" KiB")
    assert console.run(JOURNALS_LOADED) == 0

    console.click(job)
    console.wait_column("Entry", ["step", "step", "wait", "try 2 failed", *["failed for good"] * 2])
    assert console.texts("#view .badge.bad") == console.column("Entry")[3:]
    shown = f"{MARKUP}\\u202e"
    assert console.texts("#view .hint") == [f"This job waits for the signal {shown} {UNTIL}."]
    assert console.column("Name") == [MARKUP, "charge", shown, MARKUP, "a", "b"]
    first, long, end, error, long_error, no_text = console.column("Value")
    assert (first, end) == (steps[0]["value"], UNTIL) and long.endswith("…")
    assert (error, no_text) == (f'"{MARKUP}"', "null") and long_error.endswith("é…")
    console.click(long_error)
    assert console.texts("dialog pre") == ["é" * 900]
    console.click("Close")
    console.click(long)
    console.click("Show as stored")
    assert console.texts("dialog pre") == [steps[1]["value"]]
    assert console.texts(":is(#view, dialog) img") == [] and console.run(TOO_WIDE) == []
    console.click("Close")

    polls = console.run(POLLS)
    console.wait(lambda: console.run(POLLS) > polls, "a refresh")
    assert console.run(JOURNALS_LOADED) == 1
    expect(send(api, "orders", job, signal("other", 7, unique=MARKUP)), 200)
    console.wait_row(**{"Name": "other", "Entry": "signal", "Value": "7", "Unique name": MARKUP})
    assert console.texts("#view img") == [] and console.run(TOO_WIDE) == []


def test_a_page_names_only_a_sleep_or_wait_that_has_not_ended(console, api, orders):
    first, second = step("#wait 1 go", END), step("#wait 2 go", END)
    waits = f"This job waits for the signal go {UNTIL}."
    for journal, note in [
        ([step("#sleep cool off", END), signal("go")], f"This job sleeps in cool off {UNTIL}."),
        ([step("#sleep cool off", 1000)], None),
        ([first, signal("stop"), step("added by a deploy")], waits),
        ([first, signal("go")], None),
        ([first, signal("#skip")], None),
        ([signal("#skip"), first], waits),
        ([first, step("#timeout 1 go")], None),
        ([signal("go"), second], waits),
        ([first, step("#timeout 1 go"), second], waits),
        ([first, step("#timeout 1 go"), second, signal("go")], None),
        ([step("#wait 1 go", "forged")], None),
        ([step("#wait 1 go", 10**30)], waits.replace("2100", "9999")),
    ]:
        job = expect(api.push("orders", "order", delay=600, journal=journal), 200).json["job"]
        console.visit("queues", key="orders", job=job)
        console.wait_text("Journal", "h2")
        assert console.texts("#view .hint") == ([note] if note else []), journal


def test_a_long_journal_begins_with_its_latest_entries(console, api, orders):
    journal = [step(f"mail {number}", "r" * 780) for number in range(5000)]
    job = expect(api.push("orders", "newsletter", journal=journal), 200).json["job"]
    console.visit("queues", key="orders", job=job)
    console.wait_column("Name", [f"mail {number}" for number in range(4950, 5000)])
    console.click("Show all 5,000 entries")
    console.wait(lambda: console.run("document.querySelector('tbody').rows.length") == 5000, "all")


def test_a_signal_is_checked_and_sent_once(console, api, orders):
    job = begin(api, "orders", "100 to ada", pause("#wait 1 approved"))
    console.visit("queues", key="orders", job=job)
    console.click("Send signal")
    assert console.texts("dialog td") == ["100 to ada"]
    assert console.run("document.activeElement.labels[0].textContent") == "Data"
    assert console.run("document.activeElement.value") == "", "only the handler knows what approves"
    for wrong, cause in ("no", "“Data” must be JSON."), ("null", "'value'"):
        console.fill("Data", wrong)
        console.click("Send")
        console.wait_text(cause, "dialog .notice")
    data = '{"by": "<b>é</b>", "id": 12345678901234567890}'
    console.fill("Data", data)
    console.run("""const form = document.querySelector("dialog form");
        form.requestSubmit(), form.requestSubmit()""")
    console.wait_row(Name="approved", Entry="signal", Value=data)
    console.wait_text("ready", ".tiles")
    assert item(api, "orders", job)["journal"][1:] == [{"signal": "approved", "value": data}]
    assert console.texts("#view .hint") == []


def test_an_answer_to_one_wait_does_not_go_to_the_next(console, api, orders):
    job = begin(api, "orders", "two payments", pause("#wait 1 approved"))
    console.visit("queues", key="orders", job=job)
    console.click("Send signal")
    console.fill("Data", "true")
    expect(send(api, "orders", job, signal("approved", "by a colleague")), 200)
    suspend(api, "orders", step("pay the first"), pause("#wait 2 approved"))
    console.click("Send")
    console.wait_text("The job's journal has changed", "dialog .notice")
    assert len(item(api, "orders", job)["journal"]) == 4

    console.click("Cancel")
    console.wait_row(Name="pay the first")
    console.click("Send signal")
    console.fill("Data", "true")
    console.confirm("Send", "Sent.")
    assert item(api, "orders", job)["journal"][4:] == [signal("approved")]


def test_a_dead_letter_takes_a_signal_and_a_second_run_has_no_journal(console, api, orders):
    job = expect(api.push("orders", "order", journal=[step("charge")]), 200).json["job"]
    expect(api.nack("orders", api.pop("orders").json["id"], error="no paper"), 200)
    console.visit("queues", key="dead", job=job)
    console.click("Send signal")
    console.fill("Signal", "packed")
    console.fill("Data", "true")
    console.confirm("Send", "Sent.")
    console.confirm("Retry", "Retried 1 job.")
    popped = expect(api.pop("orders"), 200).json
    assert popped["journal"] == [step("charge"), signal("packed")]
    expect(api.ack("orders", popped["id"]), 200)
    console.click("Run again")
    console.confirm("Run again", "Pushed as j")
    assert "journal" not in expect(api.pop("orders"), 200).json


def test_a_reader_sees_the_journal_but_cannot_send(console, api):
    expect(api.queue_new("orders"), 200)
    job = begin(api, "orders", "order", pause("#wait 1 approved"))
    reader = expect(api.post("/token", {"expires_in": 600, "rights": ["read"], "all": True}), 200)
    console.sign_in(reader.json["token"])
    console.visit("queues", key="orders", job=job)
    console.wait_row(Name="approved", Entry="wait")
    assert console.buttons() == ["Download"]


def test_a_past_run_shows_which_step_has_failed_and_what_was_undone(console, api, orders):
    journal = [signal("upgrade"), step("flight", "secret"), step("#sleep nap", 1000)]
    journal += [step("#cancelled #sleep nap"), step("#failed hotel", "no room"), step("undo")]
    job = expect(api.push("orders", "trip", journal=journal), 200).json["job"]
    expect(api.ack("orders", api.pop("orders").json["id"]), 200)
    console.visit("queues", key="orders", state="runs", only="failures")
    console.wait_column("Outcome", ["completed, 1 step failed"])
    console.click(job)
    console.wait_column("Name", ["upgrade", "flight", "nap", "nap", "hotel", "undo"])
    kinds = ["unread signal", "step", "sleep", "cancelled", "failed for good", "step"]
    assert console.column("Entry") == kinds
    console.wait_row(Name="hotel", Value="no room")
    assert console.facts()["Last outcome"] == "completed, 1 step failed"


def test_a_dead_letter_names_the_step_that_has_failed(console, api, orders):
    job = expect(api.push("orders", "trip", journal=[step("flight")]), 200).json["job"]
    error = f"StepFailed: no room\n  at hotel\nIn step '{MARKUP[:20]}'"
    expect(api.nack("orders", api.pop("orders").json["id"], error=error), 200)
    console.visit("queues", key="orders", state="dead")
    console.wait_column("Error", [f"In step '{MARKUP[:20]}': StepFailed: no room"])
    console.click(job)
    console.wait_row(Name=MARKUP[:20], Entry="failed")


def test_a_page_follows_the_restart_of_its_job(console, api, orders):
    message = {"key": "orders", "order_key": "7", "start": "empty cart"} | signal("add")
    job = expect(api.post("/queue/signal", message), 200).json["job"]
    console.visit("queues", key="orders", job=job)
    console.wait_row(Name="add", Entry="message")
    ack = {"key": "orders", "id": api.pop("orders").json["id"], "taken": [0], "restart": "one book"}
    expect(api.post("/queue/ack", ack), 200)
    console.wait_text("one book", "pre")
    console.wait_row(Outcome="restarted")
    assert "Journal" not in console.texts("h2")


def test_a_parent_and_its_children_link_to_each_other(console, api, orders):
    parent = begin(api, "orders", "report", step("#call parts"))
    batches.begin(api, "b", "orders", parent=parent)
    batches.push_parts(api, "orders", "b", ["page 1"])
    child = api.pop("orders").json["job"]
    console.visit("queues", key="orders", job=child)
    console.click(parent)
    console.wait_row(Name="parts", Entry="call")
    console.click("Show")
    console.wait_column("Job", [child])
    assert console.facts()["Parent"] == parent

"""The console in a real browser: past runs, the story of a job, and running it again."""

import json
import time
from datetime import datetime

from harness.client import expect, query
from harness.console import DESK, MARKUP, PHONE, TOO_WIDE


def run_job(api, value, errors=(), **fields):
    """Pushes a job to "mail", and fails an attempt with each error. It acks a further attempt."""
    job = expect(api.post("/queue/push", {"key": "mail", "value": value} | fields), 200).json["job"]
    for error in errors:
        expect(api.nack("mail", api.pop("mail", consumer="web1").json["id"], error=error), 200)
    if (popped := api.pop("mail", consumer="web2")).status == 200:
        expect(api.ack("mail", popped.json["id"]), 200)
    return job


def test_a_word_or_an_id_leads_to_the_story_of_a_job_as_text(console, api, token):
    text = f"invoice 4711 {MARKUP}" + "x" * 400
    expect(api.queue_new("mail", lease=600, keep_runs=3600, max_attempts=2, dead="dead"), 200)
    job = run_job(api, text, [text], headers={"trace": MARKUP})
    expect(api.cache_set(f"mail/result/{job}", f"sent {MARKUP}", 600), 200)
    letter = run_job(api, "invoice 4712", ["first", "second"])
    console.use_screen(PHONE, "dark")
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.fill("Job", "INVOICE 4711")
    console.press("Enter")
    console.wait_text("For jobs that have ended, see Past runs.")
    console.click("Past runs")
    console.wait_column("Outcome", ["completed", "failed"])
    console.wait_text("Searched 5 runs of this tab")
    console.wait_text("The past runs of this queue reach back ")
    assert MARKUP in console.column("Value")[0] and MARKUP in console.column("Error")[1]
    assert console.texts("#view img") == [] and console.run(TOO_WIDE) == []

    console.click(job)
    console.wait_text("This job has completed.")
    assert console.texts("pre") == [f"sent {MARKUP}", text]
    assert console.column("Attempt") == ["2", "1"]
    assert console.column("Consumer") == ["web2", "web1"] and console.column("Text") == [MARKUP]
    for date in console.column("Ended"):
        ended = datetime.strptime(date.replace("UTC", "+0000"), "%Y-%m-%d %H:%M:%S %z")
        assert -5 < time.time() - ended.timestamp() < 600
    console.click(console.column("Error")[1])
    console.wait_text(text, "dialog pre")
    assert console.texts(":is(#view, dialog) img") == [] and console.run(TOO_WIDE) == []
    console.click("Close")

    console.visit("queues", key="mail")
    console.fill("Job", letter)
    console.press("Enter")
    console.wait_column("Outcome", ["dead", "failed", "failed"])
    assert "Run again" not in console.buttons()
    console.wait_text("This job is a dead letter in dead.")
    console.click("dead")
    console.wait_text("dead letter", ".tiles")
    assert console.column("Error")[1:] == ["second", "first"]
    expect(api.post("/queue/delete", {"key": "mail"}), 200)
    console.visit("queues", key="dead")
    console.click(letter)
    console.wait_text("invoice 4712", "pre")


def test_a_run_is_dated_back_from_now(console):
    console.run("""delete window.date, import("/console/runs.js").then(async ({ loadRuns }) => {
        const client = { json: async () => ({ data: [{ ended_ago: 86400 }] }) };
        window.date = (await loadRuns({ client }, {})).data[0].date / 1000;
    })""")
    assert 86000 < time.time() - console.page.wait("window.date", "the date") < 87000


def test_run_again_pushes_one_exact_copy(console, api, token):
    fields = {"encoding": "base64", "headers": {"a": "b"}, "priority": 3, "order_key": "k"}
    expect(api.queue_new("mail", lease=600, keep_runs=3600), 200)
    job = run_job(api, "/wA=", unique="once", **fields)
    console.sign_in(token)
    console.visit("queues", key="mail", job=job)
    console.click("Run again")
    console.run("""const form = document.querySelector("dialog form");
        form.requestSubmit(), form.requestSubmit()""")
    console.wait_text("ready", ".tiles")
    [copy] = api.all_items("mail", 1000)
    assert (fields | {"value": "/wA="}).items() <= copy.items() and "unique" not in copy
    assert console.texts("h1") == [copy["job"]] != [job]

    console.visit("queues", key="mail", state="runs")
    console.click(f"Run again {job}")
    console.click_again("Run again")
    console.confirm("Run again", "Pushed as j")
    assert len(api.get_path(query("/queue/items", key="mail", order_key="k")).data) == 2


def test_run_again_hits_the_run_under_the_pointer_and_shows_its_value(console, api, token):
    expect(api.queue_new("mail", lease=600, keep_runs=3600), 200)
    job = run_job(api, "100 to ada")
    console.sign_in(token)
    console.visit("queues", key="mail", state="runs")
    point = console.point_at(f"Run again {job}")
    run_job(api, "900 to bob")
    console.wait_text("Not refreshed while you point at a row.")
    console.click_at(point)
    assert console.texts("dialog td") == ["100 to ada"]
    console.confirm("Run again", "Pushed as j")
    assert [item["value"] for item in api.all_items("mail")] == ["100 to ada"]
    console.wait_column("Value", ["900 to bob", "100 to ada"])


def test_runs_are_selected_by_order_key_failure_and_text(console, api, token):
    expect(api.queue_new("mail", lease=600, keep_runs=3600, max_attempts=2, dead="dead"), 200)
    run_job(api, "a", ["down"], order_key="customer 7")
    run_job(api, "b", ["down", "bad"], order_key="customer 70")
    for _ in range(60):
        run_job(api, "c")
    console.use_screen(PHONE)
    console.sign_in(token)
    console.visit("queues", key="mail", state="runs")
    console.wait_column("Outcome", ["completed"] * 50)
    console.click("Only failures")
    console.wait_column("Outcome", ["dead", "failed", "failed", "failed"])
    console.wait_text("Searched 65 runs of this tab for failures.")
    assert console.run(TOO_WIDE) == [] and "Refresh" in console.buttons()
    console.fill("Job", "DOWN")
    console.press("Enter")
    console.wait_column("Value", ["b", "a"])

    console.use_screen(DESK)
    console.visit("queues", key="mail", state="runs", order_key="customer 7")
    console.wait_column("Outcome", ["completed", "failed"])
    console.click("Only failures")
    console.wait_text("for failures with the order key “customer 7”.")
    assert console.column("Value") == ["a"]
    console.click("Only failures")
    console.wait_column("Outcome", ["completed", "failed"])
    console.click("Order key customer 7")
    console.wait_text("For jobs that have ended, see Its past runs.")
    console.click("Its past runs")
    console.wait_column("Value", ["a", "a"])


def test_tasks_are_acknowledged_and_some_jobs_cannot_run_again(console, api, token):
    expect(api.queue_new("mail", lease=600, keep_runs=3600), 200)
    large = run_job(api, json.dumps({"task": "celery.large", "body": "x" * 20000}))
    tasks = [run_job(api, json.dumps({"task": "add", name: "[]"})) for name in ("body", "args")]
    console.sign_in(token)
    console.visit("queues", key="mail", state="runs")
    console.wait_column("Outcome", ["acknowledged"] * 3)
    console.wait_text("Celery and Django also acknowledge a task that raises")
    assert [row["Job"] for row in console.rows() if row["Actions"]] == tasks[::-1]
    assert "Purge" not in console.buttons()
    console.click("Only failures")
    console.wait_text("No failures among the past runs.")
    console.wait_text("Celery and Django also acknowledge a task that raises")
    console.click("Only failures")
    console.wait_row(Job=large)
    console.submit("celery.LARGE")
    console.wait_text("1 run had only the beginning of the value.")
    console.click(large)
    console.wait_text("Beginning of the value")
    assert console.facts()["Last outcome"] == "acknowledged"
    assert "Run again" not in console.buttons()


def test_a_queue_says_how_to_keep_runs_and_its_settings_do_it(console, api, token):
    expect(api.queue_new("mail", lease=600), 200)
    forgotten = run_job(api, "before")
    console.sign_in(token)
    console.visit("queues", key="mail", job=forgotten)
    console.wait_text("This queue keeps no past runs.", ".hint")
    console.visit("queues", key="mail", state="runs")
    console.wait_text("enter a time such as 7d as “Keep runs” in its Settings", ".hint")
    console.click("Settings")
    console.fill("Keep runs", "32d")
    console.click("Save")
    console.wait_text("keep_runs", "dialog .notice")
    for short in "14", "1m":  # as seconds or minutes, they would delete the runs of weeks
        console.fill("Keep runs", short)
        console.click("Save")
        console.wait_text("“Keep runs” must be a time with a unit", "dialog .notice")
    console.fill("Keep runs", "7d")
    console.confirm("Save", "Saved.")
    assert api.get_path("/queue/list").data[0]["keep_runs"] == 7 * 86400
    console.wait_text("This queue has no past runs now.")
    jobs = [run_job(api, str(number)) for number in range(51)]
    console.wait_column("Job", jobs[:0:-1])
    assert console.facts()["Keep runs"] == "7 d"
    console.click("Next")
    console.wait_column("Job", jobs[:1])
    console.click("Settings")
    console.fill("Keep runs", "")
    console.confirm("Save", "Saved.")
    assert api.get_path(query("/queue/runs", key="mail")).data == []
    console.wait_text("This queue keeps no past runs.", ".hint")


def test_a_key_that_only_reads_cannot_run_a_job_again(console, api, token):
    expect(api.queue_new("mail", lease=600, keep_runs=3600), 200)
    job = run_job(api, "hello")
    reader = expect(api.post("/token", {"expires_in": 600, "rights": ["read"], "all": True}), 200)
    console.sign_in(reader.json["token"])
    console.visit("queues", key="mail", state="runs")
    console.wait_row(Job=job, Outcome="completed")
    assert console.buttons() == ["Find"]
    console.click(job)
    console.wait_text("hello", "pre")
    assert console.buttons() == ["Download"]

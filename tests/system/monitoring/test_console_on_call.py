"""The console in a real browser, as a person on call uses it to find and repair a job."""

import hashlib

import pytest

from harness.client import expect
from harness.console import PHONE, TOO_WIDE
from harness.waiting_jobs import begin, item, pause


@pytest.fixture
def mail(console, api, token):
    expect(api.queue_new("mail", lease=600, dead="failed"), 200)
    console.sign_in(token)


def bury(api, queue, *pushes):
    """Makes a dead letter of each push, and returns their jobs."""
    calls = [{"call": "/queue/push", "key": queue, "value": ""} | push for push in pushes]
    results = expect(api.post("/transaction", {"do": calls}), 200).json["results"]
    while items := api.pop(queue, count=1000).json.get("items"):
        nack = {"key": queue, "ids": [one["id"] for one in items], "dead": True}
        expect(api.post("/queue/nack", nack), 200)
    return [result["job"] for result in results]


def complete(api, queue):
    expect(api.ack(queue, api.pop(queue).json["id"]), 200)


@pytest.mark.parametrize(
    ("label", "verb", "done", "returned"),
    [
        ("Purge dead letters", "Purge", "Purged", 0),
        ("Retry all", "Retry", "Retried", 1200),
        ("Move all", "Move", "Moved", 1200),
    ],
)
def test_all_dead_letters_are_only_those_of_this_queue(
    console, api, mail, label, verb, done, returned
):
    expect(api.queue_new("payments", lease=600, dead="failed"), 200)
    bury(api, "mail", *[{}] * 600)
    payments = bury(api, "payments", {})
    bury(api, "mail", *[{}] * 600)
    console.visit("queues", key="mail", state="dead")
    console.click(label)
    console.wait_text("the dead letters of mail in failed", "dialog")
    console.confirm(verb, f"{done} 1,200 jobs. Left 1 job of other origin.")
    assert [letter["job"] for letter in api.all_items("failed")] == payments
    assert api.queue_length("mail").json["length"] == returned


@pytest.mark.parametrize("is_shared", [False, True])
def test_retry_all_keeps_the_order_of_a_key(console, api, mail, is_shared):
    pushes = [{"value": str(n), "order_key": "ada", "priority": n} for n in range(3)]
    if is_shared:
        expect(api.queue_new("payments", lease=600, dead="failed"), 200)
        pushes = [*pushes, {}]
        for push in pushes:
            bury(api, "mail" if push else "payments", push)
            console.wait(lambda: min(one["age"] for one in api.all_items("failed")) > 0, "it ages")
    else:
        bury(api, "mail", *pushes)
    console.visit("queues", key="mail", state="dead")
    console.click("Retry all")
    console.confirm("Retry", "Retried 3 jobs.")
    for value in "012":
        popped = api.pop("mail").json
        assert popped["value"] == value
        expect(api.ack("mail", popped["id"]), 200)


def test_a_time_needs_its_unit(console, api, mail):
    expect(api.queue_new("mail", rate_limit=5, rate_per=1.5), 200)
    console.visit("queues", key="mail")
    console.click("Settings")
    for label, wrong, right in [
        ("Expire after", "7", "7d"),
        ("Expire after", "1m", "7d"),
        ("Keep runs", "7", "0"),
        ("Lease", "5", "5m"),
    ]:
        console.fill(label, wrong)
        console.click("Save")
        console.wait_text(f"“{label}” must be a time with a unit", "dialog .notice")
        console.fill(label, right)
    console.fill("Rate limit", "6")
    console.confirm("Save", "Saved.")
    (queue,) = api.get_path("/queue/list", prefix="mail").data
    assert (queue["expire_after"], queue["lease"], queue["rate_per"]) == (7 * 86400, 300, 1.5)
    console.go("Cache")
    console.click("New cache entry")
    console.fill("Key", "session")
    console.fill("Time to live", "30")
    console.click("Create")
    console.wait_text("“Time to live” must be a time with a unit", "dialog .notice")


def test_the_counts_stay_live_beside_a_search_which_shows_its_age(console, api, mail):
    (job,) = bury(api, "mail", {"value": "order 4711"})
    console.visit("queues", key="mail", state="dead", text="4711")
    console.wait_text("As of ", "[data-key=list]")
    console.click(f"Retry {job}")
    console.confirm("Retry", "Retried 1 job.")
    console.wait(lambda: console.texts(".tabs .badge")[0] == "1", "the job is ready")
    complete(api, "mail")
    console.wait(lambda: console.facts()["Completed"] == "1", "the job has completed")


def test_a_retried_dead_letter_is_followed_to_its_end(console, api, mail):
    expect(api.queue_new("mail", keep_runs=3600), 200)
    (job,) = bury(api, "mail", {"value": "order"})
    console.visit("queues", key="mail", job=job)
    console.wait_text("This job is a dead letter in failed.")
    console.click("failed")
    console.confirm("Retry", "Retried 1 job.")
    console.wait(lambda: console.facts().get("State") == "ready", "its new place")
    console.visit("queues", key="failed", job=job)
    console.wait_text("This job is in mail.")
    assert "keeps no past runs" not in console.texts("#view")[0]
    console.click("mail")
    console.wait_text("Send signal")
    complete(api, "mail")
    console.wait_text("This job has completed.")
    console.visit("queues", key="failed", job=job)
    console.wait_text("Its runs are in mail.")
    assert "keeps no past runs" not in console.texts("#view")[0]


def test_a_page_shows_the_pause_and_the_end_of_a_job_without_runs(console, api, mail):
    job = api.push("mail", "order").json["job"]
    expect(api.queue_new("mail", paused=True), 200)
    console.visit("queues", key="mail", job=job)
    console.wait_text("This queue is paused.")
    expect(api.queue_new("mail", paused=False), 200)
    complete(api, "mail")
    console.wait_text("This job has left its queue. It has completed, unless")


def test_run_now_leaves_a_job_that_waits_and_offers_its_signal(console, api, mail):
    job = begin(api, "mail", "payout", pause("#wait 1 approved"))
    plain = api.push("mail", "later", delay=600).json["job"]
    console.visit("queues", key="mail", state="delayed")
    console.click("All on this page")
    console.confirm("Run chosen now", "Ended the delay of 1 job. 1 job will go on waiting")
    assert [item(api, "mail", one)["state"] for one in (job, plain)] == ["delayed", "ready"]
    console.click(f"Run now {job}")
    console.confirm("Run now", "1 job will go on waiting")
    console.wait_text("This job waits for the signal approved", "dialog")
    console.click("Cancel")
    console.visit("queues", key="mail", job=job)
    console.confirm("Run now", "1 job will go on waiting")
    console.fill("Data", "yes")
    console.click("Send")
    console.wait_text('Write true or false, or a text in quotes: "yes".', "dialog .notice")
    console.fill("Data", '"yes"')
    console.confirm("Send", "Sent.")
    assert item(api, "mail", job)["state"] == "ready"


def test_root_follows_the_sign_in_page_and_tells_two_tenants_apart(console, root, shared):
    created = [root.post("/admin/api/create", {"key_name": "twin"}).json for _ in range(2)]
    scopes = [root.get_path("/limits", scope=key["id"]).json["scope"][:8] for key in created]
    console.use_screen(PHONE)
    console.run("document.querySelector('summary').click()")
    console.wait_text("printf %s 'SECRET' | sha256sum")
    assert console.run(TOO_WIDE) == []
    console.run("document.querySelector('summary').click()")
    console.sign_in(hashlib.sha256(shared.settings.values["instanceSecret"].encode()).hexdigest())
    console.visit("tenants", name="twin")
    console.wait_text("never used")
    console.click(f"Open twin {scopes[1]}")
    console.wait_text(f"You work as the tenant twin {scopes[1]}")


def test_find_takes_a_pasted_key_of_any_kind_on_a_phone(console, api, mail):
    expect(api.push("mail", "later", order_key="4711", delay=600), 200)
    expect(api.push("mail", "named", unique="digest-7"), 200)
    expect(api.push("mail", "fair", fair_key="shop-7"), 200)
    expect(api.push("mail", "other"), 200)
    console.use_screen(PHONE)
    console.visit("queues", key="mail")
    for text, values in ("-7", ["named", "fair"]), ("4711 ", ["later"]):
        console.fill("Job", text)
        console.click("Find")
        console.wait(lambda values=values: sorted(console.column("Value")) == sorted(values), text)
    assert console.run(TOO_WIDE) == []


def test_find_searches_all_queues_and_their_runs_page_by_page(console, api, mail):
    expect(api.queue_new("refunds", lease=600, keep_runs=600), 200)
    expect(api.push("refunds", "refund", order_key="4711"), 200)
    complete(api, "refunds")
    bury(api, "mail", {"value": "letter 4711"})
    expect(api.push("mail", "order 4711", delay=600), 200)
    expect(api.push("mail", "other"), 200)
    console.visit("queues")
    console.click("Find a job")
    console.fill("Job", " 4711")
    console.click("Find")
    console.wait_column("State", ["completed", "dead letter", "delayed"])
    assert console.column("Queue") == ["refunds", "failed", "mail"]
    console.wait_text("not known in 1 queue without “Keep runs”, such as mail.")

    bury(api, "mail", *[{"value": "letter 4711"}] * 50)
    console.click("Refresh")
    console.wait_column("State", ["dead letter"] * 50)
    console.click("Next")
    console.wait_column("State", ["completed", "dead letter", "delayed"])
    console.use_screen(PHONE)
    assert console.run(TOO_WIDE) == []


def test_a_queue_links_to_its_workers(console, api, mail):
    expect(api.push("mail", "welcome"), 200)
    expect(api.pop("mail", consumer="web-1"), 200)
    console.visit("queues", key="mail")
    console.click("all busy")
    console.wait_row(Consumer="web-1", Leased="1", Waiting="0")

"""The console in a real browser: batches, and why the jobs of a queue wait."""

import re

import pytest

from harness import batches
from harness.client import expect
from harness.console import MARKUP, PHONE, Console

PERCENT = "document.querySelector('[role=progressbar]').ariaValueNow"


@pytest.fixture
def console(chromium, shared):
    yield Console(chromium, shared)
    assert chromium.faults == []


def test_a_limit_is_set_and_the_queue_says_why_its_jobs_wait(console, api, token):
    def settings():
        [queue] = api.get_path("/queue/list").data
        return queue.get("rate_limit"), queue.get("rate_per")

    expect(api.queue_new("texts", lease=600), 200)
    for value in "abc":
        expect(api.push("texts", value), 200)
    console.sign_in(token)
    console.visit("queues", key="texts")
    console.click("Settings")
    console.fill("Rate limit", "1")
    console.click("Save")
    console.wait_text("A rate limit needs both", "dialog")
    console.fill("Per", "2h")
    console.confirm("Save", "Saved.")
    assert settings() == (1, 7200)
    expect(api.pop("texts"), 200)
    console.wait_text("wait for the rate limit of 1 per 2 h. The next may start in 1 h 5", ".hint")
    assert console.facts()["Rate limit"] == "1 per 2 h"
    console.go("Queues")
    assert console.wait_row(Workers="all busy")["Queue"].startswith("texts rate limit, next in 1 h")

    console.click("texts")
    console.click("Settings")
    console.fill("Rate limit", "")
    console.confirm("Save", "Saved.")
    assert settings() == (None, None)
    expect(api.queue_new("texts", pause_for=3000), 200)
    console.wait_text("paused for a time. The next job may start in 4", ".hint")
    console.confirm("Resume", "Resumed.")
    expect(api.pop("texts"), 200)


def test_a_batch_shows_its_progress_and_failures_as_text_and_is_cancelled(console, api, token):
    expect(api.queue_new("q", lease=600, max_attempts=1, dead="dead"), 200)
    batches.begin(api, MARKUP, then=MARKUP)
    batches.push_parts(api, "q", MARKUP, ["done", MARKUP, "x" * 70, "open"])
    expect(api.ack("q", api.pop("q").json["id"]), 200)
    expect(api.nack("q", api.pop("q").json["id"], error=MARKUP), 200)
    console.sign_in(token)
    console.go("Batches")
    console.wait_row(Batch=f"{MARKUP} filling", Open="2", Succeeded="1", Failed="1")
    assert console.run(PERCENT) == "50"
    console.click(f"Cancel {MARKUP}")
    console.click("Let it run")

    console.visit("queues", key="q")
    console.click(f"{MARKUP[:40]}…")
    console.wait_row(Value=MARKUP, Error=f"dead: {MARKUP}")
    assert console.facts()["Final job in"] == MARKUP and console.texts("#view img") == []
    assert batches.progress(api, MARKUP)[0] == "filling"
    console.click("Cancel")
    console.confirm("Cancel batch", "Cancelled.")
    console.wait_row(Value=f"{'x' * 64}…", Error="cancelled")
    console.click("Delete batch")
    assert batches.progress(api, MARKUP) == ("cancelled", True, 0, 1, 3)
    assert console.run(PERCENT) == "100"
    console.confirm("Delete", "Deleted.")
    console.wait_text("No batches yet.")


def test_an_open_part_leads_to_its_job_and_a_late_cancel_is_reported(console, api, token):
    expect(api.queue_new(MARKUP), 200)
    batches.begin(api, "b")
    job = expect(api.push(MARKUP, "the last row", batch="b"), 200).json["job"]
    expect(batches.write(api, "seal", "b"), 200)
    console.sign_in(token)
    console.visit("batches", key="b")
    console.click("Open parts")
    console.wait_row(Job=job, Queue=MARKUP)
    console.click(job)
    console.wait_text("the last row")

    console.visit("batches", key="b")
    console.click("Cancel")
    expect(api.pop(MARKUP), 200)
    batches.final_job(api)
    console.confirm("Cancel batch", "It had already ended.")


def test_a_key_with_a_prefix_sees_only_the_counts_of_a_wider_batch(console, api, root):
    batches.begin(api, "a/b")
    scope = api.get_path("/limits").json["scope"]
    console.sign_in(expect(root.create_key("narrow", scope=scope, prefix="a/"), 200).json["key"])
    console.visit("batches", key="a/b")
    console.wait_text("This key cannot see the failures")
    assert console.facts() == {"Open": "0", "Succeeded": "0", "Failed": "0"}
    assert console.buttons() == []


def test_throttles_are_named_and_a_phone_omits_zeros(console, api, token):
    expect(api.queue_new("q"), 200)
    expect(api.push("q", "first", order_key="ada"), 200)
    expect(api.push("q", "second"), 200)
    for _ in range(3):
        expect(api.acquire("provider", ttl=600, limit=5), 200)
    console.sign_in(token)
    console.go("Locks")
    console.wait_row(Holders="3 without a name, as in a throttle")
    console.use_screen(PHONE)
    console.go("Queues")
    console.wait_row(Ready="2")
    assert re.fullmatch(r"q 2 .* s none", " ".join(console.texts("td")))
    console.click("q")
    console.wait_column("Order key", ["ada", "–"])
    assert console.run("document.querySelector('tbody tr').getBoundingClientRect().top") < 480

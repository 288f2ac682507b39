"""Schedules. The suite sets the clocks of the drivers, so that days pass within seconds."""

import time
from datetime import datetime

import pytest

from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE
from .proxy import drop_answer, has, swallow

KEY = "reports/schedule/night"
NIGHT = {"name": "night", "cron": "30 2 * * *", "tz": "Europe/Berlin"}


def millis(text):
    return int(datetime.fromisoformat(text).timestamp() * 1000)


def wait_claimed(api, moment):
    until(lambda: int(api.get(KEY).data) >= moment, "the time is claimed", PATIENCE, 0.02)
    assert int(api.get(KEY).data) == moment


def test_a_schedule_begins_now_and_makes_up_only_the_latest_time(db, api, proxy):
    reports = db.open("queue", name="reports")
    yearly = {"name": "night", "cron": "0 0 1 1 *", "value": b"\xff", "priority": 3}
    reports.fails("queue.schedule", **yearly | {"cron": "0 0 30 2 *"})
    schedule = reports.start("queue.schedule", **yearly)
    until(lambda: api.get(KEY).status == 200, "the schedule has begun", PATIENCE, 0.02)
    schedule.stop()
    assert abs(int(api.get(KEY).data) / 1000 - time.time()) < 2 * PATIENCE
    assert reports("queue.length")["ready"] == 0

    expect(api.set(KEY, str(millis("2001-06-01T00:00Z"))), 200)
    proxy.on(has("/queue/push"), drop_answer)
    schedule = reports.start("queue.schedule", **yearly)
    wait_claimed(api, millis(f"{time.gmtime().tm_year}-01-01T00:00Z"))
    schedule.stop()
    assert [(item["value"], item["priority"]) for item in reports("queue.items")] == [(b"\xff", 3)]


@pytest.mark.slow
def test_all_languages_share_a_schedule_under_kills_and_changes_of_the_clock(
    get_driver, api, proxy, token
):
    programs = {}

    def start(name, moment):
        driver = programs[name] = get_driver(name, is_own=True)
        driver.start("clock", now=moment).result()
        reports = driver.connect(endpoints=proxy.urls, token=token).open("queue", name="reports")
        reports.start("queue.schedule", value=name, **NIGHT)

    def set_clocks(moment):
        for call in [driver.start("clock", now=moment) for driver in programs.values()]:
            call.result()

    def expect_claim(moment):
        claims.append(moment)
        wait_claimed(api, moment)
        assert reading.items(api, "reports") == (len(claims), 0, 0)

    claims = []
    expect(api.queue_new("reports"), 200)
    expect(api.set(KEY, str(millis("2027-03-26T12:00+01:00"))), 200)
    for name in NAMES:
        start(name, millis("2027-03-27T02:30+01:00"))
    expect_claim(millis("2027-03-27T02:30+01:00"))

    # The clock skips 02:30. The first claim hangs, and its program is killed.
    jump = millis("2027-03-28T03:00+02:00")

    def is_claim_of_jump(request):
        return request.has("/queue/push") and str(jump).encode() in request.body

    proxy.on(is_claim_of_jump, swallow)
    set_clocks(jump - 100)
    calls = proxy.wait_for(is_claim_of_jump).json["do"]
    (victim,) = (call["value"] for call in calls if call["call"] == "/queue/push")
    programs[victim].kill()
    start(victim, jump)
    expect_claim(jump)

    # After an outage only the latest time counts: the first 02:30 of a night that has two.
    first, second = millis("2027-10-31T02:30+02:00"), millis("2027-10-31T02:30+01:00")
    proxy.on(has("/queue/push"), drop_answer)
    set_clocks(first)
    expect_claim(first)

    # The second 02:30 passes, also for programs that start just then, and nobody pushes.
    def is_look(request):
        return request.call == "/get"

    for name in NAMES[::2]:
        programs[name].kill()
        looks = len(proxy.seen(is_look))
        start(name, second + 1000)
        proxy.wait_for(is_look, looks + 1)
    set_clocks(millis("2027-11-01T02:30+01:00") - 1500)  # they wake up before it is due
    expect_claim(millis("2027-11-01T02:30+01:00"))
    for driver in programs.values():
        driver.tidy()
    assert reading.items(api, "reports") == (len(claims), 0, 0)

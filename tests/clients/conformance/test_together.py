"""Programs of different languages share schedules, limits, registrations and queues. test_locks.py
and test_storm.py have them share locks."""

import contextlib
import queue
import time

import pytest

from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE
from .proxy import drop_answer, has, is_write

HOUR = 3600


def test_all_share_a_rate_limit(everyone, api):
    limit = 2 * len(everyone) - 1
    verdicts = [db("rate_limit", key="rate", limit=limit, per=600) for db in everyone * 3]
    for number, verdict in enumerate(verdicts, 1):
        assert verdict["allowed"] is (number <= limit)
        assert verdict["remaining"] == max(limit - number, 0)
        if not verdict["allowed"]:
            assert 500 < verdict["retry_after"] <= 600
    assert api.cache_get("rate").data == str(len(verdicts))


def test_a_job_passes_through_all_of_them(everyone, api):
    queues = [f"for {name}" for name in NAMES] + ["done"]
    for db, own, following in zip(everyone, queues, queues[1:], strict=False):
        target = db.open("queue", name=following)

        def pass_on(job, target=target):
            job.answer(calls=[{"op": "push", "queue": target, "value": job.value + b"\xfe"}])

        db.open("queue", name=own).start("queue.work", handler=pass_on, concurrency=2)
    everyone[-1].open("queue", name=queues[0])("queue.push", value=b"\xff")
    done = everyone[0].open("queue", name="done")("queue.pop", wait=30)
    assert done["value"] == b"\xff" + b"\xfe" * len(everyone)


@pytest.mark.slow
def test_registrations_last_until_they_are_closed(everyone, api):
    ttl = 4
    registrations = [
        db.open("register", key=f"up/{name}", value=name, ttl=ttl)
        for name, db in zip(NAMES, everyone, strict=True)
    ]
    expected = {f"up/{name}": name for name in NAMES}
    mirrors = [db.open("mirror", prefix="up/", of="cache") for db in everyone]
    expect(api.cache_set("clock", "x", ttl + 0.5), 200)
    while api.cache_get("clock").status == 200:
        assert [mirror("mirror.read") for mirror in mirrors] == [expected] * len(mirrors)
        time.sleep(0.2)
    for name, registration in zip(NAMES, registrations, strict=True):
        assert api.cache_get(f"up/{name}").json["ttl"] <= ttl
        registration("registration.close")
        expect(api.cache_get(f"up/{name}"), 404)


def test_each_slot_runs_once_among_all_of_them(everyone, proxy):
    runs = []

    def run(ask):
        runs.append(ask)
        ask.answer()

    interval, begun = 0.25, time.time()
    proxy.on(is_write, drop_answer, times=3)
    schedules = [db.start("every", handler=run, name="tick", interval=interval) for db in everyone]
    until(lambda: len(runs) >= 12, "the task has run often", PATIENCE, 0.05)
    for schedule in schedules:
        schedule.stop()
    assert len(runs) <= time.time() // interval - begun // interval + 1


def test_a_run_that_outlasts_its_interval_keeps_all_others_waiting(everyone, api, proxy):
    runs = queue.SimpleQueue()
    clients = everyone + [
        db.driver.connect(endpoints=proxy.urls, token=api.token) for db in everyone
    ]
    schedules = [db.start("every", handler=runs.put, name="tick", interval=0.1) for db in clients]
    for _ in range(2):
        run = runs.get(timeout=PATIENCE)
        assert len(reading.holders(api, "tick/running")) == 1
        with pytest.raises(queue.Empty):
            runs.get(timeout=0.5)
        run.answer()
    for schedule in schedules:
        schedule.handler = lambda ask: ask.answer()
        schedule.start("stop")
    while not all(schedule.ended.is_set() for schedule in schedules):
        with contextlib.suppress(queue.Empty):
            runs.get(timeout=0.05).answer()
    until(lambda: not reading.holders(api, "tick/running"), "the lock is released", 20)


def test_a_schedule_claims_the_start_of_its_slot_and_outlasts_a_failure(db, api, driver):
    begun = time.time()
    schedule = db.start("every", name="tick", interval=0.5)
    first = schedule.next()
    claimed = int(reading.values(api)["tick"])
    assert claimed % 500 == 0
    assert begun - 0.5 < claimed / 1000 <= time.time()
    first.answer(fail="the report is on fire")
    schedule.next()
    assert int(reading.values(api)["tick"]) > claimed
    assert "the report is on fire" in driver.log()


def test_a_schedule_never_lowers_its_slot(db, api, proxy, driver):
    ahead = str(int(time.time() + HOUR) * 1000)
    expect(api.set("tick", ahead), 200)
    schedule = db.start("every", name="tick", interval=0.1)
    proxy.wait_for(has("/get"))
    db.start("every", handler=lambda ask: ask.answer(), name="clock", interval=0.1)
    proxy.wait_for(lambda request: is_write(request) and b"clock" in request.body, 3)
    until(lambda: "minutes in the future" in driver.log(), "it is logged", PATIENCE, 0.02)
    schedule.stop()
    assert not schedule.rest()
    assert reading.values(api)["tick"] == ahead
    assert driver.log().count("minutes in the future") == 1

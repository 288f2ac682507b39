"""Schedules. The suite sets the clocks of the drivers, so that days pass within seconds."""

import contextlib
import json
import time
from datetime import datetime

import pytest

from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, REFUSED
from .proxy import drop_answer, has, swallow

KEY = "reports/schedule/night"
RECORD = "reports/cron/night"
NIGHT = {"name": "night", "cron": "30 2 * * *", "tz": "Europe/Berlin"}


def millis(text):
    return int(datetime.fromisoformat(text).timestamp() * 1000)


def wait_claimed(api, moment):
    until(lambda: int(api.get(KEY).json.get("data", 0)) >= moment, "it is claimed", PATIENCE, 0.02)
    assert int(api.get(KEY).data) == moment


def wait_logged(driver, text):
    until(lambda: text in driver.log(), f"the log has {text!r}", PATIENCE, 0.02)


def leave_no_space(api, three):
    limits = {"scope": api.get_path("/limits").json["scope"], "value_bytes": 1}
    with contextlib.closing(three.nodes[0].root()) as root:
        expect(root.post("/admin/limits", limits), 200)


def is_read_of_claim(request):
    return request.call == "/get" and request.query.get("key") == KEY


class Program:
    """A driver with a clock of its own."""

    def __init__(self, driver, proxy, token):
        self.driver, self.proxy = driver, proxy
        self.reports = driver.connect(endpoints=proxy.urls, token=token).open(
            "queue", name="reports"
        )

    def set_clock(self, text):
        self.driver.start("clock", now=millis(text)).result()

    def schedule(self, now, cron, **options):
        """Returns when the schedule has settled its record."""
        self.set_clock(now)
        reads = len(self.proxy.seen(is_read_of_claim))
        call = self.reports.start("queue.schedule", name="night", cron=cron, value=cron, **options)
        self.proxy.wait_for(is_read_of_claim, reads + 1)
        return call

    def jobs(self):
        return [item["value"] for item in self.reports("queue.items")]


@pytest.fixture
def make_program(get_driver, name, proxy, token):
    return lambda: Program(get_driver(name, is_own=True), proxy, token)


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


def test_a_changed_schedule_makes_up_only_times_since_the_change(make_program, api):
    program = make_program()
    expect(api.set(KEY, "0"), 200)
    schedule = program.schedule("2027-01-01T12:00Z", " 0  3 * * *")
    wait_claimed(api, millis("2027-01-01T03:00Z"))
    schedule.stop()
    last = [millis("2027-01-01T03:00Z")] * 2
    assert json.loads(api.get(RECORD).data) == {"cron": "0 3 * * *", "tz": "UTC", "last": last}

    # The expression changes, then the zone, and then the program only restarts.
    for hour, tz, since in (13, "UTC", 13), (14, "Etc/GMT+1", 14), (15, "Etc/GMT+1", 14):
        schedule = program.schedule(f"2027-01-01T{hour}:00Z", "0 9 * * *", tz=tz)
        record = json.loads(api.get(RECORD).data)
        assert 0 <= record.pop("since") - millis(f"2027-01-01T{since}:00Z") < PATIENCE * 1000
        assert record == {"cron": "0 9 * * *", "tz": tz}
        assert len(program.jobs()) == 1
        schedule.stop()

    program.schedule("2027-01-02T12:00Z", "0 9 * * *", tz="Etc/GMT+1")
    wait_claimed(api, millis("2027-01-02T10:00Z"))
    assert program.jobs() == [" 0  3 * * *", "0 9 * * *"]
    assert not program.driver.log()


def test_two_versions_of_a_schedule_lose_no_time_that_both_have(make_program, api):
    old, new = make_program(), make_program()
    expect(api.set(KEY, str(millis("2027-01-01T02:00Z"))), 200)
    old.schedule("2027-01-01T02:58Z", "0 3 * * *")
    new.schedule("2027-01-01T03:00:01Z", "0 3,15 * * *")
    old.set_clock("2027-01-01T03:00:02Z")
    wait_claimed(api, millis("2027-01-01T03:00Z"))
    assert old.jobs() == ["0 3 * * *"]
    assert json.loads(api.get(RECORD).data)["cron"] == "0 3,15 * * *"


def test_a_wrong_clock_is_reported_and_the_remedy_needs_no_restart(make_program, api):
    program = make_program()
    expect(api.set(RECORD, '{"cron":"0 4 * * *","tz":"UTC"}'), 200)
    schedule = program.schedule("2037-01-01T12:00Z", "0 3 * * *")
    until(lambda: api.get(KEY).status == 200, "the schedule has begun", PATIENCE, 0.02)
    program.set_clock("2027-01-01T12:00Z")
    wait_logged(program.driver, "insic delete")
    assert KEY in program.driver.log()
    expect(api.delete(KEY), 200)
    program.set_clock("2027-01-02T03:00Z")
    wait_claimed(api, millis("2027-01-02T03:00Z"))
    schedule.stop()

    program.schedule("2027-01-02T12:00Z", "0 3 * * *")  # `since` is still in the future
    wait_logged(program.driver, RECORD)
    program.set_clock("2027-01-03T03:00Z")
    wait_claimed(api, millis("2027-01-03T03:00Z"))
    assert len(program.jobs()) == 2


@pytest.mark.parametrize("is_noted", [True, False])
def test_a_local_time_is_pushed_once_although_tzdata_differs(make_program, api, proxy, is_noted):
    """Another program's clock has shown 2:30 an hour earlier. A note of an older claim is void."""
    program, claim = make_program(), millis("2027-01-01T02:30+02:00")
    record = {"cron": NIGHT["cron"], "tz": NIGHT["tz"], "since": 7}
    last = [claim if is_noted else claim - 1, millis("2027-01-01T02:30Z")]
    expect(api.set(KEY, str(claim)), 200)
    expect(api.set(RECORD, json.dumps(record | {"last": last})), 200)
    program.schedule("2027-01-01T02:31+01:00", NIGHT["cron"], tz=NIGHT["tz"])
    proxy.wait_for(lambda request: request.query.get("key") == RECORD, 2)  # the first night is due
    program.set_clock("2027-01-02T02:31+01:00")
    wait_claimed(api, due := millis("2027-01-02T02:30+01:00"))
    assert len(program.jobs()) == (1 if is_noted else 2)
    assert json.loads(api.get(RECORD).data) == record | {"last": [due, millis("2027-01-02T02:30Z")]}


def test_a_schedule_runs_without_space_for_its_local_time(db, api, three):
    expect(api.set(KEY, str(millis("2002-06-01T00:00Z"))), 200)
    expect(api.set(RECORD, record := '{"cron":"0 0 1 1 *","tz":"UTC"}'), 200)
    leave_no_space(api, three)
    db.open("queue", name="reports").start(
        "queue.schedule", name="night", cron="0 0 1 1 *", value="x"
    )
    wait_claimed(api, millis(f"{time.gmtime().tm_year}-01-01T00:00Z"))
    assert api.get(RECORD).data == record


@pytest.mark.parametrize("obstacle", ["other data", "quota"])
def test_a_schedule_runs_without_its_record(db, driver, api, three, obstacle):
    expect(api.set(KEY, str(millis("2002-06-01T00:00Z"))), 200)
    if obstacle == "quota":
        leave_no_space(api, three)
    else:
        expect(api.set(RECORD, "mine"), 200)
    reports = db.open("queue", name="reports")
    reports.start("queue.schedule", name="night", cron="0 0 1 1 *", value="x")
    wait_claimed(api, millis(f"{time.gmtime().tm_year}-01-01T00:00Z"))
    wait_logged(driver, RECORD)
    assert reading.values(api).get(RECORD) == (None if obstacle == "quota" else "mine")


def test_a_client_runs_one_schedule_of_a_name(db, api):
    reports = db.open("queue", name="reports")
    for on, op, key, arguments in (
        (reports, "queue.schedule", KEY, NIGHT | {"value": "x"}),
        (db, "every", "tick", {"name": "tick", "interval": 3600}),
    ):
        for _ in range(2):  # a schedule that has stopped leaves its name free
            first = on.start(op, handler=lambda ask: ask.answer(), **arguments)
            until(lambda key=key: key in reading.values(api), "it has begun", PATIENCE, 0.02)
            assert key in on.fails(op, *REFUSED, **arguments).message
            first.stop()
            expect(api.delete(key), 200)


@pytest.mark.extra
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
    for name in NAMES[::2]:
        programs[name].kill()
        looks = len(proxy.seen(is_read_of_claim))
        start(name, second + 1000)
        proxy.wait_for(is_read_of_claim, looks + 1)
    set_clocks(millis("2027-11-01T02:30+01:00") - 1500)  # they wake up before it is due
    expect_claim(millis("2027-11-01T02:30+01:00"))
    for driver in programs.values():
        driver.tidy()
    assert reading.items(api, "reports") == (len(claims), 0, 0)

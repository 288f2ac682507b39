"""The times of schedules, from the cases that all libraries share."""

import json
import pathlib
import subprocess
import sys
from datetime import datetime

import pytest
from conftest import until

import insi
from insi._jobs.schedule import Cron

ROOT = pathlib.Path(__file__).parents[3]
CASES = json.loads((ROOT / "tests/clients/cases/schedules.json").read_text())


def moment(text):
    return int(datetime.fromisoformat(text).timestamp())


def test_the_next_and_the_latest_times():
    for case in CASES["times"]:
        cron, after = Cron(case["cron"], case.get("tz")), moment(case["after"])
        previous = None
        for time in map(moment, case["next"]):
            assert cron.next(previous or after) == time, case["name"]
            assert cron.latest(after, time - 1) == previous, case["name"]
            assert cron.latest(0, time) == time, case["name"]
            previous = time


def test_a_step_may_be_as_large_as_its_field():
    assert Cron("*/60 */24 * */12 */7", None).next(0) == moment("1970-01-04T00:00Z")


def test_a_wrong_schedule_is_refused_at_once(db):
    for case in CASES["refused"]:
        with pytest.raises(ValueError, match="cron expression|time zone"):
            db.queue("q").schedule("s", value="x", **case)
    for option in ({"priority": 10}, {"priority": 1.5}, {"unique": ""}, {"tz": "../etc"}):
        with pytest.raises(ValueError):
            db.queue("q").schedule("s", "* * * * *", "x", **option)


@pytest.mark.parametrize("value", ["yesterday", b"\xd7\x6d\xf8"])  # the last is 1234 in base64
def test_a_schedule_leaves_a_foreign_value_alone(db, value):
    db.set("q/schedule/s", value)
    with pytest.raises(insi.NotANumber, match="q/schedule/s"):
        db.queue("q").schedule("s", "* * * * *", "x").wait()


def test_closing_the_client_ends_a_schedule(db):
    schedule = db.queue("q").schedule("s", "0 0 29 2 *", "x")
    until(lambda: db.get("q/schedule/s"))
    db.close()
    schedule.wait()


def test_only_schedules_need_cronsim():
    program = "import sys, insi; assert 'cronsim' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)

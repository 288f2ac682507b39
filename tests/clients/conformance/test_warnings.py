"""Calls that succeed, but probably do not do what the program means."""

from .test_job_features import queue_of


def warnings(driver, text):
    return [line for line in driver.log().splitlines() if text in line]


def test_a_move_warns_of_the_jobs_that_stay(db, driver):
    old, new = queue_of(db, name="old"), queue_of(db, name="new")
    old("queue.push", value="tomorrow", delay=86400)
    new("queue.push", value="now")
    assert new("queue.move", to="old") == 1
    assert old("queue.move", to="new") == 1
    (line,) = warnings(driver, "only ready jobs have moved")
    assert "old" in line and "delayed" in line

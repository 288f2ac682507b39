"""The topics of a queue, and the jobs that a worker keeps from its handler."""

from harness.wait import until

from .driver import PATIENCE
from .test_job_features import queue_of
from .test_warnings import warnings


def topics(db):
    return sorted(db("queues", prefix="jobs")[0].get("topics") or [])


def dead_letters(db, queue="jobs"):
    until(lambda: db("queues", prefix=f"{queue}~dead"), "a job is a dead letter", PATIENCE)
    return db.open("queue", name=f"{queue}~dead")("queue.items")


def test_topics_are_added_and_removed_by_name(db):
    queue_of(db, topics=["orders.*", "refunds.*"])("queue.create")
    queue_of(db, topics=["stock"])("queue.create")
    assert topics(db) == ["orders.*", "refunds.*", "stock"]
    queue_of(db, topics=["orders.paid"], remove_topics=["orders.*", "never"])("queue.create")
    assert topics(db) == ["orders.paid", "refunds.*", "stock"]
    queue_of(db, topics=["orders.>"]).fails("queue.create", "BadRequest")
    queue_of(db, topics=[])("queue.create")
    assert topics(db) == []


def test_a_worker_leaves_the_events_of_other_topics_to_other_workers(db, driver):
    queue_of(db, topics=["refunds.*"])("queue.create")
    jobs = queue_of(db, topics=["orders.*", "stock"])
    jobs("queue.create")
    for topic in "refunds.new", "orders.new", "stock":
        db("publish", topic=topic, data=1)
    jobs("queue.push", value="pushed")
    work = jobs.start("queue.work", concurrency=1)
    for part in "orders.new", "stock", "pushed":
        job = work.next()
        assert part in job.value
        job.answer()
    (left,) = jobs("queue.items", state="delayed")
    assert "refunds.new" in left["value"] and left["attempts"] == 0 and left["due"] <= 10
    assert warnings(driver, "refunds.new")


def test_an_event_whose_topic_was_removed_becomes_a_dead_letter(db):
    queue_of(db, topics=["orders.*"])("queue.create")
    db("publish", topic="orders.cancelled", data=1)
    jobs = queue_of(db, topics=["orders.paid"], remove_topics=["orders.*"])
    work = jobs.start("queue.work", concurrency=1)
    (letter,) = dead_letters(db)
    assert "orders.cancelled" in letter["error"] and not work.rest()
    assert db("queues", prefix="jobs")[0]["dead_is_default"]


def test_a_job_of_a_fan_out_fails_with_the_upgrade_step(db):
    jobs = queue_of(db)
    for header in "insi-part", "insi-parts":
        jobs("queue.push", value="x", headers={header: "1"})
    jobs("queue.push", value="other")
    assert jobs.start("queue.work", concurrency=1).next().value == "other"
    assert ["1.3.0" in letter["error"] for letter in dead_letters(db)] == [True, True]

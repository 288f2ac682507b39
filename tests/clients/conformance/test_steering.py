"""Seeing and steering jobs."""

import dataclasses

from fake_server import answer, refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import PATIENCE
from .proxy import has, reply


def fill(db, name, values, **settings):
    """Returns the queue, and the ids of its new jobs."""
    jobs = db.open("queue", name=name, **settings)
    ids = []
    for begin in range(0, len(values), 1000):
        calls = [{"op": "push", "queue": jobs, "value": one} for one in values[begin:][:1000]]
        ids += db("tx", calls=calls)["ids"]
    return jobs, ids


def ids_in(jobs, **options):
    return [item["id"] for item in jobs("queue.items", **options)]


def test_a_job_keeps_its_id_and_its_error_until_it_is_retried(db):
    jobs = db.open("queue", name="jobs", lease=600, max_attempts=2, dead="dead")
    dead = db.open("queue", name="dead")
    first, later = jobs("queue.push", value=b"\xff"), jobs("queue.push", value="x", delay=600)
    (item,) = jobs("queue.items", state="delayed", values=False)
    assert (item["id"], item.get("value"), item["attempts"]) == (later, None, 0)
    assert (item["state"], item["size"]) == ("delayed", 1)
    assert 300 < item["due"] <= 600

    job = jobs.open("queue.pop")
    assert [job("job.id")] == [first] == ids_in(jobs, state="leased")
    found = {"id": first, "state": "leased", "value": b"\xff", "attempts": 1}
    assert found.items() <= jobs("queue.item", id=first).items()
    assert dead("queue.item", id=first) is None
    jobs.fails("queue.item", "BadRequest", id=None)  # and not a list of all jobs
    job("job.nack", error="why\0")
    assert jobs("queue.items")[0]["error"] == "why\0"

    work = jobs.start("queue.work", concurrency=1)
    work.next().answer(fail="x" + "😀" * 300)  # the cut falls into a character
    (item,) = until(lambda: dead("queue.length")["ready"] and dead("queue.items"), "dead", PATIENCE)
    work.stop()
    assert (item["id"], item["value"], item["attempts"]) == (first, b"\xff", 2)
    assert item["origin"] == "jobs" and item["age"] > 0
    assert item["error"].endswith("x" + "😀" * item["error"].count("😀"))
    assert 1020 < len(item["error"].encode()) <= 1024

    for nowhere in ({}, {"to": None}):
        dead.fails("queue.move", **nowhere)  # and is not a retry
    assert dead("queue.retry", ids=[]) == 0
    assert dead("queue.retry", ids=[first]) == 1
    assert ids_in(jobs) == [first]


def test_moves_and_removals_hide_their_steps(db, api):
    jobs, ids = fill(db, "jobs", ["x"] * 1003)
    other, _ = fill(db, "other", ["stays"])
    assert ids_in(jobs) == ids
    assert jobs("queue.move", to="other", ids=[]) == 0
    assert jobs("queue.move", to="other", ids=ids[:1]) == 1
    assert jobs("queue.move", to="other") == 1002
    assert other("queue.remove", ids=ids) == 1003
    assert [item["value"] for item in other("queue.items")] == ["stays"]
    other("queue.purge")
    assert reading.items(api, "jobs") == reading.items(api, "other") == (0, 0, 0)


def test_a_retry_returns_the_other_jobs_and_names_one_without_an_origin(db):
    dead, (pushed,) = fill(db, "dead", ["x"])
    jobs, ids = fill(db, "jobs", ["y"], max_attempts=1, dead="dead")
    jobs.open("queue.pop")("job.nack")
    assert pushed in str(dead.fails("queue.retry", "QueueNotFound"))
    assert (ids_in(jobs), ids_in(dead)) == (ids, [pushed])


def moved(count):
    """A step of a move whose jobs have failed again at once, and are back."""
    return reply(answer(index=1, moved=count, more=True))


def test_a_move_does_not_chase_jobs_that_return(db, proxy):
    jobs, ids = fill(db, "jobs", ["x"] * 3)
    other, _ = fill(db, "other", ["stays"])
    proxy.on(has("/queue/move"), moved(1))
    assert jobs("queue.move", to="other", ids=ids) == 3
    assert ids_in(jobs) == ids[:1]

    proxy.on(has("/queue/move"), moved(2), times=10)
    assert other("queue.retry") == 4  # two steps cover the three jobs that it had


def test_a_move_that_gives_up_halfway_does_not_claim_that_nothing_was_written(db, proxy):
    jobs, ids = fill(db, "jobs", ["x"] * 2)
    limited = dataclasses.replace(refusal(429, "RATE_LIMITED"), headers={"retry-after": "3600"})
    proxy.on(has("/queue/move"), moved(1))
    proxy.always(has("/queue/move"), reply(limited))
    jobs.fails("queue.move", "OutcomeUnknown", to="other", ids=ids)


def test_a_transaction_steers_jobs(db, api):
    jobs, ids = fill(db, "jobs", ["a", "b", "c", "d"], max_attempts=1, dead="dead")
    other, _ = fill(db, "other", ["old"])
    dead = db.open("queue", name="dead")
    for _ in range(2):
        jobs.open("queue.pop")("job.nack")
    db.fails("tx", "BadRequest", calls=[{"op": "retry", "queue": dead, "ids": []}])  # not all
    calls = [
        {"op": "purge", "queue": other},
        {"op": "retry", "queue": dead, "ids": ids[:1]},
        {"op": "move", "queue": jobs, "to": "other", "ids": ids[2:3]},
        {"op": "remove", "queue": jobs, "ids": ids[3:]},
    ]
    db("tx", calls=calls)
    assert [ids_in(queue) for queue in (jobs, dead, other)] == [[one] for one in ids[:3]]
    assert dead("queue.retry") == 1
    assert ids_in(jobs) == ids[:2]


def test_a_pause_outlasts_the_start_of_a_worker(db, proxy):
    jobs, _ = fill(db, "jobs", ["x"])
    jobs("queue.pause")
    settings = {"name": "jobs", "lease": 600, "max_attempts": 5, "dead": "dead"}
    work = db.open("queue", **settings).start("queue.work", concurrency=1)
    proxy.wait_for(has("/queue/pop"))
    length = {"ready": 1, "leased": 0, "delayed": 0, "paused": True}
    assert length.items() <= jobs("queue.length").items()
    (listed,) = db("queues", prefix="j")
    assert (length | settings).items() <= listed.items()
    until(lambda: jobs("queue.length")["oldest"] > 0, "the job has waited")
    jobs("queue.resume")
    assert work.next().value == "x"


def test_a_misspelt_queue_is_not_created(db, api):
    jobs, ids = fill(db, "jobs", ["x"])
    typo = db.open("queue", name="jbos", lease=30)
    assert typo("queue.length")["ready"] == 0
    for op in ("items", "retry", "purge", "pause", "resume"):
        typo.fails(f"queue.{op}", "QueueNotFound")
    typo.fails("queue.item", "QueueNotFound", id=ids[0])
    typo.fails("queue.remove", "QueueNotFound", ids=ids)
    typo.fails("queue.move", "QueueNotFound", to="jobs")
    jobs.fails("queue.move", "QueueNotFound", to="jbos")
    db.fails("tx", "QueueNotFound", calls=[{"op": "purge", "queue": typo}])
    typo = db.open("queue", name="jbos")  # without settings, which a push would apply first
    calls = [{"op": "purge", "queue": typo}, {"op": "push", "queue": typo, "value": "x"}]
    assert db.fails("tx", "QueueNotFound", calls=calls).call == 0
    expect(api.queue_length("jbos"), 404)

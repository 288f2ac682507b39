"""Options and arguments that the conformance suite's driver never passes."""

import os
import signal

import pytest


def test_work_passes_its_options_on(db):
    def handle(job):
        os.kill(os.getpid(), signal.SIGTERM)  # a background job of a shell ignores SIGINT
        job.lost.wait(30)  # a handler that returns in time would ack the job

    jobs = db.queue("jobs", lease=600, keep_runs=600)
    jobs.push("x")
    jobs.work(handle, consumer="billing", timeout=0.2, retry_delay=5000)
    (item,) = jobs.items("delayed")
    assert item.due == pytest.approx(5000, abs=300)
    (run,) = jobs.runs()
    assert run.consumer.startswith("billing:") and "timeout" in run.error


def test_a_watch_continues_after_its_cursor(db):
    db.set("a", "1")
    with db.watch() as first:
        next(batch for batch in first if batch.index)  # the whole state has come
        db.set("b", "2")
        with db.watch(after=first.cursor) as second:
            batch = next(second)
    assert (batch.reset, [change.key for change in batch.changes]) == (False, ["b"])


def test_a_mirror_is_a_mapping(db):
    db.set("a", "1")
    index = db.set("b", "2")
    with db.mirror() as mirror:
        assert (len(mirror), sorted(mirror.values())) == (2, ["1", "2"])
        assert mirror.index >= index


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda db: db.blobs.get("k", offset=-1), "offset"),
        (lambda db: db.blobs.get("k", length=0), "length"),
        (lambda db: db.every("name", 0, print), "interval"),
        (lambda db: db.call("get"), "slash"),
        (lambda db: db.counter("n").take(-1), "negative"),
        (lambda db: db.queue("q").worker(print, concurrency=0), "concurrency"),
        (lambda db: db.tx().check("k"), "exists"),
        (lambda db: db.blobs.put("k", "v", if_index=None), "if_index"),
        (lambda db: db.blobs.delete("k", if_index=None), "if_index"),
        (lambda db: db.cache.touch("k", None), "ttl"),
        (lambda db: db.tx().cache_touch("k", None), "ttl"),
        (lambda db: db.tx().move("q", None, ["id"]), "to must"),
        (lambda db: db.queue("q").move("other", None), "ids"),
        (lambda db: db.queue("q").retry(None), "ids"),
        (lambda db: next(db.list(None)), "prefix"),
        (lambda db: next(db.blobs.list(None)), "prefix"),
        (lambda db: db.publish("t", {7: "ada"}), "keys"),
    ],
)
def test_a_wrong_argument_is_named(db, call, message):
    with pytest.raises((TypeError, ValueError), match=message):
        call(db)

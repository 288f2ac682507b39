"""`JobBatch`, and its calls in a transaction. The server's own tests have the rules."""

import contextlib
import json
import os
import subprocess

import pytest

from fake_server import answer
from harness import binaries
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, also_green, environment
from .proxy import drop_answer, has, replace_answer, reply
from .test_jobs import LEASE
from .test_rate_limits import LIMIT, names
from .test_screening import dead_letters

# While the file "hold" exists, a command reports that it has a part, and keeps it.
PART = """v=$(cat); while [ -e hold ]; do touch held; sleep 0.05; done
echo $v >>ran; [ "${v#bad}" = $v ]"""

has_parts = has("/queue/push")


def begin(db, **settings):
    """Returns the batch "run", and the queues of its parts and of its final job."""
    jobs = db.open("queue", name="jobs", **{"lease": 600, "dead": "dead"} | settings)
    batch, final = db.open("batch", name="run"), db.open("queue", name="final")
    batch("batch.begin", then=final, always=True)
    return batch, jobs, final


@contextlib.contextmanager
def insic_work(proxy, token, script, *flags, cwd=None):
    variables = environment(INSI_ENDPOINT=",".join(proxy.urls), INSI_API_KEY=token)
    command = [binaries.INSIC, "work", "jobs", *flags, "--", "sh", "-c", script]
    with subprocess.Popen(command, env=variables, cwd=cwd) as process:
        try:
            yield process
        finally:
            process.kill()


def counts(batch):
    progress = batch("batch.progress")
    return tuple(progress[name] for name in ("state", "open", "succeeded", "failed"))


def ready_values(api):
    return [item["value"] for item in api.all_items("jobs")]


@also_green
def test_a_batch_from_its_beginning_to_its_deletion(db):
    batch, jobs, final = begin(db)
    batch.fails("batch.begin", "Conflict", then=final)
    options = {"priority": 3, "order_key": "k", "headers": {"a": "b"}}
    first = batch("batch.push", queue=jobs, value=b"\xff" * 2000, **options)
    assert batch("batch.push_many", queue=jobs, parts=["good", "removed"]) == 2
    assert batch("batch.push_many", queue=jobs, parts=[]) == 0
    assert (options | {"batch": "run"}).items() <= jobs("queue.item", id=first).items()
    assert counts(batch) == ("filling", 3, 0, 0)
    batch("batch.seal")

    dead, good, removed = (jobs.open("queue.pop") for _ in range(3))
    dead("job.fail", error="no")
    assert counts(good.open("job.batch")) == ("sealed", 2, 0, 1)
    good("job.ack")
    assert final("queue.pop") is None
    jobs("queue.remove", ids=[removed("job.id")])

    last = final.open("queue.pop", wait=30)
    assert last.result()["value"] == "run" and last("job.batch") is None
    ended = {"state": "sealed", "ended": True, "open": 0, "succeeded": 1, "failed": 2}
    assert db("batches", prefix="r") == [{"name": "run", "then": "final"} | ended]
    fields = "id", "value", "preview", "size", "error"
    assert [tuple(map(part.get, fields)) for part in batch("batch.failures")] == [
        (first, None, b"\xff" * 1024, 2000, "dead: no"),
        (removed("job.id"), "removed", None, 7, "removed"),
    ]
    assert batch.fails("batch.push", "Conflict", queue=jobs, value="late").reason == "ended"
    db("tx", calls=[{"op": "ack", "job": last}, {"op": "batch_delete", "batch": batch}])
    assert batch("batch.progress") is None and db("batches", prefix="") == []


def test_a_missing_batch(db, api):
    batch, jobs = db.open("batch", name="run"), db.open("queue", name="jobs")
    for call in "seal", "cancel", "try_cancel", "parts", "failures":
        batch.fails(f"batch.{call}", "NotFound")
    batch.fails("batch.push", "Conflict", queue=jobs, value="x")
    batch.fails("batch.push_many", "Conflict", queue=jobs, parts=["x"])
    batch("batch.delete")
    assert api.queue_peek("jobs").status == 404


@pytest.mark.parametrize("in_tx", [False, True])
def test_a_cancel_fails_the_parts(db, in_tx):
    batch, jobs, final = begin(db)
    batch("batch.push_many", queue=jobs, parts=["x"] * 3, delay=600)
    assert jobs("queue.length")["delayed"] == 3
    db("tx", calls=[{"op": "batch_cancel", "batch": batch}]) if in_tx else batch("batch.cancel")
    assert final("queue.pop", wait=30) and counts(batch) == ("cancelled", 0, 0, 3)


@also_green
def test_a_cancel_reports_whether_it_came_in_time(db, proxy):
    batch, _, final = begin(db)
    proxy.on(has("/queue/batch/cancel"), drop_answer)
    assert batch("batch.try_cancel") is True
    assert final("queue.pop", wait=30) and batch("batch.try_cancel") is True
    late = db.open("batch", name="late")
    late("batch.begin", then=final)
    late("batch.seal")
    assert final("queue.pop", wait=30) and late("batch.try_cancel") is False


def test_the_open_parts_are_listed_until_a_cancel_and_a_delete_remove_them(db):
    batch, jobs, _ = begin(db)
    assert batch("batch.parts") == []
    batch("batch.push_many", queue=jobs, parts=["x"] * 1002)
    jobs.open("queue.pop")("job.ack")
    parts = [{"queue": "jobs", "id": item["id"]} for item in jobs("queue.items")]
    assert batch("batch.parts") == parts and len(parts) == 1001
    db("tx", calls=[{"op": op, "batch": batch} for op in ("batch_cancel", "batch_delete")])
    until(lambda: jobs("queue.length")["ready"] == 0, "no part is left", PATIENCE, 0.05)


def test_the_final_job_of_an_incomplete_batch_is_a_dead_letter_by_default(db):
    batch, final = db.open("batch", name="run"), db.open("queue", name="final")
    batch("batch.begin", then=final, seal_after=0.1)
    (letter,) = dead_letters(db, "final")
    assert letter["error"] == "batch: abandoned" and counts(batch) == ("abandoned", 0, 0, 0)
    assert final("queue.pop") is None


def test_one_transaction_starts_a_batch_and_creates_its_queues(db, api):
    batch = db.open("batch", name="run")
    jobs, final = (db.open("queue", name=name, **LIMIT) for name in ("jobs", "final"))
    calls = [
        {"op": "batch_begin", "batch": batch, "then": final},
        {"op": "batch_push", "batch": batch, "queue": jobs, "value": "a"},
        {"op": "batch_push_many", "batch": batch, "queue": jobs, "parts": ["b", "c"]},
        {"op": "batch_seal", "batch": batch},
    ]
    (first,) = db("tx", calls=calls)["ids"]
    assert db.fails("tx", "Conflict", calls=calls).call == 0
    assert ready_values(api) == ["a", "b", "c"] and jobs("queue.item", id=first)["value"] == "a"
    assert counts(batch) == ("sealed", 3, 0, 0)
    assert [queue["rate_limit"] for queue in db("queues", prefix="")] == [2, 2]


def test_a_handler_adds_parts_with_its_ack(db):
    batch, jobs, final = begin(db)
    batch("batch.push", queue=jobs, value="parent")
    batch("batch.seal")
    work = jobs.start("queue.work", concurrency=1)
    work.next().answer(
        calls=[{"op": "batch_push", "batch": batch, "queue": jobs, "value": "child"}]
    )
    child = work.next()
    assert child.value == "child" and final("queue.pop") is None
    child.answer()
    assert final("queue.pop", wait=30) and counts(batch) == ("sealed", 0, 2, 0)


def test_the_batch_of_a_plain_job_takes_no_part(db, api):
    jobs = db.open("queue", name="jobs")
    jobs("queue.push", value="plain")
    none = jobs.open("queue.pop").open("job.batch")
    push = {"op": "batch_push", "batch": none, "queue": jobs, "value": "x"}
    assert names("batch", db.fails("tx", calls=[push])) and not ready_values(api)


def test_wrong_arguments_are_named_and_change_nothing(db, api):
    batch, jobs, final = begin(db)
    other = db.open("batch", name="other")
    for seal_after in -1, 10**9:
        assert names("seal_after", other.fails("batch.begin", then=final, seal_after=seal_after))
    assert names("then", other.fails("batch.begin", then=db.open("queue", name="")))
    assert names("unique", batch.fails("batch.push", queue=jobs, value="x", unique="u"))
    assert names("priority", batch.fails("batch.push_many", queue=jobs, parts=["x"], priority=10))
    assert other("batch.progress") is None and counts(batch) == ("filling", 0, 0, 0)


def test_push_many_bounds_its_transactions_by_count_and_by_bytes(db, api, proxy):
    batch, jobs, _ = begin(db)
    jobs("queue.create")
    parts = [*map(str, range(1100)), *["x" * 200_000] * 5, "y" * 700_000, "last"]
    proxy.on(has_parts, drop_answer)
    assert batch("batch.push_many", queue=jobs, parts=parts) == len(parts)
    sent = {request.body: len(json.loads(request.body)["do"]) for request in proxy.seen(has_parts)}
    assert list(sent.values()) == [500, 500, 102, 2, 1, 1, 1]
    assert ready_values(api) == parts and counts(batch)[1] == len(parts)


@pytest.mark.parametrize(
    ("status", "error"), [(400, "BATCH_TOO_LARGE"), (413, "PAYLOAD_TOO_LARGE")]
)
def test_push_many_shrinks_transactions_that_are_too_large(db, api, proxy, status, error):
    def is_large(request):
        return has_parts(request) and len(json.loads(request.body)["do"]) > 40

    proxy.always(is_large, reply(answer(status, error_type=error, message="too large")))
    batch, jobs, _ = begin(db)
    parts = list(map(str, range(700)))
    assert batch("batch.push_many", queue=jobs, parts=parts) == len(parts)
    assert ready_values(api) == parts and len({sent.body for sent in proxy.seen(is_large)}) == 4
    assert len({sent.slot.partition(":")[0] for sent in proxy.seen(has_parts)}) == 1


def test_push_many_does_not_repeat_parts_that_another_node_has_taken(db, api, proxy):
    batch, jobs, _ = begin(db)
    jobs("queue.create")
    proxy.on(has_parts, replace_answer(answer(413, error_type="PAYLOAD_TOO_LARGE", message="no")))
    batch.fails("batch.push_many", "OutcomeUnknown", queue=jobs, parts=list("abcd"))
    assert ready_values(api) == list("abcd")


def test_push_many_stays_in_doubt_if_the_smaller_transaction_is_refused_too(db, api, proxy):
    batch, jobs, _ = begin(db)
    jobs("queue.create")
    proxy.on(has_parts, drop_answer)
    proxy.on(has_parts, reply(answer(400, error_type="BATCH_TOO_LARGE", message="no")))
    proxy.on(has_parts, reply(answer(507, error_type="STORAGE_FULL", message="no")))
    batch.fails("batch.push_many", "OutcomeUnknown", queue=jobs, parts=list("abcd"))
    assert ready_values(api) == list("abcd")


def test_push_many_does_not_claim_that_nothing_was_written(connect, proxy):
    db = connect(timeout=5)
    batch, jobs, _ = begin(db)
    outage = reply(answer(503, error_type="NO_LEADER", message="no leader"))
    proxy.always(lambda request: b"last" in request.body, outage)
    batch.fails("batch.push_many", "OutcomeUnknown", queue=jobs, parts=[*"x" * 500, "last"])
    assert counts(batch)[1] == 500


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.skipif(not {"python", "js", "go"} <= set(NAMES), reason="needs all three languages")
def test_all_take_part_while_workers_and_the_leader_are_killed(
    make_cluster, make_proxy, get_driver, tmp_path
):
    cluster = make_cluster(3).start()
    token, proxy, leader = cluster.create_key("parts"), make_proxy(cluster), cluster.wait_leader()

    def connect(name):
        return get_driver(name, is_own=True).connect(endpoints=proxy.urls, token=token)

    def work(db, queue):
        opened = db.open("queue", name=queue, lease=LEASE)
        return opened.start("queue.work", concurrency=2, retry_delay=0)

    def run_part(ask):
        if ask.value.startswith("bad"):
            ask.answer(dead="no")
        else:
            ask.answer(calls=[{"op": "append", "key": "ran", "value": f"{ask.value} "}])

    parts = [f"bad{number}" if number % 20 == 10 else f"good{number}" for number in range(60)]
    limit = {"rate_limit": 20, "rate_per": 86400}  # so that the test decides when more may start
    batch, jobs, _ = begin(connect("python"), lease=LEASE, max_attempts=5, **limit)
    batch("batch.push_many", queue=jobs, parts=parts)
    batch("batch.seal")
    (tmp_path / "hold").touch()
    with insic_work(proxy, token, PART, cwd=tmp_path):
        until((tmp_path / "held").exists, "insic has a part", PATIENCE)
        victim = work(connect("go"), "jobs")
        victim.take(2)
        victim.driver.kill()
    os.remove(tmp_path / "hold")

    survivor = next(node for node in cluster.nodes if node is not leader)
    go = work(connect("go"), "jobs")
    running = go.take(2)
    with (
        insic_work(proxy, token, PART, cwd=tmp_path),
        contextlib.closing(survivor.client(token)) as api,
    ):
        until((tmp_path / "ran").exists, "insic has run a part", PATIENCE, 0.01)
        go.handler = run_part
        run_part(running[0])
        leader.kill()
        run_part(running[1])

        def is_held_back():
            length = jobs("queue.length")
            return length["resumes_in"] and not length["leased"]

        until(is_held_back, "the limit is reached", 120, 0.1)
        assert sum(counts(batch)[2:]) <= 20 - 3, "the killed workers have used three turns"
        expect(api.queue_new("jobs", rate_limit=20, rate_per=1), 200)

        victim = work(connect("js"), "final")
        assert victim.next().value == "run"
        victim.driver.kill()
        db = connect("js")
        final, batch = work(db, "final").next(), db.open("batch", name="run")
        assert final.attempt == 2 and counts(batch) == ("sealed", 0, 57, 3)
        failures = sorted((part["value"], part["error"][:5]) for part in batch("batch.failures"))
        assert failures == [("bad10", "dead:"), ("bad30", "dead:"), ("bad50", "dead:")]
        final.answer(calls=[{"op": "batch_delete", "batch": batch}])
        until(lambda: batch("batch.progress") is None, "the batch is deleted", PATIENCE, 0.05)
        assert reading.items(api, "jobs") == reading.items(api, "final") == (0, 0, 0)
        by_go = api.get("ran").data.split()
    by_insic = (tmp_path / "ran").read_text().split()
    assert len(by_go) == len(set(by_go))
    assert {*by_go, *by_insic} >= {part for part in parts if part.startswith("good")}

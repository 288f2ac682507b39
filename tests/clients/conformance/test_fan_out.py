"""The final job of a fan-out proceeds once no part is left, and learns which parts have failed."""

import contextlib
import re
import subprocess
import threading

from harness.client import expect
from harness.wait import until
from insic_tool import INSIC

from . import reading
from .driver import PATIENCE, environment
from .proxy import has, hold
from .test_jobs import EFFECT, wait_empty

NAME = "0123456789abcdef" * 2
NO_MARKERS = [
    "secret",
    f"jobz/parts/{NAME}/000",
    f"jobs/x/parts/{NAME}/000",
    f"jobs/partz/{NAME}/000",
    f"jobs/parts/{NAME.upper()}/000",
    f"jobs/parts/{NAME}-000",
    f"jobs/parts/{NAME}/00x",
    f"jobs/parts/{NAME}/0000",
    f"jobs/parts/{NAME}/000\n",
]


def fan_out_call(db, parts, value="all", **settings):
    jobs = db.open("queue", name="jobs", **{"lease": 600, "dead": "dead"} | settings)
    final = db.open("queue", name="final")
    return {"op": "fan_out", "queue": jobs, "parts": list(parts), "then": final, "value": value}


def fan_out(db, parts, **settings):
    """Returns the queues of the parts and of the final job."""
    db("tx", calls=[call := fan_out_call(db, parts, **settings)])
    return call["queue"], call["then"]


def check(final):
    """The values of the failed parts, after the final job's ack; or None."""
    final("queue.now", ids=[item["id"] for item in final("queue.items", state="delayed")])
    job = final.open("queue.pop")
    assert job.result()["attempt"] == 1
    if (failed := job("job.fan_in")) is None:
        return None
    job("job.ack")
    return [part["value"] for part in failed]


@contextlib.contextmanager
def insic_work(proxy, token, script, *flags, cwd=None):
    variables = environment(INSI_ENDPOINT=",".join(proxy.urls), INSI_API_KEY=token)
    command = [INSIC, "work", "jobs", *flags, "--", "sh", "-c", script]
    with subprocess.Popen(command, env=variables, cwd=cwd) as process:
        try:
            yield process
        finally:
            process.kill()


def test_it_follows_the_convention_and_counts_as_one_call(db, api):
    call = fan_out_call(db, "ab")
    calls = [call, {"op": "create", "key": "once", "value": "1"}, {"op": "get", "key": "once"}]
    done = db("tx", calls=calls)
    assert db.fails("tx", "Conflict", calls=calls).call == 1
    (final,) = api.all_items("final")
    assert (done["ids"], done["reads"][0]["value"], final["value"]) == ([final["job"]], "1", "all")
    prefix = final["headers"]["insi-parts"]
    assert re.fullmatch("jobs/parts/[0-9a-f]{32}/", prefix)
    assert final["headers"]["insi-parts-queue"] == "jobs"
    markers = {f"{prefix}000": "a", f"{prefix}001": "b"}
    assert reading.values(api, "jobs") == markers
    parts = [part for part in api.all_items("jobs") if "insi-part" in part["headers"]]
    assert {part["order_key"]: part["value"] for part in parts} == markers


def test_only_an_ack_in_its_own_queue_is_a_success(db, api):
    failed = [b"\xff dead", "removed", "moved", ""]
    jobs, final = fan_out(db, ["acked", "acked in tx", *failed], results=60)
    acked, in_tx, dead, removed, moved, purged = (jobs.open("queue.pop") for _ in range(6))
    acked("job.ack")
    calls = [{"op": "ack", "job": in_tx}, *EFFECT, {"op": "counter_get", "key": "effects"}]
    assert db("tx", calls=calls)["numbers"] == ["1"]
    dead("job.fail", error="no")
    db.open("queue", name="dead").open("queue.pop")("job.ack")
    jobs("queue.remove", ids=[removed("job.id")])
    removed.fails("job.ack", "LeaseLost")
    jobs("queue.move", to="dead", ids=[moved("job.id")])
    assert check(final) is None
    purged("job.postpone", delay=600)
    assert check(final) is None
    jobs("queue.purge")
    assert check(final) == failed
    assert not reading.values(api)


def test_a_handler_fans_out_and_workers_run_all_steps(db, api, driver):
    call = fan_out_call(db, ["plain", "effect", "own ack", "bad"])
    answers = {
        "plan": {"calls": [call]},
        "plain": {},
        "effect": {"calls": EFFECT},
        "own ack": {"ack": True},
        "bad": {"dead": "no"},
        "all": {"fan_in": "report"},
    }
    call["queue"]("queue.push", value="plan")
    for queue in call["queue"], call["then"]:
        queue.start("queue.work", lambda ask: ask.answer(**answers[ask.value]), concurrency=4)
    until(lambda: reading.values(api, "report"), "the final step has run", PATIENCE, 0.02)
    assert reading.values(api) == {"report": "bad;"}
    assert not driver.log()


def test_a_failed_final_job_checks_again_and_awaits_a_retried_part(db):
    jobs, final = fan_out(db, "a")
    jobs.open("queue.pop")("job.fail", error="no")
    job = final.open("queue.pop")
    assert len(job("job.fan_in")) == 1
    job("job.nack")
    db.open("queue", name="dead")("queue.retry")
    assert final.open("queue.pop")("job.fan_in") is None
    jobs("queue.delete")
    final.open("queue.pop", wait=30).fails("job.fan_in", "QueueNotFound")


def test_a_part_that_ends_during_the_check_has_not_failed(db, proxy):
    jobs, final = fan_out(db, "a")
    part = jobs.open("queue.pop")
    proxy.always(has("/queue/items"), hold(acked := threading.Event()))
    checking = final.open("queue.pop").start("job.fan_in")
    proxy.wait_for(has("/queue/items"))
    part("job.ack")
    acked.set()
    assert checking.result() == []
    part("job.ack")  # it can be repeated, as for any job


def test_a_token_needs_only_the_prefix_of_its_queues(db, connect):
    narrow = connect(token=db("sign_token", only={"prefix": "a.+ü", "rights": ["read", "write"]}))
    jobs, final = (narrow.open("queue", name=f"a.+ü/{name}") for name in ("jobs", "final"))
    narrow("tx", calls=[{"op": "fan_out", "queue": jobs, "parts": ["a", "b"], "then": final}])
    jobs.open("queue.pop")("job.ack")
    assert check(final) is None
    jobs("queue.purge")
    assert check(final) == ["b"]


def test_no_parts_and_too_many(db, api):
    assert check(fan_out(db, [])[1]) == []
    assert "990" in db.fails("tx", "BatchTooLarge", calls=[fan_out_call(db, "x" * 991)]).message
    beyond_length = fan_out_call(db, "abc", max_length=2)
    assert db.fails("tx", "QuotaExceeded", calls=[*EFFECT, beyond_length]).call == 1
    assert not reading.values(api)
    assert reading.items(api, "jobs") == reading.items(api, "final") == (0, 0, 0)


def test_a_check_of_the_most_parts_takes_four_calls(db, proxy):
    job = fan_out(db, "x" * 990)[1].open("queue.pop")
    before = len(proxy.seen())
    assert job("job.fan_in") is None
    assert len({request.target for request in proxy.seen()[before:]}) == 4  # without repetitions


def push_false_parts(api):
    """Returns the values that must stay. A true part is among the jobs."""
    unmarked, true = f"jobs/parts/{NAME}/001", f"jobs/parts/{NAME}/002"
    expect(api.queue_new("jobs"), 200)
    for key in (*NO_MARKERS, unmarked, true):
        expect(api.set(key, "x"), 200)
        headers = {} if key == unmarked else {"insi-part": "1"}
        expect(api.push("jobs", "x", order_key=key, headers=headers), 200)
    return dict.fromkeys([*NO_MARKERS, unmarked], "x")


def test_a_worker_deletes_no_other_key(db, api):
    kept = push_false_parts(api)
    db.open("queue", name="jobs").start("queue.work", lambda ask: ask.answer(), concurrency=4)
    wait_empty(api)
    assert reading.values(api) == kept


def test_a_final_job_reads_no_other_keys(db, proxy):
    final = db.open("queue", name="final")
    prefixes = ["", "jobs/parts/", f"jobz/parts/{NAME}/", f"jobs/parts/{NAME}"]
    for headers in [{}, *({"insi-parts": one, "insi-parts-queue": "jobs"} for one in prefixes)]:
        final("queue.push", value="x", headers=headers)
        assert "final job of a fan-out" in final.open("queue.pop").fails("job.fan_in").message
    assert not proxy.seen(has("/iterate/prefix"))


# While the file "hold" exists, a command reports that it has a part, and keeps it.
PART = """v=$(cat); while [ -e hold ]; do touch held; sleep 0.05; done
echo $v >>ran; [ "${v#bad}" = $v ]"""

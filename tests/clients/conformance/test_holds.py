"""`tx.holds(job)`: a transaction commits only while this attempt has the job."""

import threading

import pytest

from fake_server import answer
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import GREEN, NAMES, PATIENCE, also_green
from .proxy import delay, has, hold, reply
from .test_jobs import EFFECT, LEASE, fill, wait_empty

WORDS = [{"op": "append", "key": "page", "value": f"{number} "} for number in range(20)]
END = {"op": "append", "key": "page", "value": "end"}

# Threads and goroutines begin in any order.
in_order = pytest.mark.parametrize("name", [*sorted({"js", "asyncio"} & {*NAMES}), *GREEN[:1]])


def holding(job):
    return [*EFFECT, {"op": "holds_job", "job": job}, {"op": "counter_get", "key": "effects"}]


def is_hold(request):
    return request.call == "/transaction" and request.has("/queue/extend")


def test_nothing_is_written_once_the_job_is_taken_away(db, api):
    ends = [
        lambda jobs, ids: jobs("queue.remove", ids=ids),
        lambda jobs, ids: jobs("queue.purge"),
        lambda jobs, ids: jobs("queue.move", to="dead", ids=ids),
        lambda jobs, ids: (jobs("queue.now", ids=ids), jobs("queue.pop")),
        lambda jobs, ids: jobs("queue.delete"),
    ]
    for count, end in enumerate(ends, 1):
        jobs = fill(db, ["x"], lease=600, dead="dead")
        job = jobs.open("queue.pop")
        assert db("tx", calls=holding(job))["numbers"] == [str(count)]
        end(jobs, [job("job.id")])
        error = "QueueNotFound" if end is ends[-1] else "LeaseLost"
        assert db.fails("tx", error, calls=holding(job)).call == 1
        assert reading.counter(api, "effects") == count


def test_nothing_is_sent_after_the_attempt_has_ended_itself(db, proxy):
    ends = {"ack": {}, "nack": {"delay": 600}, "postpone": {"delay": 600}, "fail": {"error": "no"}}
    jobs = fill(db, ends, lease=600, dead="dead")
    for end, arguments in ends.items():
        job = jobs.open("queue.pop")
        job(f"job.{end}", **arguments)
        db.fails("tx", "LeaseLost", calls=holding(job))
    assert not proxy.seen(is_hold)


def test_nothing_is_sent_after_a_timeout(db, api, proxy):
    work = fill(db, ["late"]).start("queue.work", concurrency=1, timeout=0.2, retry_delay=600)
    late = work.next()
    until(lambda: reading.items(api, "jobs") == (0, 0, 1), "it has timed out", PATIENCE, 0.02)
    late.answer(client=db, held=EFFECT)
    expect(api.push("jobs", "next"), 200)
    assert work.next().value == "next"  # so the first handler has returned
    assert not proxy.seen(is_hold)


def test_it_does_not_shorten_an_extended_lease(db, api):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    job("job.extend", lease=3000)
    db("tx", calls=holding(job))
    assert api.all_items("jobs", state="leased")[0]["due"] > 2000


def test_a_lease_that_has_ended_holds_until_another_pop(db, api):
    job = fill(db, ["x"], lease=600).open("queue.pop")
    job("job.extend", lease=1)
    until(lambda: reading.items(api, "jobs") == (1, 0, 0), "the lease has ended", PATIENCE, 0.05)
    db("tx", calls=holding(job))
    assert reading.counter(api, "effects") == 1


@also_green
def test_a_nack_waits_for_a_commit_in_flight(db, api, proxy):
    job = fill(db, ["x"], lease=600).open("queue.pop")
    proxy.always(is_hold, hold(released := threading.Event()))
    commit = db.start("tx", calls=holding(job))
    proxy.wait_for(is_hold)
    nack = job.start("job.nack")
    has_overtaken = nack.ended.wait(0.3)
    released.set()
    commit.result()
    nack.result()
    assert not has_overtaken and reading.items(api, "jobs") == (1, 0, 0)


@also_green
@pytest.mark.parametrize("ack", ["job.ack", "tx"])
def test_neither_a_later_commit_nor_the_ack_overtakes_a_commit(db, api, proxy, ack):
    job = fill(db, ["x"], lease=600).open("queue.pop")
    held = {"op": "holds_job", "job": job}
    proxy.on(is_hold, hold(released := threading.Event()))
    calls = [db.start("tx", calls=[held, WORDS[0]])]
    proxy.wait_for(is_hold)
    calls.append(db.start("tx", calls=[held, held, WORDS[1]]))
    has_overtaken = calls[1].ended.wait(0.3)
    calls.append(
        db.start(ack, calls=[{"op": "ack", "job": job}]) if ack == "tx" else job.start(ack)
    )
    has_overtaken |= calls[2].ended.wait(0.3)
    released.set()
    for call in calls:
        call.result()
    assert not has_overtaken and db("get", key="page")["value"] == "0 1 "
    assert reading.items(api, "jobs") == (0, 0, 0)


def test_commits_that_wait_in_an_outage_do_not_each_take_a_timeout(connect, proxy):
    db = connect(timeout=1)
    job = fill(db, ["x"], lease=600).open("queue.pop")
    proxy.always(is_hold, reply(answer(503, error_type="NO_LEADER", message="no leader")))
    commits = [db.start("tx", calls=[{"op": "holds_job", "job": job}, word]) for word in WORDS]
    assert all("unavailable" in commit.error().kinds for commit in commits)
    assert len({request.key or request.slot for request in proxy.seen(is_hold)}) < len(WORDS) / 2


@in_order
@pytest.mark.parametrize("end", [{"calls": [END]}, {"postpone": 600}, {"fail": "no"}], ids=str)
def test_commits_that_a_handler_does_not_await_apply_in_order(db, api, proxy, end):
    proxy.on(is_hold, delay(request_by=0.2))
    work = fill(db, ["x"], lease=600).start("queue.work", concurrency=1, retry_delay=600)
    work.next().answer(client=db, unawaited=WORDS, **end)
    until(lambda: reading.items(api, "jobs")[:2] == (0, 0), "the attempt ends", PATIENCE, 0.02)
    expected = "".join(call["value"] for call in WORDS + end.get("calls", []))
    assert db("get", key="page")["value"] == expected


@in_order
def test_a_refused_commit_that_nobody_awaits_only_fails_the_attempt(db, proxy):
    lost = answer(409, error_type="LEASE_LOST", message="the lease has ended", call=0)
    proxy.on(is_hold, reply(lost))
    work = fill(db, ["x"], lease=600).start("queue.work", concurrency=1, retry_delay=0, blind=True)
    work.next().answer(client=db, unawaited=WORDS[:1], calls=[END])
    assert work.next().attempt == 2 and db("get", key="page") is None


@pytest.mark.parametrize("noticed_by", ["commit", "renewal"])
def test_a_cancelled_job_logs_one_line(db, api, driver, noticed_by):
    jobs = fill(db, ["x"], lease=600 if noticed_by == "commit" else LEASE)
    work = jobs.start("queue.work", concurrency=1)
    ask = work.next()
    jobs("queue.purge")
    assert noticed_by == "commit" or ask.lost.wait(PATIENCE)
    ask.answer(client=db, held=EFFECT)
    work.stop()
    (line,) = driver.log().splitlines()
    assert "jobs" in line and reading.counter(api, "effects") == 0


def test_a_handler_that_swallows_the_refusal_is_not_acknowledged(db, api, proxy):
    """As at `max_leased`, where the cluster refuses to extend a lease, but would take its ack."""
    lost = answer(409, error_type="LEASE_LOST", message="the lease has ended", call=0)
    proxy.on(is_hold, reply(lost))
    work = fill(db, ["x"], lease=600).start("queue.work", concurrency=1, retry_delay=0)
    work.next().answer(client=db, held=EFFECT, ignore=True)
    retry = work.next()
    assert retry.attempt == 2 and not proxy.seen(has("/queue/ack"))
    retry.answer(client=db, held=EFFECT)
    wait_empty(api)
    assert reading.counter(api, "effects") == 1


def test_it_is_a_mistake_in_the_job_s_own_transaction(db, api):
    fill(db, ["x"]).start("queue.work", concurrency=1, retry_delay=600).next().answer(held=EFFECT)
    (job,) = until(lambda: api.all_items("jobs", state="delayed"), "it has failed", PATIENCE, 0.02)
    assert "commits only with the ack" in job["error"]

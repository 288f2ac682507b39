"""`tx.holds(job)`: a transaction commits only while this attempt has the job."""

import random
import threading
import time

import pytest

from fake_server import answer
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import GREEN, NAMES, PATIENCE, also_green
from .proxy import delay, drop_answer, has, hold, hold_answer, reply, reset
from .test_jobs import EFFECT, LEASE, fill, wait_empty

WORDS = [{"op": "append", "key": "page", "value": f"{number} "} for number in range(20)]
END = {"op": "append", "key": "page", "value": "end"}

# Threads and goroutines begin in any order.
in_order = pytest.mark.parametrize("name", [*sorted({"js", "asyncio"} & {*NAMES}), *GREEN[:1]])


def holding(job):
    return [*EFFECT, {"op": "holds_job", "job": job}, {"op": "counter_get", "key": "effects"}]


def is_hold(request):
    return request.call == "/transaction" and request.has("/queue/extend")


def appending(job, word, **options):
    return [{"op": "holds_job", "job": job, **options}, WORDS[word]]


def start_stuck(db, proxy, calls):
    """Returns a commit that is in flight, and the event that lets it pass."""

    def is_it(request):
        return is_hold(request) and request.json["do"][-1].get("value") == calls[-1]["value"]

    rule = proxy.always(is_it, hold(released := threading.Event()))
    commit = db.start("tx", calls=calls)
    until(lambda: rule.used, "the commit is in flight", PATIENCE, 0.01)
    return commit, released


def is_extend(request):
    return request.call == "/queue/extend"


def lease_left(api):
    return api.all_items("jobs", state="leased")[0]["due"]


def start_extend(job, api):
    """Returns the call once the cluster has extended the lease."""
    extend = job.start("job.extend", lease=3000)
    until(lambda: lease_left(api) > 2000, "the lease is extended", PATIENCE, 0.02)
    return extend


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


@pytest.mark.expiry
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
    assert lease_left(api) > 2000


def test_a_lease_that_has_ended_holds_until_another_pop(db, api):
    job = fill(db, ["x"], lease=600).open("queue.pop")
    job("job.extend", lease=LEASE)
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


@pytest.mark.timing
def test_commits_that_wait_in_an_outage_do_not_each_take_a_timeout(connect, proxy):
    """A pause across the end of a timeout of any length would make an outcome unknown."""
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


# ---- without order


@also_green
@pytest.mark.parametrize("is_first_ordered", [True, False])
@pytest.mark.parametrize("later", ["commit", "tx.ack", "job.ack", "job.nack"])
def test_only_an_unordered_commit_overtakes(db, proxy, is_first_ordered, later):
    job = fill(db, ["x"], lease=600).open("queue.pop")
    first, release_first = start_stuck(db, proxy, appending(job, 0, ordered=is_first_ordered))
    second, release_second = start_stuck(db, proxy, appending(job, 1, ordered=False))
    db("tx", calls=appending(job, 2, ordered=False))
    calls = {
        "commit": appending(job, 3),
        "tx.ack": [*appending(job, 3, ordered=False), {"op": "ack", "job": job}],
    }.get(later)
    last = db.start("tx", calls=calls) if calls else job.start(later)
    has_overtaken = last.ended.wait(0.1)
    release_second.set()
    second.result()
    has_overtaken |= last.ended.wait(0.2)
    release_first.set()
    first.result()
    last.result()
    assert not has_overtaken
    assert db("get", key="page")["value"] == ("2 1 0 3 " if calls else "2 1 0 ")


def test_an_unordered_commit_needs_its_job(db):
    jobs = fill(db, ["returned", "purged"], lease=600)
    returned, purged = jobs.open("queue.pop"), jobs.open("queue.pop")
    returned("job.nack")
    db.fails("tx", "LeaseLost", calls=appending(returned, 0, ordered=False))
    jobs("queue.purge")
    assert db.fails("tx", "LeaseLost", calls=appending(purged, 0, ordered=False)).call == 0
    assert db("get", key="page") is None


def test_the_option_concerns_only_its_own_job(db, proxy):
    jobs = fill(db, ["busy", "idle"], lease=600)
    busy, idle = jobs.open("queue.pop"), jobs.open("queue.pop")
    first, released = start_stuck(db, proxy, appending(busy, 0))
    db("tx", calls=appending(busy, 1, ordered=False) + appending(idle, 2))
    last = db.start("tx", calls=appending(busy, 3) + appending(idle, 4, ordered=False))
    has_overtaken = last.ended.wait(0.2)
    released.set()
    first.result()
    last.result()
    assert not has_overtaken and db("get", key="page")["value"] == "1 2 0 3 4 "


@pytest.mark.parametrize("name", sorted({*NAMES} - {"go"}))
def test_ordered_must_be_a_boolean(db):
    job = fill(db, ["x"], lease=600).open("queue.pop")
    error = db.fails("tx", "TypeError", calls=appending(job, 0, ordered="false"))
    assert "ordered must be" in error.message


def keep_committing(db, job, callers, seconds, **options):
    end, commits = time.monotonic() + seconds, []
    while time.monotonic() < end:
        commits.append(db.start("tx", calls=appending(job, 0, **options)))
        if len(commits) == callers:
            commits.pop(0).result()
    for commit in commits:
        commit.result()


class TestWarning:
    @pytest.fixture
    def driver(self, get_driver, name):
        """A process warns only once."""
        return get_driver(name, is_own=True)

    @pytest.fixture
    def job(self, db):
        return fill(db, ["x"], lease=600).open("queue.pop")

    @also_green
    @pytest.mark.extra
    @pytest.mark.parametrize("load", ["loops", pytest.param("burst", marks=pytest.mark.long)])
    def test_a_lasting_backlog_gets_one(self, db, driver, proxy, job, load):
        proxy.always(is_hold, delay(request_by=0.3))
        if load == "loops":  # no single commit waits for five seconds
            keep_committing(db, job, callers=10, seconds=5.3)
        else:
            for commit in [db.start("tx", calls=appending(job, 0)) for _ in range(20)]:
                commit.result()
        (line,) = driver.log().splitlines()
        assert "jobs" in line
        assert any(text in line for text in ("ordered=False", "ordered: false", "JobUnordered"))

    @pytest.mark.extra
    def test_an_outage_gets_none(self, db, driver, proxy, job):
        proxy.freeze()
        commits = [db.start("tx", calls=appending(job, word)) for word in range(4)]
        assert not commits[0].ended.wait(5.2)
        proxy.heal()
        for commit in commits:
            commit.result()
        assert "order" not in driver.log()

    @pytest.mark.long
    @pytest.mark.parametrize("callers, ordered", [(1, True), (10, False)])
    def test_commits_that_do_not_wait_get_none(self, db, driver, proxy, job, callers, ordered):
        proxy.always(is_hold, delay(request_by=0.3))
        keep_committing(db, job, callers, seconds=6, ordered=ordered)
        assert not driver.log()


# ---- beside extend


@also_green
@pytest.mark.parametrize("waiting", [0, 3])
def test_neither_a_sent_nor_a_waiting_commit_undoes_an_extension(db, api, proxy, waiting):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    first, release_first = start_stuck(db, proxy, appending(job, 0))
    others = [db.start("tx", calls=appending(job, 1)) for _ in range(waiting)]
    extend = start_extend(job, api)
    release_first.set()
    for call in [first, extend, *others]:
        call.result()
    assert lease_left(api) > 2000


def test_a_commit_that_ends_during_an_extension_does_not_undo_it(db, api, proxy):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    commit, released = start_stuck(db, proxy, appending(job, 0))
    proxy.on(is_extend, hold_answer(answered := threading.Event()))
    extend = start_extend(job, api)
    released.set()
    commit.result()
    answered.set()
    extend.result()
    assert lease_left(api) > 2000


@pytest.mark.parametrize("name", sorted({*NAMES} & {"go", "js"}))
def test_an_extension_that_waits_does_not_undo_a_later_one(db, api, proxy):
    """Python sends concurrent extensions together, so either may be the later one."""
    job = fill(db, ["x"], lease=1000).open("queue.pop")
    commit, released = start_stuck(db, proxy, appending(job, 0))
    extend = start_extend(job, api)
    job("job.extend", lease=500)
    released.set()
    commit.result()
    extend.result()
    assert lease_left(api) < 2000


def test_a_retried_commit_does_not_undo_an_extension(db, api, proxy):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    proxy.always(is_hold, reply(answer(503, error_type="NO_LEADER", message="no leader")))
    commit = db.start("tx", calls=appending(job, 0, ordered=False))
    proxy.wait_for(is_hold)
    extend = start_extend(job, api)
    proxy.heal()
    commit.result()
    extend.result()
    assert lease_left(api) > 2000


def test_a_commit_that_waits_for_its_queue_takes_the_new_length(db, api, proxy):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    rule = proxy.on(has("/queue/new"), hold(released := threading.Event()))
    push = {"op": "push", "queue": db.open("queue", name="missing"), "value": "x"}
    commit = db.start("tx", calls=[*appending(job, 0), push])
    until(lambda: rule.used, "the queue is being created", PATIENCE, 0.02)
    job("job.extend", lease=3000)
    released.set()
    commit.result()
    assert lease_left(api) > 2000 and len(proxy.seen(is_extend)) == 1


def test_a_commit_that_is_sent_during_an_extension_does_not_undo_it(db, api, proxy):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    rule = proxy.on(has("/queue/new"), hold(released := threading.Event()))
    push = {"op": "push", "queue": db.open("queue", name="missing"), "value": "x"}
    commit = db.start("tx", calls=[*appending(job, 0), push])
    until(lambda: rule.used, "the queue is being created", PATIENCE, 0.02)
    proxy.on(is_extend, hold_answer(answered := threading.Event()))
    extend = start_extend(job, api)
    released.set()
    commit.result()
    answered.set()
    extend.result()
    assert lease_left(api) > 2000


def test_an_extension_that_cannot_be_undone_does_not_wait(db, proxy):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    commit, released = start_stuck(db, proxy, appending(job, 0))
    job("job.extend", lease=100)
    has_waited = commit.ended.is_set()
    released.set()
    commit.result()
    assert not has_waited and len(proxy.seen(is_extend)) == 1


@pytest.mark.parametrize("end, ready", [("job.ack", 0), ("job.nack", 1)])
def test_an_extension_that_waits_does_not_outlive_the_attempt(db, api, proxy, end, ready):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    commit, released = start_stuck(db, proxy, appending(job, 0))
    calls = [commit, start_extend(job, api), job.start(end)]
    proxy.on(is_extend, delay(request_by=0.2))
    released.set()
    for call in calls:
        call.result()
    assert reading.items(api, "jobs") == (ready, 0, 0)


@also_green
@pytest.mark.parametrize("rounds", [8, pytest.param(100, marks=pytest.mark.long)])
def test_an_extension_lasts_among_drawn_commits(db, api, proxy, rounds):
    job = fill(db, ["x"], lease=100).open("queue.pop")
    for seed in range(rounds):
        draw, lease, calls = random.Random(seed), 200 + 100 * seed, []
        proxy.heal()
        for concerns in [is_hold] * 6 + [is_extend] * 2:
            late = delay(draw.choice([0, 0.04]), draw.choice([0, 0.04]))
            proxy.on(concerns, draw.choice([late, late, late, reset, drop_answer]))
        for step in draw.sample(range(6), 6):
            commit = appending(job, step, ordered=draw.random() < 0.5)
            calls += [
                db.start("tx", calls=commit) if step else job.start("job.extend", lease=lease)
            ]
            calls[-1].ended.wait(draw.choice([0, 0.02]))
        for call in calls:
            call.result()
        assert lease_left(api) > lease - 50, f"seed {seed}"

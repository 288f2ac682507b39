"""Locks, and waits that are longer than a node allows."""

import asyncio
import concurrent.futures
import contextlib
import itertools
import threading
import time

import pytest

from fake_server import answer, refusal
from harness import timing
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, also_green
from .proxy import delay, drop_answer, has, hold, reply, swallow

TTL = 4  # where a test waits for renewals; a shorter one is lost on a busy machine


def expect_lost(lock):
    """Somebody else has the lock now, so its last holder must have stopped believing in it. No
    load excuses a late signal, because a library reads the clock when it is asked."""
    assert lock("lock.lost") is True, f"{lock} and its rival both believe in their lock"


def test_a_lock_has_one_holder_and_a_semaphore_its_limit(db, api):
    lock = db.open("lock", key="l", ttl=300, owner="ada")
    (holder,) = reading.holders(api, "l")
    assert (holder["owner"], holder["fence"]) == ("ada", lock.result()["fence"])
    assert holder["ttl"] > 250
    assert lock("lock.lost") is False
    begun = time.monotonic()
    db.fails("lock", "Conflict", key="l", wait=0.3)
    assert time.monotonic() - begun > 0.29
    lock("lock.release")
    assert not reading.holders(api, "l")

    for _ in range(2):
        db("lock", key="l", limit=2, wait=0)
    db.fails("lock", "Conflict", key="l", limit=2, wait=0)


@pytest.mark.extra
@pytest.mark.slow
def test_a_wait_for_a_lock_outlasts_the_timeout_of_a_call(connect, proxy):
    proxy.always(has("/lock/acquire"), reply(refusal(503, "NO_LEADER")))
    waiter = connect(timeout=4).start("lock", key="l", wait=600)
    first = proxy.wait_for(has("/lock/acquire"))
    proxy.wait_for(lambda request: request.has("/lock/acquire") and request.at > first.at + 9)
    proxy.heal()
    assert waiter.result()["fence"]


@also_green
def test_closing_does_not_hand_a_lock_to_a_waiter_of_the_same_client(db, api, proxy):
    db("lock", key="l", ttl=300)
    waiter = db.start("lock", key="l", ttl=300, wait=600)
    until(lambda: api.get_path("/lock/get", key="l").json["waiting"], "it waits", PATIENCE, 0.02)
    has_left = threading.Event()
    proxy.always(has("/lock/release"), hold(has_left))
    closing = db.start("close")
    until(lambda: not reading.waiting(api, "l"), "the waiter leaves before the release", 20, 0.02)
    has_left.set()
    closing.result()
    waiter.error("Closed")
    assert not reading.holders(api, "l")


@pytest.mark.parametrize("name", [name for name in NAMES if name != "python"])
@pytest.mark.parametrize("what", ["lock", "job"])
def test_what_is_granted_as_its_wait_is_cancelled_is_given_back(db, api, proxy, what):
    is_granted, is_cancelled = threading.Event(), threading.Event()

    async def answer_too_late(connection, request):
        answer = await connection.forward(request)
        is_granted.set()
        await asyncio.to_thread(is_cancelled.wait, PATIENCE)
        await connection.respond(request, answer)

    expect(api.queue_new("jobs", lease=600), 200)
    expect(api.push("jobs", "x"), 200)
    proxy.always(lambda request: request.call in ("/lock/acquire", "/queue/pop"), answer_too_late)
    if what == "lock":
        waiter = db.start("lock", key="l", ttl=600, wait=600)
    else:
        waiter = db.open("queue", name="jobs").start("queue.pop", wait=600)
    assert is_granted.wait(PATIENCE)
    waiter.start("stop")
    assert waiter.ended.wait(PATIENCE)
    is_cancelled.set()
    expect(api.acquire("l", wait=30), 200)
    assert expect(api.pop("jobs", wait=30), 200).json["attempt"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("wakes", ["while the call waits", "after the release"])
def test_the_first_copy_of_a_wait_that_has_moved_leaves_no_holder(db, api, proxy, wakes):
    rival = expect(api.acquire("l", ttl=600), 200).json["fence"]
    db("get", key="k")
    proxy.freeze(0)
    lock = db.start("lock", key="l", ttl=600, wait=600)
    until(lambda: reading.waiting(api, "l"), "the wait has moved", PATIENCE, 0.02)
    if wakes == "while the call waits":
        proxy.heal()
        proxy.wait_for(lambda request: request.has("/lock/acquire") and request.status == 409)
    expect(api.release("l", rival), 200)
    fence = lock.result()["fence"]
    assert [holder["fence"] for holder in reading.holders(api, "l")] == [fence]
    lock("lock.release")
    proxy.heal()
    until(lambda: not proxy.under_way, "all copies have ended", PATIENCE, 0.02)
    expect(api.acquire("l", wait=10), 200)


def test_lost_answers_do_not_lock_a_client_out_of_its_own_lock(db, api, proxy):
    rules = [proxy.on(has(call), drop_answer) for call in ("/lock/acquire", "/lock/release")]
    lock = db.open("lock", key="l", ttl=300, wait=0)
    assert [holder["fence"] for holder in reading.holders(api, "l")] == [lock.result()["fence"]]
    lock("lock.release")
    assert not reading.holders(api, "l")
    assert [rule.used for rule in rules] == [1, 1]


@pytest.mark.slow
@pytest.mark.timing
def test_a_lock_is_renewed_at_a_third_of_its_ttl_also_if_a_renewal_hangs(db, api, proxy):
    ttl = 6
    proxy.on(has("/lock/renew"), swallow)
    lock = db.open("lock", key="l", ttl=ttl)
    expect(api.acquire("l", wait=ttl + 0.5), 409, "CONFLICT")
    assert lock("lock.lost") is False

    (acquire,), renewals = proxy.seen(has("/lock/acquire")), proxy.seen(has("/lock/renew"))
    assert {renewal.json.get("ttl") for renewal in renewals} == {ttl}
    first, second, third = (renewal.at for renewal in renewals[:3])
    timing.expect_below(abs(first - acquire.at - ttl / 3), 0.7, "seconds off a third of the ttl")
    timing.expect_below(second - first, ttl / 4 + 0.7, "seconds that a renewal may hang")
    timing.expect_below(third - second, ttl / 3 + 0.7, "seconds between renewals")


@pytest.mark.extra
@pytest.mark.slow
@also_green
def test_a_lock_outlasts_a_frozen_node(db, api, proxy):
    ttl = 6
    lock = db.open("lock", key="l", ttl=ttl)
    proxy.freeze(proxy.wait_for(has("/lock/acquire")).node)
    expect(api.acquire("l", wait=ttl + 0.5), 409, "CONFLICT")
    assert lock("lock.lost") is False


def take_away(api, db, **options):
    lock = db.open("lock", key="l", **options)
    expect(api.release("l", lock.result()["fence"]), 200)
    return lock


def test_the_release_of_a_lost_lock_fails_once(db, api):
    lock = take_away(api, db, ttl=300)
    assert lock("lock.lost") is False
    lock.fails("lock.release", "LockLost")
    lock("lock.release")
    take_away(api, db, ttl=300)
    db("close")


@pytest.mark.parametrize("sign", ["none", "lost", "holds", "condition"])
def test_a_release_reports_a_loss_that_the_program_has_not_seen(db, name, api, proxy, sign):
    lock = take_away(api, db, ttl=TTL if sign in ("none", "lost") else 300)
    if sign == "none":
        proxy.wait_for(lambda request: request.has("/lock/renew") and request.status)
    elif sign == "lost":
        until(lambda: lock("lock.lost"), "the lock signals its loss", PATIENCE, 0.05)
    elif sign == "holds":
        db.fails("tx", "LockLost", calls=[{"op": "holds", "lock": lock}])
    else:
        db.fails("set", "LockLost", key="k", value="x", lock=lock)
    if sign == "none" or name == "go":  # there, a program that knows can ignore the error
        lock.fails("lock.release", "LockLost")
    else:
        lock("lock.release")


def test_a_release_that_fails_is_logged(db, driver, proxy):
    lock = db.open("lock", key="left-behind", ttl=300)
    proxy.always(has("/lock/release"), reply(refusal(403, "FORBIDDEN")))
    lock("lock.release")
    until(lambda: "left-behind" in driver.log(), "the log names the lock", PATIENCE, 0.02)


def test_a_run_of_every_that_has_lost_its_lock_is_logged(db, driver, api):
    run = db.start("every", name="tick", interval=10**9).next()
    (holder,) = reading.holders(api, "tick/running")
    expect(api.release("tick/running", holder["fence"]), 200)
    run.answer()
    until(lambda: "tick" in driver.log(), "the log names the task", PATIENCE, 0.02)


@pytest.mark.timing
def test_a_lock_is_lost_as_soon_as_a_node_says_so(db, api):
    lock = db.open("lock", key="l", ttl=6)
    begun = time.monotonic()
    expect(api.release("l", lock.result()["fence"]), 200)
    until(lambda: lock("lock.lost"), "the lock signals its loss", PATIENCE, 0.05)
    timing.expect_below(time.monotonic() - begun, 4, "seconds until the signal")


@pytest.mark.slow
@pytest.mark.parametrize("last_answer", ["/lock/acquire", "/lock/renew"])
def test_two_holders_never_both_believe_in_their_lock(
    db, name, get_driver, proxy, make_proxy, three, token, last_answer
):
    """The last answer is late, so a client that counts from there believes for too long."""
    other = get_driver(NAMES[(NAMES.index(name) + 1) % len(NAMES)])
    rival = other.connect(endpoints=make_proxy(three).urls, token=token)
    proxy.on(has(last_answer), delay(request_by=0.15, answer_by=0.6))
    lock = db.open("lock", key="l", ttl=TTL)  # which renews it, if the answer was very late
    proxy.always(has("/lock/renew"), swallow)

    taken = rival("lock", key="l", ttl=300, wait=30)
    expect_lost(lock)
    assert taken["fence"] > lock.result()["fence"]
    calls = [{"op": "holds", "lock": lock}, {"op": "set", "key": "k", "value": "x"}]
    db.fails("tx", "LockLost", calls=calls)


@pytest.mark.extra
@pytest.mark.slow
def test_a_lock_is_held_after_a_wait_that_was_longer_than_its_ttl(db, api, proxy):
    expect(api.acquire("l", ttl=TTL + 0.5), 200)
    stopping = answer(409, error_type="CONFLICT", message="held", reason="held", owner="", ttl=1)
    proxy.on(has("/lock/acquire"), reply(stopping))  # a node that stops ends waits in this way
    lock = db.open("lock", key="l", ttl=TTL, wait=30)
    assert lock("lock.lost") is False
    expect(api.acquire("l", wait=TTL + 0.5), 409, "CONFLICT")
    assert lock("lock.lost") is False


@pytest.mark.slow
def test_a_wait_that_may_last_over_a_minute_keeps_its_place_in_the_line(
    everyone, api, proxy, three
):
    def wait_behind(key):
        with contextlib.closing(three.nodes[0].client(api.token, timeout=90)) as rival:
            return rival.acquire(key, wait=60)

    def attempts(call, key):
        sent = proxy.seen(lambda request: request.call == call and request.json["key"] == key)
        return [request for request in sent if request.json.get("wait")]

    fences = {key: expect(api.acquire(key, ttl=600), 200).json["fence"] for key in NAMES}
    locks, pops = [], []
    with concurrent.futures.ThreadPoolExecutor(len(NAMES)) as threads:
        for key, db in zip(NAMES, everyone, strict=True):
            expect(api.queue_new(key), 200)
            pops.append(db.open("queue", name=key).start("queue.pop", wait=600))
            locks.append(db.start("lock", key=key, wait=600))
            until(lambda key=key: reading.waiting(api, key) == 1, f"{key} waits", PATIENCE)
            threads.submit(wait_behind, key)
            until(lambda key=key: reading.waiting(api, key) == 2, "a rival waits", PATIENCE)

        for call, key in itertools.product(("/lock/acquire", "/queue/pop"), NAMES):
            what = f"{key} repeats {call}"
            until(lambda call=call, key=key: len(attempts(call, key)) > 1, what, 70, 0.2)
            first, second, *_ = attempts(call, key)
            assert (second.key, second.body) == (first.key, first.body), key
            assert second.at - first.at < first.json["wait"], key

        for key, lock, pop in zip(NAMES, locks, pops, strict=True):
            expect(api.release(key, fences[key]), 200)
            lock.result()
            lock("lock.release")
            expect(api.push(key, "x"), 200)
            assert pop.result() == {"value": "x", "attempt": 1, "priority": 0}


def test_locks_are_listed_with_their_holders(db):
    db.open("lock", key="other")
    fences = [db.open("lock", key="pool/a", ttl=600, limit=2, owner=who).result() for who in "xy"]
    (lock,) = db("locks", prefix="pool/")
    assert (lock["key"], lock["waiting"]) == ("pool/a", 0)
    holders = sorted(lock["holders"], key=lambda holder: holder["owner"])
    assert [{"fence": holder["fence"]} for holder in holders] == fences
    assert [holder["owner"] for holder in holders] == ["x", "y"]
    assert all(300 < holder["ttl"] <= 600 for holder in holders)

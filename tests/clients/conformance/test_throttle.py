"""`throttle`: at most `limit` grants in any `per` seconds, among all programs."""

import time

import pytest

from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, REFUSED
from .proxy import drop_answer, has


def test_all_share_the_grants_and_a_close_frees_none(everyone, api):
    limit = 2 * len(everyone) - 1
    grants = [db("throttle", key="rate", limit=limit, per=600, wait=0) for db in everyone * 3]
    assert grants == [number < limit for number in range(len(grants))]
    for db in everyone:
        assert db("throttle", key="rate", limit=limit, per=600, wait=0.1) is False
        db("close")
    assert [500 < one["ttl"] <= 600 for one in reading.holders(api, "rate")] == [True] * limit


def test_a_wait_ends_when_an_earlier_grant_expires(db, proxy):
    began = time.monotonic()
    waits = [db.start("throttle", key="rate", limit=2, per=0.3, wait=30) for _ in range(5)]
    assert all(wait.result() is True for wait in waits)
    assert time.monotonic() - began > 0.59
    assert not proxy.seen(has("/lock/renew")) and not proxy.seen(has("/lock/release"))


def test_a_lost_answer_takes_no_second_grant(db, api, proxy):
    proxy.on(has("/lock/acquire"), drop_answer)
    assert db("throttle", key="rate", limit=5, per=600, wait=0) is True
    assert len(reading.holders(api, "rate")) == 1


@pytest.mark.parametrize("name", [name for name in NAMES if name != "python"])
def test_a_wait_can_be_cancelled(db, api):
    db("throttle", key="rate", limit=1, per=600, wait=0)
    wait = db.start("throttle", key="rate", limit=1, per=600, wait=600)
    until(lambda: reading.waiting(api, "rate"), "it waits", PATIENCE, 0.02)
    wait.start("stop")
    assert wait.ended.wait(PATIENCE) and not wait.reply.get("result")


def test_a_rate_beyond_the_limits_is_refused(db, api):
    for limit, per in (0, 1), (1001, 1), (1, 0), (1, 86401):
        db.fails("throttle", key="rate", limit=limit, per=per, wait=0)
    assert not reading.holders(api, "rate")


def test_the_error_for_a_wrong_period_names_it(db):
    for per in 0, -1, 86401:
        message = db.fails("throttle", key="rate", limit=1, per=per, wait=0).message
        assert "per" in message and "ttl" not in message


@pytest.mark.parametrize("name", sorted({"python", "asyncio"} & {*NAMES}))
def test_a_wait_of_none_has_no_end(db):
    assert all(db("throttle", key="rate", limit=1, per=0.2, wait=None) for _ in range(2))


@pytest.mark.parametrize("op", ["rate_limit", "throttle"])
def test_two_limits_cannot_share_a_key(db, op):
    def start(key, limit, per):
        return db.start(
            op, key=key, limit=limit, per=per, **{"wait": 0} if op == "throttle" else {}
        )

    for key, others in ("two", [(80, 3600)]), ("three", [(80, 3600), (900, 7200)]):
        for window in (50, 60), *others:
            start(key, *window).result()
        assert "its own key" in start(key, 50, 60).error(*REFUSED).message
        start(key, 50, 60).result()  # a plan may change back

    for window in (50, 60), (50, 59), (50, 60), (70, 60), (50, 60):
        start("changing", *window).result()

"""Locks and semaphores: every row of the contract, every answer of it."""

import concurrent.futures
import json
import signal
import socket
import statistics
import time

import pytest

from harness import timing
from harness.client import BASE, Client, expect
from harness.wait import until


@pytest.fixture
def clients(shared, token):
    """Makes clients with the key of `api`; they are closed after the test."""
    made = []

    def make(count):
        made.extend(Client(shared.http_port, token) for _ in range(count))
        return made[-count:]

    yield make
    for client in made:
        client.close()


@pytest.fixture
def pool():
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        yield pool


def wait_in_line(api, key, count):
    until(lambda: expect(api.lock_get(key), 200).json["waiting"] == count, f"{count} waiters")


def test_one_holds_a_lock_until_it_is_released(api):
    lock = expect(api.acquire("l", owner="ada"), 200).json
    assert lock == {"key": "l", "fence": lock["fence"], "ttl": 30}
    refusal = expect(api.acquire("l", owner="bob"), 409, "CONFLICT").json
    assert refusal["owner"] == "ada" and 0 < refusal["ttl"] <= 30
    shown = expect(api.lock_get("l"), 200).json
    assert 0 < shown["holders"][0].pop("ttl") <= 30
    holder = {"owner": "ada", "fence": lock["fence"]}
    assert shown == {"key": "l", "holders": [holder], "waiting": 0}
    assert expect(api.release("l", lock["fence"]), 200).index > lock["fence"]
    assert expect(api.lock_get("l"), 200).json == {"key": "l", "holders": [], "waiting": 0}
    expect(api.release("l", lock["fence"]), 409, "LOCK_LOST")
    assert expect(api.acquire("l"), 200).json["fence"] > lock["fence"]


def test_renewing_moves_the_end(api):
    fence = expect(api.acquire("l", ttl=20), 200).json["fence"]
    answer = expect(api.renew("l", fence, ttl=60), 200).json
    assert answer == {"index": answer["index"], "ttl": 60}
    begun = time.monotonic()
    assert expect(api.renew("l", fence), 200).json["ttl"] == 30
    left = expect(api.lock_get("l"), 200).json["holders"][0]["ttl"]
    assert 29 - (time.monotonic() - begun) < left <= 30
    expect(api.renew("l", fence + 1), 409, "LOCK_LOST")
    expect(api.renew("other", fence), 409, "LOCK_LOST")


@pytest.mark.expiry
def test_a_lock_is_lost_when_its_time_is_over(api):
    fence = expect(api.acquire("l", ttl=0.2), 200).json["fence"]
    until(lambda: expect(api.lock_get("l"), 200).json["holders"] == [], "the end of the lock")
    expect(api.renew("l", fence), 409, "LOCK_LOST")
    expect(api.release("l", fence), 409, "LOCK_LOST")
    assert expect(api.acquire("l"), 200).json["fence"] > fence


def test_waiters_are_served_in_order(api, clients, pool):
    fence = expect(api.acquire("l"), 200).json["fence"]
    waits = []
    for i, client in enumerate(clients(10)):
        waits.append(pool.submit(client.acquire, "l", wait=60, owner=str(i), ttl=60))
        wait_in_line(api, "l", i + 1)
    for i, wait in enumerate(waits):
        expect(api.release("l", fence), 200)
        lock = expect(wait.result(), 200).json
        assert lock["fence"] > fence and lock["ttl"] == 60
        fence = lock["fence"]
        shown = expect(api.lock_get("l"), 200).json
        assert shown["holders"][0]["owner"] == str(i) and shown["waiting"] == 9 - i


def test_a_wait_ends_in_time(api):
    expect(api.acquire("l", owner="ada"), 200)
    begun = time.monotonic()
    refusal = expect(api.acquire("l", wait=0.3), 409, "CONFLICT").json
    assert time.monotonic() - begun >= 0.3 and refusal["owner"] == "ada" and refusal["ttl"] > 0
    assert expect(api.lock_get("l"), 200).json["waiting"] == 0


def test_a_client_that_leaves_leaves_the_line(api, clients, pool):
    fence = expect(api.acquire("l"), 200).json["fence"]
    leaver, waiter = clients(2)
    leaving = pool.submit(leaver.acquire, "l", wait=60)
    wait_in_line(api, "l", 1)
    waiting = pool.submit(waiter.acquire, "l", wait=60, owner="next")
    wait_in_line(api, "l", 2)
    leaver.connection.sock.shutdown(socket.SHUT_RDWR)
    assert leaving.exception() is not None
    wait_in_line(api, "l", 1)
    expect(api.release("l", fence), 200)
    expect(waiting.result(), 200)


def test_a_client_that_does_not_wait_for_its_lock_gives_it_back(shared, api, clients):
    body = json.dumps({"key": "l", "ttl": 3600})
    for client in clients(10):
        headers = {"Authorization": f"Bearer {client.token}"}
        shared.signal_worker("storage", signal.SIGSTOP)  # or the answer could precede the close
        try:
            client.connection.request("POST", f"{BASE}/lock/acquire", body, headers)
            client.close()
        finally:
            shared.signal_worker("storage", signal.SIGCONT)
        fence = expect(api.acquire("l", wait=30), 200).json["fence"]
        expect(api.release("l", fence), 200)


def test_a_semaphore_has_as_many_holders_as_its_smallest_limit(api, clients, pool):
    fences = [expect(api.acquire("s", limit=3), 200).json["fence"] for _ in range(3)]
    assert len(set(fences)) == 3
    expect(api.acquire("s", limit=3), 409, "CONFLICT")
    expect(api.acquire("s", limit=2), 409, "CONFLICT")
    expect(api.acquire("s", limit=4), 409, "CONFLICT")
    expect(api.release("s", fences[0]), 200)
    expect(api.acquire("s", limit=2), 409, "CONFLICT")
    exclusive, shared_one = clients(2)
    first = pool.submit(exclusive.acquire, "s", wait=60)
    wait_in_line(api, "s", 1)
    second = pool.submit(shared_one.acquire, "s", wait=60, limit=3)
    wait_in_line(api, "s", 2)
    expect(api.acquire("s", limit=3), 409, "CONFLICT")  # others were first
    expect(api.release("s", fences[1]), 200)
    expect(api.release("s", fences[2]), 200)
    only = expect(first.result(), 200).json["fence"]
    assert [h["fence"] for h in expect(api.lock_get("s"), 200).json["holders"]] == [only]
    expect(api.release("s", only), 200)
    expect(second.result(), 200)


def test_one_release_may_serve_several(api, clients, pool):
    fence = expect(api.acquire("s"), 200).json["fence"]
    waits = [pool.submit(client.acquire, "s", wait=60, limit=5) for client in clients(5)]
    wait_in_line(api, "s", 5)
    expect(api.release("s", fence), 200)
    fences = [expect(wait.result(), 200).json["fence"] for wait in waits]
    assert len(set(fences)) == 5
    assert len(expect(api.lock_get("s"), 200).json["holders"]) == 5


def measure_wake(api, waiter, pool, free):
    """How long after free() or the end of a time to live a waiting acquisition is answered."""
    times = []
    for _ in range(21):
        answer = expect(api.acquire("l", ttl=60), 200).json
        wait = pool.submit(lambda: (waiter.acquire("l", wait=60), time.monotonic()))
        wait_in_line(api, "l", 1)
        if free is None:
            freed = time.monotonic() + 0.1
            expect(api.renew("l", answer["fence"], ttl=0.1), 200)
        else:
            freed = time.monotonic()
            free(answer["fence"])
        lock, answered = wait.result()
        times.append(answered - freed)
        expect(api.release("l", expect(lock, 200).json["fence"]), 200)
    return statistics.median(times)


@pytest.mark.timing
def test_a_waiter_is_answered_at_once(api, clients, pool, record_property):
    (waiter,) = clients(1)
    released = measure_wake(api, waiter, pool, lambda fence: expect(api.release("l", fence), 200))
    ended = measure_wake(api, waiter, pool, None)
    record_property("measured lock after a release", f"{released * 1000:.1f} ms")
    record_property("measured lock after the end of a ttl", f"{ended * 1000:.1f} ms")
    timing.expect_below(released, 0.5)
    timing.expect_below(ended, 0.5)  # the machine may be busy


def test_a_deleted_key_ends_its_waits(shared, shared_cluster, root, pool):
    token = shared_cluster.create_key("deleted")
    holder, waiter = (Client(shared.http_port, token) for _ in range(2))
    expect(holder.acquire("l", ttl=60), 200)
    wait = pool.submit(waiter.acquire, "l", wait=60)
    wait_in_line(holder, "l", 1)
    expect(root.delete_key(token), 200)
    expect(wait.result(), 401, "AUTHENTICATION_FAILED")
    holder.close()
    waiter.close()


def test_the_same_idempotency_key_gets_the_same_fence(api):
    first = expect(api.post("/lock/acquire", {"key": "l"}, key="acquire 1"), 200)
    again = expect(api.post("/lock/acquire", {"key": "l"}, key="acquire 1"), 200)
    assert first.json["fence"] == again.json["fence"] and again.headers["Idempotency-Replayed"] == "true"


@pytest.mark.expiry
def test_a_repeated_request_is_told_how_much_time_is_left(api):
    """The first answer may be older than the time to live that it tells."""
    expect(api.post("/lock/acquire", {"key": "short", "ttl": 0.5}, key="a"), 200)
    fence = expect(api.acquire("l"), 200).json["fence"]
    expect(api.post("/lock/renew", {"key": "l", "fence": fence, "ttl": 0.6}, key="r"), 200)

    def left(path, body, key):
        answer = api.post(path, body, key=key)
        assert answer.headers["Idempotency-Replayed"] == "true"
        return expect(answer, 200).json["ttl"] if answer.status == 200 else expect(answer, 409, "LOCK_LOST") and 0

    last = 0.6
    while last:
        now = left("/lock/renew", {"key": "l", "fence": fence, "ttl": 0.6}, "r")
        assert now <= last
        last = now
    expect(api.acquire("l"), 200)
    assert left("/lock/acquire", {"key": "short", "ttl": 0.5}, "a") == 0


def test_a_repeated_wait_keeps_its_place_and_its_fence(api, clients, pool):
    fence = expect(api.acquire("l"), 200).json["fence"]
    first, second, repeated = clients(3)
    body = {"key": "l", "wait": 60, "ttl": 60}
    waits = [pool.submit(first.post, "/lock/acquire", body, key="a")]
    wait_in_line(api, "l", 1)
    waits.append(pool.submit(second.acquire, "l", wait=60))
    wait_in_line(api, "l", 2)
    waits.append(pool.submit(repeated.post, "/lock/acquire", body, key="a"))
    expect(waits[0].result(), 409, "CONFLICT")
    expect(api.release("l", fence), 200)
    lock = expect(waits[2].result(), 200).json
    again = expect(api.post("/lock/acquire", body, key="a"), 200)
    assert again.json["fence"] == lock["fence"] and again.json["ttl"] <= 60
    assert again.headers["Idempotency-Replayed"] == "true"
    expect(api.post("/lock/acquire", body | {"ttl": 5}, key="a"), 422, "KEY_REUSED")
    repeated.close()  # it has the answer, so it keeps the lock
    expect(api.renew("l", lock["fence"]), 200)
    expect(api.release("l", lock["fence"]), 200)
    expect(waits[1].result(), 200)


@pytest.mark.parametrize(
    "path, body",
    [
        ("/lock/acquire", {"key": "l", "ttl": 0}),
        ("/lock/acquire", {"key": "l", "ttl": 86401}),
        ("/lock/acquire", {"key": "l", "TTL": 5}),
        ("/lock/acquire", {"key": "l", "ex": 5}),
        ("/lock/acquire", {"key": "l", "wait": 61}),
        ("/lock/acquire", {"key": "l", "limit": 0}),
        ("/lock/acquire", {"key": "l", "limit": 1001}),
        ("/lock/acquire", {"key": "l", "owner": "o" * 257}),
        ("/lock/acquire", {"key": "l", "owner": 7}),
        ("/lock/acquire", {"key": ""}),
        ("/lock/acquire", {}),
        ("/lock/renew", {"key": "l"}),
        ("/lock/renew", {"key": "l", "fence": "7"}),
        ("/lock/release", {"key": "l", "fence": 0}),
        ("/lock/release", {"fence": 1}),
    ],
)
def test_bodies_that_are_refused(api, path, body):
    expect(api.post(path, body), 400, "BAD_REQUEST")
    expect(api.acquire("l", limit=1000, owner="o" * 256, ttl=86400), 200)

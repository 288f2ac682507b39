"""A signal's handler raises, or calls the client, at each point of a call in turn."""

import asyncio
import contextlib
import gc
import itertools
import os
import signal
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import until

import insi
import insi.aio
from insi._adapters.deletions import PendingDeletions
from insi._net.request import Answer, Request
from insi._net.runtime import NetworkError
from insi._net.threads import run

LIBRARY = os.path.dirname(insi.__file__)

# An interruption leaves coroutines that never began, and sockets, to the garbage collector.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::ResourceWarning"
)


@pytest.fixture(autouse=True)
def collected():
    yield
    gc.collect()


class TimeLimit(Exception):
    pass


def time_limit():
    raise TimeLimit


def interrupt(call, point, handler, within):
    """Runs `handler` where CPython would: as a function begins, or a C function has returned.

    Returns the name of the interrupted function, or None if the call has fewer points.
    """

    def profile(frame, event, function):
        nonlocal place
        if event == "c_return" and function.__name__ == "__enter__":
            return  # Python 3.15 reports this return, but runs no handler before the block
        code = frame.f_code
        counts = code.co_filename.startswith(within) and code.co_name != "<genexpr>"
        if event in ("call", "c_return") and counts and next(points) == point:
            place = code.co_name
            handler()

    place, points = None, itertools.count()
    with contextlib.suppress(TimeLimit):
        sys.setprofile(profile)
        try:
            call()
        finally:
            sys.setprofile(None)
        assert not (place and handler is time_limit), f"{place} has swallowed the exception"
    return place


def everywhere(call, handler=time_limit, within=LIBRARY):
    """Yields after each interrupted call."""
    for point in itertools.count():
        if not (place := interrupt(call, point, handler, within)):
            assert point > 3
            return
        yield place


def is_idle(db):
    session = db._inner._session
    return not (
        any(places._calls for places in (session._calls, session._uploads))
        or any(batcher._in_flight or batcher._waiting for batcher in session._batchers.values())
        or any(node.open for node in session._cluster.prober._nodes.values())
    )


CALLS = {
    "read": lambda db: db.get("other"),
    "write": lambda db: db.set("other", "x"),
    "upload": lambda db: db.blobs.put("other", b"x"),
    "connect": lambda db: (db._inner._session.leave(db._inner._session.endpoint), db.get("other")),
}


@pytest.mark.parametrize("raises", [True, False])
@pytest.mark.parametrize("name", CALLS)
def test_an_interruption_costs_only_its_own_call(db, name, raises):
    def read():
        assert db.get("k").value == "v"

    db.set("k", "v")
    for place in everywhere(lambda: CALLS[name](db), time_limit if raises else read):
        assert is_idle(db), place
        read()


@pytest.mark.parametrize("raises", [True, False])
@pytest.mark.parametrize("role", ["first in line", "in flight"])
def test_the_calls_of_a_batch_do_not_wait_for_an_interrupted_one(db, role, raises):
    """The others join just when they depend most on the main thread."""

    async def post(endpoint, request, *_):
        if request.path == "/main":
            others.extend(join() for _ in range(2))
        results = [{"status": 200}] * (request.body or b"").count(b'"call"')
        return Answer(200, {}, {"results": results}, None)

    def send(path="/other"):
        try:
            run(batcher.send(Request("GET", path), post, 30))
        except NetworkError as error:
            assert "interrupted" in str(error)  # the session retries at once

    def join():
        batcher._in_flight.update(slow)
        count, other = len(batcher._waiting), threads.submit(send)
        while not (other.done() or len(batcher._waiting) > count):
            os.sched_yield()
        return other

    def handler():
        others.extend(join() for _ in range(2))
        if raises:
            time_limit()
        send()

    def call():
        batcher._in_flight.update(slow if role == "first in line" else ())
        send("/main")

    batcher, slow, others = next(iter(db._inner._session._batchers.values())), {1, 2}, []
    with ThreadPoolExecutor(4) as threads:
        for _ in everywhere(call, handler):
            while others:
                others.pop().result()
            batcher._in_flight -= slow
            until(lambda: is_idle(db))


def test_threads_that_wait_for_a_connection_get_that_of_an_interrupted_call(monkeypatch):
    def read():
        while not done.is_set():
            assert db.get("k") is None

    monkeypatch.setattr("insi._net.session._CONNECTIONS", 1)
    done, within = threading.Event(), f"{LIBRARY}/_net/threads.py"
    with insi.connect() as db, ThreadPoolExecutor() as threads:
        others = [threads.submit(read) for _ in range(2)]
        try:
            for point in [*range(40)] * 3:
                interrupt(lambda: db.get("k"), point, time_limit, within)
        finally:
            done.set()
        assert [other.result(30) for other in others] == [None, None] and is_idle(db)


def test_an_interrupted_call_raises_and_wakes_a_waiter(db):
    async def meet_a_waiter():
        places._vacancy.acquire(blocking=False)  # as a waiter does before it sleeps
        met.add("waiter")

    def call():
        met.clear()
        run(places.run(meet_a_waiter))

    places, met = db._inner._session.runtime.semaphore(1), set()
    for place in everywhere(call):
        assert not places._calls and not (met and places._vacancy.locked()), place


def test_an_interrupted_pause_does_not_block_later_ones(db):
    closed = db._inner._session.closed
    for _ in everywhere(lambda: run(closed.wait(0)), within=(LIBRARY, threading.__file__)):
        assert not run(closed.wait(0))


def test_a_wait_ends_although_a_handler_runs_past_its_timeout(db):
    earlier = signal.signal(signal.SIGUSR1, lambda *_: time.sleep(0.1))
    sender = threading.Timer(0.02, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
    sender.start()
    assert run(db._inner._session.runtime.mailbox().get(0.1)) is None
    sender.join()
    signal.signal(signal.SIGUSR1, earlier)


@pytest.mark.parametrize("wait", [0, 5])
def test_an_interruption_leaves_no_lock_that_is_renewed_for_ever(db, wait):
    def call():
        with db.lock(f"lock-{next(numbers)}", wait=wait):
            pass

    numbers, kept = itertools.count(), []
    within = tuple(f"{LIBRARY}/_{name}" for name in ("l", "sync", "wait", "back", "net/threads"))
    for place in everywhere(call, within=within):
        for lock in list(db._inner._session.resources):
            kept.append(place)
            run(lock.release())
    assert set(kept) <= {"__enter__", "__exit__"}, "only these cannot be protected"
    db.close()
    until(lambda: not any(thread.name == "insi" for thread in threading.enumerate()))


def test_a_client_closes_after_an_interrupted_start_of_a_task(db):
    numbers = itertools.count()
    list(everywhere(lambda: db.every(f"task{next(numbers)}", 3600, list)))
    db.close()
    assert not db._inner._session.resources


@pytest.mark.parametrize("timeout", [None, 30])
def test_an_interrupted_stream_loses_only_an_item_that_it_was_returning(db, monkeypatch, timeout):
    monkeypatch.setattr("insi._streams.backoff", lambda _: 0)
    monkeypatch.setattr("insi._streams.Stream._take_item", lambda stream: None)
    with db.subscribe("t") as stream:
        db.publish("t", "event-0")
        for number, _ in enumerate(everywhere(lambda: stream.next(timeout))):
            stream.next(30)
            assert b'"event-%d"' % number in stream._inner._take_message()
            db.publish("t", f"event-{number + 1}")


def test_only_one_of_the_tasks_that_wait_for_a_stream_gets_its_item():
    async def main():
        async with insi.aio.connect() as db, db.subscribe("t") as stream:
            waits = [asyncio.create_task(stream.next(30)) for _ in range(2)]
            for wait in asyncio.as_completed(waits):
                await db.publish("t", "event")
                assert await wait

    asyncio.run(main())


def test_an_interrupted_download_continues_without_a_gap(db):
    db.blobs.put("b", content := os.urandom(200_000))
    downloads = [db.blobs.get("b")]
    for place in everywhere(lambda: downloads[0].read()):
        assert downloads[0].read() == content, place
        downloads[0] = db.blobs.get("b")


def test_a_handlers_timeout_error_makes_no_bytes_go_twice(balancer, monkeypatch):
    def send(sock, data):
        sent = real_send(sock, data[:1000])
        if next(calls) == 0:
            raise TimeoutError
        return sent

    real_send, calls = socket.socket.send, itertools.count()
    monkeypatch.setattr("insi._net.prober._SILENCE", 5)
    with insi.connect([os.environ["INSI_ENDPOINT"], balancer.url]) as db:
        monkeypatch.setattr(socket.socket, "send", send)
        db.set("k", value := "x" * 20_000)
        assert db.get("k").value == value


def test_interrupted_deletions_of_a_cache_are_repeated(db, monkeypatch):
    monkeypatch.setattr("insi._adapters.deletions.may_start_threads", bool)
    monkeypatch.setattr("insi._adapters.deletions._RETRY_IN_CALL", 0)
    pending = PendingDeletions(db)
    pending.add(["k"])
    for place in everywhere(pending.catch_up, within=f"{LIBRARY}/_adapters"):
        pending.catch_up()
        assert "k" not in pending and db.cache.get("k") is None, place
        db.cache.set("k", "old", 600)
        pending.add(["k"])

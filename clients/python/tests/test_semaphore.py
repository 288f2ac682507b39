"""Who gets a place when more calls want one than a client allows."""

import asyncio
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import until

import insi
import insi.aio
from insi._net.threads import run


def test_a_task_waits_only_for_the_calls_ahead_of_it():
    async def read_in_a_loop(db):
        for _ in range(20):
            await db.get("k")
            finished.append(None)

    async def main():
        async with insi.aio.connect() as db:
            others = asyncio.gather(*(read_in_a_loop(db) for _ in range(200)))
            await asyncio.sleep(0)  # all have begun
            await db.get("k")
            waited_for = len(finished)
            await others
        return waited_for

    finished = []
    assert asyncio.run(main()) < 1000


def test_tasks_get_their_places_in_order():
    async def note(name):
        order.append(name)
        await asyncio.sleep(0)

    async def main():
        async with insi.aio.connect() as db:
            places = db._session.runtime.semaphore(1)
            await asyncio.gather(*(places.run(note, name) for name in "abcd"))

    order = []
    asyncio.run(main())
    assert order == list("abcd")


@pytest.mark.parametrize("seed", range(20))
def test_drawn_cancellations_lose_no_place(seed):
    async def call(steps):
        running.add(task := asyncio.current_task())
        try:
            assert len(running) <= count
            for _ in range(steps):
                await asyncio.sleep(0)
        finally:
            running.discard(task)

    async def main():
        async with insi.aio.connect() as db, asyncio.timeout(30):
            places = db._session.runtime.semaphore(count)
            tasks = [asyncio.create_task(places.run(call, draw.randrange(3))) for _ in range(40)]
            while waiting := [task for task in tasks if not task.done()]:
                draw.choice(waiting[: 2 * count]).cancel()
                await asyncio.sleep(0)
            assert not any(task.exception() for task in tasks if not task.cancelled())
            everybody = asyncio.Barrier(count)  # it takes all places at once
            await asyncio.gather(*(places.run(everybody.wait) for _ in range(count)))

    draw, running = random.Random(seed), set()
    count = draw.randint(1, 4)
    asyncio.run(main())


class HeldLock:
    """Its waiters run only when the test lets them, like threads that wait for the GIL."""

    def __init__(self, places):
        self._lock, places._vacancy = places._vacancy, self
        self._lock.acquire()
        self.locked, self.release = self._lock.locked, self._lock.release
        self.waits, self.may_run = [], threading.Event()

    def acquire(self, timeout):
        self.waits.append(None)
        assert self.may_run.wait(30) and self._lock.acquire(timeout=30)


def test_a_thread_that_calls_again_at_once_passes_those_that_wait(db):
    """If they took turns, all handlers of an overloaded worker would miss their timeout."""

    async def note(name):
        order.append(name)

    async def let_others_wait():
        others.extend(threads.submit(run, places.run(note, "other")) for _ in range(3))
        until(lambda: len(held.waits) == 3)

    order, others = [], []
    held = HeldLock(places := db._inner._session.runtime.semaphore(1))
    with ThreadPoolExecutor(3) as threads:
        run(places.run(let_others_wait))
        for _ in range(5):
            run(places.run(note, "again"))
        held.may_run.set()
        assert [other.result() for other in others] == [None] * 3
    assert order == ["again"] * 5 + ["other"] * 3


def test_one_wakeup_fills_all_free_places(db):
    async def meet():
        return both.wait(20)

    async def let_others_wait():
        others.extend(threads.submit(run, places.run(meet)) for _ in range(2))
        until(lambda: len(held.waits) == 2)

    both, others = threading.Barrier(2), []
    held = HeldLock(places := db._inner._session.runtime.semaphore(2))
    with ThreadPoolExecutor(2) as threads:
        run(places.run(places.run, let_others_wait))
        held.may_run.set()
        assert {other.result() for other in others} == {0, 1}


def test_a_place_that_is_freed_while_another_thread_tries_it_has_a_wakeup(db):
    class Calls(set):
        def __len__(self):
            count = super().__len__()
            if "other" in self:
                self.discard("other")  # it leaves now, and still counts the one that tries
            return count

    async def call():
        return "admitted"

    held = HeldLock(places := db._inner._session.runtime.semaphore(1))
    held.may_run.set()
    places._calls = Calls({"other"})
    assert run(places.run(call)) == "admitted"


@pytest.mark.parametrize("seed", range(20))
def test_drawn_threads_keep_the_limit_and_all_get_a_place(db, seed):
    async def call(pause):
        running.add(threading.get_ident())
        assert len(running) <= count
        await session.closed.wait(pause)
        running.discard(threading.get_ident())

    async def meet():
        everybody.wait(30)  # it takes all places at once

    def handle(pauses):
        for pause in pauses:
            run(places.run(call, pause))
        run(places.run(meet))

    session, draw, running = db._inner._session, random.Random(seed), set()
    count = draw.randint(1, 4)
    places, everybody = session.runtime.semaphore(count), threading.Barrier(count)
    plans = [draw.choices([0, 0, 0.001], k=draw.randrange(30)) for _ in range(count * 5)]
    with ThreadPoolExecutor(len(plans)) as threads:
        list(threads.map(handle, plans))
    assert not places._calls


def test_a_thread_that_has_waited_long_is_no_longer_passed(db):
    async def let_another_wait():
        other.append(threads.submit(run, places.run(note)))
        until(lambda: len(held.waits) == 1)

    async def call_again():
        held.may_run.set()
        assert served.wait(30)

    async def note():
        served.set()

    other, served = [], threading.Event()
    held = HeldLock(places := db._inner._session.runtime.semaphore(1, patience=0))
    with ThreadPoolExecutor(1) as threads:
        run(places.run(let_another_wait))
        run(places.run(call_again))
        other[0].result()

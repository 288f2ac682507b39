"""Who gets a place when more calls want one than a client allows."""

import asyncio
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import insi.aio
from insi._net.semaphore import Semaphore
from insi._net.threads import run


def test_a_handler_that_calls_again_at_once_finishes_before_those_that_wait():
    """If they took turns, all handlers of an overloaded worker would miss their timeout."""

    async def call(name):
        order.append(name)
        await asyncio.sleep(0)

    async def handle(places, name):
        for _ in range(3):
            await places.run(call, name)

    async def main():
        async with insi.aio.connect() as db:
            places = Semaphore(db._session.runtime, 1)
            await asyncio.gather(*(handle(places, name) for name in "abc"))

    order = []
    asyncio.run(main())
    assert order in [[name for name in names for _ in range(3)] for names in ("abc", "acb")]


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
    places, everybody = Semaphore(session.runtime, count), threading.Barrier(count)
    plans = [draw.choices([0, 0, 0.001], k=draw.randrange(30)) for _ in range(count * 5)]
    with ThreadPoolExecutor(len(plans)) as threads:
        list(threads.map(handle, plans))
    assert not places._calls and not places._line

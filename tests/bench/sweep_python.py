"""The actions of sweep.py in Python: `sweep_python.py threads` or `asyncio`.

The actions are written once, as coroutines. With threads, nothing in them ever suspends."""

import asyncio
import contextlib
import itertools
import json
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import insi
import insi.aio

IS_ASYNC = sys.argv[1] == "asyncio"


async def call(result: Any) -> Any:
    return await result if IS_ASYNC else result


async def enter(stack: contextlib.AsyncExitStack, manager: Any) -> Any:
    return await stack.enter_async_context(manager) if IS_ASYNC else stack.enter_context(manager)


async def length(items: Any) -> int:
    return len([item async for item in items] if IS_ASYNC else list(items))


def complete(coroutine: Coroutine[Any, Any, Any]) -> Any:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a coroutine has suspended without a loop")


def worker(queue: Any, handle: Callable[[Any], Any], concurrency: int = 1) -> Any:
    handler = handle if IS_ASYNC else lambda job: complete(handle(job))
    return queue.worker(handler, concurrency=concurrency)


async def work(stack: contextlib.AsyncExitStack, queue: Any, task: dict, value: Any) -> None:
    action, count = task["action"], task["count"]
    jobs, steps = (count, 0) if action.startswith("work") else (1, count)
    done, ended = (asyncio if IS_ASYNC else threading).Event(), itertools.count(1)

    async def handle(job: Any) -> int | None:
        if action == "children":
            if job.id != task["argument"]:
                return 1
            children = {str(number): insi.Child(queue, value) for number in range(count)}
            await call(job.call_many("all", children))
        for number in range(0 if action == "children" else steps):
            if action == "waits":
                assert await call(job.wait("go", 60))
            else:
                await call(job.step(f"s{number}", lambda _: value))
            if action == "sleeps":
                await call(job.sleep(f"z{number}", 0.002))
        if next(ended) == jobs:
            done.set()
        return None

    await enter(stack, worker(queue, handle, 16 if action in ("work-16", "children") else 1))
    await call(done.wait())


async def run(stack: contextlib.AsyncExitStack, db: Any, task: dict, value: Any) -> bool:
    action, count, key, argument = (task[name] for name in ("action", "count", "key", "argument"))
    queue, tx = db.queue(key), db.tx()
    keys = (f"{key}{number:07}" for number in range(count))
    each = {
        "set": lambda: db.set(key, value),
        "get": lambda: db.get(key),
        "get-stale": lambda: db.get(key, stale=True),
        "cache-set": lambda: db.cache.set(key, value, 600),
        "cache-get": lambda: db.cache.get(key),
        "counter": lambda: db.counter(key).add(1),
        "publish": lambda: db.publish(key, value),
        "blob-put": lambda: db.blobs.put(key, value),
        "push": lambda: queue.push(value),
        "push-fair": lambda: queue.push(value, fair_key=key),
        "signal": lambda: queue.signal(argument, "go", value),
        "item": lambda: queue.item(argument),
    }
    match action:
        case _ if action in each:
            for _ in range(count):
                await call(each[action]())
        case "get-many":
            assert all(await call(db.get_many(keys)))
        case "set-many":
            for name in keys:
                tx.set(name, value)
            await call(tx.commit())
        case "range" | "items":
            assert await length(db.list(key) if action == "range" else queue.items()) == count
        case "lock":
            for _ in range(count):
                await enter(stack, db.lock(key))
                await stack.aclose()
        case "transaction":
            for _ in range(count // 2):
                tx.add(key, 1).push(key, value)
            await call(tx.commit())
        case "watch":
            assert len(await enter(stack, db.mirror(key))) == count
        case "subscribe":
            events = await enter(stack, db.subscribe(key, after=argument))
            for _ in range(count):
                await call(events.next())
        case "blob-get":
            for _ in range(count):
                await call((await call(db.blobs.get(key))).read())
        case "push-many":
            await call(db.batch(key).begin(then=key))
            await call(db.batch(key).push_many(queue, [value] * count))
        case "pop":
            for _ in range(count):
                await call((await call(queue.pop())).ack())
        case "json-jobs":

            async def echo(job: Any) -> Any:
                return job.data

            queue = db.queue(key, results=600)
            await enter(stack, worker(queue, echo))
            for _ in range(count):
                assert await call(queue.result_data(await call(queue.push(value)), 60))
        case "work" | "work-16" | "steps" | "sleeps" | "waits" | "children":
            await work(stack, queue, task, value)
        case _:
            return False
    return True


async def main() -> None:
    db = (insi.aio if IS_ASYNC else insi).connect()
    for task in map(json.loads, sys.stdin):
        value: Any = Path(task["file"]).read_bytes()
        if task["content"] != "bytes":
            value = json.loads(value) if task["action"] == "json-jobs" else value.decode()
        begin = time.process_time()
        async with contextlib.AsyncExitStack() as stack:
            is_known = await run(stack, db, task, value)
        print(json.dumps(time.process_time() - begin if is_known else None), flush=True)


if __name__ == "__main__":
    (asyncio.run if IS_ASYNC else complete)(main())

"""`threads|asyncio get|set COUNT N [REST_MS]` for redis-py, on the Redis at REDIS_PORT."""

import asyncio
import concurrent.futures
import json
import os
import sys
import time
from collections.abc import Iterator

import redis
import redis.asyncio

ADDRESS = {"host": "127.0.0.1", "port": int(os.environ["REDIS_PORT"])}
VALUE = "x" * 64


def with_threads(command: tuple[str, ...], count: int, callers: int) -> float:
    db = redis.Redis(**ADDRESS, max_connections=callers)

    def loop(numbers: Iterator[int]) -> None:
        for _ in numbers:
            assert db.execute_command(*command)

    for calls in count // 10 + callers, count:  # the warm-up opens the connections
        began = time.perf_counter()
        with concurrent.futures.ThreadPoolExecutor(callers) as executor:
            list(executor.map(loop, [iter(range(calls))] * callers))
    return time.perf_counter() - began


def after_rests(command: tuple[str, ...], count: int, rest_ms: int) -> float:
    db, seconds = redis.Redis(**ADDRESS), 0.0
    for _ in range(count // 10):
        db.execute_command(*command)
    for _ in range(count):
        time.sleep(rest_ms / 1000)
        began = time.perf_counter()
        assert db.execute_command(*command)
        seconds += time.perf_counter() - began
    return seconds


async def with_tasks(command: tuple[str, ...], count: int, callers: int) -> float:
    async def loop(numbers: Iterator[int]) -> None:
        for _ in numbers:
            assert await db.execute_command(*command)

    async with redis.asyncio.Redis(**ADDRESS, max_connections=callers) as db:
        for calls in count // 10 + callers, count:  # the warm-up opens the connections
            began = time.perf_counter()
            await asyncio.gather(*map(loop, [iter(range(calls))] * callers))
        return time.perf_counter() - began


def main(kind: str, mode: str, count: str, callers: str, rest_ms: str = "") -> None:
    commands = {"get": ("GET", "bench"), "set": ("SET", "bench", VALUE)}
    redis.Redis(**ADDRESS).set("bench", VALUE)
    load = commands[mode], int(count), int(callers)
    if rest_ms:
        seconds = after_rests(commands[mode], int(count), int(rest_ms))
    else:
        seconds = with_threads(*load) if kind == "threads" else asyncio.run(with_tasks(*load))
    print(json.dumps({"seconds": seconds}))


if __name__ == "__main__":
    main(*sys.argv[1:])

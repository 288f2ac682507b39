"""`threads|asyncio get|set COUNT N` for redis-py, on the Redis at REDIS_PORT."""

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
    db = redis.Redis(**ADDRESS)

    def loop(numbers: Iterator[int]) -> None:
        for _ in numbers:
            assert db.execute_command(*command)

    for calls in count // 10, count:
        began = time.perf_counter()
        with concurrent.futures.ThreadPoolExecutor(callers) as executor:
            list(executor.map(loop, [iter(range(calls))] * callers))
    return time.perf_counter() - began


async def with_tasks(command: tuple[str, ...], count: int, callers: int) -> float:
    async def loop(numbers: Iterator[int]) -> None:
        for _ in numbers:
            assert await db.execute_command(*command)

    async with redis.asyncio.Redis(**ADDRESS) as db:
        for calls in count // 10, count:
            began = time.perf_counter()
            await asyncio.gather(*map(loop, [iter(range(calls))] * callers))
        return time.perf_counter() - began


def main(kind: str, mode: str, count: str, callers: str) -> None:
    commands = {"get": ("GET", "bench"), "set": ("SET", "bench", VALUE)}
    redis.Redis(**ADDRESS).set("bench", VALUE)
    load = commands[mode], int(count), int(callers)
    seconds = with_threads(*load) if kind == "threads" else asyncio.run(with_tasks(*load))
    print(json.dumps({"seconds": seconds}))


if __name__ == "__main__":
    main(*sys.argv[1:])

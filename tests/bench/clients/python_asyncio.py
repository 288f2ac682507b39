"""The bench program of clients/python with asyncio. tests/clients/README.md describes it."""

import asyncio
import itertools
import json
import os
import sys
import time

import aiohttp
import insi.aio

VALUE = "x" * 64
CHUNK = bytes(1 << 18)
db = insi.aio.connect()


def bare(http):
    base = os.environ["INSI_ENDPOINT"].removesuffix("/db/api/v1") + "/db/api/v1"
    token = {"Authorization": f"Bearer {os.environ['INSI_API_KEY']}"}

    async def send(method, path, body=None, headers=token):
        async with http.request(method, base + path, data=body, headers=headers) as response:
            assert response.status == 200, await response.text()
            return json.loads(await response.read())

    def write():
        body = json.dumps({"key": "bench", "value": VALUE}).encode()
        return send("POST", "/set", body, token | {"Idempotency-Key": os.urandom(16).hex()})

    return {"bare-get": lambda: send("GET", "/get?key=bench"), "bare-set": write}


async def repeat(call, count, tasks):
    numbers = itertools.count()

    async def loop():
        while next(numbers) < count:
            await call()

    await asyncio.gather(*(loop() for _ in range(tasks)))


async def work(count: int, tasks: int, *waits_ms: int) -> dict[str, float]:
    numbers, enough, waits = itertools.count(1), asyncio.Event(), itertools.cycle(waits_ms)

    async def handle(job):
        if waits_ms:
            await asyncio.sleep(next(waits) / 1000)
        if next(numbers) == count:
            enough.set()

    began, used = time.perf_counter(), time.process_time()
    async with db.queue("bench").worker(handle, concurrency=tasks):
        await enough.wait()
    cpu = 1e6 * (time.process_time() - used) / count
    return {"seconds": time.perf_counter() - began, "cpu": cpu}


async def holds(count: int, tasks: int, ordered: int) -> None:
    job = await db.queue("held").pop()

    async def commit() -> None:
        await db.tx().holds(job, ordered=bool(ordered)).set("bench", VALUE).commit()

    await repeat(commit, count, tasks)
    await job.ack()


async def blob(size):
    await db.blobs.put("bench", (CHUNK[: size - sent] for sent in range(0, size, len(CHUNK))))
    received = 0
    async for chunk in await db.blobs.get("bench"):
        received += len(chunk)
    assert received == size


async def soak(seconds, tasks):
    numbers, jobs = itertools.count(), db.queue("soak", lease=60)
    end = time.monotonic() + seconds

    async def loop():
        while time.monotonic() < end:
            number = next(numbers)
            key = f"value/{number % 10_000}"
            await db.set(key, "x" * 300)
            await db.cache.set(f"page/{number}", "x" * 1000, ttl=3600, evict=True)
            await db.tx().get(key).push(jobs, "x" * 100).add("rounds", 1).commit()
            await db.publish("soak", "x" * 100)
            await db.tx().ack(await jobs.pop(wait=10)).add("jobs", 1).commit()

    await repeat(loop, tasks, tasks)
    return {"rounds": next(numbers)}


async def main(mode, *numbers):
    async with db, aiohttp.ClientSession() as http:
        if mode in ("soak", "work"):
            return await {"soak": soak, "work": work}[mode](*numbers)
        if mode in ("holds", "blob"):
            began = time.perf_counter()
            await {"holds": holds, "blob": blob}[mode](*numbers)
        else:
            count, tasks = numbers
            calls = {"get": lambda: db.get("bench"), "set": lambda: db.set("bench", VALUE)}
            call = (calls | bare(http))[mode]
            await repeat(call, count // 10, tasks)
            began = time.perf_counter()
            await repeat(call, count, tasks)
        return {"seconds": time.perf_counter() - began}


print(json.dumps(asyncio.run(main(sys.argv[1], *map(int, sys.argv[2:])))))

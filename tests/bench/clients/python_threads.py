"""The bench program of clients/python with threads. tests/clients/README.md describes it."""

import concurrent.futures
import itertools
import json
import os
import sys
import threading
import time

import insi
import urllib3

VALUE = "x" * 64
CHUNK = bytes(1 << 18)
db = insi.connect()


def bare(threads):
    pool = urllib3.connection_from_url(os.environ["INSI_ENDPOINT"], maxsize=threads)
    token = {"Authorization": f"Bearer {os.environ['INSI_API_KEY']}"}

    def send(method, path, body=None, headers=token):
        response = pool.urlopen(method, "/db/api/v1" + path, body, headers, retries=False)
        assert response.status == 200, response.data
        return json.loads(response.data)

    def write():
        body = json.dumps({"key": "bench", "value": VALUE}).encode()
        return send("POST", "/set", body, token | {"Idempotency-Key": os.urandom(16).hex()})

    return {"bare-get": lambda: send("GET", "/get?key=bench"), "bare-set": write}


def repeat(call, count, threads):
    numbers = itertools.count()

    def loop():
        while next(numbers) < count:
            call()

    with concurrent.futures.ThreadPoolExecutor(threads) as executor:
        for future in [executor.submit(loop) for _ in range(threads)]:
            future.result()


def after_rest(call, rest_ms):
    time.sleep(rest_ms / 1000)
    began = time.perf_counter()
    call()
    return time.perf_counter() - began


def work(count: int, threads: int, *waits_ms: int) -> dict[str, float]:
    numbers, enough, waits = itertools.count(1), threading.Event(), itertools.cycle(waits_ms)

    def handle(job):
        if waits_ms:
            time.sleep(next(waits) / 1000)
        if next(numbers) == count:
            enough.set()

    began, used = time.perf_counter(), time.process_time()
    with db.queue("bench").worker(handle, concurrency=threads):
        enough.wait()
    cpu = 1e6 * (time.process_time() - used) / count
    return {"seconds": time.perf_counter() - began, "cpu": cpu}


def holds(count: int, threads: int, ordered: int) -> None:
    job = db.queue("held").pop()

    def commit() -> None:
        db.tx().holds(job, ordered=bool(ordered)).set("bench", VALUE).commit()

    repeat(commit, count, threads)
    job.ack()


def blob(size):
    db.blobs.put("bench", (CHUNK[: size - sent] for sent in range(0, size, len(CHUNK))))
    assert sum(map(len, db.blobs.get("bench"))) == size


def soak(seconds, threads):
    numbers, jobs = itertools.count(), db.queue("soak", lease=60)
    end = time.monotonic() + seconds

    def loop():
        while time.monotonic() < end:
            number = next(numbers)
            key = f"value/{number % 10_000}"
            db.set(key, "x" * 300)
            db.cache.set(f"page/{number}", "x" * 1000, ttl=3600, evict=True)
            db.tx().get(key).push(jobs, "x" * 100).add("rounds", 1).commit()
            db.publish("soak", "x" * 100)
            db.tx().ack(jobs.pop(wait=10)).add("jobs", 1).commit()

    repeat(loop, threads, threads)
    return {"rounds": next(numbers)}


def main(mode, *numbers):
    if mode in ("soak", "work"):
        return {"soak": soak, "work": work}[mode](*numbers)
    if mode in ("holds", "blob"):
        began = time.perf_counter()
        {"holds": holds, "blob": blob}[mode](*numbers)
    else:
        count, threads, *rest = numbers
        calls = {"get": lambda: db.get("bench"), "set": lambda: db.set("bench", VALUE)}
        call = (calls | bare(threads))[mode]
        repeat(call, count // 10, threads)
        if rest:
            return {"seconds": sum(after_rest(call, *rest) for _ in range(count))}
        began = time.perf_counter()
        repeat(call, count, threads)
    return {"seconds": time.perf_counter() - began}


with db:
    print(json.dumps(main(sys.argv[1], *map(int, sys.argv[2:]))))

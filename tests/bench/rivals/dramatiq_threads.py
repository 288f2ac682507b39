"""Dramatiq on the Redis at REDIS_PORT. `fill COUNT` fills a queue, and `work COUNT N MS...`
measures one worker with N threads, until its last ack."""

import concurrent.futures
import itertools
import json
import os
import sys
import threading
import time

import dramatiq
from dramatiq.brokers.redis import RedisBroker

FILLERS = 16  # Dramatiq sends one message at a time, and Redis syncs those of all threads together

broker = RedisBroker(host="127.0.0.1", port=int(os.environ["REDIS_PORT"]))


class Acks(dramatiq.Middleware):
    def __init__(self, count: int) -> None:
        self.count, self.numbers, self.enough = count, itertools.count(1), threading.Event()

    def after_ack(self, broker: dramatiq.Broker, message: dramatiq.MessageProxy) -> None:
        if next(self.numbers) == self.count:
            self.enough.set()


def fill(count: int) -> None:
    actor = dramatiq.actor(len, actor_name="bench", broker=broker)
    with concurrent.futures.ThreadPoolExecutor(FILLERS) as executor:
        list(executor.map(actor.send, ["x" * 64] * count))


def work(count: int, threads: int, *waits_ms: int) -> None:
    waits, acks = itertools.cycle(waits_ms), Acks(count)

    @dramatiq.actor(broker=broker)
    def bench(value: str) -> None:
        time.sleep(next(waits) / 1000)

    broker.add_middleware(acks)
    broker.emit_after("process_boot")  # as Dramatiq's command does
    worker = dramatiq.Worker(broker, worker_threads=threads)
    began, used = time.perf_counter(), time.process_time()
    worker.start()
    assert acks.enough.wait(60 + count * max(waits_ms) / 1000), "the worker has stalled"
    cpu = 1e6 * (time.process_time() - used) / count
    print(json.dumps({"seconds": time.perf_counter() - began, "cpu": cpu}))
    worker.stop()


{"fill": fill, "work": work}[sys.argv[1]](*map(int, sys.argv[2:]))

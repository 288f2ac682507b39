"""RQ on the Redis at REDIS_PORT. `fill COUNT` fills a queue, and `work COUNT N` measures N workers.

A worker of RQ runs one job at a time, so each is a process. They are of its fastest kind, which
does not fork for each job, and keep no results."""

import json
import multiprocessing
import os
import sys
import time

from redis import Redis
from rq import Queue, SimpleWorker


def open_queue():
    return Queue("bench", connection=Redis("127.0.0.1", int(os.environ["REDIS_PORT"])))


def consume():
    queue = open_queue()
    SimpleWorker([queue], connection=queue.connection).work(burst=True, logging_level="WARNING")


def fill(count: int) -> None:
    jobs = [Queue.prepare_data(len, ["x" * 64], result_ttl=0) for _ in range(count)]
    open_queue().enqueue_many(jobs)


def work(count: int, processes: int) -> None:
    queue = open_queue()
    assert queue.count == count
    fork = multiprocessing.get_context("fork")
    workers = [fork.Process(target=consume) for _ in range(processes)]
    begun = time.monotonic()
    for worker in workers:
        worker.start()
    while queue.count > 0:  # a worker takes seconds to end, which must not count as work
        time.sleep(0.01)
    seconds = time.monotonic() - begun
    for worker in workers:
        worker.kill()
        worker.join()
    assert queue.failed_job_registry.count == 0
    queue.connection.flushall()
    print(json.dumps({"seconds": seconds}))


if __name__ == "__main__":
    {"fill": fill, "work": work}[sys.argv[1]](*map(int, sys.argv[2:]))

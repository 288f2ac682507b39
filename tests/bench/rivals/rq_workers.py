"""`work COUNT N` for RQ: fills a queue in the Redis at REDIS_PORT, and measures N workers.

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


def work():
    queue = open_queue()
    SimpleWorker([queue], connection=queue.connection).work(burst=True, logging_level="WARNING")


def main():
    count, concurrency = map(int, sys.argv[2:])
    queue = open_queue()
    queue.enqueue_many([Queue.prepare_data(len, ["x" * 64], result_ttl=0) for _ in range(count)])

    workers = [multiprocessing.get_context("fork").Process(target=work) for _ in range(concurrency)]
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
    main()

"""The bench program for Celery, on the broker and the backend that the environment names."""

import json
import statistics
import subprocess
import sys
import time
from pathlib import Path

import insi.celery  # noqa: F401
from celery import Celery
from celery.result import ResultSet

PATIENCE = 600
VALUE = "x" * 64
app = Celery("celery_tasks")


@app.task(name="echo")
def echo(text: str) -> str:
    return text


def lone_task() -> float:
    begun = time.monotonic()
    assert echo.delay(VALUE).get(PATIENCE) == VALUE
    return time.monotonic() - begun


def measure(count: int) -> dict[str, float]:
    assert ResultSet([echo.delay(VALUE) for _ in range(50)]).get(PATIENCE)  # the pool is up
    times = sorted(lone_task() for _ in range(max(count // 5, 1)))
    begun = time.monotonic()
    assert ResultSet([echo.delay(VALUE) for _ in range(count)]).get(PATIENCE) == [VALUE] * count
    seconds = time.monotonic() - begun
    median, p99 = statistics.median(times), times[len(times) * 99 // 100]
    return {"seconds": seconds, "median": median, "p99": p99}


def main(pool: str, count: str, concurrency: str) -> None:
    command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "celery", "--quiet"]
    command += ["--app=celery_tasks", "worker", "--without-mingle", "--loglevel=ERROR"]
    command += [f"--pool={pool}", f"--concurrency={concurrency}"]
    with subprocess.Popen(command, cwd=Path(__file__).parent, stdout=subprocess.DEVNULL) as worker:
        try:
            print(json.dumps(measure(int(count))))
        finally:
            worker.terminate()


if __name__ == "__main__":
    main(*sys.argv[1:])

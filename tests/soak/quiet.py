"""A tenant that does a little of everything, five times a second, for as many seconds as its
argument says. It fails at its first error, in a call or in the background."""

import json
import logging
import queue
import sys
import time

import insi


class Complaints(logging.Handler):
    """Collects what background work reports."""

    lines: queue.SimpleQueue[str] = queue.SimpleQueue()

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.put(record.getMessage())


def main(seconds: float) -> None:
    logging.getLogger("insi").addHandler(Complaints(logging.WARNING))
    end, times = time.monotonic() + seconds, []
    # A refusal by a shared bound would last for minutes, so this timeout does not hide it.
    with insi.connect(timeout=10) as db:
        jobs = db.queue("jobs", lease=30, max_attempts=1, dead="dead")
        db.cache.set("kept", "unmarked", ttl=2 * seconds)
        with (
            db.lock("leader", ttl=10) as lock,
            db.register("services/quiet", "here", ttl=10),
            db.subscribe("news") as events,
            jobs.worker(lambda job: job.tx.add("jobs", 1)),
        ):
            while time.monotonic() < end:
                began, text = time.monotonic(), str(len(times))
                db.set("value", text)
                db.cache.set(f"entry/{text}", text, ttl=10)
                db.tx().holds(lock).push(jobs, text).publish("news", text).add("rounds", 1).commit()
                assert next(events).data == db.get("value").text == text
                assert db.cache.get("kept") and db.cache.get("services/quiet")
                assert Complaints.lines.empty(), Complaints.lines.get()
                times.append(time.monotonic() - began)
                time.sleep(0.2)
            while db.counter("jobs").get() < len(times):
                assert time.monotonic() < end + 30, "a job was lost"
                time.sleep(0.2)
    times.sort()
    median, longest = (round(1000 * took) for took in (times[len(times) // 2], times[-1]))
    print(json.dumps({"rounds": len(times), "median_ms": median, "longest_ms": longest}))


main(float(sys.argv[1]))

"""Pops that wait, and the lengths of a queue."""

import threading
import time

from .client import expect

NOTHING_DONE = dict.fromkeys(
    ["pushed", "completed", "failed", "run_seconds", "timed_runs", "waiting"], 0
)


class Popper:
    """A pop in a thread of its own: the answer, and when it came."""

    def __init__(self, client, wait, key="q", leases=False):
        self.client, self.answer, self.at = client, None, None
        self.fields = {} if leases else {"lease": 0}  # with `leases`, that of the queue
        self.thread = threading.Thread(target=self._run, args=(key, wait), daemon=True)
        self.thread.start()

    def _run(self, key, wait):
        self.answer = self.client.pop(key, wait=wait, **self.fields)
        self.at = time.monotonic()

    def join(self, timeout=30):
        self.thread.join(timeout)
        assert not self.thread.is_alive(), "no answer"
        return self.answer


def lengths(client, key="q"):
    answer = expect(client.queue_length(key), 200).json
    return answer["length"], answer["leased"], answer["delayed"]

"""A web application to which `insic work --post` sends jobs."""

from fake_server import Answer, FakeServer, answer
from harness.wait import until

SECRET = "Zq8vN2xL0pR7/wT4kY6mB1cH9"
READY, DONE = answer(outcome="ready"), answer(outcome="done")
LOGIN = Answer(200, b"<h1>Please\n  sign in</h1>")


def done(*calls):
    return answer(outcome="done", do=calls)


class Route(FakeServer):
    """`script` has a list of responses for the value of a job; after them, the job gets `usual`. A
    response may be a function of the job. While `outage` is set, all requests get that."""

    def __init__(self, **how):
        super().__init__(respond=self._respond, **how)
        self.script, self.usual, self.outage = {}, DONE, None
        self.tokens = lambda token: token == SECRET
        self.refused = []  # the bodies that have met an outage

    def _respond(self, asked):
        body = asked.json
        if outage := self.outage:
            self.refused.append(body)
            return outage
        if not self.tokens(asked.token):
            return Answer(401, b"")
        if body == {"probe": True}:
            return READY
        left = self.script.get(body["value"])
        response = left.pop(0) if left else self.usual
        return response(body) if callable(response) else response

    @property
    def jobs(self):
        return [asked.json for asked in self.asked if "job" in asked.json]

    def await_jobs(self, count):
        until(lambda: len(self.jobs) >= count, f"the route gets {count} jobs")


def start_worker(insic, route, *flags):
    """For the queue q."""
    insic.environment.setdefault("INSI_POST_SECRET", SECRET)
    return insic.start("work", "q", "--post", f"{route.url}/jobs?of=q", *flags)


def await_drained(client, timeout=30):
    """Returns the counters of the queue q."""

    def drained():
        queue = client.queue_length("q").json
        states = ("length", "leased", "delayed", "blocked")
        return all(queue.get(state) == 0 for state in states) and queue

    return until(drained, "the queue is empty", timeout, 0.05)

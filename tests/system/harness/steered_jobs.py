"""Queues whose jobs have failed, died, and were moved, removed and purged."""

from contextlib import closing

from .client import expect

HOUR = 3600
ITEMS = {  # value, attempts, error, from
    ("jobs", "ready"): [("failed", 1, "no disk", None), ("moved", 0, None, None)],
    ("jobs", "leased"): [("held", 1, None, None)],
    ("jobs", "delayed"): [("nacked", 1, "not yet", None), ("delayed", 0, None, None)],
    ("dead", "ready"): [("died", 2, "no luck", "jobs")],
    ("spare", "ready"): [],
}


class SteeredJobs:
    """check() looks whether a node still shows each job as it was. It changes nothing."""

    def __init__(self, cluster, node):
        self.token, self.jobs = cluster.create_key("steered", cluster.number(node)), {}
        with closing(node.client(self.token)) as client:

            def push(queue, value, **fields):
                self.jobs[value] = expect(client.push(queue, value, **fields), 200).json["job"]

            def pop():
                return expect(client.pop("jobs"), 200).json["id"]

            expect(client.queue_new("jobs", lease=HOUR, max_attempts=2, dead="dead"), 200)
            for value in ("died", "held", "removed", "nacked", "failed"):
                push("jobs", value)
            push("jobs", "delayed", delay=2 * HOUR)
            for error in ("first try", "no luck"):
                expect(client.nack("jobs", pop(), error=error), 200)
            _, self.removed, nacked, failed = (pop() for _ in range(4))
            expect(client.queue_remove("jobs", [self.jobs["removed"]]), 200)
            expect(client.nack("jobs", nacked, error="not yet", delay=HOUR), 200)
            expect(client.nack("jobs", failed, error="no disk"), 200)
            expect(client.queue_new("spare"), 200)
            for value in ("purged", "moved"):
                push("spare", value)
            expect(client.queue_move("spare", to="jobs", jobs=[self.jobs["moved"]]), 200)
            expect(client.queue_purge("spare"), 200)
            expect(client.queue_new("jobs", paused=True), 200)

    def check(self, node):
        with closing(node.client(self.token)) as client:
            for (queue, state), expected in ITEMS.items():
                items = client.all_items(queue, state=state)
                fields = ("value", "attempts", "error", "from")
                assert [tuple(map(one.get, fields)) for one in items] == expected
                for item in items:
                    assert item["job"] == self.jobs[item["value"]] and "age" in item
                    assert client.all_items(queue, job=item["job"])[0]["state"] == state
            assert expect(client.queue_length("jobs"), 200).json["paused"] is True
            expect(client.pop("jobs"), 404, "QUEUE_EMPTY")
            expect(client.ack("jobs", self.removed), 409, "LEASE_LOST")

"""Writes whose outcome depends on an index that the client got earlier: a fence, the id of a lease, or
the index of a value. Clients rely on these outcomes, whatever happens to the cluster later."""

from contextlib import closing

from .client import expect


class Claims:
    """Locks and leases, some given back and some still held, and a write with an idempotency key."""

    def __init__(self, cluster, node):
        self.token = cluster.create_key("claims")
        with closing(node.client(self.token)) as client:
            first = expect(client.acquire("lock", ttl=3600, owner="first"), 200).json["fence"]
            expect(client.release("lock", first), 200)
            self.fence = expect(client.acquire("lock", ttl=3600, owner="second"), 200).json["fence"]
            expect(client.queue_new("jobs", lease=3600), 200)
            for job in ("done", "held", "delayed", "waiting"):
                expect(client.push("jobs", job), 200)
            done, self.held, delayed = (expect(client.pop("jobs"), 200).json["id"] for _ in range(3))
            expect(client.ack("jobs", done), 200)
            expect(client.nack("jobs", delayed, delay=3600), 200)
            self.bumped = self._bump(client).body

    @staticmethod
    def _bump(client):
        return expect(client.post("/bump", {"key": "once", "value": 1}, "key"), 200)

    def check(self, node):
        with closing(node.client(self.token)) as client:
            holders = expect(client.lock_get("lock"), 200).json["holders"]
            assert [(one["owner"], one["fence"]) for one in holders] == [("second", self.fence)]
            jobs = expect(client.queue_length("jobs"), 200).json
            assert (jobs["length"], jobs["leased"], jobs["delayed"]) == (1, 1, 1)
            expect(client.renew("lock", self.fence, ttl=3600), 200)
            expect(client.extend("jobs", self.held, 3600), 200)
            assert self._bump(client).body == self.bumped

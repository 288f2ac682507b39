"""Writes whose outcome depends on an index that the client got earlier: a fence, the id of a lease, or
the index of a value. Clients rely on these outcomes, whatever happens to the cluster later."""

from contextlib import closing

from .client import expect
from .subscriber import Subscriber
from .wait import until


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


class Orders:
    """Transactions over all three workers. Each names a fence, a lease and the index of a value."""

    def __init__(self, cluster):
        self.token, self.count = cluster.create_key("orders"), 0

    def place(self, node):
        """One transaction is applied. Before it, storage and cacheq each refuse one."""
        with closing(node.client(self.token)) as client:
            fence = expect(client.acquire("lock", ttl=3600), 200).json["fence"]
            index = expect(client.set("state", "open"), 200).index
            expect(client.queue_new("jobs", lease=3600), 200)
            expect(client.push("jobs", "order"), 200)
            calls = [
                {"call": "/check", "key": "state", "index": index},
                {"call": "/lock/release", "key": "lock", "fence": fence},
                {"call": "/queue/ack", "key": "jobs", "id": expect(client.pop("jobs"), 200).json["id"]},
                {"call": "/bump", "key": "orders", "value": 1},
                {"call": "/cache/bump", "key": "orders", "value": 1, "ttl": 3600},
                {"call": "/events", "topic": "orders", "data": 2 * self.count},
                {"call": "/events", "topic": "orders", "data": 2 * self.count + 1},
            ]
            for kind in ("values", "cache"):
                check = {"call": "/check", "of": kind, "key": "orders", "exists": False}
                expect(client.post("/transaction", {"do": [*calls, check]}), 409, "CONFLICT")
            self.request = ("/transaction", {"do": calls}, f"order-{self.count}")
            self.answer = expect(client.post(*self.request), 200).body
        self.count += 1

    def check(self, node):
        with closing(node.client(self.token)) as client:
            assert expect(client.post(*self.request), 200).body == self.answer
            assert expect(client.get("orders"), 200).data == str(self.count)
            assert expect(client.cache_get("orders"), 200).data == str(self.count)
            assert expect(client.lock_get("lock"), 200).json["holders"] == []
            assert expect(client.queue_length("jobs"), 200).json["leased"] == 0
        with Subscriber(node, self.token, "orders", after=0) as subscriber:
            until(lambda: len(subscriber.events) >= 2 * self.count, "each order has its events")
            assert [event["data"] for event in subscriber.events] == list(range(2 * self.count))

"""Past runs of queues."""

from . import metrics
from .client import expect


def page(client, key, **query):
    return client.get_path("/queue/runs", key=key, **query)


def runs(client, key, limit=1000, **query):
    """Those of all pages, the newest first."""
    found, after = [], ""
    while after is not None:
        answer = expect(page(client, key, limit=limit, after=after, **query), 200)
        found += answer.data
        after = answer.json.get("next")
    return found


def story(client, key, job):
    return [run["outcome"] for run in reversed(runs(client, key, job=job))]


def without_times(found):
    """What stays the same as time passes."""
    return [run | {"ended_ago": None, "age": None} for run in found]


def push_all(client, key, values):
    """In one transaction, which may be refused."""
    pushes = [{"call": "/queue/push", "key": key, "value": value} for value in values]
    return client.post("/transaction", {"do": pushes})


def drain(client, key):
    """Acks all ready jobs, and returns their number."""
    count = 0
    while items := client.pop(key, count=1000, lease=600).json.get("items"):
        expect(client.ack(key, [item["id"] for item in items]), 200)
        count += len(items)
    return count


def kept_bytes(root):
    return metrics.read(root).get("queue_runs_bytes")

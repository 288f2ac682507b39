"""The calls of a batch of jobs."""

from .client import expect
from .wait import until


def step(verb, key, **fields):
    """One call of a transaction."""
    return {"call": f"/queue/batch/{verb}", "key": key} | fields


def call(client, *calls):
    return client.call("POST", "/transaction", {"do": calls})


def write(client, verb, key, **fields):
    return client.post(f"/queue/batch/{verb}", {"key": key} | fields)


def begin(client, key, then="reports", **fields):
    expect(write(client, "new", key, then=then, **fields), 200)


def push_parts(client, queue, batch, values):
    push = {"call": "/queue/push", "key": queue, "batch": batch}
    for at in range(0, len(values), 1000):
        expect(call(client, *(push | {"value": value} for value in values[at : at + 1000])), 200)


def progress(client, key):
    shown = expect(client.get_path("/queue/batch/get", key=key), 200).json
    return tuple(shown[name] for name in ("state", "ended", "open", "succeeded", "failed"))


def failures(client, key, limit=1000):
    found, after = [], ""
    while after is not None:
        page = client.get_path("/queue/batch/failures", key=key, limit=limit, after=after)
        found += expect(page, 200).data
        after = page.json.get("next")
    return found


def final_job(client, queue="reports", error=None):
    """Leases it. The queue may not exist yet. With `error`, it must first be such a dead letter."""
    if error:
        dead = queue + "~dead"
        (letter,) = until(lambda: client.queue_items(dead).json.get("data"), "the final job dies")
        assert (letter["error"], letter["from"]) == (error, queue)
        expect(client.queue_move(dead), 200)

    def pop():
        answer = client.pop(queue, wait=5, lease=600)
        return answer.status == 200 and answer.json

    return until(pop, "the final job comes")

"""Steps and signals over plain HTTP. A `lease` is the response of a pop."""

from .client import expect


def step(client, lease, name, value="1", **fields):
    body = {"key": lease["key"], "id": lease["id"], "lease": 600, "step": name, "value": value}
    return client.post("/queue/step", body | fields)


def signal(client, job, name="go", value="2", key="q", **fields):
    body = {"key": key, "job": job, "signal": name, "value": value}
    return client.post("/queue/signal", body | fields)


def signal_by_key(client, order_key, name="go", value="2", key="q", **fields):
    body = {"key": key, "order_key": order_key, "signal": name, "value": value}
    return client.post("/queue/signal", body | fields)


def ack(client, lease, **fields):
    nothing_read = {"taken": []} if "restart" in fields else {}
    return client.post(
        "/queue/ack", {"key": lease["key"], "id": lease["id"]} | nothing_read | fields
    )


def postpone(client, lease, delay=600):
    expect(client.nack(lease["key"], lease["id"], counts=False, delay=delay), 200)


def shown(client, job, key="q"):
    """The job in the list of its queue, with its state and its journal."""
    [item] = expect(client.queue_items(key, job=job, journal="true"), 200).data
    return item

"""Plays the worker of a job with steps, and stores the entries that the libraries store."""

import json
import time

from .client import expect

DAY = 86400


def step(name, value=None):
    return {"step": name, "value": json.dumps(value)}


def signal(name, value=True, **unique):
    return {"signal": name, **unique, "value": json.dumps(value)}


def pause(name, seconds=DAY):
    """name: "#sleep NAME" or "#wait N SIGNAL"."""
    return step(name, round((time.time() + seconds) * 1000))


def record(client, job, *steps):
    """job: the response to its pop."""
    for entry in steps:
        lease = {"key": job["key"], "id": job["id"], "lease": 600}
        expect(client.post("/queue/step", lease | entry), 200)


def send(client, key, job, entry):
    return client.post("/queue/signal", {"key": key, "job": job} | entry)


def suspend(client, key, *steps):
    """Takes the next job, records these steps, and postpones it for a day. Returns its id."""
    job = expect(client.pop(key, lease=600), 200).json
    record(client, job, *steps)
    expect(client.nack(key, job["id"], counts=False, delay=DAY), 200)
    return job["job"]


def begin(client, key, value, *steps, **options):
    """Like suspend, for a new job. The queue must have no ready one."""
    expect(client.push(key, value, **options), 200)
    return suspend(client, key, *steps)


def item(client, key, job):
    [found] = expect(client.queue_items(key, job=job, journal="true"), 200).data
    return found

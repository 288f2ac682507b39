"""Pipelines of small writes, which share entries of the log."""

import random

from .client import expect, results_of
from .idempotency import NAME

# Writes that change nothing, by the beginning of the paths that they can be merged with.
IDLE = {
    ("/cache/", "/queue/"): [
        {"call": "/cache/delete", "body": {"key": "never set"}},
        {"call": "/queue/push", "body": {"key": "never created", "value": ""}},
    ],
    ("/",): [
        {"call": "/delete", "body": {"key": "never set"}},
        {"call": "/cas", "body": {"key": "never set", "old_value": "", "new_value": ""}},
    ],
}


def call(path, **body):
    return {"call": path, "body": body}


def sets(keys, value="1"):
    return [call("/set", key=key, value=value) for key in keys]


def with_slots(calls, number=1, name=NAME):
    """Gives each call a key, and this number in the slot of its place."""
    return [
        {"idempotency_key": f"{name}{place} {number}", "slot": f"{name}{place}:{number}"} | one
        for place, one in enumerate(calls)
    ]


def attempt(client, calls, number=1, name=NAME, **fields):
    """The answer to the whole pipeline."""
    return client.post("/pipeline", {"do": with_slots(calls, number, name)} | fields)


def merge(client, calls, number=1, name=NAME, **fields):
    """An Answer for each call."""
    return results_of(attempt(client, calls, number, name, **fields))


def indexes(answers):
    return [expect(answer, 200).index for answer in answers]


def post_among_others(client, path, body, key):
    """Like client.post, but mostly as a call of a pipeline. At another node it has other
    neighbours."""
    chance = random.Random(f"{key} {client.connection.port}")
    count = chance.choice([0, 1, 2, 5, 20])
    if key is None or count == 0 or path == "/queue/pop":
        return client.post(path, body, key)
    idle = next(idle for paths, idle in IDLE.items() if path.startswith(paths))
    calls, place = chance.choices(idle, k=count), chance.randrange(count)
    calls[place] = {"call": path, "body": body, "idempotency_key": key}
    whole = client.post("/pipeline", {"do": calls})
    if whole.status != 200:
        return whole
    answer = results_of(whole)[place]
    answer.headers = whole.headers
    return answer

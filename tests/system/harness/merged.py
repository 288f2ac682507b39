"""Merged pipelines: writes that share one Idempotency-Key, and one entry of the log."""

import random

from .client import expect, results_of
from .idempotency import NAME, send

# Writes that change nothing, by the beginning of the paths that they can be merged with.
IDLE = {
    ("/cache/", "/queue/"): {"call": "/cache/delete", "body": {"key": "never set"}},
    ("/",): {"call": "/delete", "body": {"key": "never set"}},
}


def call(path, **body):
    return {"call": path, "body": body}


def sets(keys, value="1"):
    return [call("/set", key=key, value=value) for key in keys]


def withdrawn(one):
    return one | {"withdrawn": True}


def attempt(client, calls, number=1, name=NAME):
    """The answer to the whole pipeline, which has this number in a slot."""
    return send(client, "/pipeline", {"do": calls}, number, name)


def merge(client, calls, number=1, name=NAME):
    """An Answer for each call."""
    return results_of(attempt(client, calls, number, name))


def indexes(answers):
    return [expect(answer, 200).index for answer in answers]


def post_among_others(client, path, body, key):
    """Like client.post, but mostly as a call of a merged pipeline. The key decides on its place
    and its neighbours, so a repetition is the same pipeline."""
    chance = random.Random(key)
    count = chance.choice([0, 1, 2, 5, 20])
    if key is None or count == 0 or path == "/transaction":
        return client.post(path, body, key)
    calls = [next(idle for paths, idle in IDLE.items() if path.startswith(paths))] * count
    place = chance.randrange(count)
    calls[place] = {"call": path, "body": body}
    whole = client.post("/pipeline", {"do": calls}, key)
    if whole.status != 200:
        return whole
    answer = results_of(whole)[place]
    answer.headers = whole.headers
    return client.post(path, body, key) if answer.error_type == "NOT_MERGED" else answer

"""Sample bodies of calls, and ways to send them, for tests that try one rule on many calls."""

import pytest

from .client import NO_JOB, expect

# Writes that take conditions on their key, and their fields besides the key.
ON_KEYS = {
    "/set": {"value": "9"},
    "/delete": {},
    "/append": {"value": "9"},
    "/bump": {"value": 9},
    "/cache/set": {"value": "9"},
    "/cache/delete": {},
    "/cache/bump": {"value": 9},
    "/atomic/add": {"delta": 9},
    "/atomic/delete": {},
}
# Writes that take no such conditions, and their bodies.
OTHERS = {
    "/setnx": {"key": "k", "value": "1"},
    "/cas": {"key": "k", "old_value": "3", "new_value": "1"},
    "/cache/setnx": {"key": "k", "value": "1"},
    "/cache/cas": {"key": "k", "old_value": "3", "new_value": "1"},
    "/batchset": {"items": [{"key": "k", "value": "1"}]},
    "/batchdelete": {"keys": ["k"]},
    "/delete/prefix": {"prefix": "k"},
    "/cache/touch": {"key": "k"},
    "/atomic/new": {"key": "k"},
    "/lock/acquire": {"key": "k"},
    "/lock/renew": {"key": "k", "fence": 1},
    "/lock/release": {"key": "k", "fence": 1},
    "/queue/new": {"key": "k"},
    "/queue/pop": {"key": "k"},
    "/queue/ack": {"key": "k", "id": "1-1-1"},
    "/queue/nack": {"key": "k", "id": "1-1-1"},
    "/queue/extend": {"key": "k", "id": "1-1-1", "lease": 60},
    "/queue/step": {
        "key": "k",
        "id": "1-1-1",
        "lease": 60,
        "step": "a",
        "value": "1",
        "renew": True,
    },
    "/queue/signal": {"key": "k", "job": NO_JOB, "signal": "a", "value": "1", "unique": "u"},
    "/queue/delete": {"key": "k"},
    "/queue/move": {"key": "k", "to": "d", "jobs": [NO_JOB]},
    "/queue/remove": {"key": "k", "jobs": [NO_JOB]},
    "/queue/purge": {"key": "k"},
    "/queue/batch/new": {"key": "k", "then": "d", "seal_after": 600},
    "/queue/batch/seal": {"key": "k"},
    "/queue/batch/cancel": {"key": "k"},
    "/queue/batch/delete": {"key": "k"},
}
# For each kind of keys: the prefix of its paths, and a call that creates a key.
KINDS = {
    "values": ("", {"call": "/set", "value": "1"}),
    "atomics": ("/atomic", {"call": "/atomic/add", "delta": 1}),
    "cache": ("/cache", {"call": "/cache/set", "value": "1"}),
}
each_kind = pytest.mark.parametrize("of", KINDS)


def fill(api, of, keys):
    for at in range(0, len(keys), 1000):
        calls = [KINDS[of][1] | {"key": key} for key in keys[at : at + 1000]]
        expect(api.post("/transaction", {"do": calls}), 200)


def alone(client, path, body):
    return client.post(path, body)


def in_transaction(client, path, body):
    answer = client.post("/transaction", {"do": [{"call": path} | body]})
    assert len(answer.json["results"]) == 1 if answer.status == 200 else answer.json["call"] == 0
    return answer


both_ways = pytest.mark.parametrize("send", [alone, in_transaction])

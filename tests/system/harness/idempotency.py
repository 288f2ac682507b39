"""Writes that can be retried, and how to send them with an Idempotency-Slot."""

from .client import expect

REPLAYED = "Idempotency-Replayed"
WRITES = [
    ("/set", {"key": "a", "value": "1"}),
    ("/delete", {"key": "a"}),
    ("/setnx", {"key": "b", "value": "1"}),
    ("/cas", {"key": "number", "old_value": "5", "new_value": "6"}),
    ("/bump", {"key": "number", "value": 3}),
    ("/append", {"key": "text", "value": "more"}),
    ("/batchset", {"items": [{"key": "c", "value": "1"}, {"key": "d", "value": "2"}]}),
    ("/batchdelete", {"keys": ["c", "d"]}),
    ("/cache/set", {"key": "a", "value": "1", "ttl": 60}),
    ("/cache/setnx", {"key": "b", "value": "1"}),
    ("/cache/cas", {"key": "a", "old_value": "1", "new_value": "2"}),
    ("/cache/bump", {"key": "n", "value": 2}),
    ("/cache/touch", {"key": "b", "ttl": 60}),
    ("/cache/delete", {"key": "b"}),
    ("/atomic/new", {"key": "n"}),
    ("/atomic/add", {"key": "n", "delta": 7}),
    ("/atomic/add", {"key": "n", "delta": -7, "exact": True}),
    ("/atomic/delete", {"key": "n"}),
    ("/delete/prefix", {"prefix": "b"}),
    ("/delete/prefix", {"prefix": "a", "of": "cache"}),
    ("/queue/new", {"key": "q"}),
    ("/queue/push", {"key": "q", "value": "item"}),
    ("/queue/push", {"key": "q", "value": "item", "delay": 60}),
    ("/queue/new", {"key": "r", "paused": True}),
    ("/queue/move", {"key": "q", "to": "r"}),
    ("/queue/purge", {"key": "r"}),
    ("/queue/delete", {"key": "q"}),
    ("/events", {"topic": "t", "data": {"a": 1}}),
]
NAME = "0123456789abcdef"
BUMP = {"key": "n", "value": 1}


def send(client, path, body, number, name=NAME):
    return client.post(path, body, f"{name} {number}", f"{name}:{number}")


def first_time(answer, status=200):
    assert expect(answer, status).headers[REPLAYED] is None, answer
    return answer


def expect_replay(answer, first):
    found = answer.status, answer.headers[REPLAYED], answer.body
    assert found == (first.status, "true", first.body), (found, first)


def calls(*more):
    return {"do": [{"call": "/bump"} | BUMP, *more]}

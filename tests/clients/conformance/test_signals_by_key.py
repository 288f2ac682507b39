"""Signals that find their job by its order key."""

from harness import quotas
from harness.client import expect

from .runs import find


def push(api, key, queue="jobs", **fields):
    expect(api.post("/queue/new", {"key": queue, "max_attempts": 9, "dead": "dead"}), 200)
    body = {"key": queue, "value": "x", "order_key": key} | fields
    return expect(api.post("/queue/push", body), 200).json["job"]


def pop(api, queue="jobs"):
    return expect(api.post("/queue/pop", {"key": queue, "lease": 600}), 200).json["id"]


def push_dead_letter(api, key, queue="jobs"):
    job = push(api, key, queue)
    expect(api.post("/queue/nack", {"key": queue, "id": pop(api, queue), "dead": True}), 200)
    return job


def send(db, key, queue="jobs", **options):
    """As a webhook would, which knows none of the queue's settings."""
    arguments = {"order_key": key, "name": "paid", "data": 7} | options
    return db.open("queue", name=queue).start("queue.signal_by_key", **arguments)


def signals(api, job):
    item = find(api, job) or find(api, job, "dead")
    return [(entry["signal"], entry["value"]) for entry in item.get("journal", [])]


def test_the_signal_reaches_the_holder_of_the_key_or_else_the_queue_s_dead_letter(db, api):
    others = [push_dead_letter(api, key, "other") for key in ("dead", "foreign")]
    others.append(push_dead_letter(api, "ready"))
    found = {"dead": push_dead_letter(api, "dead"), "running": push(api, "running")}
    pop(api)
    found |= {"asleep": push(api, "asleep", delay=600), "ready": push(api, "ready")}
    others += [push(api, key, priority=1) for key in ("running", "asleep", "ready")]
    for key in found:
        for unique in ("event 1", "event 1", "event 2"):
            send(db, key, unique=unique).result()
    for key, queue in [("foreign", "jobs"), ("unknown", "jobs"), ("ready", "missing")]:
        send(db, key, queue).error("NotFound")
    for key, job in found.items():
        assert signals(api, job) == [("paid", "7")] * 2, key
    assert not any(signals(api, job) for job in others)


def test_a_mistake_does_not_pass_for_an_ended_job(db, api):
    job = push(api, "9")
    for key, wrong in [("", {}), ("10", {"data": None}), ("10", {"name": ""})]:
        assert not send(db, key, **wrong).error().is_a("NotFound"), wrong
    assert not signals(api, job)


def test_nor_does_the_lack_of_a_right(connect, api, three):
    root, scope = connect(token=three.settings.root_token()), quotas.shown(api)["scope"]

    def with_rights(*rights):
        key = root("admin.add_key", name="hook", scope=scope, only={"rights": rights})["key"]
        return connect(token=key)

    letter, job = push_dead_letter(api, "dead"), push(api, "ready")
    send(with_rights("read"), "ready").error("Forbidden")
    send(with_rights("read", "write"), "dead").result()
    assert signals(api, letter) == [("paid", "7")] and not signals(api, job)

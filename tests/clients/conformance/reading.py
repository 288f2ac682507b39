"""What a scope really holds, read with the harness's client instead of a library."""

from harness.client import expect


def values(api, prefix=""):
    return {item["key"]: item["value"] for item in api.iterate_all(prefix, values="true")}


def counter(api, key):
    return expect(api.atomic_get(key), 200).json["value"]


def holders(api, key):
    return expect(api.lock_get(key), 200).json["holders"]


def waiting(api, key):
    return expect(api.lock_get(key), 200).json["waiting"]


def items(api, queue):
    """How many are ready, leased and delayed."""
    found = expect(api.queue_length(queue), 200).json
    return found["length"], found["leased"], found["delayed"]

"""The driver of insic, for the tests that are marked `also_insic`. Each call is a process, so a
client is only its flags. ../README.md describes the protocol."""

import base64
import json
import os
import re
import subprocess
import sys
import threading

INSIC = os.path.join(os.environ.get("INSI_BUILD", sys.argv[1]), "insic")
KINDS = {
    "Unavailable": ["Unavailable", "NO_LEADER", "UPGRADE_PENDING", "RATE_LIMITED"],
    "BadRequest": ["BAD_REQUEST", "KEY_TOO_LONG", "VALUE_TOO_LARGE", "TTL_TOO_LONG"],
    "Conflict": ["CONFLICT"],
    "NotFound": ["NOT_FOUND"],
}
# What insic prints if it has no refusal of a node, or must not trust it. The first match counts.
TYPES = {
    r"\(OUTCOME_UNKNOWN\)": "OutcomeUnknown",
    "has no path": "NoSuchCall",
    "did not come from an INSI server": "BadResponse",
    "no node responded|did not respond": "Unavailable",
}


class Failed(Exception):
    def __init__(self, message, refusal):
        found = (name for pattern, name in TYPES.items() if re.search(pattern, message))
        self.type = next(found, refusal.get("error_type", "Error"))
        self.members = {
            "type": self.type,
            "kinds": [kind for kind, types in KINDS.items() if self.type in types],
            "message": message,
            "reason": refusal.get("reason"),
        }


class Client:
    def __init__(self, endpoints=(), token=None, timeout=None, follow_leader=None):
        self.flags = ["--endpoint", ",".join(endpoints)] if endpoints else []
        self.flags += ["--timeout", f"{timeout or 30}s"]
        self.flags += ["--key", token] if token else []

    def run(self, *words, stdin=b""):
        """Returns the response."""
        command = ["setpriv", "--pdeathsig", "KILL", INSIC, "-o", "json", *self.flags, *words]
        how = {"input": stdin, "capture_output": True}
        done = subprocess.run(command, check=False, **how)
        response = json.loads(done.stdout) if done.stdout.startswith(b"{") else {}
        if done.returncode:
            raise Failed(done.stderr.decode(), response)
        return response

    def write(self, *words, value):
        """`words` end with the key."""
        data = value.encode() if isinstance(value, str) else base64.b64decode(value["base64"])
        return self.run(*words, "-", stdin=data)["index"]


def get(db, key):
    try:
        found = db.run("get", key)
    except Failed as error:
        if error.type != "NOT_FOUND":
            raise
        return None
    value = {"base64": found["data"]} if "encoding" in found else found["data"]
    return {"key": key, "value": value, "index": found["index"]}


def set_value(db, key, value, exists=None):
    return db.write("set", *(["--if-absent"] if exists is False else []), key, value=value)


def call(db, path, body=None):
    """insic has no command for any path, so this knows those that the tests use."""
    match path:
        case "/atomic/add":
            return db.run("atomic", "add", body["key"], str(body["delta"]))
        case "/queue/pop":
            return db.run("queue", "pop", body["key"], "--lease", "0s")
        case "/alias/set":
            return db.run("alias", "add")
    raise ValueError(f"no command for {path}")


def transact(db, calls):
    assert all(one["op"] == "add" for one in calls)
    do = [{"call": "/atomic/add", "key": one["key"], "delta": one["amount"]} for one in calls]
    return db.run("transaction", json.dumps(do))


def rate_limit(db, key, limit, per):
    return {"allowed": int(db.run("cache", "bump", key, "1", f"{per}s")["value"]) <= limit}


def put_blob(db, key, file, if_absent=False):
    return db.run("blob", "put", key, file, *(["--if-absent"] if if_absent else []))


def get_blob(db, key, file):
    db.run("blob", "get", key, file)
    return {"size": os.path.getsize(file)}


OPS = {
    "connect": lambda _, **options: Client(**options),
    "close": lambda db: None,
    "call": call,
    "get": get,
    "set": set_value,
    "create": lambda db, key, value: db.write("setnx", key, value=value),
    "append": lambda db, key, value: db.write("append", key, value=value),
    "cas": lambda db, key, old, value: db.write("cas", key, old, value=value),
    "cache.add": lambda db, key, amount: db.run("cache", "bump", key, amount)["value"],
    "counter.add": lambda db, key, amount: db.run("atomic", "add", key, amount)["text"],
    "counter.take": lambda db, key, amount: db.run("atomic", "add", key, f"-{amount}", "--exact"),
    "rate_limit": rate_limit,
    "tx": transact,
    "publish": lambda db, topic, data: db.run("publish", topic, json.dumps(data), "--json"),
    "queue": lambda db, name: (db, name),
    "queue.push": lambda queue, value: queue[0].write("queue", "push", queue[1], value=value),
    "blobs.put": put_blob,
    "blobs.get": get_blob,
    "admin.create_key": lambda db, name: db.run("api", "add", name),
}

objects, printing = {}, threading.Lock()


def serve(request):
    number, op = request["id"], request["op"]
    try:
        objects[number] = OPS[op](objects.get(request.get("on")), **request["args"])
        reply = {"result": None if op in ("connect", "queue") else objects.pop(number)}
    except Failed as error:
        reply = {"error": error.members}
    except Exception as error:  # noqa: BLE001 (the test would wait for the reply)
        reply = {"error": {"type": "Driver", "kinds": [], "message": repr(error)}}
    with printing:
        print(json.dumps({"id": number} | reply), flush=True)


for line in sys.stdin:
    threading.Thread(target=serve, args=[json.loads(line)], daemon=True).start()

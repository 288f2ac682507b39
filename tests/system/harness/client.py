"""A client as an application would use it: one keep-alive connection, JSON, no retries.

Python's own http.client, so that the server is tested against an independent implementation. For
bytes that no well-behaved client would send there is raw.py."""

import http.client
import json
import ssl
import threading
import time
import urllib.parse

from . import timing

NO_JOB = "j100001"  # well-formed, but no item has it
BASE = "/db/api/v1"
IDLE_SECONDS = 60  # then it connects again, because a node closes a connection after 75


class Dropped(Exception):
    """The connection ended before the answer was complete: whether the request was carried out is
    unknown."""


class Hung(Dropped):
    """No answer within the client's own time limit."""


class Answer:
    def __init__(self, status, headers, body):
        self.status = status
        self.headers = headers
        self.body = body

    @property
    def json(self):
        return json.loads(self.body)

    @property
    def index(self):
        return self.json["index"]

    @property
    def data(self):
        return self.json["data"]

    @property
    def error_type(self):
        return self.json.get("error_type") if self.status >= 400 else None

    def __repr__(self):
        return f"answer {self.status} {self.body[:200]!r}"


def query(path, **parameters):
    """The path with percent-encoded parameters; strings may hold anything, bytes are taken as they
    are, and a list repeats its name."""
    pairs = []
    for name, value in parameters.items():
        for one in value if isinstance(value, list) else [value]:
            raw = one if isinstance(one, bytes) else str(one).encode("utf-8", "surrogatepass")
            pairs.append(f"{name}={urllib.parse.quote(raw, safe='')}")
    return path + ("?" + "&".join(pairs) if pairs else "")


class Client:
    def __init__(self, port, token=None, timeout=30.0, host="127.0.0.1", connect=None, ca=None):
        """connect: what to use instead of socket.create_connection; ca: HTTPS, with certificates
        that this one signed."""
        self.token = token
        if ca:
            context = ssl.create_default_context(cafile=ca)
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as insic does
            self.connection = http.client.HTTPSConnection(
                host, port, timeout=timeout, context=context
            )
        else:
            self.connection = http.client.HTTPConnection(host, port, timeout=timeout)
        if connect:
            self.connection._create_connection = connect
        self.used_at = time.monotonic()

    def close(self):
        self.connection.close()

    def call(self, method, path, body=None, headers=None, base=BASE):
        """One request. body: bytes as they are, anything else as JSON."""
        sent = dict(headers or {})
        if self.token is not None and "Authorization" not in sent:
            sent["Authorization"] = f"Bearer {self.token}"
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body, ensure_ascii=False).encode()
        if time.monotonic() - self.used_at > IDLE_SECONDS:
            self.connection.close()
        try:
            self.connection.request(method, base + path, body=body, headers=sent)
            response = self.connection.getresponse()
            # The judges of loads, which run in threads, accept any timer that has run out.
            if body and response.status == 200 and threading.current_thread() is threading.main_thread():
                timing.note_fields(body)
            return Answer(response.status, response.headers, response.read())
        except TimeoutError as error:
            self.connection.close()
            raise Hung(f"{method} {path}") from error
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            raise Dropped(f"{method} {path}: {error!r}") from error
        finally:
            self.used_at = time.monotonic()

    def get_path(self, path, **parameters):
        return self.call("GET", query(path, **parameters))

    def post(self, path, body, key=None, slot=None):
        """key: an idempotency key. slot: "<name>:<number>"."""
        headers = {"Idempotency-Key": key, "Idempotency-Slot": slot}
        return self.call("POST", path, body, {name: value for name, value in headers.items() if value})

    def pipeline(self, *calls):
        """An Answer for each call. Its headers are the other fields of its result."""
        answers = results_of(self.post("/pipeline", {"do": calls}))
        assert len(answers) == len(calls)
        return answers

    # blobs; if_match="*" stands for the header If-Match
    def blob(self, method, key, content=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        return self.call(method, "/blobs/" + urllib.parse.quote(key), content, headers)

    # values
    def set(self, key, value):
        return self.post("/set", {"key": key, "value": value})

    def get(self, key, **parameters):
        return self.get_path("/get", key=key, **parameters)

    def delete(self, key):
        return self.post("/delete", {"key": key})

    def setnx(self, key, value):
        return self.post("/setnx", {"key": key, "value": value})

    def cas(self, key, old, new):
        return self.post("/cas", {"key": key, "old_value": old, "new_value": new})

    def bump(self, key, by):
        return self.post("/bump", {"key": key, "value": by})

    def append(self, key, text):
        return self.post("/append", {"key": key, "value": text})

    def batchset(self, pairs):
        return self.post("/batchset", {"items": [{"key": k, "value": v} for k, v in pairs]})

    def batchdelete(self, keys):
        return self.post("/batchdelete", {"keys": keys})

    def iterate(self, prefix="", **parameters):
        return self.get_path("/iterate/prefix", prefix=prefix, **parameters)

    def iterate_all(self, prefix="", limit=1000, **parameters):
        """Every key (or item) below a prefix, page by page; returns the list."""
        found, after = [], {}
        while True:
            page = expect(self.iterate(prefix, limit=limit, **after, **parameters), 200).json
            found.extend(page["data"])
            if "next" not in page:
                return found
            after = {"after": page["next"]}

    # cache
    def cache_set(self, key, value, ttl=None):
        return self.post("/cache/set", {"key": key, "value": value} | ({} if ttl is None else {"ttl": ttl}))

    def cache_get(self, key, **parameters):
        return self.get_path("/cache/get", key=key, **parameters)

    def cache_delete(self, key):
        return self.post("/cache/delete", {"key": key})

    def cache_bump(self, key, value, ttl=None):
        return self.post("/cache/bump", {"key": key, "value": value} | ({} if ttl is None else {"ttl": ttl}))

    # counters
    def atomic_get(self, key, **parameters):
        return self.get_path("/atomic/get", key=key, **parameters)

    def atomic_add(self, key, delta, **fields):
        return self.post("/atomic/add", {"key": key, "delta": delta} | fields)

    def atomic_iterate(self, prefix="", **parameters):
        return self.get_path("/atomic/iterate/prefix", prefix=prefix, **parameters)

    # locks
    def acquire(self, key, **fields):
        return self.post("/lock/acquire", {"key": key} | fields)

    def renew(self, key, fence, **fields):
        return self.post("/lock/renew", {"key": key, "fence": fence} | fields)

    def release(self, key, fence):
        return self.post("/lock/release", {"key": key, "fence": fence})

    def lock_get(self, key, **parameters):
        return self.get_path("/lock/get", key=key, **parameters)

    # queues
    def queue_new(self, key, **settings):
        return self.post("/queue/new", {"key": key} | settings)

    def queue_delete(self, key):
        return self.post("/queue/delete", {"key": key})

    def push(self, key, value, **fields):
        return self.post("/queue/push", {"key": key, "value": value} | fields)

    def pop(self, key, wait=None, **fields):
        waits = {} if wait is None else {"wait": wait}
        return self.post("/queue/pop", {"key": key} | waits | fields)

    def ack(self, key, lease):
        """lease: an id, or a list of them."""
        return self.post("/queue/ack", {"key": key, "ids" if isinstance(lease, list) else "id": lease})

    def nack(self, key, lease, **fields):
        return self.post("/queue/nack", {"key": key, "id": lease} | fields)

    def extend(self, key, lease, seconds):
        return self.post("/queue/extend", {"key": key, "id": lease, "lease": seconds})

    def queue_length(self, key, **parameters):
        return self.get_path("/queue/length", key=key, **parameters)

    def queue_peek(self, key, **parameters):
        return self.get_path("/queue/peek", key=key, **parameters)

    def queue_items(self, key, **parameters):
        return self.get_path("/queue/items", key=key, **parameters)

    def all_items(self, key, limit=1000, **parameters):
        """The items of all pages."""
        found, after = [], {}
        while True:
            page = expect(self.queue_items(key, limit=limit, **after, **parameters), 200).json
            found.extend(page["data"])
            if "next" not in page:
                return found
            after = {"after": page["next"]}

    def queue_move(self, key, **fields):
        return self.post("/queue/move", {"key": key} | fields)

    def queue_remove(self, key, jobs):
        return self.post("/queue/remove", {"key": key, "jobs": jobs})

    def queue_purge(self, key):
        return self.post("/queue/purge", {"key": key})

    # events
    def publish(self, topic, data):
        return self.post("/events", {"topic": topic, "data": data})

    # system
    def ping(self):
        return self.get_path("/ping")

    def create_key(self, name, **fields):
        return self.post("/admin/api/create", {"key_name": name} | fields)

    def revoke_key(self, key):
        return self.post("/admin/api/revoke", {"key": key})

    def delete_key(self, key):
        return self.post("/admin/api/delete", {"key": key, "data": True})

    def list_keys(self):
        return self.get_path("/admin/api/list")

    def cluster(self):
        return self.get_path("/admin/cluster")

    def join(self, node_id, raft_address):
        return self.post("/admin/cluster/join", {"id": node_id, "raft_address": raft_address})

    def remove(self, node_id):
        return self.post("/admin/cluster/remove", {"id": node_id})

    def transfer(self, node_id):
        return self.post("/admin/cluster/transfer", {"id": node_id})


def results_of(pipeline):
    """An Answer for each call of a pipeline that has succeeded."""
    return [
        Answer(result.pop("status"), result, json.dumps(result.pop("body")).encode())
        for result in json.loads(expect(pipeline, 200).body)["results"]
    ]


def expect(answer, status, error_type=None):
    """The answer, when it has this status (and error_type)."""
    if answer.status != status:
        raise AssertionError(f"expected {status} {error_type or ''}, got {answer!r}")
    if status >= 400:
        body = answer.json
        assert set(body) >= {"error_type", "message"}, answer
        assert body["message"] and isinstance(body["message"], str), answer
    if error_type is not None:
        assert answer.error_type == error_type, answer
    return answer

"""The measure of sweep.py: each action by plain HTTP, with few requests, and a parse of all
JSON. Single values are read with raw=true. Bodies that do not depend on a response are made
before the clock starts."""

import base64
import http.client
import json
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from harness.client import BASE, query
from harness.node import Node

BATCH_ITEMS, BATCH_BYTES = 1000, 2 << 20
FAIR_KEYS = 100
LEASE = 30

Json = dict[str, Any]


class Task(NamedTuple):
    """What an interface has to do."""

    action: str
    count: int  # items
    key: str  # also a prefix, queue and topic
    file: str  # has the value of each item
    content: str  # "text", "json" or "bytes"
    argument: str = ""  # the last job that was prepared, or the index before the events

    def value(self) -> Json:
        content = Path(self.file).read_bytes()
        if self.content == "bytes":
            return {"value": base64.b64encode(content).decode(), "encoding": "base64"}
        return {"value": content.decode()}

    def keys(self) -> list[str]:
        return [f"{self.key}{number:07}" for number in range(self.count)]

    def items(self) -> list[Json]:
        value = self.value()
        return [{"key": key} | value for key in self.keys()]

    def pushes(self) -> list[Json]:
        return [{"call": "/queue/push", "key": self.key} | self.value()] * self.count

    def adds_and_pushes(self) -> list[Json]:
        add = {"call": "/atomic/add", "key": self.key, "delta": 1}
        return [call for push in self.pushes()[::2] for call in (add, push)]


def encode(body: Json) -> bytes:
    return json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()


class Http:
    def __init__(self, node: Node) -> None:
        self.connect = partial(http.client.HTTPConnection, node.http_host, node.http_port, 60)
        self.connection = self.connect()
        self.headers = {"Authorization": f"Bearer {node.root().token}"}

    def __call__(self, task: Task) -> float:
        calls = self.plan(task)
        begin = time.process_time()
        for call in calls:
            call()
        return time.process_time() - begin

    def send(self, method: str, path: str, body: bytes | None = None) -> Any:
        self.connection.request(method, BASE + path, body, self.headers)
        response = self.connection.getresponse()
        text = response.read()
        assert response.status == 200, (path, text)
        return json.loads(text) if "json" in response.headers["Content-Type"] else text

    def get(self, path: str, **parameters: object) -> Any:
        return self.send("GET", query(path, **parameters))

    def post(self, path: str, **body: object) -> Any:
        return self.send("POST", path, encode(body))

    def ready(self, path: str, **body: object) -> Callable[[], Any]:
        return partial(self.send, "POST", path, encode(body))

    def batches(self, path: str, member: str, items: list[Json]) -> list[Callable[[], Any]]:
        most = max(1, min(BATCH_ITEMS, BATCH_BYTES // len(encode(items[-1]))))
        parts = (items[first : first + most] for first in range(0, len(items), most))
        return [self.ready(path, **{member: part}) for part in parts]

    def commit(self, calls: list[Json]) -> Json:
        """Returns the last call's result."""
        return [send() for send in self.batches("/transaction", "do", calls)][-1]["results"][-1]

    def pages(self, path: str, **parameters: object) -> None:
        page = self.get(path, **parameters)
        while "next" in page:
            page = self.get(path, after=page["next"], **parameters)

    def listen(self, path: str, count: int, **parameters: object) -> None:
        with closing(self.connect()) as connection:
            connection.request("GET", BASE + query(path, **parameters), headers=self.headers)
            response, pieces = connection.getresponse(), []
            while count > 0:
                pieces.append(response.read1(1 << 20))
                assert pieces[-1], "the stream has ended"
                if b"\n" in pieces[-1]:
                    *lines, rest = b"".join(pieces).split(b"\n")
                    pieces = [rest]
                    for frame in (json.loads(one[5:]) for one in lines if one[:5] == b"data:"):
                        count -= len(frame.get("changes", ())) + ("topic" in frame)

    def plan(self, task: Task) -> list[Callable[[], Any]]:
        action, count, key, file, _, argument = task
        value = task.value()
        match action:
            case "set" | "cache-set" | "push" | "push-fair":
                path, more = {
                    "set": ("/set", {}),
                    "cache-set": ("/cache/set", {"ttl": 600}),
                    "push": ("/queue/push", {}),
                    "push-fair": ("/queue/push", {"fair_key": key}),
                }[action]
                each = self.ready(path, key=key, **value, **more)
            case "get" | "cache-get":
                each = partial(self.get, "/" + action.replace("-", "/"), key=key, raw="true")
            case "get-stale":
                each = partial(self.get, "/get", key=key, raw="true", consistency="stale")
            case "counter":
                each = self.ready("/atomic/add", key=key, delta=1)
            case "publish":
                each = self.ready("/events", topic=key, data=value["value"])
            case "blob-put":
                each = partial(self.send, "PUT", f"/blobs/{key}", Path(file).read_bytes())
            case "blob-get":
                each = partial(self.get, f"/blobs/{key}")
            case "signal":
                data = json.dumps(value["value"])
                each = self.ready("/queue/signal", key=key, job=argument, signal="go", value=data)
            case "item":
                each = partial(self.get, "/queue/items", key=key, job=argument)
            case "lock":
                each = partial(self.lock, key)
            case "pop" | "work":
                each = partial(self.work, key, 1, 1)
            case "json-jobs":
                each = partial(self.json_job, key, json.loads(value["value"]))
            case _:
                return self.plan_whole(task)
        return [each] * count

    def plan_whole(self, task: Task) -> list[Callable[[], Any]]:
        """For the actions that take all items at once."""
        action, count, key, _, _, argument = task
        match action:
            case "get-many":
                return [self.ready("/batchget", keys=task.keys())]
            case "set-many" | "import":
                return self.batches("/batchset", "items", task.items())
            case "transaction":
                return [self.ready("/transaction", do=task.adds_and_pushes())]
            case "push-many":
                parts = [push | {"batch": key} for push in task.pushes()]
                begin = self.ready("/queue/batch/new", key=key, then=key)
                return [begin, *self.batches("/transaction", "do", parts)]
            case "range" | "export":
                everything = {"prefix": key, "values": "true", "limit": 10_000}
                return [partial(self.pages, "/iterate/prefix", **everything)]
            case "items" | "find":
                return [partial(self.pages, "/queue/items", key=key, limit=BATCH_ITEMS)]
            case "watch":
                return [partial(self.listen, "/watch", count, prefix=key)]
            case "subscribe":
                return [partial(self.listen, "/events/stream", count, topic=key, after=argument)]
            case "work-16":
                return [partial(self.work, key, count, 16)]
            case "steps" | "sleeps" | "waits":
                return [partial(self.steps, task, json.dumps(task.value()["value"]))]
            case "children":
                return [partial(self.children, key, task.pushes())]
            case "backup":
                return [partial(self.get, "/admin/backup")]
        raise ValueError(action)

    def lock(self, key: str) -> None:
        self.post("/lock/release", key=key, fence=self.post("/lock/acquire", key=key)["fence"])

    def pop(self, key: str, most: int = 1) -> list[Json]:
        if most == 1:
            return [self.post("/queue/pop", key=key, lease=LEASE, wait=5)]
        return self.post("/queue/pop", key=key, lease=LEASE, count=most)["items"]

    def work(self, key: str, count: int, most: int) -> None:
        while count > 0:
            ids = [job["id"] for job in self.pop(key, most)]
            self.post("/queue/ack", key=key, ids=ids)
            count -= len(ids)

    def json_job(self, key: str, data: object) -> None:
        self.post("/queue/push", key=key, value=json.dumps(data))
        [job] = self.pop(key)
        result = {"key": key, "value": json.dumps(json.loads(job["value"])), "ttl": 600}
        ack = {"call": "/queue/ack", "key": key, "id": job["id"]}
        self.post("/transaction", do=[ack, {"call": "/cache/set"} | result])
        json.loads(self.get("/cache/get", key=key)["data"])

    def steps(self, task: Task, value: str) -> None:
        """A wait needs no request, because the journal has its signal."""
        key, [job] = task.key, self.pop(task.key)
        done = {entry.get("step"): json.loads(entry["value"]) for entry in job.get("journal", ())}
        for name in (f"s{number}" for number in range(task.count)):
            if name not in done and task.action != "waits":
                self.post("/queue/step", key=key, id=job["id"], lease=LEASE, step=name, value=value)
            if task.action == "sleeps":
                self.post("/queue/nack", key=key, id=job["id"], counts=False, delay=0.002)
                [job] = self.pop(key)
        self.post("/queue/ack", key=key, id=job["id"])

    def children(self, key: str, pushes: list[Json]) -> None:
        [parent] = self.pop(key)
        own = {"key": key, "id": parent["id"]}
        step = {"call": "/queue/step", "lease": LEASE} | own
        begin = {"call": "/queue/batch/new", "key": key, "then": key, "parent": parent["job"]}
        parts = [push | {"batch": key} for push in pushes]
        seal = {"call": "/queue/batch/seal", "key": key}
        self.post("/transaction", do=[step | {"step": "call", "value": "1"}, begin, *parts, seal])
        self.post("/queue/nack", counts=False, delay=600, **own)
        left = len(parts)
        while left > 0:
            ack = {"call": "/queue/ack", "key": key}
            acks = [ack | {"id": job["id"], "result": "1"} for job in self.pop(key, min(left, 16))]
            self.post("/transaction", do=acks)
            left -= len(acks)
        [parent] = self.pop(key)
        self.pages("/queue/batch/results", key=key, limit=BATCH_ITEMS)
        self.post("/queue/ack", key=key, id=parent["id"])

    def prepare(self, needs: str, task: Task) -> Task:
        """Creates the task's queue, and stores what it needs. Returns it with its argument."""
        key, one = task.key, task._replace(count=1)
        index = self.post("/queue/new", key=key, lease=LEASE)["index"]
        text = task.value()["value"]
        match needs:
            case "value" | "entry" | "blob":
                action = {"value": "set", "entry": "cache-set", "blob": "blob-put"}[needs]
                self(one._replace(action=action))
            case "keys":
                self(task._replace(action="import"))
            case "events":
                self.commit([{"call": "/events", "topic": key, "data": text}] * task.count)
                return task._replace(argument=str(index))
            case "jobs" | "job":
                pushes = (task if needs == "jobs" else one).pushes()
                return task._replace(argument=self.commit(pushes)["job"])
            case "fair jobs":
                pushes = enumerate(task.pushes())
                self.commit([push | {"fair_key": str(n % FAIR_KEYS)} for n, push in pushes])
            case "journal":
                steps = [{"step": f"s{n}", "value": json.dumps(text)} for n in range(task.count)]
                self.post("/queue/push", key=key, value=text, journal=steps)
            case "signals":
                self(self.prepare("job", task)._replace(action="signal"))
        return task

    def remove(self, task: Task) -> None:
        self.post("/queue/batch/delete", key=task.key)
        self.post("/queue/delete", key=task.key)
        self.send("DELETE", f"/blobs/{task.key}")
        for space in "values", "cache":
            while self.post("/delete/prefix", prefix=task.key, of=space)["more"]:
                pass

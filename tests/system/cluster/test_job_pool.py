"""Many jobs on three nodes, with workers that die at every step and processes that are killed
meanwhile: each job is done at least once and acknowledged exactly once, and none is lost."""

import collections
import concurrent.futures
import itertools
import json
import random
import signal
import socket
import threading
import time

import pytest

from check import linear
from check.history import OK, UNKNOWN, History
from check.models import EMPTY, LOST
from harness.client import Client, Dropped, expect
from harness.wait import until

JOBS = 10_000
WORKERS = 24
CONNECTIONS = 32  # that push, each with its requests in a row
PROCESSES = ["cacheq", "gateway", "raft", "storage", "events"]
FATES = ["dies after the pop", "dies at work", "dies during the ack", "leaves before the answer", "fails"]


def push_all(node, token, jobs):
    """Pipelined, because one client after the other would take most of the test's time."""
    head = f"POST /db/api/v1/queue/push HTTP/1.1\r\nHost: x\r\nAuthorization: {token}\r\nContent-Length: "
    requests = bytearray()
    for job in jobs:
        body = json.dumps({"key": "jobs", "value": str(job)})
        requests += f"{head}{len(body)}\r\n\r\n{body}".encode()
    with socket.create_connection(("127.0.0.1", node.http_port), 60) as raw:
        sender = threading.Thread(target=raw.sendall, args=(requests,))
        sender.start()
        answers, found = b"", 0
        while found < len(jobs):
            part = raw.recv(1 << 16)
            assert part, "the connection ended"
            answers += part
            found = answers.count(b'"new_length"')
        sender.join()


class Worker(threading.Thread):
    """Does jobs until the pool has done all. Whenever it dies it starts again, and knows nothing."""

    def __init__(self, pool, number):
        super().__init__(daemon=True)
        self.pool, self.chance = pool, random.Random(number)
        self.client, self.error = None, None

    def run(self):
        try:
            while not self.pool.is_over:
                try:
                    self._work()
                except (Dropped, OSError):  # the second one while a gateway is away
                    self._start_again()
        except Exception as error:  # told by check()
            self.error = error

    def _start_again(self):
        if self.client:
            self.client.close()
        node = self.chance.choice(self.pool.cluster.nodes)
        self.client = Client(node.http_port, self.pool.token, timeout=30)

    def _pop(self, count, leaves):
        if not self.client:
            self._start_again()
        body = {"key": "jobs", "wait": 1, "count": count}
        if leaves:
            self.client.connection.request(
                "POST", "/db/api/v1/queue/pop", json.dumps(body), {"Authorization": self.pool.token}
            )
            raise Dropped
        answer = self.client.post("/queue/pop", body)
        if answer.status != 200:
            assert answer.error_type in ("QUEUE_EMPTY", "OUTCOME_UNKNOWN", "NO_LEADER"), answer
            return []
        return answer.json.get("items") or [answer.json]

    def _work(self):
        fate = self.chance.choice(FATES) if self.chance.random() < 0.1 else None
        items = self._pop(self.chance.choice([1, 5, 30]), fate == "leaves before the answer")
        if not items:
            return
        if fate == "dies after the pop":
            raise Dropped
        self.pool.note_done(items)
        if fate == "dies at work":
            raise Dropped
        if fate == "fails":
            self.client.nack("jobs", self.chance.choice(items)["id"])
        self._ack(items, fate == "dies during the ack")

    def _ack(self, items, dies):
        """Repeats an ack until it knows what came of it, unless it dies."""
        jobs = {item["id"]: item["value"] for item in items}
        if dies:
            self.pool.note_unknown(jobs)
            self.client.connection.request(
                "POST",
                "/db/api/v1/queue/ack",
                json.dumps({"key": "jobs", "ids": list(jobs)}),
                {"Authorization": self.pool.token},
            )
            raise Dropped
        while True:
            try:
                answer = self.client.ack("jobs", list(jobs))
            except Dropped:
                self._start_again()
                continue
            if answer.status == 200:
                break
            assert answer.error_type in ("OUTCOME_UNKNOWN", "NO_LEADER"), answer
        for lost in answer.json["lost"]:
            del jobs[lost]
        self.pool.note_acked(jobs)


class Pool:
    def __init__(self, cluster, token):
        self.cluster, self.token = cluster, token
        self.lock, self.is_over = threading.Lock(), False
        self.done, self.acked, self.unknown = collections.Counter(), collections.Counter(), set()
        self.workers = [Worker(self, number) for number in range(WORKERS)]

    def note_done(self, items):
        with self.lock:
            self.done.update(item["value"] for item in items)

    def note_acked(self, jobs):
        with self.lock:
            self.acked.update(jobs.values())

    def note_unknown(self, jobs):
        with self.lock:
            self.unknown.update(jobs.values())

    def __enter__(self):
        for worker in self.workers:
            worker.start()
        return self

    def __exit__(self, *_):
        self.is_over = True
        for worker in self.workers:
            worker.join(60)
            assert not worker.is_alive()

    def check(self, jobs):
        assert [worker.error for worker in self.workers if worker.error] == []
        assert set(self.done) == jobs
        assert max(self.acked.values()) == 1, self.acked.most_common(5)
        assert jobs - set(self.acked) <= self.unknown


def is_empty(client):
    answer = client.queue_length("jobs")
    return answer.status == 200 and sum(answer.json[name] for name in ("length", "leased", "delayed")) == 0


@pytest.mark.expiry
@pytest.mark.varied
@pytest.mark.parametrize("jobs, rounds", [(JOBS, 2), (4000, 1)])
def test_every_job_is_done_and_acknowledged_once(three, record_property, jobs, rounds):
    token = three.create_key("jobs")
    client = three.nodes[0].client(token)
    expect(client.queue_new("jobs", lease=2), 200)
    client.close()
    parts = [range(first, jobs, CONNECTIONS) for first in range(CONNECTIONS)]
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(push_all, itertools.cycle(three.nodes), itertools.repeat(token), parts))
    with Pool(three, token) as pool:
        for turn, process in enumerate(PROCESSES * rounds):
            three.nodes[turn % 3].restart_worker(process, signal.SIGKILL)
        leader = three.wait_leader()
        leader.kill()
        leader.start()
        client = leader.client(token)
        until(lambda: is_empty(client), "all jobs are acknowledged", 60, 0.05)
        client.close()
    pool.check({str(job) for job in range(jobs)})
    record_property("measured jobs that ran again", sum(pool.done.values()) - jobs)


# ---- histories


class Actor(threading.Thread):
    """Calls at random, each noted in the history (check/models.py, Jobs)."""

    def __init__(self, history, node, token, number, done):
        super().__init__(daemon=True)
        self.history, self.node, self.done = history, node, done
        self.client, self.chance = node.client(token), random.Random(number)
        self.name, self.leases, self.error = f"c{number}", [], None

    def run(self):
        try:
            while not self.done.is_set():
                self._act(self.chance.choices(["push", "pop", "settle", "length"], [4, 5, 5, 1])[0])
                time.sleep(0.02)
        except Exception as error:  # told by the test
            self.error = error
        self.client.close()

    def _act(self, kind):
        if kind == "push":
            value = f"{self.name}.{self.chance.randrange(1 << 30)}"
            self._note("push", lambda: self.client.push("j", value), lambda got: got["new_length"], value=value)
        elif kind == "pop":
            self._note("pop", lambda: self.client.pop("j"), self._take)
        elif kind == "length":
            read = lambda got: f"{got['length']} {got['leased']}"  # noqa: E731
            self._note("length", lambda: self.client.queue_length("j"), read)
        elif self.leases:
            lease, value, attempt = self.chance.choice(self.leases[-5:])  # perhaps again
            call = self.chance.choice([self.client.ack, self.client.ack, self.client.nack])
            self._note(call.__name__, lambda: call("j", lease), lambda _: None, value=value, attempt=attempt)

    def _take(self, got):
        self.leases.append((got["id"], got["value"], got["attempt"]))
        return f"{got['value']}/{got['attempt']}"

    def _note(self, call, send, result, **arguments):
        operation = self.history.begin(self.name, "job/" + call, "j", self.node.id, **arguments)
        answer = send()
        if answer.status == 200:
            index = answer.json.get("index") if call in ("push", "pop") else None  # an ack may repeat
            History.end(operation, OK, result(answer.json), index)
        elif answer.error_type == "OUTCOME_UNKNOWN":
            History.end(operation, UNKNOWN, error=answer.error_type)
            self.name += "'"
        else:
            History.end(operation, OK, {"QUEUE_EMPTY": EMPTY, "LEASE_LOST": LOST}[answer.error_type])


@pytest.mark.slow
def test_what_clients_of_leases_see_is_linearizable(three):
    token, history, done = three.create_key("history"), History(), threading.Event()
    three.records["history.jsonl"] = history
    client = three.nodes[0].client(token)
    expect(client.queue_new("j", lease=86400), 200)
    client.close()
    actors = [Actor(history, three.nodes[number % 3], token, number, done) for number in range(6)]
    for actor in actors:
        actor.start()
    for turn in range(4):
        time.sleep(0.8)
        leader = three.wait_leader()
        victim = leader if turn % 2 else three.followers(leader)[0]
        victim.restart_worker(("cacheq", "raft")[turn // 2], signal.SIGKILL)
    time.sleep(0.5)
    try:
        until(lambda: history.count(OK) > 100, "the history is long enough", pause=0.05)
    finally:
        done.set()
    for actor in actors:
        actor.join(60)
        assert not actor.is_alive() and actor.error is None, actor.error
    assert linear.check(history) == {}
    until(lambda: three.wait_equal() is None, "the same state everywhere", timeout=60)

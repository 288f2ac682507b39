"""Clients that repeat their writes with the same idempotency key, at any node, until they get an
answer: each write is applied exactly once, whatever fails meanwhile."""

import random
import threading
import time

import pytest

from harness.client import Client, Dropped, expect
from harness.wait import until

IMPATIENT = 0.25  # seconds; answers often come later, so writes are repeated without faults, too
CALLS = [
    ("/bump", {"key": "sum", "value": 1}),
    ("/atomic/add", {"key": "sum", "delta": 1}),
    ("/append", {"key": "text", "value": "x"}),
    ("/queue/push", {"key": "queue", "value": "item"}),
]


class Repeater(threading.Thread):
    def __init__(self, group, number):
        super().__init__(daemon=True)
        self.group, self.number = group, number
        self.chance = random.Random(number)
        self.answers = []  # (path, body)
        self.attempts = 0
        self.failure = None

    def run(self):
        try:
            while not self.group.stopping.is_set():
                path, body = CALLS[len(self.answers) % len(CALLS)]
                self.answers.append((path, self.repeat(path, body, len(self.answers))))
        except Exception as error:
            self.failure = error

    def repeat(self, path, body, turn):
        """Sends the same request until there is an answer."""
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            self.attempts += 1
            client = self.chance.choice(self.group.nodes).client(self.group.token, IMPATIENT)
            try:
                answer = client.post(path, body, f"{self.number}/{turn}")
            except (Dropped, OSError):
                continue
            finally:
                client.close()
            if answer.status == 200:
                return answer.body
            assert answer.status == 503, answer
        raise AssertionError(f"{path}: no answer")


class Repeaters:
    """Leaving it stops them."""

    def __init__(self, cluster, count=6):
        self.nodes = cluster.nodes
        self.token = cluster.create_key("repeating")
        client = cluster.nodes[0].client(self.token)
        expect(client.queue_new("queue"), 200)
        client.close()
        self.stopping = threading.Event()
        self.threads = [Repeater(self, number) for number in range(count)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.wait_progress()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join(90)
            if thread.failure:
                raise thread.failure

    def wait_progress(self, each=8):
        goals = [(thread, len(thread.answers) + each) for thread in self.threads]

        def is_reached():
            for thread, goal in goals:
                if thread.failure:
                    raise thread.failure
            return all(len(thread.answers) >= goal for thread, goal in goals)

        until(is_reached, "all clients get answers", 60)

    def check(self, node):
        """Compares what the node has with what the clients were told."""
        told = [answer for thread in self.threads for answer in thread.answers]
        counts = {path: sum(one == path for one, _ in told) for path, _ in CALLS}
        assert len({body for _, body in told}) == len(told), "two writes have the same answer"
        client = node.client(self.token)
        assert expect(client.get("sum"), 200).data == str(counts["/bump"])
        assert expect(client.atomic_get("sum"), 200).json["value"] == counts["/atomic/add"]
        assert len(expect(client.get("text"), 200).data) == counts["/append"]
        assert expect(client.queue_length("queue"), 200).json["length"] == counts["/queue/push"]
        client.close()
        attempts = sum(thread.attempts for thread in self.threads)
        assert attempts > len(told), "nothing was repeated"


@pytest.mark.long
def test_the_leader_is_killed_again_and_again(three):
    with Repeaters(three) as repeaters:
        for _ in range(4):
            leader = three.wait_leader()
            leader.kill()
            repeaters.wait_progress()
            leader.start()
    for node in three.nodes:
        repeaters.check(node)


@pytest.mark.gate
@pytest.mark.varied
@pytest.mark.parametrize("rounds", [6, 3])
def test_the_workers_that_remember_are_killed(three, rounds):
    with Repeaters(three) as repeaters:
        for turn in range(rounds):
            node = three.nodes[turn % 3]
            for worker in ("storage", "cacheq", "gateway"):
                for process in node.workers(worker):
                    process.signal(9)
            repeaters.wait_progress()
    repeaters.check(three.wait_leader())


@pytest.mark.varied
@pytest.mark.parametrize("rounds", [4, 1])
def test_the_network_is_parted_and_healed(networked, rounds):
    with Repeaters(networked) as repeaters:
        for _ in range(rounds):
            leader = networked.wait_leader()
            networked.network.isolate(networked.number(leader))
            repeaters.wait_progress()
            networked.network.heal()
    for node in networked.nodes:
        repeaters.check(node)


def test_a_node_that_comes_with_a_snapshot_remembers_too(make_three):
    """The leader cuts its log, so the node that was away gets the keys with a snapshot."""
    cluster = make_three(raft={"snapshotLogSize": "16KiB"})
    leader = cluster.wait_leader()
    away = cluster.followers(leader)[0]
    client = leader.client(cluster.create_key("snapshot"))
    away.kill()
    position = away.log.size()
    first = [expect(client.post(*call, f"key {n}"), 200) for n, call in enumerate(CALLS[:3])]
    pushed = client.post("/cache/setnx", {"key": "a", "value": "1"}, "key")
    index = pushed.index

    def is_cut():
        expect(client.set("filler", "x" * 5000), 200)
        return any(int(line.fields["index"]) > index for line in leader.log.find("log_cut"))

    until(is_cut, "the log of the leader is cut", 60)
    away.start()
    away.log.wait_for("snapshot_installed", position)
    there = Client(away.http_port, client.token)
    for number, call in enumerate(CALLS[:3]):
        again = expect(there.post(*call, f"key {number}"), 200)
        assert (again.headers["Idempotency-Replayed"], again.body) == ("true", first[number].body)
    assert there.post("/cache/setnx", {"key": "a", "value": "1"}, "key").body == pushed.body
    cluster.wait_equal()
    there.close()
    client.close()

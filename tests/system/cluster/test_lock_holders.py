"""Locks on three nodes: never two holders at a time, whatever is killed; and they outlive restarts,
snapshots and changes of the leader."""

import concurrent.futures
import random
import signal
import threading
import time

import pytest

from harness import timing
from harness.client import Client, Dropped, expect
from harness.wait import until
from insic_tool import Tool

CLIENTS = 12
CLOCK_ERROR = 0.005  # of cluster time, at each change of the leader (docs/internals/architecture.md, "Time")
WAIT_LEASE = 2.0  # seconds for which waiters keep their places without a renewal by their gateway
PROCESSES = ["storage", "gateway", "raft"]


class Holder(threading.Thread):
    """Acquires the lock again and again, holds it for a moment, and believes its own clock alone."""

    def __init__(self, test, number):
        super().__init__(daemon=True)
        self.test, self.chance = test, random.Random(number)
        self.client, self.error = None, None

    def run(self):
        try:
            while not self.test.is_over:
                try:
                    self._hold()
                except Dropped:
                    self.client.close()
                    self.client = None
        except Exception as error:  # told by check()
            self.error = error

    def _hold(self):
        if not self.client:
            self.client = Client(self.chance.choice(self.test.nodes).http_port, self.test.token)
        ttl, sent = self.chance.choice([0.2, 0.5, 2]), time.monotonic()
        answer = self.client.acquire("l", wait=2, ttl=ttl)
        begun = time.monotonic()
        if answer.status != 200:
            assert answer.error_type in ("CONFLICT", "OUTCOME_UNKNOWN", "NO_LEADER"), answer
            return
        fence, until_when = answer.json["fence"], sent + ttl
        if self.chance.random() < 0.3:  # it forgets to release it
            time.sleep(self.chance.random() * ttl)
            self.test.note(fence, begun, until_when)
            return
        self.test.write(fence, until_when)
        time.sleep(self.chance.random() * 0.02)
        self.test.write(fence, until_when)
        self.test.note(fence, begun, min(time.monotonic(), until_when))
        self.client.release("l", fence)


class Exclusion:
    """What the lock protects takes only fences that do not fall."""

    def __init__(self, cluster, token):
        self.nodes, self.token = cluster.nodes, token
        self.mutex, self.is_over = threading.Lock(), False
        self.last, self.held, self.refused = 0, [], []
        self.holders = [Holder(self, number) for number in range(CLIENTS)]

    def write(self, fence, until_when):
        with self.mutex:
            if fence >= self.last:
                self.last = fence
            elif time.monotonic() < until_when:
                self.refused.append(fence)

    def note(self, fence, begun, ended):
        with self.mutex:
            self.held.append((fence, begun, ended))

    def __enter__(self):
        for holder in self.holders:
            holder.start()
        return self

    def __exit__(self, *_):
        self.is_over = True
        for holder in self.holders:
            holder.join(60)
            assert not holder.is_alive()

    def check(self):
        assert not [holder.error for holder in self.holders if holder.error]
        assert not self.refused, "a holder was refused while it held the lock"
        self.held.sort()
        for (fence, _, ended), (later, begun, _) in zip(self.held, self.held[1:]):
            assert fence < later and ended <= begun + CLOCK_ERROR, f"{fence} and {later} held it at the same time"


@pytest.mark.gate
def test_never_two_holders_whatever_is_killed(three, record_property):
    token = three.create_key("locks")
    with Exclusion(three, token) as test:
        for turn, process in enumerate(PROCESSES * 2):
            three.nodes[turn % 3].restart_worker(process, signal.SIGKILL)
        for _ in range(2):
            leader = three.wait_leader()
            leader.kill()
            leader.start()
        count = len(test.held)
        until(lambda: len(test.held) > count + 20, "it goes on", 60)
    test.check()
    record_property("measured locks held during faults", len(test.held))


def wait_in_line(client, key, count):
    until(lambda: client.lock_get(key).json.get("waiting") == count, f"{count} waiters", 30)


@pytest.mark.timing
def test_waiters_survive_the_leader_and_are_served_in_order(make_three):
    """If the election outlasts their lease, they line up again, in any order."""
    three = make_three(raft={"electionTimeout": "500ms"})
    token = three.create_key("locks")
    leader = three.wait_leader()
    nodes = three.followers(leader)
    client = nodes[0].client(token)
    fence = expect(client.acquire("l", ttl=3600), 200).json["fence"]
    waiters = [nodes[i % 2].client(token, timeout=70) for i in range(6)]
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        waits, order, begun = [], [], time.monotonic()
        for i, waiter in enumerate(waiters):
            waits.append(pool.submit(waiter.acquire, "l", wait=60, ttl=3600, owner=str(i)))
            wait_in_line(client, "l", i + 1)
        leader.kill()
        three.wait_leader(nodes)
        for waiter in (client, nodes[1].client(token)):  # the gateways renewed their waits before
            until(lambda waiter=waiter: waiter.set("k", "v").status == 200, "writes are accepted", 30)
        waiters.append(waiter)
        served = concurrent.futures.as_completed(waits)
        for _ in waits:
            until(lambda: client.release("l", fence).status in (200, 409), "it is released", 30)
            wait = next(served)
            fence = expect(wait.result(), 200).json["fence"]
            order.append(waits.index(wait))
            assert expect(client.lock_get("l"), 200).json["holders"][0]["owner"] == str(order[-1])
    if order != sorted(order):
        took = time.monotonic() - begun
        assert took >= WAIT_LEASE, order
        timing.expect_below(took, WAIT_LEASE, f"serving them, in the order {order}")
    leader.start()
    for one in [client, *waiters]:
        one.close()


@pytest.mark.expiry
def test_locks_outlive_a_restart_of_all_nodes_and_end_in_time(three):
    token = three.create_key("locks")
    client = three.nodes[0].client(token)
    long = expect(client.acquire("long", ttl=3600, owner="ada"), 200).json["fence"]
    expect(client.acquire("short", ttl=0.5), 200)
    client.close()
    for node in three.nodes:
        node.kill()
    for node in three.nodes:
        node.start(wait=False)
    for node in three.nodes:
        node.wait_ready()
        client = node.client(token)
        (holder,) = expect(client.lock_get("long"), 200).json["holders"]
        assert (holder["owner"], holder["fence"]) == ("ada", long) and holder["ttl"] < 3600
        expect(client.acquire("long"), 409, "CONFLICT")
        client.close()
    client = three.nodes[1].client(token)
    expect(client.acquire("short", wait=30), 200)
    expect(client.renew("long", long), 200)
    expect(client.release("long", long), 200)
    client.close()


def test_insic_keeps_its_lock_when_its_node_dies(three, tmp_path):
    token = three.create_key("locks")
    insic = Tool(tmp_path)
    insic.environment["INSI_API_KEY"] = token
    with open(three.config_path, encoding="utf-8") as file:
        insic.write("cluster.yaml", file.read())
    three.wait_leader()
    script = "touch begun; until test -e done; do sleep 0.05; done"
    with insic.start("lock", "l", "--ttl", "10s", "--", "sh", "-c", script) as running:
        other = three.nodes[2].client(token)
        until((tmp_path / "begun").exists, "insic knows that it has the lock")
        (holder,) = expect(other.lock_get("l"), 200).json["holders"]
        three.nodes[0].kill()  # the one that it asks first
        time_left = [holder["ttl"]]

        def was_renewed():
            answer = other.lock_get("l")
            now = answer.json.get("holders", [])
            assert answer.status != 200 or [one["fence"] for one in now] == [holder["fence"]]
            time_left.extend(one["ttl"] for one in now)
            return time_left[-1] > time_left[-2] if len(time_left) > 1 else False

        until(was_renewed, "it is renewed at another node")
        insic.write("done", "")
        run = running.end()
        assert (run.status, run.err) == (0, b"")
        assert expect(other.lock_get("l"), 200).json["holders"] == []
        other.close()
    three.nodes[0].start()

"""All libraries at once, while nodes and workers are killed and answers are lost.

Each library works off 10,000 jobs (500 in `make test-more`). Each effect must happen exactly
once, subscribers must get each event, and mirrors must equal the database. Meanwhile all libraries
compete for one lock, and two must never both believe that they hold it.
"""

import collections
import concurrent.futures
import contextlib
import functools
import os
import random
import threading

import pytest

from harness.wait import until

from . import reading
from .driver import NAMES, Failed
from .proxy import drop_answer, has, is_write
from .test_locks import expect_lost
from .test_streams import wait_equal

JOBS = int(os.environ.get("INSI_TEST_JOBS", "10000"))  # of each library
ROUNDS = 5  # each kills a node, and a worker of each library
BATCH = 200  # pushes in a transaction
DROPPED = 0.003  # of the answers to writes
PATIENCE = 120

# With that many jobs, the proxy needs most of a core, or it passes on no renewal within its lease.
pytestmark = [pytest.mark.timing] if JOBS > 1000 else []


class Team:
    """The programs of one library: two workers, and one that pushes, subscribes and mirrors."""

    def __init__(self, name, connect):
        self.name, self.connect = name, connect
        self.begun = set()  # the numbers of the jobs that a handler has seen
        self.db = connect(name)
        self.queue = self.open_queue(self.db)
        self.mirror = self.db.open("mirror", prefix=f"{name}/")
        self.events = self.db.start("subscribe", topic=name, after="0")
        self.workers = collections.deque(self.start_worker() for _ in range(2))

    def open_queue(self, db):
        return db.open("queue", name=self.name, lease=4)

    def start_worker(self):
        queue = self.open_queue(self.connect(self.name, is_own=True))
        return queue.start("queue.work", handler=self.handle, concurrency=16)

    def handle(self, job):
        number = int(job.value)
        self.begun.add(number)
        job.answer(
            calls=[
                {"op": "append", "key": f"{self.name}/{number // 10}", "value": f"{number} "},
                {"op": "publish", "topic": self.name, "data": number},
            ]
        )

    def push(self, numbers):
        """Returns the transactions, which are under way."""
        calls = [{"op": "push", "queue": self.queue, "value": str(number)} for number in numbers]
        batches = (calls[begin : begin + BATCH] for begin in range(0, len(calls), BATCH))
        return [self.db.start("tx", calls=batch) for batch in batches]

    def wait_begun(self, count):
        """A busy machine may take any time for all of them, but not for the next one."""

        def has_more_than(before):
            for work in self.workers:
                assert not work.ended.is_set(), f"{work} has ended with {work.result()}"
            return len(self.begun) > before

        while (before := len(self.begun)) < count:
            what = f"{self.name} begins more than {before} jobs"
            until(functools.partial(has_more_than, before), what, PATIENCE, 0.02)

    def judge(self, api, jobs):
        what = f"the jobs of {self.name} are done"
        until(lambda: reading.items(api, self.name) == (0, 0, 0), what, PATIENCE, 0.1)
        stored = reading.values(api, f"{self.name}/")
        effects = collections.Counter(map(int, "".join(stored.values()).split()))
        wrong = {number: effects[number] for number in range(jobs) if effects[number] != 1}
        assert not wrong, f"effects of {self.name} that did not happen exactly once: {wrong}"
        wait_equal(self.mirror, stored)

        events = self.events.take(jobs)
        assert collections.Counter(event.get("data") for event in events) == effects, self.name
        cursors = [int(event["cursor"]) for event in events]
        assert cursors == sorted(set(cursors)), self.name


class Contest:
    """Clients take one lock in turn."""

    def __init__(self):
        self.guard = threading.Lock()
        self.holder = None  # until it begins to release
        self.is_over = threading.Event()

    def take_part(self, db):
        turns = 0
        while not (self.is_over.is_set() and turns):
            lock = db.start("lock", key="contested", ttl=4, wait=3600)
            lock.result(PATIENCE)
            with self.guard:
                # Answers may overtake each other, so the fences say who came last.
                rivals = sorted(filter(None, [self.holder, lock]), key=self.fence)
                self.holder = rivals.pop()
                for overtaken in rivals:
                    expect_lost(overtaken)
            self.is_over.wait(0.2)
            with self.guard:
                if self.holder is lock:
                    self.holder = None
            try:
                lock.start("lock.release").result(2 * PATIENCE)
            except Failed as error:
                assert error.is_a("LockLost", "OutcomeUnknown", "Unavailable"), error
            turns += 1

    @staticmethod
    def fence(lock):
        return lock.result()["fence"]


def run_round(cluster, teams, numbers, victim):
    pushes = [push for team in teams for push in team.push(numbers)]
    for team in teams:
        team.wait_begun(numbers.start + 1)
    victim.kill()
    for team in teams:
        team.workers.popleft().driver.kill()
        team.workers.append(team.start_worker())
    for team in teams:
        team.wait_begun(numbers.stop)
    for push in pushes:
        push.result(PATIENCE)
    victim.start()


@pytest.fixture
def storm(make_cluster, make_proxy, get_driver):
    """Returns the proxy, and the function that runs and judges the storm."""
    cluster = make_cluster(3, watch={"retention": "64KiB"}).start()
    cluster.wait_voters()
    token = cluster.create_key("storm")
    proxy = make_proxy(cluster)
    chance = random.Random(random.random())
    proxy.on(has("/queue/push"), drop_answer, times=3)
    proxy.always(lambda request: is_write(request) and chance.random() < DROPPED, drop_answer)

    def connect(name, is_own=False):
        driver = get_driver(name, is_own)
        return driver.connect(endpoints=proxy.urls, token=token, timeout=PATIENCE)

    def run(names, jobs, rounds, has_contest=True):
        teams, contest = [Team(name, connect) for name in names], Contest()
        with concurrent.futures.ThreadPoolExecutor(len(teams)) as threads:
            parts = [threads.submit(contest.take_part, team.db) for team in teams if has_contest]
            try:
                for number in range(rounds):
                    numbers = range(jobs * number // rounds, jobs * (number + 1) // rounds)
                    victim = cluster.nodes[number] if number < 3 else cluster.wait_leader()
                    run_round(cluster, teams, numbers, victim)
            finally:
                contest.is_over.set()
            for part in parts:
                part.result()
        with contextlib.closing(cluster.nodes[0].client(token)) as api:
            for team in teams:
                team.judge(api, jobs)

    return proxy, run


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(900)
def test_each_effect_happens_once_and_everybody_sees_it(storm):
    proxy, run = storm
    run(NAMES, JOBS, ROUNDS)
    acks = proxy.seen(lambda request: not request.is_alone and request.has("/queue/ack"))
    queues = {one["key"] for ack in acks for one in ack.json["do"] if one["call"] == "/queue/ack"}
    assert queues == set(NAMES), "the acks of each library must have been batched"

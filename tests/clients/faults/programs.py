"""The programs. Each has a tenant and a client of its own, and repeats one step in a thread."""

import collections
import contextlib
import os
import select
import signal
import subprocess
import threading
import time

from conformance import reading
from conformance.driver import PATIENCE, Failed, command, environment

from harness import binaries
from harness.client import Client, Dropped, expect
from harness.wait import until

from .faults import FIRST, HEALTHY, LEADER

INSIC = os.environ.get("INSI_TEST_INSIC", binaries.INSIC)
CALLS, STREAMS = 2, 6  # seconds that these may pause for longer than the cluster
PACE = 0.25  # seconds between steps


class Witness(Client):
    """The test's own client, at the healthy node. All its writes have idempotency keys."""

    def __init__(self, node, token):
        super().__init__(node.http_port, token, host=node.http_host, connect=node.connect)

    def call(self, *request):
        try:
            return super().call(*request)
        except Dropped:  # a node that wakes from the stall closes connections that have timed out
            return super().call(*request)


class Program:
    """Subclasses have open(), step(number) and judge(). A step returns when its work is done."""

    goal = CALLS
    follows_leader = False
    is_idle = False  # until the fault
    only_streams = False

    def __init__(self, site, library, driver=None):
        self.site, self.library, self.driver = site, library, driver
        self.token = site.cluster.create_key(repr(self), HEALTHY)
        self.api = Witness(site.cluster.nodes[HEALTHY], self.token)
        # Where it must be at the fault. One that stops the cluster also reaches the first node.
        self.node = site.victim
        if site.stops_cluster:
            self.node = LEADER if self.follows_leader else FIRST
        begin = FIRST if self.follows_leader else self.node
        self.urls = site.urls[begin:] + site.urls[:begin]
        self.db = driver and driver.connect(endpoints=self.urls, token=self.token)
        self.task = None  # a call of the driver that must last
        self.steps = []  # when each began and ended
        self.error = None
        self.is_settled = False
        self.cleanup = contextlib.ExitStack()
        self.cleanup.callback(self.api.close)
        self.awake = threading.Event()

    def __repr__(self):
        return f"{type(self).__name__} of {self.library}"

    def open(self):
        pass

    def judge(self):
        pass

    def run(self, stopping):
        try:
            with self.cleanup:
                self.open()
                self.warm_up()
                while not stopping.is_set():
                    self.take_step()
                    stopping.wait(PACE)
                self.check_task()
                self.judge()
        except Exception as error:  # noqa: BLE001 (the test reports those of all programs)
            self.error = error

    def take_step(self):
        began = time.monotonic()
        self.step(len(self.steps) + 1)
        self.steps.append((began, time.monotonic()))

    def warm_up(self):
        """Works until it is at its node, and then waits to be woken."""
        self.take_step()
        while self.follows_leader and not (self.has_arrived() or self.awake.wait(PACE / 2)):
            self.take_step()
        self.is_settled = True
        self.awake.wait()

    def check_task(self):
        assert not (self.task and self.task.ended.is_set()), f"it has ended: {self.task.reply}"

    def wait(self, condition, what):
        until(lambda: self.check_task() or condition(), what, PATIENCE, 0.1)

    def post(self, path, **body):
        """Writes once, at the healthy node and without a library."""
        key = os.urandom(8).hex()
        self.wait(lambda: self.api.post(path, body, key).status == 200, f"{path} succeeds")

    def has_arrived(self):
        return self.site.writes_at.get(f"Bearer {self.token}") == self.node

    def has_met_fault(self):
        nodes = (FIRST, LEADER) if self.site.outage else (self.node,)
        return any((f"Bearer {self.token}", node) in self.site.met for node in nodes)

    def has_continued(self, since):
        """One step could still have used a request from before the fault."""
        return sum(began > since for began, _ in self.steps) >= 2

    def pause(self, since):
        """The longest step since then, in seconds."""
        return max((ended - began for began, ended in self.steps if ended > since), default=0)


class Cluster(Program):
    """Shows the cluster's own pause."""

    def step(self, number):
        self.post("/set", key="key", value=str(number))

    def has_met_fault(self):
        return True  # it does not use the proxy


# ---- in each library


class Calls(Program):
    follows_leader = True

    def step(self, number):
        assert self.db("counter.add", key="sum", amount="1") == str(number)
        assert self.db("counter.get", key="sum") == str(number)

    def judge(self):
        assert reading.counter(self.api, "sum") == len(self.steps)


class CallsWithDeadline(Program):
    """Gives up on each call long before the library would. Such a write may have happened."""

    follows_leader = True
    deadline = 1.5  # a late node meets it
    attempts = 0

    def attempt(self):
        self.attempts += 1
        began = time.monotonic()
        try:
            return self.db("counter.add", key="sum", amount="1", deadline=self.deadline)
        except Failed:
            if time.monotonic() - began < self.deadline / 2:
                raise

    def step(self, number):
        self.wait(self.attempt, "a call meets its deadline")

    def judge(self):
        assert len(self.steps) <= reading.counter(self.api, "sum") <= self.attempts


class Consumer(Program):
    """With one attempt, any job that a fault costs its attempt is a dead letter."""

    def open(self):
        self.post("/queue/new", key="dead")
        self.post("/queue/new", key="jobs", lease=30, max_attempts=1, dead="dead")

    def step(self, number):
        self.post("/queue/push", key="jobs", value=f"{number} ")
        self.wait(lambda: str(number) in self.effects().split(), f"job {number} is done")

    def judge(self):
        self.wait(lambda: reading.items(self.api, "jobs") == (0, 0, 0), "all jobs are acked")
        assert reading.items(self.api, "dead") == (0, 0, 0)
        assert list(map(int, self.effects().split())) == list(range(1, len(self.steps) + 1))


class BusyConsumer(Consumer):
    follows_leader = True

    def open(self):
        def handle(job):
            job.answer(calls=[{"op": "append", "key": "done", "value": job.value}])

        super().open()
        queue = self.db.open("queue", name="jobs")
        self.task = queue.start("queue.work", handler=handle, concurrency=2)

    def effects(self):
        return self.api.get("done").json.get("data", "")


class IdleConsumer(BusyConsumer):
    follows_leader, is_idle = False, True


class LockHolder(Program):
    """It has continued when it has renewed its lock. The test sees no pause of it."""

    goal = None
    renewed = 0  # at this time or later

    def open(self):
        self.ttl = 9 + 1.5 * self.site.outage  # a renewal is due when two thirds are left
        self.lock = self.db.open("lock", key="lock", ttl=self.ttl)

    def step(self, number):
        assert not self.lock("lock.lost"), "the lock is lost"
        asked = time.monotonic()
        for holder in self.api.lock_get("lock").json.get("holders", ()):
            self.renewed = asked + holder["ttl"] - self.ttl

    def has_continued(self, since):
        return self.renewed > since

    def judge(self):
        self.lock("lock.release")


class LockTaker(Program):
    """Its lock outlasts the test, so a grant that reaches nobody stops it."""

    follows_leader = True
    limit = 1

    def acquire(self):
        return self.db.start("lock", key="lock", ttl=600, wait=600, limit=self.limit)

    def step(self, number):
        lock = self.acquire()
        lock.result()
        lock("lock.release")

    def judge(self):
        answer = self.api.acquire("lock", wait=10)  # behind the copies that a node has kept
        assert answer.status == 200, f"held by nobody: {reading.holders(self.api, 'lock')}"


class SemaphoreWaiter(LockTaker):
    """Holds both places, and waits for a third. So the fault meets a wait that is open."""

    limit = 2

    def open(self):
        self.line = collections.deque()
        for _ in range(self.limit):
            self.line.append(self.acquire())
            self.line[-1].result()
        self.line.append(self.acquire())

    def pass_on(self):
        assert not self.line[-1].ended.is_set(), f"one holder too many: {self.line[-1].reply}"
        self.line.popleft()("lock.release")
        self.line[-1].result()

    def step(self, number):
        self.pass_on()
        self.line.append(self.acquire())

    def judge(self):
        self.pass_on()
        for lock in self.line:
            lock("lock.release")
        super().judge()


class Subscriber(Program):
    goal, only_streams = STREAMS, True

    def open(self):
        self.task = self.db.start("subscribe", topic="news", after="0")

    def step(self, number):
        self.post("/events", topic="news", data=number)
        assert self.task.next().get("data") == number

    def judge(self):
        assert not self.task.rest()


class Mirror(Program):
    goal, only_streams = STREAMS, True

    def open(self):
        self.mirror = self.db.open("mirror", prefix="cfg/")

    def step(self, number):
        self.post("/set", key=f"cfg/{number}", value="")
        self.wait(lambda: len(self.mirror("mirror.read")) == number, f"it has {number} keys")


class Schedule(Program):
    """Each step moves the driver's clock to the next hour."""

    goal = CALLS + 1  # it reads the clock once a second

    def set_clock(self, hours):
        self.driver.start("clock", now=(500_000 + hours) * 3_600_000 + 1000).result()

    def open(self):
        self.set_clock(0)
        queue = self.db.open("queue", name="jobs")
        self.task = queue.start("queue.schedule", name="hourly", cron="0 * * * *", value="")
        self.wait(lambda: self.api.get("jobs/schedule/hourly").status == 200, "it has begun")

    def step(self, number):
        self.set_clock(number)
        self.wait(lambda: self.api.queue_length("jobs").json.get("length") == number, "it pushes")

    def has_met_fault(self):
        # A stall of all nodes may stop the witness before the clock moves to the next hour.
        return bool(self.site.outage) or super().has_met_fault()

    def judge(self):
        assert expect(self.api.queue_length("jobs"), 200).json["length"] == len(self.steps)


# ---- in processes of their own


class Process(Program):
    def spawn(self, arguments):
        """Its stdin and stdout are pipes. It gets a file for its effects in EFFECTS."""
        variables = {"INSI_ENDPOINT": ",".join(self.urls), "INSI_API_KEY": self.token}
        process = subprocess.Popen(
            arguments,
            env=environment(**variables, EFFECTS=self.site.cluster.scratch.file(repr(self))),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.cleanup.enter_context(process)
        self.cleanup.callback(os.killpg, process.pid, signal.SIGKILL)
        return process

    def effects(self):
        with open(self.site.cluster.scratch.file(repr(self)), "a+") as file:
            file.seek(0)
            return file.read()


class Work(Consumer, Process):
    def open(self):
        super().open()
        insic = ["setpriv", "--pdeathsig", "KILL", INSIC]
        self.spawn([*insic, "work", "jobs", "--", "sh", "-c", 'cat >>"$EFFECTS"'])


class Adapter(Process):
    """`adapter-<library>` reads the number of a step, passes it through INSI, and prints it."""

    follows_leader = True

    def open(self):
        self.process = self.spawn(command("adapter", self.library))

    def step(self, number):
        print(number, file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], PATIENCE)[0], f"step {number} hangs"
        assert self.process.stdout.readline() == f"{number}\n"


class StreamAdapter(Adapter):
    goal = STREAMS


class Tasks(Adapter):
    """A step sends several tasks, so that the worker has prefetched some when the fault begins."""

    follows_leader = False
    goal = CALLS + 1  # the tasks take time
    names = ("early", "late", "early")

    def open(self):
        super().open()
        # In an outage, a heartbeat blocks Celery's main loop. That loop would enforce no time limit
        # meanwhile, and then one for a task that has ended, which kills the pool's child.
        options = ["--without-heartbeat"] if self.site.outage else []
        self.spawn(command("adapter", self.library, "worker", *options))

    def step(self, number):
        super().step(number)
        self.wait(lambda: len(self.effects().split()) >= number * len(self.names), "tasks run")

    def judge(self):
        self.wait(lambda: reading.items(self.api, "celery") == (0, 0, 0), "all tasks are acked")
        sent = [f"{name}{n + 1}" for n in range(len(self.steps)) for name in self.names]
        assert sorted(self.effects().split()) == sorted(sent)


IN_EACH_LIBRARY = (
    Calls,
    CallsWithDeadline,
    BusyConsumer,
    IdleConsumer,
    LockHolder,
    LockTaker,
    SemaphoreWaiter,
    Subscriber,
    Mirror,
    Schedule,
)
ADAPTERS = {  # by the driver of their language
    "python": {"django": Adapter, "channels": StreamAdapter, "celery": Tasks},
    "js": {"express-session": Adapter, "express-rate-limit": Adapter, "socket.io": StreamAdapter},
}

"""All libraries run drawn handlers of one queue, while workers and leaders are killed and frozen.

No finished step may run again, each step's transaction must commit once, and all runs of a job must
get the same results, signals and timeouts.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import random
import signal
import threading

import pytest

from harness import seeds
from harness.wait import until

from . import reading
from .driver import NAMES, Failed
from .proxy import drop_answer, is_write
from .runs import sleep, step, wait

JOBS = 12  # for each fault
LEASE = 4
FAILING = 0.1  # of the steps' functions
DROPPED = 0.01  # of the answers to writes
PATIENCE = 120


class Job:
    """A drawn handler, and what its runs have seen."""

    def __init__(self, number, chance):
        self.key, self.id = f"jobs/{number}", None
        self.parts = []  # each is a list of actions that run side by side
        self.signals = []  # in the order in which the handler must get them
        self.seen = {}  # the first outcome of each step and wait
        for place in range(chance.randint(2, 8)):
            kind = chance.choices(["steps", "sleep", "wait"], [4, 1, 2])[0] if place else "steps"
            if kind == "steps":
                self.parts.append([step(f"{place}{one}") for one in "abc"[: chance.randint(1, 3)]])
            elif kind == "sleep":
                self.parts.append([sleep(str(place), chance.uniform(0, 0.5))])
            else:
                self.signals.append((chance.choice(["go", "stop"]), place))
                self.parts.append([wait(self.signals[-1][0], chance.choice([0, 0.1]))])

    def note(self, what, outcome):
        first = self.seen.setdefault(what, outcome)
        assert outcome == first, f"{self.key}: {what} has given {first!r}, and now {outcome!r}"

    def run(self):
        """Yields the actions of one run, and gets their results."""
        for place, actions in enumerate(self.parts):
            if actions[0]["op"] == "wait":
                yield from self.wait_for_signal(place, actions[0])
                continue
            for action, result in zip(actions, (yield actions), strict=True):
                if action["op"] == "step":
                    self.note(action["name"], result)

    def wait_for_signal(self, place, short_wait):
        """The signal races with two timeouts. If it is lost, the job never ends."""
        for tries, action in enumerate([short_wait, short_wait, short_wait | {"timeout": 3600}]):
            (data,) = yield [action]
            self.note((place, tries), data)
            if data is not None:
                break
        assert data == place, f"{self.key}: wait {place} has got the signal {data}"

    def judge(self, stored):
        names = [one["name"] for part in self.parts for one in part if one["op"] == "step"]
        *commits, last = stored[self.key].split()
        assert sorted(commits) == sorted(self.seen[name] for name in names), self.key
        assert last == "end", self.key


class Worker:
    """A process of one library. The thread that reads its output plays its handlers."""

    def __init__(self, storm, name):
        self.storm, self.name = storm, name
        self.runs = {}  # the job, its generator, and what had finished before the last actions
        self.trap = None  # a signal for the process, at its next step
        self.is_trapped = threading.Event()
        db = storm.connect(name, is_own=True)
        self.process = db.driver.process
        options = {"concurrency": 6, "retry_delay": 0, "blind": True}
        self.work = storm.open_queue(db).start("queue.work", handler=self.receive, **options)

    def receive(self, ask):
        try:
            if ask.step:
                self.perform(ask)
            elif ask.error:
                self.storm.errors[ask.error["type"]] += 1
                ask.answer(**{"raise": True})
            else:
                self.advance(ask)
        except AssertionError as error:
            self.storm.findings.append(f"{self.name}: {error}")

    def advance(self, ask):
        if ask.run:
            job, run, _ = self.runs[ask.run]
        else:
            run = (job := self.storm.jobs[int(ask.value)]).run()
        try:
            actions = run.send(ask.results)
        except StopIteration:
            ask.answer(calls=[{"op": "append", "key": job.key, "value": "end "}])
        else:
            self.runs[ask.run or ask.number] = job, run, set(job.seen)
            ask.answer(do=actions)

    def perform(self, ask):
        job, _, finished = self.runs[ask.run]
        assert ask.step not in finished, f"{job.key}: the finished step {ask.step} runs again"
        chance, result = self.storm.chance, f"{ask.step}:{next(self.storm.numbers)}"
        answer = {
            "result": result,
            "calls": [{"op": "append", "key": job.key, "value": result + " "}],
        }
        if chance.random() < FAILING:
            answer["fail"] = "a hiccup"
        self.storm.steps[self.name] += 1
        trap, self.trap = self.trap, None
        if trap and chance.random() < 0.5:  # otherwise the signal races with the commit
            self.process.send_signal(trap)
        ask.answer(**answer)
        if trap:
            self.process.send_signal(trap)
            self.trapped_job = job
            self.is_trapped.set()


class Storm:
    def __init__(self, cluster, connect, senders):
        self.cluster, self.connect, self.senders = cluster, connect, senders
        self.plan = random.Random(seeds.draw())  # only the test's thread draws from it
        self.chance, self.numbers = random.Random(seeds.draw()), itertools.count()
        self.jobs, self.sending, self.findings = [], [], []
        self.steps, self.errors = collections.Counter(), collections.Counter()
        self.queues = [self.open_queue(connect(name)) for name in NAMES]
        self.workers = {name: Worker(self, name) for name in NAMES}

    @staticmethod
    def open_queue(db):
        return db.open("queue", name="jobs", lease=LEASE)

    def wait_until(self, condition, what):
        def check():
            assert not self.findings, "\n".join(self.findings)
            for sending in self.sending:
                assert not (sending.done() and sending.exception()), sending.result()
            return condition()

        until(check, what, PATIENCE, 0.05)

    def push(self, count=JOBS):
        for _ in range(count):
            self.jobs.append(job := Job(len(self.jobs), self.plan))
            queue, seed = self.plan.choice(self.queues), self.plan.random()
            job.id = queue.start("queue.push", value=str(len(self.jobs) - 1)).result(PATIENCE)
            self.sending.append(self.senders.submit(self.send, queue, job, random.Random(seed)))

    @staticmethod
    def send(queue, job, chance):
        """Each signal comes early or late, and some come twice."""
        for name, place in job.signals:
            if chance.random() < 0.7:
                until(lambda at=place: (at, 0) in job.seen, "a wait times out", 5 * PATIENCE, 0.05)
            arguments = {"id": job.id, "name": name, "data": place, "unique": str(place)}
            queue.start("queue.signal", **arguments).result(PATIENCE)
            try:
                if chance.random() < 0.5:
                    queue.start("queue.signal", **arguments).result(PATIENCE)
            except Failed as error:
                assert error.is_a("NotFound"), error

    def trap(self, name, number):
        """Sends the signal to this library's worker while it runs a step."""
        worker = self.workers[name]
        worker.is_trapped.clear()
        worker.trap = number
        self.push()
        while not worker.is_trapped.wait(0.5):  # the others may have taken all jobs
            self.wait_until(lambda: True, "nothing is wrong")
            assert len(self.jobs) < 100 * JOBS, f"{name} runs no step"
            self.push(2)
        return worker

    def kill_worker(self, name):
        self.trap(name, signal.SIGKILL).process.wait()
        self.workers[name] = Worker(self, name)

    def freeze_worker(self, name, api):
        worker = self.trap(name, signal.SIGSTOP)
        try:
            self.wait_until(lambda: not held_by(api, worker.process), "its leases have ended")
        finally:
            worker.process.send_signal(signal.SIGCONT)

    def kill_leader(self):
        self.push()
        (leader := self.cluster.wait_leader()).kill()
        self.push(2)
        leader.start()

    def freeze_leader(self):
        self.push()
        processes = (leader := self.cluster.wait_leader()).all_processes()
        try:
            for process in processes:
                process.signal(signal.SIGSTOP)
            self.cluster.wait_leader(self.cluster.followers(leader), other_than=leader)
            self.push(2)
        finally:
            for process in reversed(processes):
                process.signal(signal.SIGCONT)


def held_by(api, process):
    leased = api.all_items("jobs", state="leased")
    return [item for item in leased if f":{process.pid}:" in item["consumer"]]


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.expiry
@pytest.mark.timeout(900)
def test_no_finished_step_runs_again_and_no_signal_is_lost(make_cluster, make_proxy, get_driver):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    token, proxy = cluster.create_key("steps"), make_proxy(cluster)
    chance = random.Random(seeds.draw())
    proxy.always(lambda request: is_write(request) and chance.random() < DROPPED, drop_answer)

    def connect(name, is_own=False):
        return get_driver(name, is_own).connect(endpoints=proxy.urls, token=token, timeout=PATIENCE)

    def client():
        return contextlib.closing(cluster.wait_leader().client(token))

    senders = concurrent.futures.ThreadPoolExecutor(100 * JOBS)
    storm = Storm(cluster, connect, senders)
    faults = [*itertools.product(["kill", "freeze"], [*NAMES, "leader", "leader"])]
    for fault, victim in storm.plan.sample(faults, len(faults)):
        if victim == "leader":
            getattr(storm, f"{fault}_leader")()
        elif fault == "kill":
            storm.kill_worker(victim)
        else:
            with client() as api:
                storm.freeze_worker(victim, api)
    with client() as api:
        storm.wait_until(lambda: reading.items(api, "jobs") == (0, 0, 0), "all jobs have ended")
        stored = reading.values(api)
    senders.shutdown()
    storm.wait_until(lambda: True, "nothing is wrong")
    for job in storm.jobs:
        job.judge(stored)
    print(f"{len(storm.jobs)} jobs; steps: {dict(storm.steps)}; errors: {dict(storm.errors)}")

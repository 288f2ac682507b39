"""`insic work --post` among drawn responses, outages, deploys, signals and killed leaders."""

import random
import signal
import time
from contextlib import ExitStack, closing

import pytest

from fake_route import LOGIN, Route, await_drained, done, start_worker
from fake_server import DROP, Answer, answer
from harness import seeds
from harness.client import expect
from harness.ports import Ports
from harness.wait import until

SLOTS = 3
UNAVAILABLE = Answer(503, headers={"Retry-After": "1"})
OUTAGES = [LOGIN, UNAVAILABLE, DROP, *map(Answer, (302, 401, 404, 429, 500, 502, 503, 504))]
FORGED = {"call": "/append", "key": "commits", "value": "forged:0 "}
MISHAPS = [
    Answer(204, b""),
    Answer(200, done(FORGED).body, cut=True),
    Answer(200, done(FORGED).body[:-1]),
    UNAVAILABLE,
    done(FORGED, {"call": "/check", "key": "none", "exists": True}),
    *[Answer(status, done(FORGED).body) for status in (302, 429, 500, 502, 504)],
    *[answer(outcome=outcome, do=[FORGED]) for outcome in ("retry", "postpone", "fail", "ready")],
]


class Trial:
    """Each round pushes jobs, and one fault meets them. A good job has no mishap of its own."""

    def __init__(self, cluster, insic, stack):
        self.cluster, self.insic, self.stack = cluster, insic, stack
        self.chance = random.Random(seeds.draw())
        self.script, self.answered = {}, set()
        ports = Ports()
        stack.callback(ports.release)
        self.port = ports.take()
        self.client = stack.enter_context(closing(cluster.tenant("shop")))
        expect(self.client.queue_new("q", lease=5, max_attempts=3, dead="dead"), 200)
        expect(self.client.set("commits", ""), 200)
        insic.environment["INSI_API_KEY"] = self.client.token
        self.start_route()
        self.start_worker()

    def start_route(self):
        def run(job):
            time.sleep(0.1)  # the job's work, which a fault interrupts
            if route.over.is_set():
                return DROP
            commit = f"{job['value']}:{job['id']}"
            self.answered.add(commit)
            return done(FORGED | {"value": commit + " "})

        self.route = route = Route(port=self.port)
        route.script, route.usual = self.script, run
        self.stack.enter_context(route)

    def start_worker(self):
        flags = ["--jobs", str(SLOTS), "--config", self.cluster.config_path]
        self.worker = self.stack.enter_context(start_worker(self.insic, self.route, *flags))

    def push(self, mishaps=0):
        value = str(len(self.script))
        self.script[value] = self.chance.choices(MISHAPS, k=mishaps)
        expect(self.client.push("q", value), 200)
        return value

    def commits(self):
        return expect(self.client.get("commits"), 200).data.split()

    def committed(self):
        return [commit.partition(":")[0] for commit in self.commits()]

    def dead(self):
        return [item["value"] for item in self.client.all_items("dead")]

    def outage(self):
        route, outage = self.route, self.chance.choice(OUTAGES)
        route.refused, route.outage = [], outage
        self.push()
        until(lambda: len(route.refused) >= 4 * SLOTS, "the outage has lasted", 60)
        route.outage = None
        if outage.status != 429 and outage is not UNAVAILABLE:  # these use no attempt
            assert sum("job" in body for body in route.refused) <= SLOTS

    def deploy(self):
        seen = len(self.worker.err)
        self.route.__exit__()
        self.push()
        until(lambda: b"is not ready" in self.worker.err[seen:], "insic notices")
        self.start_route()

    def signals(self):
        second = self.chance.choice([None, signal.SIGINT, signal.SIGKILL])
        self.worker.process.terminate()
        assert self.worker.end(second).status == 0 or second == signal.SIGKILL
        self.start_worker()

    def kill_leader(self):
        leader = self.cluster.wait_leader()
        leader.kill()
        self.cluster.wait_leader(self.cluster.followers(leader), other_than=leader)
        leader.start()
        self.client.close()

    def run(self, fault):
        seen = len(self.route.jobs)
        good = {self.push() for _ in range(8)}
        for _ in range(3):
            self.push(self.chance.randint(1, 3))
        self.route.await_jobs(seen + self.chance.randint(1, 8))
        fault()
        until(lambda: good <= {*self.committed(), *self.dead()}, "the good jobs end", 60, 0.1)
        assert not good & set(self.dead()), fault.__name__


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("rounds", [1, pytest.param(8, marks=pytest.mark.long)])
def test_only_done_acks_and_its_calls_commit_once(three, insic, rounds):
    with ExitStack() as stack:
        trial = Trial(three, insic, stack)
        faults = [trial.outage, trial.deploy, trial.signals, trial.kill_leader] * rounds
        for fault in trial.chance.sample(faults, len(faults)):
            trial.run(fault)
        assert await_drained(trial.client, 120)["completed"] == len(trial.commits())
        assert set(trial.commits()) <= trial.answered
        assert sorted(trial.committed() + trial.dead()) == sorted(trial.script)

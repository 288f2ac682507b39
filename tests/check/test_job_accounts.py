"""Histories of jobs: true ones pass, whatever answers are lost, and planted faults are found."""

import random

import pytest

from check import job_accounts
from check.history import FAIL, OK, UNKNOWN, History, Operation
from check.job_accounts import DEAD, QUEUES, SPARE, WORK
from check.models import EMPTY, LOST, REFUSALS
from check.random_history import Generator
from check.random_jobs import JobCalls


class JobServer:
    """The three queues, whose leases end at random. It also chooses the calls of its clients."""

    def __init__(self, chance):
        self.chance, self.calls, self.index = chance, JobCalls(), 0
        self.queues = {queue: {} for queue in QUEUES}  # {job: the id of its lease, or None}
        self.paused = dict.fromkeys(QUEUES, False)
        self.values, self.shown = {}, []

    def choose(self, chance, number):
        for operation in self.shown:  # clients know only what they were told
            if operation.outcome == OK:
                self.calls.learn(operation.arguments["queue"], operation.result)
        self.shown = [one for one in self.shown if one.result and one.outcome != OK]  # under way
        if chance.random() < 0.2:
            return self.calls.read(chance)
        return self.calls.write(chance, number)

    def carry_out(self, operation):
        self.index += 1
        for queue in (WORK, SPARE):
            for job, lease in list(self.queues[queue].items()):
                if lease and self.chance.random() < 0.03:
                    self.nack(queue, [job], lease)
        kind = operation.call.rpartition("/")[2]
        result = getattr(self, kind)(**operation.arguments)
        if isinstance(result, list):
            self.shown.append(operation)
        is_write = kind not in ("items", "stock") and str(result) not in REFUSALS
        return result, self.index if is_write else None

    def push(self, queue, value, **_):
        job = f"j{self.index}"
        self.values[job], self.queues[queue][job] = value, None
        return job

    def pop(self, queue, count):
        ready = [job for job, lease in self.queues[queue].items() if not lease][:count]
        if self.paused[queue] or not ready:
            return EMPTY
        self.queues[queue] |= dict.fromkeys(ready, self.index)
        return [{"job": job, "value": self.values[job], "id": self.index} for job in ready]

    def ack(self, queue, jobs, **lease):
        if self.queues[queue].get(jobs[0]) != lease["id"]:
            return LOST
        self.remove(queue, jobs)
        return None

    def nack(self, queue, jobs, ended=None, **lease):
        if self.ack(queue, jobs, id=ended or lease["id"]) == LOST:
            return LOST
        dies = queue == WORK and self.chance.random() < 0.5
        self.queues[DEAD if dies else queue][jobs[0]] = None
        return None

    def move(self, queue, to, jobs=None):
        found = [job for job in self.queues[queue] if jobs is None or job in jobs]
        self.queues[to] |= dict.fromkeys(found)
        return self.remove(queue, found)

    def remove(self, queue, jobs):
        found = self.queues[queue].keys() & jobs
        for job in found:
            del self.queues[queue][job]
        return len(found)

    def purge(self, queues, counts=False):
        before = self.count() if counts else None
        self.queues |= {queue: {} for queue in queues}
        return before

    def pause(self, queue, paused):
        self.paused[queue] = paused

    def count(self):
        return {queue: [len(jobs), self.paused[queue]] for queue, jobs in self.queues.items()}

    def items(self, queue, **_):
        return [{"job": job, "value": self.values[job]} for job in self.queues[queue]]

    def stock(self):
        return {queue: self.items(queue) for queue in QUEUES}


def generate(seed, lost):
    chance = random.Random(seed)
    server = JobServer(chance)
    generator = Generator(chance, server.choose, 400, lost=lost, server=server)
    generator.run()
    return generator, server


def finish(generator):
    generator.alone("jobs/stock")
    return job_accounts.problems(generator.history)


@pytest.mark.varied
@pytest.mark.parametrize("lost", [0, 0.01, 0.2])
def test_true_histories_pass(lost):
    for seed in range(15):
        generator, server = generate(seed, lost)
        for operation in generator.history.snapshot():  # those that were never applied, very late
            if operation.outcome == FAIL and server.chance.random() < 0.5:
                operation.outcome = UNKNOWN
                server.carry_out(operation)
        generator.count += 200
        generator.run()
        assert finish(generator) == [], seed


def lose(generator, server, job):
    del server.queues[SPARE][job]


def double(generator, server, job):
    server.queues[WORK][job] = None


def resurrect_removed(generator, server, job):
    generator.alone("jobs/remove", queue=SPARE, jobs=[job])
    server.queues[SPARE][job] = None


def resurrect_purged(generator, server, job):
    generator.alone("jobs/purge", queues=[SPARE])
    server.queues[SPARE][job] = None


@pytest.mark.parametrize(
    ("fault", "text"),
    [
        (lose, "lost"),
        (double, "doubled"),
        (resurrect_removed, "resurrected"),
        (resurrect_purged, "resurrected"),
    ],
)
@pytest.mark.parametrize("is_purged_later", [False, True])
def test_a_planted_fault_is_found(fault, text, is_purged_later):
    for seed in range(5):
        generator, server = generate(seed, 0)
        if is_purged_later:  # no job's place is in doubt then
            generator.alone("jobs/purge", queues=QUEUES)
        fault(generator, server, generator.alone("jobs/push", queue=SPARE, value="planted").result)
        if is_purged_later:
            generator.alone("jobs/purge", queues=QUEUES, counts=True)
        assert text in finish(generator)[0], seed


# ---- histories by hand: (call, arguments, outcome, result, index), one after the other

ITEM = {"job": "j", "value": "v"}
IN_SPARE = {"queue": SPARE}
NAMED = IN_SPARE | {"jobs": ["j"]}
PUSH = ("push", IN_SPARE | {"value": "v"}, OK, "j", 1)
PURGE = ("purge", {"queues": [SPARE]})


def stock(**queues):
    return ("stock", {}, OK, queues)


def pop(index, item=ITEM):
    return ("pop", IN_SPARE, OK, [item], index)


def judge(rows):
    history = History(
        Operation("c", f"jobs/{call}", "jobs", arguments, 2 * at, 2 * at + 1, *end)
        for at, (call, arguments, *end) in enumerate(rows)
    )
    return job_accounts.problems(history)


@pytest.mark.parametrize(
    "rows",
    [
        [(*PUSH[:2], UNKNOWN), stock()],
        [(*PUSH[:2], UNKNOWN), (*PURGE, OK, None, 1), stock(spare=[ITEM])],
        [(*PURGE, UNKNOWN), PUSH, pop(2), stock()],
        [PUSH, ("remove", NAMED, UNKNOWN), stock(spare=[ITEM])],
        [PUSH, ("move", NAMED | {"to": WORK}, UNKNOWN), (*PURGE, OK, None, 2), stock(dead=[ITEM])],
        [pop(1), PUSH, stock(spare=[ITEM])],
    ],
    ids=["no push", "late push", "late purge", "no removal", "move", "a pop that waited"],
)
def test_what_may_have_happened_passes(rows):
    assert judge(rows) == []


@pytest.mark.parametrize(
    ("rows", "text"),
    [
        ([(*PUSH[:2], FAIL), stock(spare=[ITEM])], "v was never pushed"),
        ([PUSH, (*PURGE, FAIL), stock()], "v is lost"),
        ([PUSH, ("purge", {"queues": [WORK]}, UNKNOWN), stock()], "v is lost"),
        ([PUSH, ("remove", NAMED, OK, 0, 2), (*PURGE, UNKNOWN)], "one of ['v'] is lost"),
        ([PUSH, ("count", {}, OK, dict.fromkeys(QUEUES, (0, False)), 2)], "a job is lost"),
        ([PUSH, stock(work=[ITEM])], "v is in the wrong queue"),
        ([PUSH, ("move", NAMED | {"to": WORK}, OK, 1, 2), pop(3)], "v is in the wrong queue"),
        ([(*PUSH[:2], UNKNOWN), pop(2), (*PURGE, OK, None, 3), pop(4)], "v is resurrected"),
        ([PUSH, ("remove", NAMED, OK, 1, 2), ("ack", NAMED, OK, None, 3)], "v is resurrected"),
        ([PUSH, ("ack", NAMED, OK, None, 2), ("remove", NAMED, OK, 1, 3)], "v is resurrected"),
        ([PUSH, (*PURGE, OK, None, 2), ("items", IN_SPARE, OK, [ITEM])], "v is resurrected"),
        ([PUSH, pop(2, ITEM | {"value": "w"})], "job j is v and w"),
        ([PUSH, ("push", IN_SPARE | {"value": "w"}, OK, "j", 2)], "job j is v and w"),
        ([PUSH, pop(2, ITEM | {"job": "k"})], "v is job j and k"),
        ([PUSH, ("pause", IN_SPARE | {"paused": True}, OK, None, 2), pop(3)], "spare must be"),
    ],
)
def test_a_contradiction_is_named(rows, text):
    assert judge(rows)[0].startswith(text)

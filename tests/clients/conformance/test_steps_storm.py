"""All libraries run drawn handlers of one queue, amid deploys, snapshots, kills and freezes.

No finished step may run again, each step's transaction must commit once, and all runs of a job must
get the same results, signals and timeouts. A saga must end fully done or fully undone, and must not
be undone before a step has used up its tries, or a cancel has come. Each message must be read
exactly once and in order, whatever restarts and ends its job, unless a cancel has dropped it.
Each child must be pushed once, and its parent must get its result or its error.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import math
import random
import re
import signal
import threading
import time

import pytest

from harness import seeds
from harness.wait import until

from . import reading
from .driver import NAMES, Failed
from .proxy import drop_answer, is_write
from .runs import branch, call_many, is_cancel, is_step_failure, sleep, step, wait
from .test_stalls import ON_A_LOOP

JOBS = 12  # for each fault
ENTITIES = 6
LEASE = 4
FAILING = 0.1  # of the steps' functions
DECLINED = 0.01  # of those of sagas, with StepFailed
SLOW = 0.3  # of all functions, so that a neighbour ends first
DROPPED = 0.01  # of the answers to writes
PATIENCE = 120


class StepFailed(Exception):
    """Stands for the library's error in a drawn handler."""


class Cancelled(Exception):
    """The same for a cancel."""


def is_undo(name):
    return name.startswith("undo/")


def steps_in(actions):
    """Their steps, also those of branches."""
    flat = [one for action in actions for one in action.get("do", [action])]
    return {one["name"]: one for one in flat if one["op"] == "step"}


class Job:
    """A drawn handler, and what its runs have seen. A saga undoes its steps after StepFailed, or
    after a cancel."""

    def __init__(self, number, chance):
        self.key, self.id = f"jobs/{number}", None
        self.is_saga = chance.random() < 0.5
        self.gets_cancel = self.is_saga and chance.random() < 0.3
        self.cancel = None  # "sent", and then what the call has returned
        self.parts = []  # each is a list of actions that run side by side
        self.signals = []  # in the order in which the handler must get them
        self.seen = {}  # the first outcome of each step and wait
        self.failing = {}  # the share of errors, for the steps that are not as usual
        self.errors, self.declined = collections.Counter(), set()  # of the steps' functions
        self.begun = set()  # the steps whose functions have run
        self.undoes_from = None  # the place of the part that has failed, once an undo has run
        self.before_undo = chance.choice([[], [], [sleep("before the undo", 0.1)]])
        for place in range(chance.randint(2, 8)):
            kind = chance.choices(["steps", "sleep", "wait"], [4, 1, 2])[0] if place else "steps"
            if kind == "steps":
                names = [f"{place}{one}" for one in "abc"[: chance.randint(1, 3)]]
                self.parts.append([self.draw_branch(name, chance) for name in names])
            elif kind == "sleep":
                self.parts.append([sleep(str(place), chance.uniform(0, 0.5))])
            else:
                self.signals.append((chance.choice(["go", "stop"]), place))
                self.parts.append([wait(self.signals[-1][0], chance.choice([0, 0.1]))])

    def draw_branch(self, name, chance):
        first = self.draw_step(name, chance)
        return branch(first, self.draw_step(f"{name}2", chance)) if chance.random() < 0.2 else first

    def draw_step(self, name, chance):
        tries = chance.choice([None, 1, 2, 3, 4]) if self.is_saga else None
        if tries and chance.random() < 0.3:
            self.failing[name] = chance.choice([0.5, 0.5, 1])
        return step(name, tries)

    def note(self, what, outcome):
        first = self.seen.setdefault(what, outcome)
        assert outcome == first, f"{self.key}: {what} has given {first!r}, and now {outcome!r}"

    def note_results(self, actions, results):
        for action, result in zip(actions, results, strict=True):
            if action["op"] == "branch":
                self.note_results(action["do"], result)
            elif action["op"] == "step":
                self.note(action["name"], result)

    def run(self):
        """Yields the actions of one run, and gets their results. Returns the last answer."""
        ending = "done"
        for place, actions in enumerate(self.parts):
            try:
                if actions[0]["op"] == "wait":
                    yield from self.wait_for_signal(place, actions[0])
                else:
                    self.note_results(actions, (yield actions))
            except StepFailed, Cancelled:
                if self.before_undo:
                    with contextlib.suppress(Cancelled):  # it may come after StepFailed
                        yield self.before_undo
                for undos in filter(None, self.undos(place)):
                    self.note_results(undos, (yield undos))
                ending = "undone"
                break
        return {"calls": [{"op": "append", "key": self.key, "value": f"{ending} "}]}

    def ended_steps(self):
        """The steps that must not run any more."""
        undone = {} if self.undoes_from is None else steps_in(itertools.chain(*self.parts))
        return {*self.seen, *undone}

    def begin_step(self, name, running):
        self.begun.add(name)
        if is_undo(name):
            self.note_undo(int(name.split("/")[1]), running)

    def undos(self, place):
        """The groups of steps that undo the parts up to this one, which has failed."""
        parts = reversed(self.parts[: place + 1])
        return [[step(f"undo/{place}/{name}") for name in steps_in(part)] for part in parts]

    def wait_for_signal(self, place, short_wait):
        """The signal races with two timeouts. If it is lost, the job never ends."""
        for tries, action in enumerate([short_wait, short_wait, short_wait | {"timeout": 3600}]):
            (data,) = yield [action]
            self.note((place, tries), data)
            if data is not None:
                break
        assert data == place, f"{self.key}: wait {place} has got the signal {data}"

    def note_undo(self, place, running):
        assert all(map(is_undo, running)), f"{self.key}: an undo has overtaken a step: {running}"
        assert self.undoes_from in (None, place), f"{self.key}: another part has failed before"
        self.undoes_from = place
        is_cancelled = self.cancel and not steps_in(self.parts[place])
        assert is_cancelled or any(
            name in self.declined or self.errors[name] >= one.get("tries", math.inf)
            for name, one in steps_in(self.parts[place]).items()
        ), f"{self.key}: part {place} is undone after the errors {dict(self.errors)}"

    def draw_error(self, name, chance):
        """The members of the answer for a step's function."""
        if self.is_saga and not is_undo(name) and chance.random() < DECLINED:
            self.declined.add(name)
            return {"final": "declined"}
        if chance.random() < self.failing.get(name, FAILING):
            self.errors[name] += 1
            return {"fail": "a hiccup"}
        return {}

    def judge(self, stored):
        """Returns how the job has ended."""
        if self.cancel == "removed":
            assert self.key not in stored and not self.begun, f"{self.key}: it has run"
            return "removed"
        *commits, ending = stored[self.key].split()
        names, place = [commit.partition(":")[0] for commit in commits], self.undoes_from
        assert ending == ("done" if place is None else "undone"), self.key
        assert len(set(names)) == len(names), f"{self.key}: a step has committed twice: {commits}"
        undos = [] if place is None else self.undos(place)
        whole = steps_in(itertools.chain(*self.parts[:place], *undos))
        failed = {} if place is None else steps_in(self.parts[place])
        results = {
            commit for name, commit in zip(names, commits, strict=True) if name not in failed
        }
        assert results == {self.seen[name] for name in whole}, self.key
        assert self.begun <= whole.keys() | failed.keys(), f"{self.key}: a step was not undone"
        assert not failed or failed.keys() - names, f"{self.key}: no step has failed: {commits}"
        assert names == sorted(names, key=is_undo), f"{self.key}: an undo came early: {commits}"
        return "cancelled" if place is not None and not failed else ending


class Entity:
    """The jobs of an order key, which messages start. A job's value is its key and its round."""

    is_saga = False

    def __init__(self, number, chance):
        self.key, self.seed = f"entities/{number}", chance.random()
        self.restarts_first = number % 3 == 0  # drawn, none of the entities might ever restart
        self.sent = 0  # the messages are numbered from 0
        self.cancels = {}  # what they have returned, by the number of the messages before them
        self.read = set()  # the steps whose results a run has got

    def run(self, round):
        chance = random.Random(f"{self.seed} {round}")  # all runs of a round take the same path
        turns, pause = chance.randint(1, 4), chance.choice([0, 0.1, 0.3])
        restart = {"restart": f"{self.key} {int(round) + 1}"}
        first_ending = restart if self.restarts_first else {}
        endings = [first_ending] if round == "0" else [{}, restart, restart]
        ending, after_cancel = chance.choice(endings), chance.choice([{}, {"cancelled": True}])
        try:
            for turn in range(turns):
                yield [sleep(str(turn), pause)]
                (number,) = yield [wait("message", pause)]
                if number is None:
                    return {}
                yield [step(f"read {number}")]
                self.read.add(f"read {number}")
        except Cancelled:
            yield [step("cleanup")]
            return after_cancel
        return ending

    def ended_steps(self):
        return self.read.copy()

    def has_caught_up(self):
        """Whether the last message was read, or a cancel has followed it."""
        return f"read {self.sent - 1}" in self.read or self.cancels.get(self.sent)

    def begin_step(self, name, running):
        pass

    def draw_error(self, name, chance):
        return {"fail": "a hiccup"} if chance.random() < FAILING else {}

    def judge(self, stored):
        """Returns the number of messages that cancels have dropped."""
        commits = re.findall(r"(?:read (\d+)|cleanup):", stored.get(self.key, ""))
        expected, has_cleaned_up = 0, False
        for commit in [*commits, str(self.sent)]:
            if not commit:
                has_cleaned_up = True
                continue
            number, cancel = int(commit), self.cancels.get(int(commit))
            assert number >= expected, f"{self.key}: {number} is read twice, or late: {commits}"
            is_dropped = cancel == "removed" or (cancel and has_cleaned_up)
            assert number == expected or is_dropped, f"{self.key}: {expected} is lost: {commits}"
            expected, has_cleaned_up = number + 1, False
        return self.sent - len([commit for commit in commits if commit])


class Relative:
    """A parent, a child, or both. All are jobs of the same queue, whose values are their keys."""

    is_saga = False

    def __init__(self, key, chance, depth=0):
        self.key, self.finished = key, set()
        self.is_doomed = depth > 0 and chance.random() < 0.2
        self.pause = chance.choice([0, 0, 0.2])
        self.calls = [
            [Relative(f"{key}/{place}{one}", chance, depth + 1) for one in "abc"[:count]]
            for place, count in enumerate(chance.choices(range(4), k=chance.randint(0, 2 - depth)))
        ]

    def family(self):
        return [self, *(one for child in itertools.chain(*self.calls) for one in child.family())]

    def run(self):
        yield [step("begin")]
        self.finished.add("begin")
        for place, children in enumerate(self.calls):
            try:
                (results,) = yield [call_many(str(place), None, [it.key for it in children])]
                errors = {}
            except StepFailed as failure:
                results, errors = failure.args[0]["results"] or {}, failure.args[0]["errors"]
            doomed = {it.key: "dead: doomed" for it in children if it.is_doomed}
            others = {it.key: [it.key] for it in children if not it.is_doomed}
            assert (results, errors) == (others, doomed), f"{self.key}: {results}, {errors}"
        yield [sleep("rest", self.pause)]
        if self.is_doomed:
            return {"dead": "doomed"}
        return {"result": [self.key], "calls": [{"op": "append", "key": self.key, "value": "end"}]}

    def ended_steps(self):
        return self.finished.copy()

    def begin_step(self, name, running):
        pass

    def draw_error(self, name, chance):
        return {"fail": "a hiccup"} if chance.random() < FAILING else {}

    def judge(self, stored):
        commits = "begin:[0-9]+ " + ("" if self.is_doomed else "end")
        assert re.fullmatch(commits, stored.get(self.key, "")), (self.key, stored.get(self.key))


class Worker:
    """A process of one library. The thread that reads its output plays its handlers."""

    def __init__(self, storm, name):
        self.storm, self.name = storm, name
        self.runs = {}  # the job, its generator, and the steps that its last actions must not run
        self.trap = None  # is called at its next step
        self.is_trapped = threading.Event()
        db = storm.connect(name, is_own=True)
        self.process = db.driver.process
        options = {"concurrency": 6, "retry_delay": 0, "blind": True}
        self.queue = storm.open_queue(db)
        self.work = self.queue.start("queue.work", handler=self.receive, **options)

    def receive(self, ask):
        try:
            if ask.step:
                self.perform(ask)
            elif ask.error and not (is_step_failure(ask) or is_cancel(ask)):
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
            key, *round = ask.value.split()
            run = (job := self.storm.by_key[key]).run(*round)
        error = ask.error and (Cancelled if is_cancel(ask) else StepFailed)
        try:
            actions = run.throw(error(ask.error)) if error else run.send(ask.results)
        except StopIteration as end:
            self.storm.restarts += "restart" in end.value
            ask.answer(**end.value)
        else:
            self.runs[ask.run or ask.number] = job, run, job.ended_steps()
            for child in actions[0].get("children", {}).values():
                child["queue"] = self.queue
            ask.answer(do=actions, settle=self.settles(job, actions))

    def settles(self, job, actions):
        """Whether the handler waits for all actions. A saga must, unless its library does."""
        is_flat = all(action["op"] != "branch" for action in actions)
        must_wait = job.is_saga and not (is_flat and self.name in ON_A_LOOP)
        return must_wait or self.storm.chance.random() < 0.3

    def perform(self, ask):
        job, _, ended = self.runs[ask.run]
        assert ask.step not in ended, f"{job.key}: step {ask.step} runs after its end or an undo"
        running = [one.step for one in ask.driver.asks.copy().values() if one.run == ask.run]
        job.begin_step(ask.step, running)
        chance, result = self.storm.chance, f"{ask.step}:{next(self.storm.numbers)}"
        calls = [{"op": "append", "key": job.key, "value": result + " "}]
        answer = {"result": result, "calls": calls} | job.draw_error(ask.step, chance)
        self.storm.steps[self.name] += 1
        trap, self.trap = self.trap, None
        if trap and chance.random() < 0.5:  # otherwise the trap races with the commit
            trap()
        if not trap and chance.random() < SLOW:
            threading.Timer(chance.uniform(0, 0.2), ask.answer, kwargs=answer).start()
        else:
            ask.answer(**answer)
        if trap:
            trap()
            self.is_trapped.set()


class Storm:
    def __init__(self, cluster, connect, senders):
        self.cluster, self.connect, self.senders = cluster, connect, senders
        self.plan = random.Random(seeds.draw())  # only the test's thread draws from it
        self.chance, self.numbers = random.Random(seeds.draw()), itertools.count()
        self.jobs, self.relatives, self.sending, self.findings = [], [], [], []
        self.entities = [Entity(number, self.plan) for number in range(ENTITIES)]
        self.by_key = {entity.key: entity for entity in self.entities}
        self.is_calm, self.restarts = threading.Event(), 0
        self.has_ended = threading.Event()  # after a failure, no sender must wait for its job
        self.steps, self.errors = collections.Counter(), collections.Counter()
        self.queues = [self.open_queue(connect(name)) for name in NAMES]
        self.workers = {name: Worker(self, name) for name in NAMES}
        for entity in self.entities:
            chance = random.Random(self.plan.random())
            self.sending.append(senders.submit(self.send_messages, entity, chance))

    @staticmethod
    def open_queue(db):
        return db.open("queue", name="jobs", lease=LEASE, max_attempts=1000, dead="dead")

    def wait_until(self, condition, what):
        def check():
            assert not self.findings, "\n".join(self.findings)
            for sending in self.sending:
                assert not (sending.done() and sending.exception()), sending.result()
            return condition()

        until(check, what, PATIENCE, 0.05)

    def push(self, count=JOBS):
        parent = Relative(f"families/{len(self.relatives)}", self.plan)
        self.relatives += parent.family()
        self.by_key |= {relative.key: relative for relative in parent.family()}
        self.plan.choice(self.queues).start("queue.push", value=parent.key).result(PATIENCE)
        for _ in range(count):
            self.jobs.append(job := Job(len(self.jobs), self.plan))
            queue, seed = self.plan.choice(self.queues), self.plan.random()
            self.by_key[job.key] = job
            pushing = queue.start("queue.push", value=job.key, order_key=job.key, once=job.key)
            job.id = pushing.result(PATIENCE)
            self.sending.append(self.senders.submit(self.send, queue, job, random.Random(seed)))
            if job.gets_cancel:
                self.sending.append(self.senders.submit(self.cancel_saga, queue, job, seed))

    @staticmethod
    def cancel(queue, id):
        try:
            return queue.start("queue.cancel", id=id).result(PATIENCE)
        except Failed as error:
            assert error.is_a("NotFound"), error
            return None

    def cancel_saga(self, queue, job, seed):
        time.sleep(random.Random(seed).choice([0, 0.05, 0.2, 0.5]))
        job.cancel = "sent"
        job.cancel = self.cancel(queue, job.id)

    def send_messages(self, entity, chance):
        """They come in bursts, so they race with the end of their job. Any library sends each."""

        def is_over():
            return entity.has_caught_up() or self.has_ended.is_set()

        while not (self.is_calm.wait(chance.choice([0, 0, 0.3, 1, 2])) or self.has_ended.is_set()):
            queue, to = chance.choice(self.queues), {"order_key": entity.key}
            message = {"name": "message", "data": entity.sent, "start": f"{entity.key} 0"}
            queue.start("queue.signal_by_key", **to, **message).result(PATIENCE)
            entity.sent += 1
            if chance.random() < 0.1:
                for job in queue.start("queue.items", **to).result(PATIENCE):
                    entity.cancels[entity.sent] = self.cancel(queue, job["id"])
            # Senders that never wait outrun busy workers, and cancels then drop most messages.
            if chance.random() < 0.2:
                until(is_over, f"{entity.key} reads its last message", 5 * PATIENCE, 0.05)

    def send(self, queue, job, chance):
        """Each signal comes early or late, by id or by order key, and some come twice."""
        ways = [("queue.signal", {"id": job.id}), ("queue.signal_by_key", {"order_key": job.key})]

        def is_late(place):
            is_over = job.undoes_from is not None or job.cancel == "removed"
            return (place, 0) in job.seen or is_over or self.has_ended.is_set()

        for name, place in job.signals:
            if chance.random() < 0.7:
                until(lambda at=place: is_late(at), "a wait times out", 5 * PATIENCE, 0.05)
            for is_repeat in [False, True][: chance.randint(1, 2)]:
                op, to = chance.choice(ways)
                sending = queue.start(op, name=name, data=place, unique=str(place), **to)
                try:
                    sending.result(PATIENCE)
                except Failed as error:
                    may_have_ended = is_repeat or job.undoes_from is not None or job.cancel
                    assert may_have_ended and error.is_a("NotFound"), error

    def trap(self, name, act):
        """Calls act with this library's worker while that runs a step."""
        worker = self.workers[name]
        worker.is_trapped.clear()
        worker.trap = lambda: act(worker)
        self.push()
        while not worker.is_trapped.wait(0.5):  # the others may have taken all jobs
            self.wait_until(lambda: True, "nothing is wrong")
            assert len(self.jobs) < 100 * JOBS, f"{name} runs no step"
            self.push(2)
        return worker

    def kill_worker(self, name):
        self.trap(name, lambda worker: worker.process.kill()).process.wait()
        self.workers[name] = Worker(self, name)

    def deploy(self, name):
        old = self.trap(name, lambda worker: worker.work.start("stop"))
        self.workers[name] = Worker(self, name)
        self.wait_until(old.work.ended.is_set, "the old worker has ended")
        old.work.result()

    def freeze_worker(self, name, api):
        worker = self.trap(name, lambda worker: worker.process.send_signal(signal.SIGSTOP))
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
def test_no_step_repeats_no_signal_is_lost_and_no_saga_ends_halfway(
    make_cluster, make_proxy, get_driver, request
):
    cluster = make_cluster(3, raft={"snapshotLogSize": "32KiB"}).start()
    cluster.wait_voters()
    token, proxy = cluster.create_key("steps"), make_proxy(cluster)
    chance = random.Random(seeds.draw())
    proxy.always(lambda sent: is_write(sent) and chance.random() < DROPPED, drop_answer)

    def connect(name, is_own=False):
        return get_driver(name, is_own).connect(endpoints=proxy.urls, token=token, timeout=PATIENCE)

    def client():
        return contextlib.closing(cluster.wait_leader().client(token))

    senders = concurrent.futures.ThreadPoolExecutor(100 * JOBS)
    storm = Storm(cluster, connect, senders)
    request.addfinalizer(storm.has_ended.set)
    faults = [*itertools.product(["kill", "freeze"], [*NAMES, "leader", "leader"])]
    faults += [("deploy", name) for name in NAMES]
    for fault, victim in storm.plan.sample(faults, len(faults)):
        if victim == "leader":
            getattr(storm, f"{fault}_leader")()
        elif fault == "deploy":
            storm.deploy(victim)
        elif fault == "kill":
            storm.kill_worker(victim)
        else:
            with client() as api:
                storm.freeze_worker(victim, api)
    storm.is_calm.set()
    storm.wait_until(lambda: all(one.done() for one in storm.sending), "all signals are sent")
    with client() as api:
        storm.wait_until(lambda: reading.items(api, "jobs") == (0, 0, 0), "all jobs have ended")
        stored = reading.values(api)
        letters = api.all_items("dead", journal="true")
        doomed = sorted(relative.key for relative in storm.relatives if relative.is_doomed)
        assert sorted(letter["value"] for letter in letters) == doomed, f"{letters}"
        storm.wait_until(lambda: not api.get_path("/queue/batch/list").data, "no batch is left")
    senders.shutdown()
    storm.wait_until(lambda: True, "nothing is wrong")
    endings = [job.judge(stored) for job in storm.jobs]
    sagas = collections.Counter(itertools.compress(endings, (job.is_saga for job in storm.jobs)))
    print(f"{len(storm.jobs)} jobs; sagas: {dict(sagas)}")
    print(f"steps: {dict(storm.steps)}; errors: {dict(storm.errors)}")
    for relative in storm.relatives:
        relative.judge(stored)
    print(f"{len(storm.relatives)} parents and children, {len(doomed)} of them dead")
    sent = sum(entity.sent for entity in storm.entities)
    dropped = sum(entity.judge(stored) for entity in storm.entities)
    cancels = collections.Counter(one for it in storm.entities for one in it.cancels.values())
    print(f"{sent} messages, {dropped} dropped by cancels: {dict(cancels)}")
    snapshots = [len(node.log.so_far("snapshot_made")) for node in cluster.nodes]
    print(f"{storm.restarts} restarts; snapshots: {snapshots}")
    assert sagas["done"] and sagas["undone"] and sagas["cancelled"]
    assert storm.restarts and cancels["requested"] and dropped < sent / 2 and all(snapshots)

"""Whatever a proxy or a node does, each write has an outcome that it could have alone:

- It is applied at most once, and exactly once if it has succeeded. Its result is its own.
- If it was applied although a response was lost, it succeeds or has an unknown outcome.
- Its outcome is unknown only for a reason.
- What happens only to pipelines does not make it fail.
- Once it was given up, it is not applied after a later write of its key, queue or topic.

Each round has a seed, which draws its writes and its faults. It also has a new client and a proxy,
because a client changes its ways after a fault. Each write leaves a mark of its own."""

import collections
import concurrent.futures
import contextlib
import dataclasses
import itertools
import random
import socket
import time

import pytest

from harness import seeds
from harness.client import expect
from harness.subscriber import Stream
from harness.wait import until

from . import reading
from .driver import INSIC, PATIENCE, Call
from .meddler import Meddler
from .proxy import Proxy
from .runs import step

ROUNDS = 48  # at least
AT_A_TIME = 12  # rounds mostly wait for a backoff
LEASE = 2  # a job whose nack is lost returns only after it
# A run continues until it has met each of these a few times.
WANTED = {"swallowed", "late", "repeated", "down"}
WANTED |= {"success behind a page", "success behind a refusal"}
WANTED_OF_LIBRARIES = {"pipeline", "weather", "clone", "refused calls", "written again"}
KEEPS_ORDER = ("asyncio", "js")
# Two of these run at a time. Ten would leave two cores no time to renew a lease.
MORE_DRAWS = [
    pytest.param(draw, marks=[pytest.mark.extra, pytest.mark.xdist_group(draw.split()[0])])
    for draw in ("plain 2", "plain 3", "traced 1", "traced 2")
]


@dataclasses.dataclass
class Write:
    call: Call
    marks: list
    began: float
    follows: list = ()  # the writes that had failed when it began
    is_hasty: bool = False  # its caller may have left
    was_stopped: bool = False

    @property
    def error(self):
        if self.was_stopped and not self.call.reply.get("result"):
            return "cancelled"
        return None if "result" in self.call.reply else self.call.error()


def leaves_doubt(answer):
    """Whether a library may take this answer for an unknown outcome."""
    is_page = not answer.body.startswith(b"{")
    doubts = (b"OUTCOME_UNKNOWN", b"INTERNAL", b"KEY_REUSED")
    return is_page and not 300 <= answer.status < 500 or any(one in answer.body for one in doubts)


def lacks_queue(answer):
    return answer is not None and b"QUEUE_NOT_FOUND" in answer.body


class Round:
    """Its keys, queues and topics begin with its name."""

    def __init__(self, number, seed, scene, driver, api, proxy, down, options):
        self.name, self.dice, self.scene = f"r{number}", random.Random(seed), scene
        self.driver, self.api, self.proxy = driver, api, proxy
        is_crowded = scene in ("concurrent", "ordered", "impatient") and driver.name != INSIC
        self.meddler = Meddler(proxy, self.dice, is_crowded and self.dice.random() < 0.3)
        self.numbers = itertools.count()
        self.keys = [self.name, f"{self.name}/other"][: self.dice.randint(1, 2)]
        self.writes = []
        self.required = []  # the marks of jobs, which all end sooner or later
        self.sequence = []  # marks that must keep this order
        endpoints = proxy.urls[: self.dice.choice([1, 1, 2, 3])]
        if self.dice.random() < 0.2:
            endpoints.insert(self.dice.randint(0, len(endpoints)), down)
        self.is_hasty = scene == "impatient" and self.dice.random() < 0.5
        timeout = {"timeout": 2} if self.is_hasty else {}
        self.db = driver.connect(endpoints=endpoints, **options, **timeout)
        self.queue = self.db.open("queue", name=self.name)
        if self.dice.random() < 0.7:  # otherwise the first push creates it
            expect(api.queue_new(self.name, max_length=self.dice.choice([0, 0, 12])), 200)

    def play(self):
        if self.dice.random() < 0.85:  # a new client trusts a refusal sooner
            self.db.start("set", key="warm", value="1").ended.wait(PATIENCE)
        getattr(self, self.scene)()
        self.wait_for(self.writes)
        self.db("close")
        self.meddler.end()

    def wait_for(self, writes):
        for write in writes:
            assert write.call.ended.wait(PATIENCE), f"{write.call} does not end"

    def new_marks(self, count=1):
        return [f"{self.name}.{next(self.numbers)}" for _ in range(count)]

    def append(self, mark):
        return {"key": self.dice.choice(self.keys), "value": f"{mark} "}

    def draw_write(self, op):
        """Returns a request for the driver, and its marks."""
        marks = first, *others = self.new_marks(3 if op == "tx" else 1)
        if op == "tx":
            calls = [
                {"op": "append", **self.append(first)},
                {"op": "push", "queue": self.queue, "value": others[0]},
                {"op": "publish", "topic": self.name, "data": others[1]},
            ]
            return (self.db, op, {"calls": calls}), marks
        target, arguments = {
            "append": (self.db, self.append(first)),
            "counter.add": (self.db, {"key": first, "amount": "1"}),
            "publish": (self.db, {"topic": self.name, "data": first}),
            "queue.push": (self.queue, {"value": first}),
        }[op]
        return (target, op, arguments), marks

    def draw_ops(self):
        ops = ["append", "counter.add", "publish", "queue.push"]
        ops += [] if self.driver.name == INSIC else ["tx"]
        return self.dice.sample(ops, self.dice.choice([1, 1, len(ops)]))

    def send(self, writes):
        """Starts them all at once, and waits for the first."""
        self.wait_for(self.start(writes)[:1])

    def start(self, writes):
        requests, marks = zip(*writes, strict=True)
        failed = [one for one in self.writes if one.call.ended.is_set() and one.error]
        began = time.monotonic()
        pairs = zip(self.driver.start_burst(requests), marks, strict=True)
        started = [Write(call, own, began, failed, self.is_hasty) for call, own in pairs]
        self.writes += started
        return started

    # ---- scenes

    def single(self):
        ops = self.draw_ops()
        self.meddler.begin()
        for _ in range(6):
            self.send([self.draw_write(self.dice.choice(ops))])

    def update(self):
        def change(ask, mark):
            ask.answer(value=f"{ask.value or ''}{mark} ")

        self.meddler.begin()
        began = time.monotonic()
        for mark in self.new_marks(3):
            call = self.db.start("update", lambda ask, own=mark: change(ask, own), key=self.name)
            self.writes.append(Write(call, [mark], began))

    def concurrent(self):
        ops = self.draw_ops()
        self.meddler.begin()
        for _ in range(2):
            count = self.dice.randint(2, 4 if self.driver.name == INSIC else 24)
            self.send([self.draw_write(self.dice.choice(ops)) for _ in range(count)])

    def ordered(self):
        op, option = "queue.push", {"order_key": "k"}
        if self.dice.random() < 0.4 and self.driver.name == "js":
            op, option = "publish", {"ordered": True}
        self.meddler.begin()
        for _ in range(2):
            writes = [self.draw_write(op) for _ in range(self.dice.randint(2, 9))]
            for (_, _, arguments), marks in writes:
                arguments |= option
                self.sequence += marks if self.driver.name in KEEPS_ORDER else []
            self.send(writes)

    def impatient(self):
        """Callers leave, one by one or together, and write again."""
        ops = self.draw_ops()
        is_ordered = ops == ["queue.push"] and self.dice.random() < 0.7
        self.meddler.begin()
        for _ in range(4):
            writes = [
                self.draw_write(self.dice.choice(ops)) for _ in range(self.dice.randint(1, 8))
            ]
            for (_, op, arguments), _ in writes:
                arguments |= {"order_key": "k"} if is_ordered else {}
                arguments |= {"deadline": 0.1} if op == "counter.add" else {}
            started, leaving = self.start(writes), self.dice.choice([0, 0.3, 1])
            time.sleep(self.dice.uniform(0, 0.2))  # the callers' patience
            for write in started:
                write.is_hasty |= write.call.op == "counter.add"
                can_stop = (
                    write.call.op in ("append", "queue.push") and self.driver.name != "python"
                )
                if self.dice.random() < leaving and can_stop:
                    write.is_hasty = write.was_stopped = True
                    write.call.start("stop")
            self.wait_for(started)

    def batch(self):
        batch = self.db.open("batch", name=self.name)
        batch("batch.begin", then=self.db.open("queue", name="final"))
        self.meddler.begin()
        for _ in range(4):
            marks = self.new_marks(self.dice.choice([1, 2, 5, 8]))
            op, values = "batch.push_many", {"parts": marks}
            if len(marks) == 1:
                op, values = "batch.push", {"value": marks[0]}
            self.send([((batch, op, {"queue": self.queue, **values}), marks)])

    def jobs(self):
        """Each job has up to two steps. Its ack is plain, or has a transaction."""
        name, steps, acks, runs = f"{self.name}/jobs", {}, {}, {}

        def effect(marks):
            return [{"op": "append", **self.append(mark)} for mark in marks]

        def handle(ask):
            if ask.step:
                return ask.answer(calls=effect([ask.step]))
            if ask.error:
                return ask.answer(**{"raise": True})
            run = ask.run or ask.number
            job, left = runs.get(run) or (ask.value, steps[ask.value])
            runs[run] = job, left[1:]
            return ask.answer(do=[step(left[0])]) if left else ask.answer(calls=effect(acks[job]))

        def is_done():
            nonlocal work
            if not work or work.ended.is_set():  # some refusals end a worker
                options = {"concurrency": concurrency, "retry_delay": 0, "blind": True}
                work = queue.start("queue.work", handle, **options)
            # A job whose step is refused as too large is a dead letter at once.
            self.api.post("/queue/move", {"key": f"{name}~dead", "to": name})
            return expect(self.api.queue_length(name), 200).json["completed"] >= len(acks)

        expect(self.api.queue_new(name, lease=LEASE), 200)
        for job in "abcd":
            steps[job] = self.new_marks(self.dice.choice([0, 0, 1, 2]))
            acks[job] = self.new_marks(self.dice.choice([0, 1, 1]))
            self.required += steps[job] + acks[job]
            expect(self.api.push(name, job), 200)
        queue = self.db.open("queue", name=name, **self.dice.choice([{}, {"results": 600}]))
        work, concurrency = None, self.dice.choice([1, 4])
        self.meddler.begin()
        until(is_done, "all jobs are done", 2 * PATIENCE, 0.05)
        work.start("stop")
        assert work.ended.wait(PATIENCE)

    # ---- the verdict

    def succeeded(self):
        return [mark for write in self.writes if not write.error for mark in write.marks]

    def attempts_of(self, write):
        if write.call.op == "update":
            # Later values repeat its mark, and each conflict has ended an earlier write.
            own = self.proxy.seen(lambda request: f'{write.marks[0]} "'.encode() in request.body)
            return [one for one in own if one.key == own[-1].key]
        marks = [f"{mark}{end}".encode() for mark in write.marks for end in ' "']
        return self.proxy.seen(lambda request: any(mark in request.body for mark in marks))

    def overtaken(self):
        """Each write that was given up, with a later one that has succeeded."""
        for later in self.writes if self.driver.name != INSIC else ():
            if not later.error:
                yield from ((earlier, later) for earlier in later.follows)

    def judge(self, api, events):
        """Yields what is wrong."""
        published = [mark for mark in events if mark.startswith(f"{self.name}.")]
        appended = [reading.values(api, key).get(key, "").split() for key in self.keys]
        items = []
        if api.queue_length(self.name).status == 200:
            items = api.all_items(self.name) + api.all_items(self.name, state="blocked")
        jobs = {item["value"]: item["job"] for item in items}
        pushed = [item["value"] for item in items]
        found = [*published, *itertools.chain(*appended), *pushed]
        for counter in expect(api.atomic_iterate(f"{self.name}.", values="true"), 200).data:
            found += [counter["key"]] * counter["value"]

        succeeded, counts = self.succeeded(), collections.Counter(found)
        yield from (f"{mark} was applied {n} times" for mark, n in counts.items() if n > 1)
        yield from (f"{mark} is lost" for mark in succeeded + self.required if not counts[mark])
        ordered = [mark for mark in self.sequence if mark in succeeded]
        if ordered != [mark for mark in found if mark in ordered]:
            yield f"{ordered} came as {found}"
        for write in self.writes:
            mark, result = write.marks[0], write.call.reply.get("result")
            if write.error and (wrong := self.judge_error(write, counts[mark])):
                yield f"{mark} {wrong}: {write.error}"
            has_id = write.call.op == "queue.push" and self.driver.name != INSIC
            if has_id and not write.error and result != jobs.get(mark):
                yield f"{mark} has the result of another call"
        for earlier, later in self.overtaken():
            for marks in published, *appended, pushed:
                both = [mark for mark in marks if mark in earlier.marks + later.marks]
                if both and both[0] in later.marks and both[-1] in earlier.marks:
                    yield f"{both[-1]} was given up, but applied after {both[0]}"

    def judge_error(self, write, is_applied):
        error, attempts = write.error, self.attempts_of(write)
        if write.is_hasty or self.driver.name == INSIC or not attempts:
            return None
        answers = [self.meddler.answers.get(id(one)) for one in attempts]
        is_full = any(one and b"QUOTA_EXCEEDED" in one.body for one in answers)
        if self.meddler.spares_singles and not is_full:
            return "has failed because of a pipeline"
        if error.is_a("OutcomeUnknown"):
            may_be_reset = write.began < self.meddler.went_down_at  # unseen by the proxy
            is_right = may_be_reset or None in answers or any(map(leaves_doubt, answers))
            return None if is_right else "is needlessly unknown"
        # A missing queue proves that the attempts before it were not applied.
        latest = itertools.takewhile(lambda one: not lacks_queue(one), reversed(answers))
        # A real node gives this to each copy or to none.
        if is_applied and None in latest and not error.is_a("BadRequest"):
            return "was applied despite its error"
        return None


@pytest.fixture
def down():
    """An endpoint that refuses connections."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{unused.getsockname()[1]}"


def read_events(node, api):
    with Stream(node, api.token, "r*", after=0) as stream:
        stream.wait_index(expect(api.publish("rest", "end"), 200).index)
        assert not stream.gaps
        return stream.data


@pytest.mark.also_insic
@pytest.mark.slow
@pytest.mark.expiry
@pytest.mark.parametrize("draw", ["plain 1", *MORE_DRAWS])
def test_each_write_ends_as_it_could_alone(get_driver, name, three, token, api, down, draw):
    def play(number, seed):
        scene = scenes[number % len(scenes)]
        with (
            contextlib.closing(Proxy(three.nodes)) as proxy,
            contextlib.closing(three.nodes[0].client(token)) as own_api,
        ):
            played = Round(number, seed, scene, driver, own_api, proxy, down, options)
            played.play()
        return played

    def has_met_all():
        numbers = range(len(rounds), len(rounds) + (AT_A_TIME if rounds else ROUNDS))
        for played in pool.map(play, numbers, [seeds.draw() for _ in numbers]):
            rounds.append(played)
            met.update(played.meddler.met)
            met["written again"] += any(played.overtaken())
        return all(met[fault] >= 3 for fault in wanted)

    scenes = ["single", "concurrent"]
    wanted = WANTED | ({"ordered pipeline"} if name == "js" else set())
    if name != INSIC:
        scenes += ["ordered", "jobs", "impatient", "concurrent", "ordered", "batch", "impatient"]
        scenes += ["update"]
        wanted |= WANTED_OF_LIBRARIES
    options, variables = {"token": token, "follow_leader": False}, {}
    if "traced" in draw and name != INSIC:
        options["tracing"], variables["INSI_TEST_TRACING"] = "link", "1"
    driver, rounds, met = get_driver(name, **variables), [], collections.Counter()
    with concurrent.futures.ThreadPoolExecutor(AT_A_TIME) as pool:
        until(has_met_all, f"the rounds have met {wanted}", 3 * PATIENCE, 0)
    print(f"{len(rounds)} rounds have met {dict(+met)}")

    events, problems = read_events(three.nodes[0], api), []
    for played in rounds:
        problems += [f"{played.scene}: {problem}" for problem in played.judge(api, events)]
    assert not problems, "\n".join(problems)
    assert sum(len(played.succeeded()) for played in rounds) > len(rounds)

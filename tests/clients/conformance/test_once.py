"""Whatever a proxy does, a write is applied at most once, and exactly once if it has succeeded.

Each round has a seed, which draws its writes and its faults. It also has a new client and a proxy,
because a client changes its ways after a fault. Each write leaves a mark of its own."""

import collections
import concurrent.futures
import contextlib
import itertools
import random

import pytest

from harness import seeds
from harness.client import expect
from harness.subscriber import Stream
from harness.wait import until

from . import reading
from .driver import INSIC, PATIENCE
from .meddler import Meddler
from .proxy import Proxy
from .runs import step

ROUNDS = 48  # at least
AT_A_TIME = 12  # rounds mostly wait for a backoff
LEASE = 2  # a job whose nack is lost returns only after it
# A run continues until it has met each of these a few times.
WANTED = {"swallowed", "late", "repeated", "success behind a page", "success behind a refusal"}
WANTED_OF = {"js": {"shared transaction"}}
KEEPS_ORDER = ("asyncio", "js")
# Two of these run at a time. Ten would leave two cores no time to renew a lease.
MORE_DRAWS = [
    pytest.param(draw, marks=[pytest.mark.extra, pytest.mark.xdist_group(draw.split()[0])])
    for draw in ("plain 2", "plain 3", "traced 1", "traced 2")
]


def is_shared_transaction(request):
    return request.call == "/transaction" and len(request.json["do"]) > 1


class Round:
    """Its keys, queues and topics begin with its name."""

    def __init__(self, number, seed, driver, api, proxy, options):
        self.name, self.dice = f"r{number}", random.Random(seed)
        self.driver, self.api, self.proxy = driver, api, proxy
        self.meddler = Meddler(proxy, self.dice)
        self.numbers = itertools.count()
        self.calls = []  # each with its marks
        self.required = []  # the marks of jobs, which all end sooner or later
        self.sequence = []  # marks that must keep this order
        endpoints = proxy.urls[: self.dice.choice([1, 1, 2, 3])]
        self.db = driver.connect(endpoints=endpoints, **options)
        self.queue = self.db.open("queue", name=self.name)
        if self.dice.random() < 0.7:  # otherwise the first push creates it
            expect(api.queue_new(self.name, max_length=self.dice.choice([0, 0, 12])), 200)

    def play(self, scene):
        if self.dice.random() < 0.85:  # a new client has no slots, and trusts a refusal sooner
            self.warm_up()
        getattr(self, scene)()
        for call, _ in self.calls:
            assert call.ended.wait(PATIENCE), f"{call} does not end"
        self.db("close")
        self.meddler.end()

    def warm_up(self):
        self.db("set", key="warm", value="1")

    def new_marks(self, count=1):
        return [f"{self.name}.{next(self.numbers)}" for _ in range(count)]

    def append(self, mark):
        return {"key": self.name, "value": f"{mark} "}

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
        requests, marks = zip(*writes, strict=True)
        calls = self.driver.start_burst(requests)
        self.calls += zip(calls, marks, strict=True)
        calls[0].ended.wait(PATIENCE)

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
        for mark in self.new_marks(3):
            call = self.db.start("update", lambda ask, own=mark: change(ask, own), key=self.name)
            self.calls.append((call, [mark]))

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
        return [mark for call, marks in self.calls if "result" in call.reply for mark in marks]

    def judge(self, api, events):
        """Returns what is wrong."""
        found = [mark for mark in events if mark.startswith(f"{self.name}.")]
        found += reading.values(api, self.name).get(self.name, "").split()
        if api.queue_length(self.name).status == 200:
            items = api.all_items(self.name) + api.all_items(self.name, state="blocked")
            found += [item["value"] for item in items]
        for counter in expect(api.atomic_iterate(f"{self.name}.", values="true"), 200).data:
            found += [counter["key"]] * counter["value"]

        succeeded, counts = self.succeeded(), collections.Counter(found)
        problems = [f"{mark} was applied {n} times" for mark, n in counts.items() if n > 1]
        problems += [f"{mark} is lost" for mark in succeeded + self.required if not counts[mark]]
        ordered = [mark for mark in self.sequence if mark in succeeded]
        if not problems and ordered != [mark for mark in found if mark in ordered]:
            problems.append(f"{ordered} came as {found}")
        return problems


def read_events(node, api):
    with Stream(node, api.token, "r*", after=0) as stream:
        stream.wait_index(expect(api.publish("rest", "end"), 200).index)
        assert not stream.gaps
        return stream.data


@pytest.mark.also_insic
@pytest.mark.slow
@pytest.mark.expiry
@pytest.mark.parametrize("draw", ["plain 1", *MORE_DRAWS])
def test_no_write_is_applied_twice(get_driver, name, three, token, api, draw):
    def play(number, seed):
        scene = scenes[number % len(scenes)]
        with (
            contextlib.closing(Proxy(three.nodes)) as proxy,
            contextlib.closing(three.nodes[0].client(token)) as own_api,
        ):
            played = Round(number, seed, driver, own_api, proxy, options)
            played.play(scene)
        return scene, played

    def has_met_all():
        numbers = range(len(rounds), len(rounds) + (AT_A_TIME if rounds else ROUNDS))
        for scene, played in pool.map(play, numbers, [seeds.draw() for _ in numbers]):
            rounds.append((scene, played))
            met.update(played.meddler.met)
            for request in played.meddler.victims:
                met["shared transaction"] += scene == "ordered" and is_shared_transaction(request)
        return all(met[fault] >= 3 for fault in wanted)

    scenes = ["single", "concurrent"]
    if name != INSIC:
        scenes += ["ordered", "jobs", "concurrent", "ordered", "batch", "update"]
    options, variables = {"token": token, "follow_leader": False}, {}
    if "traced" in draw and name != INSIC:
        options["tracing"], variables["INSI_TEST_TRACING"] = "link", "1"
    wanted = WANTED | WANTED_OF.get(name, set())
    driver, rounds, met = get_driver(name, **variables), [], collections.Counter()
    with concurrent.futures.ThreadPoolExecutor(AT_A_TIME) as pool:
        until(has_met_all, f"the rounds have met {wanted}", 3 * PATIENCE, 0)
    print(f"{len(rounds)} rounds have met {dict(+met)}")

    events, problems = read_events(three.nodes[0], api), []
    for scene, played in rounds:
        problems += [f"{scene}: {problem}" for problem in played.judge(api, events)]
    assert not problems, "\n".join(problems)
    assert sum(len(played.succeeded()) for _, played in rounds) > len(rounds)

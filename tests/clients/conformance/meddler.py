"""Lets a proxy and the nodes behind it do their worst, as a seed draws it.

The proxy forwards a request or not, forwards it late, and repeats it at other nodes. Whatever it
has done, the client may get a page of any status, a broken connection, silence, or the refusal that
another node has given to a copy. An endpoint may go down, and refuse connections for a time. A node
may refuse single calls of a pipeline, and a clone of the client may take their slots."""

import asyncio
import collections
import dataclasses
import math
import random
import time

from fake_server import Answer, refusal

from . import pipelines
from .proxy import Broken, reply, send_copy, swallow, with_json, without_header

PAGES = [
    *(200, 302, 400, 401, 403, 404, 405, 406, 408, 409),
    *(413, 414, 422, 429, 431, 500, 502, 503, 504, 507),
]
# A node gives these without checking the idempotency key, or does not remember them.
REFUSALS = [
    (400, "BAD_REQUEST"),
    (401, "AUTHENTICATION_FAILED"),
    (403, "FORBIDDEN"),
    (413, "PAYLOAD_TOO_LARGE"),
    (429, "RATE_LIMITED"),
    (500, "INTERNAL"),
    (503, "NO_LEADER"),
    (503, "OUTCOME_UNKNOWN"),
    (503, "UPGRADE_PENDING"),
    (507, "STORAGE_FULL"),
]
# The copies of a request that reach a node.
DELIVERIES = [
    *((), ("now",), ("now",), ("late",), ("late",)),
    *(("now", "repeated"), ("now", "late"), ("now", "repeated", "repeated", "late", "late")),
]
# What the client gets, with weights. With the last three, that is the answer of a node.
RESPONSES = {"page": 20, "refusal": 8, "broken": 3, "silence": 1, "own": 2, "slow": 2}
OF_CALLS = {"refused calls": 4, "clone": 2}
OF_ENDPOINTS = {"down": 4}
# What a clone writes. Its transaction reaches all workers.
CLONE = {
    "/append": {"key": "clone", "value": ""},
    "/atomic/add": {"key": "clone", "delta": 1},
    "/queue/push": {"key": "no such queue", "value": ""},
    "/events": {"topic": "clone", "data": 1},
    "/transaction": {
        "do": [
            {"call": "/set", "key": "clone", "value": ""},
            {"call": "/cache/set", "key": "clone", "value": "", "ttl": 60},
            {"call": "/events", "topic": "clone", "data": 1},
        ]
    },
}


@dataclasses.dataclass
class Fate:
    kind: str
    answer: Answer | None
    deliveries: tuple = ()
    lateness: float = 0  # in requests


def draw_refusal(dice):
    answer = refusal(*dice.choice(REFUSALS))
    return Answer(answer.status, answer.body, {"retry-after": "0"})


def draw_response(dice, kinds):
    (kind,) = dice.choices([*kinds], [*kinds.values()])
    if kind == "page":
        headers = {"content-type": "text/html", "retry-after": "0"}
        return kind, Answer(dice.choice(PAGES), b"<html>a proxy</html>", headers)
    return kind, draw_refusal(dice) if kind == "refusal" else None


def draw_fate(dice, responses):
    lateness = dice.choice([dice.randint(1, 8), math.inf])
    return Fate(*dice.choice(responses), dice.choice(DELIVERIES), lateness)


def draw_fates(dice, kinds):
    """What happens to each of the next requests; None lets one pass. Faults come in spells,
    because a client takes several refusals in a row for more than one."""
    fates = []
    for _ in range(dice.randint(1, 3)):
        fates += [None] * dice.choice([0, 0, 1, 2, 4])
        responses = [draw_response(dice, kinds) for _ in range(dice.choice([1, 1, 2]))]
        count = 1 if ("silence", None) in responses else dice.choice([1, 1, 2, 3, 4, 6])
        fates += [draw_fate(dice, responses) for _ in range(count)]
    return fates


class Meddler:
    """`met` counts the kinds of faults. With `spares_singles`, only whole pipelines meet them."""

    def __init__(self, proxy, dice, spares_singles):
        self.proxy, self.spares_singles = proxy, spares_singles
        kinds = RESPONSES if spares_singles else RESPONSES | OF_CALLS | OF_ENDPOINTS
        self.fates = collections.deque(draw_fates(dice, kinds))
        # After those fates, each endpoint may fail in one way for a time. Often they fail alike.
        kinds = RESPONSES | {"silence": 0} if spares_singles else RESPONSES | OF_ENDPOINTS
        ways = [draw_response(dice, kinds) for _ in range(dice.choice([1, 1, 2]))]
        ailing = dice.choice([(), (), (0,), (0, 1), (0, 1, 2)])
        self.weather = {node: dice.choice(ways) for node in ailing}
        self.spell = math.inf if spares_singles else dice.uniform(0, 2)  # seconds
        self.spell_end = None
        self.dice = random.Random(dice.random())  # for the proxy's thread
        self.met = collections.Counter()
        self.count = 0  # of the requests so far
        self.held = []  # for each late copy: the count at which it leaves, and the request
        self.copies = []  # tasks, which outlast the connections of their clients
        self.down = set()  # the endpoints that refuse connections
        self.went_down_at = -math.inf
        self.answers = {}  # what the client was sent, by the id of a request or call

    def begin(self):
        # A pop has no effect but a lease, and a late one would wait for a job.
        self.proxy.always(lambda one: one.is_alone and one.call != "/queue/pop", self.meddle)
        self.proxy.on_pipeline(self.meddle, math.inf)

    def end(self):
        """Returns once every copy has arrived."""
        self.proxy.heal()
        asyncio.run_coroutine_threadsafe(self.deliver_rest(), self.proxy.loop).result()

    async def deliver_rest(self):
        self.fates.clear()
        self.release(math.inf)
        await asyncio.gather(*self.copies)

    def deliver(self, request, hops=0):
        node = (request.node + hops) % len(self.proxy.addresses)
        self.copies.append(asyncio.create_task(send_copy(self.proxy, node, request)))
        return asyncio.shield(self.copies[-1])

    def release(self, count):
        for due, request in self.held:
            if due <= count:
                self.deliver(request, hops=2)
        self.held = [pair for pair in self.held if pair[0] > count]

    async def stay_down(self, node):
        async with self.proxy.refusing(node):
            self.went_down_at = time.monotonic()
            await asyncio.sleep(self.dice.uniform(0, 1))
        self.down.remove(node)

    def next_fate(self, request):
        if request.node in self.down:  # through an older connection
            return Fate("broken", None)
        if self.spares_singles and not request.calls:
            return None
        if self.fates:
            return self.fates.popleft()
        self.spell_end = self.spell_end or time.monotonic() + self.spell
        if request.node not in self.weather or time.monotonic() > self.spell_end:
            return None
        self.met["weather"] += 1
        return draw_fate(self.dice, [self.weather[request.node]])

    async def meddle(self, connection, request):
        self.count += 1
        self.release(self.count)
        fate = self.next_fate(request)
        answer = await (self.suffer(fate, request) if fate else self.deliver(request))
        if not answer:
            if fate.kind == "silence":
                await swallow(connection, request)
            raise Broken
        own = [answer] * len(request.calls)
        if request.calls and answer.status == 200 and answer.body.startswith(b"{"):
            own = pipelines.answers_of(answer)
        self.answers.update(zip(map(id, request.calls or [request]), own or [answer], strict=True))
        await reply(answer)(connection, request)

    async def suffer(self, fate, request):
        """Returns the answer for the client, if any."""
        self.met.update([fate.kind, *(fate.deliveries or ["swallowed"])])
        if request.calls:
            self.met["ordered pipeline" if request.is_ordered else "pipeline"] += 1
        if fate.kind == "down":
            self.down.add(request.node)
            self.copies.append(asyncio.create_task(self.stay_down(request.node)))
        if fate.kind == "clone":  # before any copy, or even a single call could be made twice
            await asyncio.gather(*map(self.write_as_clone, request.calls or [request]))
        self.held += [(self.count + fate.lateness, request)] * fate.deliveries.count("late")
        if fate.kind == "slow":  # later requests overtake it
            await asyncio.sleep(self.dice.uniform(0, 0.5))
        prompt = [one for one in fate.deliveries if one != "late"]
        answers = await asyncio.gather(*(self.deliver(request, hop) for hop in range(len(prompt))))
        if fate.kind == "refused calls":
            return await self.refuse_some(request)
        if fate.kind in ("own", "slow", "clone"):
            return await self.deliver(request)
        if answers and answers[0].status == 200:
            self.met[f"success behind a {fate.kind}"] += 1
        return fate.answer

    async def write_as_clone(self, call):
        if call.slot and call.call in CLONE:
            name, _, number = call.slot.partition(":")
            clone = with_json(without_header(call, "idempotency-ends"), CLONE[call.call])
            clone.headers["idempotency-slot"] = f"{name}:{int(number) + 10**6}"
            await self.deliver(clone)

    async def refuse_some(self, request):
        if not request.calls:
            return draw_refusal(self.dice)
        answers = []
        for call in request.calls:
            if request.is_ordered and answers and answers[-1].status != 200:
                answers.append(refusal(409, "SKIPPED"))
            elif self.dice.random() < 0.3:
                answers.append(draw_refusal(self.dice))
            else:
                answers.append(await self.deliver(call))
        return pipelines.joined(answers)

"""Lets a proxy do its worst, as a seed draws it.

The proxy forwards a request or not, forwards it late, and repeats it at another node. Whatever it
has done, the client may get a page of any status, a broken connection, or the refusal that another
node has given to a copy."""

import asyncio
import collections
import math

from fake_server import Answer, refusal

from .proxy import Broken, reply, send_copy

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
    (503, "UPGRADE_PENDING"),
    (507, "STORAGE_FULL"),
]
# The copies of a request that reach a node.
DELIVERIES = [(), ("now",), ("now",), ("late",), ("now", "repeated"), ("now", "late")]


def draw_response(dice):
    """Returns its kind, and the answer."""
    kind = dice.choices(["page", "refusal", "broken", "own"], [10, 4, 1, 1])[0]
    pause = {"retry-after": "0"}
    if kind == "page":
        headers = {"content-type": "text/html", **pause}
        return kind, Answer(dice.choice(PAGES), b"<html>a proxy</html>", headers)
    if kind == "refusal":
        answer = refusal(*dice.choice(REFUSALS))
        return kind, Answer(answer.status, answer.body, pause)
    return kind, None


def draw_fates(dice):
    """What happens to each of the next requests; None lets one pass. Faults come in spells,
    because a client takes several refusals in a row for more than one."""
    fates = []
    for _ in range(dice.randint(1, 3)):
        fates += [None] * dice.choice([0, 0, 1, 2, 4])
        responses = [draw_response(dice) for _ in range(dice.choice([1, 1, 2]))]
        for _ in range(dice.choice([1, 1, 2, 3, 4, 6])):
            fates.append((dice.choice(DELIVERIES), *dice.choice(responses), dice.randint(1, 8)))
    return fates


class Meddler:
    """`met` counts the kinds of faults, and `victims` has the requests that have met one."""

    def __init__(self, proxy, dice):
        self.proxy, self.fates = proxy, collections.deque(draw_fates(dice))
        self.met, self.victims = collections.Counter(), []
        self.count = 0  # of the requests so far
        self.held = []  # for each late copy: the count at which it leaves, and the request
        self.copies = []  # tasks, which outlast the connections of their clients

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

    async def meddle(self, connection, request):
        self.count += 1
        self.release(self.count)
        if not (fate := self.fates and self.fates.popleft()):
            return await connection.respond(request, await self.deliver(request))
        deliveries, kind, answer, lateness = fate
        self.met.update([kind, *(deliveries or ["swallowed"])])
        self.victims.append(request)
        if "late" in deliveries:
            self.held.append((self.count + lateness, request))
        prompt = [one for one in deliveries if one != "late"]
        answers = await asyncio.gather(*(self.deliver(request, hop) for hop in range(len(prompt))))
        if kind == "own" and answers:
            return await connection.respond(request, answers[-1])
        if not answer:
            raise Broken
        if answers and answers[0].status == 200:
            self.met[f"success behind a {kind}"] += 1
        return await reply(answer)(connection, request)

"""A cache with `ignore_exceptions` behind a proxy that refuses everything, in virtual time.

Adapter and session are real. Greenlets stand for processes and threads, and a dict for the cluster.
"""

import bisect
import heapq
import itertools
import json
import math
import random
import sys
import threading
from types import SimpleNamespace
from urllib.parse import parse_qsl

import greenlet
import pytest

from insi._adapters import common, deletions, object_cache
from insi._net import runtime, threads

DRAWS = 10  # of each kind of refusal
SECONDS = {"short": (0.1, 5), "long": (5, 120), "rate limit": (5, 20)}
BEGIN = 20  # of the refusal
WINDOW = 10  # of the rate limit


@pytest.fixture
def scope():
    """No node is needed."""


class Clock:
    def __init__(self):
        self.now, self._due, self._order = 0.0, [], itertools.count()
        self._main = greenlet.getcurrent()

    def thread(self, target, **_):
        return SimpleNamespace(start=lambda: self._wake(greenlet.greenlet(target, self._main), 0))

    def _wake(self, task, after):
        heapq.heappush(self._due, (self.now + after, next(self._order), task))

    def sleep(self, seconds):
        self._wake(greenlet.getcurrent(), seconds)
        self._main.switch()

    def run(self, is_over):
        while not is_over():
            self.now, _, task = heapq.heappop(self._due)
            task.switch()


class Proxy:
    """Refuses from BEGIN to `end`, and above `limit` requests in WINDOW, refused ones included.

    Until `end`, other clients use up that limit.
    """

    def __init__(self, clock, end, limit):
        self._clock, self._end, self._limit = clock, end, limit
        self._times, self.entries = [], {}
        self.last_refusal = end
        self.blocked = None  # a text that it always refuses

    async def request(self, endpoint, method, path, headers, body, *_):
        self._times.append(now := self._clock.now)
        recent = len(self._times) - bisect.bisect(self._times, now - WINDOW)
        recent += self._limit * (1 - (now - self._end) / WINDOW) if now < self._end + WINDOW else 0
        if now >= BEGIN and (now < self._end or recent > self._limit):
            status, answer, self.last_refusal = 403, None, max(now, self._end)
        elif self.blocked and self.blocked in f"{endpoint}{path}{body}":
            status, answer = 403, None
        else:
            path, _, query = path.partition("?")
            status, answer = self._serve(path, json.loads(body) if body else dict(parse_qsl(query)))

        async def read_all(timeout):
            return json.dumps(answer).encode()

        return SimpleNamespace(status=status, headers={}, read_all=read_all)

    def _serve(self, path, fields):
        match path:
            case "/transaction":
                results = [self._serve(call["call"], call)[1] for call in fields["do"]]
                return 200, {"index": 1, "results": results}
            case "/cache/get" if fields["key"] not in self.entries:
                return 404, {"error_type": "NOT_FOUND", "message": "no such key"}
            case "/cache/get":
                return 200, {"data": self.entries[fields["key"]], "ttl": 1}
            case "/cache/set":
                self.entries[fields["key"]] = fields["value"]
            case "/cache/delete":
                self.entries.pop(fields["key"], None)
        return 200, {"index": 1}


@pytest.fixture
def clock(monkeypatch):
    clock, real = Clock(), runtime.now
    for name, module in list(sys.modules.items()):
        if name.startswith("insi.") and vars(module).get("now") is real:
            monkeypatch.setattr(module, "now", lambda: clock.now)
    green = SimpleNamespace(**vars(threading) | {"Thread": clock.thread})
    monkeypatch.setattr(deletions, "threading", green)
    monkeypatch.setattr(deletions, "time", clock)
    monkeypatch.setattr(deletions, "atexit", SimpleNamespace(register=id))
    monkeypatch.setattr(common, "_cluster", common.Cluster)  # a client for each process
    monkeypatch.setattr(runtime.log, "disabled", True)
    return clock


def open_cache(urls):
    return object_cache.ObjectCache(
        urls, prefix="", token="t", evict=False, ignore_exceptions=True, follow_leader=False
    )


@pytest.mark.parametrize("draw", range(DRAWS))
@pytest.mark.parametrize("refusal", SECONDS)
def test_a_cache_lets_a_refusal_end_and_works_a_second_later(clock, monkeypatch, refusal, draw):
    def process():
        cache = open_cache(urls)
        page, own = cache.key("page"), cache.key(f"own-{next(numbers)}")
        cache.set(page, 1, 600)
        written = None
        while True:
            clock.sleep(dice.uniform(0.5, 1.5) / rate)
            is_fresh = proxy.entries.get(own.name) in (None, str(written))
            assert is_fresh or clock.now <= proxy.last_refusal + 1, "others read an old value"
            call = dice.choices(["get", "set", "delete"], mix)[0]
            if call == "get":
                has_worked = cache.get(page) == 1
                if not has_worked and fills_misses:
                    cache.set(cache.key(f"page-{next(numbers)}"), 1, 600)
            elif call == "set":
                written = next(numbers)
                has_worked = cache.set(own, written, 600)
            else:
                written = None
                has_worked = cache.delete(own)
            assert has_worked or clock.now <= proxy.last_refusal + 1, "the cache rests too long"
            assert proxy.last_refusal < end + 2 * WINDOW, "the cache keeps the limit exceeded"

    dice, numbers = random.Random(f"{refusal} {draw}"), itertools.count()
    monkeypatch.setattr("insi._net.session.random", dice)
    urls = [f"http://node{number}.test" for number in range(dice.choice([1, 3, 5]))]
    rate = dice.choice([0.2, 0.5, 1, 3, 10])  # calls of a process in a second
    processes = math.ceil(dice.uniform(3, 6) / rate)
    mix, fills_misses = (1, dice.choice([0, 0.1, 1]), dice.choice([0, 0.3])), dice.random() < 0.5
    end = BEGIN + dice.uniform(*SECONDS[refusal])
    # Only a request in each second can delete old values in time.
    needed = max(rate, 1) if fills_misses or any(mix[1:]) else rate
    limit = processes * needed * WINDOW / dice.uniform(0.3, 0.6)
    proxy = Proxy(clock, end, limit if refusal == "rate limit" else math.inf)
    monkeypatch.setattr(threads.ThreadRuntime, "request", proxy.request)
    for _ in range(processes):
        clock.thread(process).start()

    clock.run(lambda: clock.now > proxy.last_refusal + WINDOW)


@pytest.mark.parametrize(("blocked", "seconds"), [(None, 1), ("odd", 3), ("probe", 2)])
def test_an_idle_process_deletes_soon_after_a_long_refusal(clock, monkeypatch, blocked, seconds):
    proxy, cache = Proxy(clock, 600.5, math.inf), open_cache("http://node.test")
    monkeypatch.setattr(threads.ThreadRuntime, "request", proxy.request)
    cache.set(cache.key("session"), 1, 3600)
    clock.now, proxy.blocked = BEGIN, blocked
    cache.delete_many([cache.key("session"), cache.key("odd")])

    clock.run(lambda: not proxy.entries or clock.now > 700)

    assert clock.now <= proxy.last_refusal + seconds


def test_a_key_that_is_always_refused_does_not_prolong_a_rest(clock, monkeypatch):
    proxy, cache = Proxy(clock, BEGIN + 1, math.inf), open_cache("http://node.test")
    monkeypatch.setattr(threads.ThreadRuntime, "request", proxy.request)
    cache.set(cache.key("page"), 1, 600)
    proxy.blocked = "odd"
    for clock.now, page in ((BEGIN, None), (BEGIN + 10, 1)):
        assert [cache.get(cache.key(text)) for text in ("odd", "page")] == [None, page]


def test_a_call_long_after_a_refusal_tries_each_endpoint(clock, monkeypatch):
    proxy, cache = Proxy(clock, BEGIN + 1, math.inf), open_cache(["http://a.test", "http://b.test"])
    monkeypatch.setattr(threads.ThreadRuntime, "request", proxy.request)
    cache.set(page := cache.key("page"), 1, 600)
    clock.now = BEGIN
    assert cache.get(page) is None
    clock.now, proxy.blocked = BEGIN + 60, cache.db._inner._session.endpoint
    assert cache.get(page) == 1

"""What a database must show at each index of the log: writers whose every write has a known index,
and the judgement of what watchers have seen.

A writer repeats a write, at any node, with the same idempotency key until it is acknowledged. The
answer names the index at which it was applied, once. Only one writer writes to a key, so it knows
what the key holds."""

import bisect
import random
import threading
import time
import uuid

from . import merged
from .client import Dropped

OF = ("values", "atomics", "cache")
PAUSE = 0.004
AGAIN = {429, 503}
TTLS = [0.2, 0.5, 1, 3, 600]  # seconds
LARGE = 20_000  # bytes of a value that the changes do not contain


class Entry:
    """Of the cache. ends: the earliest and the latest moment of its deadline."""

    __slots__ = ("value", "ends")

    def __init__(self, value, ends):
        self.value, self.ends = value, ends


class Write:
    """of: the kind of data. changes: {key: what it is now; None: deleted}. begun: a moment
    before it was sent."""

    __slots__ = ("of", "index", "changes", "begun")

    def __init__(self, of, index, changes, begun):
        self.of, self.index, self.changes, self.begun = of, index, changes, begun


class Author(threading.Thread):
    """Writes to its own keys."""

    def __init__(self, truth, number):
        super().__init__(name=f"author{number}", daemon=True)
        self.truth, self.number = truth, number
        self.chance = random.Random(f"{truth.seed} {number}")
        self.client, self.failure = None, None
        self.state = {of: {} for of in OF}
        self.writes, self.turn, self.begun = [], 0, None

    def run(self):
        try:
            while not self.truth.stopping.is_set():
                self.write()
                time.sleep(PAUSE)
        except Exception as error:  # whatever it is, the test must hear of it
            self.failure = error
        finally:
            if self.client:
                self.client.close()

    def _post(self, path, body):
        """(the first answer, when the write may have been applied at the earliest). An answer
        without an index says that nothing was changed."""
        name, begun = uuid.uuid4().hex, time.monotonic()
        while True:
            if self.client is None:
                self.client = self.chance.choice(self.truth.nodes).client(self.truth.token, 5)
            try:
                if self.truth.merges:
                    answer = merged.post_among_others(self.client, path, body, name)
                else:
                    answer = self.client.post(path, body, name)
            except Dropped:
                self.client = None
                time.sleep(0.02)
                continue
            if answer.status in (200, 409):
                return answer.json, begun
            assert answer.status in AGAIN, (path, body, answer)
            self.client.close()
            self.client = None
            time.sleep(0.02)

    def _note(self, of, index, changes):
        state = self.state[of]
        known = {key: now for key, now in changes.items() if now is not None or key in state}
        for key, now in known.items():
            if now is None:
                del state[key]
            else:
                state[key] = now
        if known:
            self.writes.append(Write(of, index, known, self.begun))

    def write(self):
        """One write at random."""
        self.turn += 1
        self.begun = time.monotonic()
        call = self.chance.choice(
            [self._set, self._set, self._delete, self._batch, self._append, self._bump, self._count]
            + [self._cache_set, self._cache_set, self._cache_delete, self._cache_bump]
        )
        call()

    def _key(self, kind, count=6):
        return f"{kind}/{self.number}/{self.chance.randrange(count)}"

    def _set(self):
        key, value = self._key("one"), f"{self.number}.{self.turn}"
        if self.chance.random() < 0.05:
            key, value = self._key("large", 2), value.ljust(LARGE, "x")
        old = self.state["values"].get(key)
        if self.turn % 3:
            answer, _ = self._post("/set", {"key": key, "value": value})
        elif old is None:
            answer, _ = self._post("/setnx", {"key": key, "value": value})
        else:
            answer, _ = self._post("/cas", {"key": key, "old_value": old, "new_value": value})
        self._note("values", answer["index"], {key: value})

    def _delete(self):
        key = self._key(self.chance.choice(["one", "one", "large", "text", "sum"]), 3)
        answer, _ = self._post("/delete", {"key": key})
        self._note("values", answer["index"], {key: None})

    def _batch(self):
        """Keys that always agree."""
        keys, value = [f"equal/{self.number}/{part}" for part in "abcd"], f"{self.turn}"
        if self.chance.random() < 0.2:
            answer, _ = self._post("/batchdelete", {"keys": keys})
            self._note("values", answer["index"], dict.fromkeys(keys))
        else:
            items = [{"key": key, "value": value} for key in keys]
            answer, _ = self._post("/batchset", {"items": items})
            self._note("values", answer["index"], dict.fromkeys(keys, value))

    def _append(self):
        key, text = self._key("text", 3), f"{self.turn}."
        answer, _ = self._post("/append", {"key": key, "value": text})
        self._note("values", answer["index"], {key: self.state["values"].get(key, "") + text})

    def _bump(self):
        key = self._key("sum", 3)
        answer, _ = self._post("/bump", {"key": key, "value": 3})
        self._note("values", answer["index"], {key: answer["value"]})

    def _count(self):
        key = self._key("count", 4)
        if self.chance.random() < 0.2:
            answer, _ = self._post("/atomic/delete", {"key": key})
            self._note("atomics", answer["index"], {key: None})
        elif self.chance.random() < 0.2:
            answer, _ = self._post("/atomic/new", {"key": key, "overwrite": True})
            self._note("atomics", answer["index"], {key: 0})
        else:
            answer, _ = self._post("/atomic/add", {"key": key, "delta": 2})
            self._note("atomics", answer["index"], {key: answer["new_value"]})

    def _cache_set(self):
        key, value, ttl = self._key("entry"), f"{self.turn}", self.chance.choice(TTLS)
        if self.chance.random() < 0.1:
            value = value.ljust(LARGE, "x")
        body, old = {"key": key, "value": value, "ttl": ttl}, self.state["cache"].get(key)
        if self.turn % 3:
            answer, begun = self._post("/cache/set", body)
        elif old is None or self.turn % 2:
            answer, begun = self._post("/cache/setnx", body)
        else:
            body = {"key": key, "old_value": old.value, "new_value": value, "ttl": ttl}
            answer, begun = self._post("/cache/cas", body)
        if "index" in answer:
            entry = Entry(value, (begun + ttl, time.monotonic() + ttl))
            self._note("cache", answer["index"], {key: entry})

    def _cache_delete(self):
        key = self._key("entry")
        answer, _ = self._post("/cache/delete", {"key": key})
        self._note("cache", answer["index"], {key: None})

    def _cache_bump(self):
        """The answer tells whether the entry had expired."""
        key, ttl = self._key("hits", 3), self.chance.choice(TTLS)
        answer, begun = self._post("/cache/bump", {"key": key, "value": 1, "ttl": ttl})
        old = self.state["cache"].get(key)
        is_new = old is None or answer["value"] == "1"
        ends = (begun + ttl, time.monotonic() + ttl) if is_new else old.ends
        self._note("cache", answer["index"], {key: Entry(answer["value"], ends)})


class Truth:
    """Some authors. Use it as a context manager: leaving stops them. merges: most of their writes
    are calls of pipelines."""

    def __init__(self, nodes, token, seed, count=4, merges=False):
        self.nodes, self.token, self.seed, self.merges = nodes, token, seed, merges
        self.stopping = threading.Event()
        self.authors = [Author(self, number) for number in range(count)]

    def __enter__(self):
        for author in self.authors:
            author.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for author in self.authors:
            author.join(60)
            assert not author.is_alive(), "a writer hangs"
        self.check_authors()

    def check_authors(self):
        for author in self.authors:
            if author.failure:
                raise author.failure

    def writes(self, of, watches):
        """What changed among the keys for which watches(key) is true, in the order of the log."""
        found = []
        for author in self.authors:
            for write in author.writes:
                changes = {key: now for key, now in write.changes.items() if watches(key)}
                if write.of == of and changes:
                    found.append(Write(of, write.index, changes, write.begun))
        return sorted(found, key=lambda write: write.index)


class Past:
    """The state of some keys at one index after the other. Indexes never decrease."""

    def __init__(self, writes):
        self.writes, self.indexes = writes, [write.index for write in writes]
        assert len(set(self.indexes)) == len(self.indexes), "two writes have one index"
        self.done, self.state = 0, {}

    def at(self, index):
        while self.done < len(self.writes) and self.writes[self.done].index <= index:
            for key, now in self.writes[self.done].changes.items():
                if now is None:
                    self.state.pop(key, None)
                else:
                    self.state[key] = now
            self.done += 1
        return self.state

    def moment(self):
        """The log has not reached the index of the last at() before this."""
        return self.writes[self.done - 1].begun if self.done else 0.0

    def between(self, after, to):
        """Indexes after < i <= to at which something changed."""
        return self.indexes[bisect.bisect_right(self.indexes, after) : bisect.bisect_right(self.indexes, to)]

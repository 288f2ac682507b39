"""Every kind of data: how the release of a level writes it, and what it must be ever after.

`write` runs once, against the real release (make_samples.py). It returns notes, such as ids, which
the sample keeps. `check` runs against the programs under test, and may change the data. So a change
of `write` needs a new kind, or a higher level: the samples that exist are never made again.

A check names only the fields that it is about, so responses may grow.
"""

import math
from contextlib import closing

from harness import batches, journals, merged, runs
from harness.client import expect, results_of
from harness.idempotency import REPLAYED, send
from harness.quotas import limit, shown, use
from harness.subscriber import Subscriber
from harness.wait import until

HOUR = 3600
MOMENT = 0.05
HEADERS = {"trace": "7"}


def ok(answer):
    return expect(answer, 200).json


def has(found, **fields):
    assert {name: found.get(name) for name in fields} == fields, found


def transact(api, *calls):
    return api.post("/transaction", {"do": [{"call": path} | body for path, body in calls]})


class Kind:
    since, last = 0, math.inf  # the first and the last level that has it

    def __init__(self, node, api, level):
        self.node, self.api, self.level = node, api, level

    def prepare(self):
        """Runs more than a day before `write`."""

    def take(self, queue, value, **push):
        """Pushes a job into an idle queue, and returns its lease."""
        ok(self.api.push(queue, value, **push))
        lease = ok(self.api.pop(queue))
        has(lease, value=value)
        return lease | {"key": queue}

    def values(self, queue, state="ready"):
        return [one["value"] for one in self.api.all_items(queue, state=state)]

    def queues(self, prefix):
        return [one["key"] for one in ok(self.api.get_path("/queue/list", prefix=prefix))["data"]]


class Values(Kind):
    LARGE = "x" * 2**20  # its command has several pieces

    def write(self):
        api = self.api
        ok(api.set("large", self.LARGE))
        ok(api.batchset([("a", "1"), ("ключ", "значение \U0001f511"), ("b", ""), ("c", "")]))
        ok(api.batchdelete(["b"]))
        ok(api.delete("c"))
        expect(api.setnx("a", "refused"), 409)
        ok(api.bump("bumped", 3))
        ok(api.bump("bumped", 4))
        if self.level >= 1:
            ok(api.append("bumped", "0"))
        if self.level >= 2:
            ok(api.post("/set", {"key": "bytes", "value": "AP8=", "encoding": "base64"}))
        if self.level >= 3:
            ok(api.set("gone/1", ""))
            ok(api.post("/delete/prefix", {"prefix": "gone/"}))
            expect(api.post("/set", {"key": "a", "value": "refused", "exists": False}), 409)
        return ok(api.cas("a", "1", "2"))["index"]

    def check(self, index):
        api = self.api
        assert api.iterate_all() == ["a", "bumped", *["bytes"] * (self.level >= 2), "large", "ключ"]
        has(ok(api.get("a")), data="2", index=index)
        has(ok(api.get("ключ")), data="значение \U0001f511")
        has(ok(api.get("bumped")), data="70" if self.level >= 1 else "7")
        assert ok(api.get("large"))["data"] == self.LARGE
        if self.level >= 2:
            has(ok(api.get("bytes")), data="AP8=", encoding="base64")


class Counters(Kind):
    """An add that is not exact stops at 0. Before level 13, a transaction's adds are not exact."""

    def write(self):
        api = self.api
        for key, delta in ("n", 40), ("n", 2), ("floor", 1), ("floor", -5), ("gone", 1):
            ok(api.atomic_add(key, delta))
        ok(api.post("/atomic/delete", {"key": "gone"}))
        if self.level >= 1:
            expect(api.atomic_add("n", -43, exact=True), 409)
        if self.level >= 2:
            add = {"delta": -2} | ({"exact": False} if self.level >= 13 else {})
            adds = [("/atomic/add", add | {"key": key}) for key in ("n", "floor")]
            ok(transact(api, *adds, ("/atomic/add", {"key": "n", "delta": 2})))

    def check(self, _):
        assert [ok(self.api.atomic_get(key))["value"] for key in ("n", "floor")] == [42, 0]
        assert len(ok(self.api.atomic_iterate())["data"]) == 2


class Cache(Kind):
    def write(self):
        api = self.api
        ok(api.cache_set("page", "text", HOUR))
        ok(api.cache_set("expired", "", MOMENT))
        ok(api.cache_set("deleted", "", HOUR))
        ok(api.cache_delete("deleted"))
        until(lambda: api.cache_get("expired").status == 404, "the entry expires")
        if self.level >= 1:
            ok(api.cache_bump("visits", 5, HOUR))
        if self.level >= 3:
            ok(api.post("/cache/touch", {"key": "visits", "ttl": 2 * HOUR}))
        if self.level >= 4:
            ok(api.post("/cache/set", {"key": "x", "value": "", "ttl": HOUR, "evict": True}))
        if self.level >= 13:
            ok(api.post("/cache/cas", {"key": "x", "old_value": "", "new_value": "swapped"}))
            ok(
                api.post(
                    "/cache/set", {"key": "page", "value": "text", "ttl": HOUR, "follow_up": True}
                )
            )

    def check(self, _):
        keys = ["page", *["visits"] * (self.level >= 1), *["x"] * (self.level >= 4)]
        assert ok(self.api.get_path("/cache/iterate/prefix"))["data"] == keys
        page = ok(self.api.cache_get("page"))
        assert page["data"] == "text" and HOUR / 2 < page["ttl"] <= HOUR
        if self.level >= 1:
            visits = ok(self.api.cache_get("visits"))
            assert visits["data"] == "5" and (visits["ttl"] > HOUR) == (self.level >= 3)
        if self.level >= 13:
            swapped = ok(self.api.cache_get("x"))
            assert (swapped["data"], swapped["evict"]) == ("swapped", True) and swapped[
                "ttl"
            ] <= HOUR


class Events(Kind):
    def write(self):
        indexes = [ok(self.api.publish("news", {"n": n}))["index"] for n in range(2)]
        if self.level >= 2:
            both = [("/events", {"topic": "news", "data": {"n": n}}) for n in (2, 3)]
            indexes += [ok(transact(self.api, *both))["index"]] * 2
        return indexes

    def check(self, indexes):
        """A restore raises all indexes by the same number."""
        with Subscriber(self.node, self.api.token, "news", after=0) as subscriber:
            until(lambda: len(subscriber.events) >= len(indexes), "all events arrive")
            events = subscriber.events
        shift = events[0]["index"] - indexes[0]
        found = [(event["index"] - shift, event["data"]["n"]) for event in events]
        assert found == list(zip(indexes, range(4)))


class Queues(Kind):
    def write(self):
        for queue in "plain", "plain/deleted":
            ok(self.api.queue_new(queue))
            for value in "abc":
                ok(self.api.push(queue, value))
        has(ok(self.api.pop("plain")), value="a")
        ok(self.api.queue_delete("plain/deleted"))

    def check(self, _):
        assert self.queues("plain") == ["plain"]
        assert self.values("plain") == ["b", "c"]
        has(ok(self.api.pop("plain")), value="b")


class Locks(Kind):
    since = 1

    def write(self):
        api = self.api
        ok(api.release("lock", ok(api.acquire("lock", ttl=HOUR))["fence"]))
        ok(api.acquire("two", ttl=HOUR, limit=2))
        return ok(api.acquire("lock", ttl=HOUR, owner="me"))["fence"]

    def check(self, fence):
        api = self.api
        expect(api.acquire("lock", ttl=HOUR), 409)
        ok(api.release("lock", fence))
        assert ok(api.acquire("lock", ttl=HOUR))["fence"] > fence
        assert [api.acquire("two", ttl=HOUR, limit=2).status for _ in range(2)] == [200, 409]


class Jobs(Kind):
    """One job in each state."""

    since = 1

    def write(self):
        api, error = self.api, {"error": "broken"} if self.level >= 3 else {}
        ok(api.queue_new("jobs", lease=HOUR, max_attempts=2, dead="jobs/dead"))
        ok(api.ack("jobs", self.take("jobs", "acked")["id"]))
        ok(api.nack("jobs", self.take("jobs", "died")["id"]))
        ok(api.nack("jobs", ok(api.pop("jobs"))["id"], **error))
        held = self.take("jobs", "held")["id"]
        ok(api.extend("jobs", held, 2 * HOUR))
        ok(api.nack("jobs", self.take("jobs", "nacked")["id"], delay=HOUR))
        ok(api.push("jobs", "delayed", delay=2 * HOUR))
        ok(api.nack("jobs", self.take("jobs", "returned")["id"]))
        ok(api.push("jobs", "waiting"))
        ok(api.queue_new("later", lease=HOUR))
        ok(api.push("later", "leased only after the backup"))
        return held

    def check(self, held):
        api = self.api
        for state, jobs in {
            "ready": [("returned", 1), ("waiting", 0)],
            "leased": [("held", 1)],
            "delayed": [("nacked", 1), ("delayed", 0)],
        }.items():
            items = api.all_items("jobs", state=state)
            assert [(one["value"], one["attempts"]) for one in items] == jobs
        [letter] = api.all_items("jobs/dead")
        has(letter, value="died", error="broken" if self.level >= 3 else None)
        ok(api.ack("jobs", held))
        again = ok(api.pop("jobs"))
        has(again, value="returned", attempt=2)
        ok(api.nack("jobs", again["id"]))
        assert self.values("jobs/dead") == ["died", "returned"]


class Leniency(Kind):
    """Without `dead`, an old job may fail for ever, and an expired one is dropped. An ack counts
    although it follows a nack."""

    since, last = 1, 12

    def prepare(self):
        ok(self.api.queue_new("lenient", lease=HOUR))
        ok(self.api.push("lenient", "stubborn"))

    def write(self):
        api = self.api
        for _ in range(26):
            ok(api.nack("lenient", ok(api.pop("lenient"))["id"]))
        held = ok(api.pop("lenient"))["id"]
        if self.level >= 4:
            expect(api.nack("lenient", held, dead=True), 409)
        acked = self.take("lenient", "acked")["id"]
        ok(api.nack("lenient", acked, delay=HOUR))
        ok(api.ack("lenient", acked))
        ok(api.extend("lenient", held, MOMENT))
        until(lambda: ok(api.queue_length("lenient"))["leased"] == 0, "the lease ends")
        if self.level >= 7:
            ok(api.queue_new("lenient/expiring", expire_after=1))
            ok(api.push("lenient/expiring", "expired"))
            until(lambda: not self.values("lenient/expiring"), "the job expires")

    def check(self, _):
        assert self.queues("lenient") == ["lenient", *["lenient/expiring"] * (self.level >= 7)]
        [job] = self.api.all_items("lenient")
        has(job, value="stubborn", attempts=27)
        assert self.values("lenient", "delayed") == []


class Strictness(Kind):
    """A job that keeps failing goes to the default dead-letter queue, a nack is final, and a pop
    that counts needs a lease."""

    since = 13

    def prepare(self):
        ok(self.api.queue_new("strict", lease=HOUR))
        ok(self.api.push("strict", "stubborn"))

    def write(self):
        api = self.api
        for _ in range(25):
            ok(api.nack("strict", ok(api.pop("strict"))["id"]))
        ok(api.nack("strict", self.take("strict", "failed")["id"], dead=True))
        nacked = self.take("strict", "nacked")["id"]
        ok(api.nack("strict", nacked, delay=HOUR))
        expect(api.ack("strict", nacked), 409, "LEASE_LOST")
        ok(api.queue_new("strict/plain"))
        ok(api.push("strict/plain", "kept"))
        expect(api.pop("strict/plain", count=2), 400)
        return nacked

    def check(self, nacked):
        assert self.values("strict~dead") == ["stubborn", "failed"]
        assert self.values("strict/plain") == ["kept"]
        expect(self.api.ack("strict", nacked), 409, "LEASE_LOST")
        assert self.values("strict", "delayed") == ["nacked"]


class Retries(Kind):
    since = 1
    BUMP = "/bump", {"key": "bumped", "value": 0}

    def send(self):
        yield self.api.post(*self.BUMP, "key")
        if self.level >= 4:
            yield self.api.post(*self.BUMP, "slot 1", "0123456789abcdef:1")

    def write(self):
        return [ok(answer)["index"] for answer in self.send()]

    def check(self, indexes):
        found = [(ok(answer)["index"], answer.headers[REPLAYED]) for answer in self.send()]
        assert found == [(index, "true") for index in indexes]


class Blobs(Kind):
    since = 2
    CONTENT = bytes(range(256)) * 300

    def write(self):
        more = {"Cache_Control": "no-cache"} if self.level >= 3 else {}
        for content in b"replaced", self.CONTENT:
            ok(self.api.blob("PUT", "image", content, Content_Type="image/png", **more))

    def check(self, _):
        blob = expect(self.api.blob("GET", "image"), 200)
        assert blob.body == self.CONTENT and blob.headers["Content-Type"] == "image/png"
        assert self.level < 3 or blob.headers["Cache-Control"] == "no-cache"


class Keys(Kind):
    since = 2

    def write(self):
        scope = limit(self.node, self.api, blob_bytes=10**6)
        with closing(self.node.root()) as root:
            tokens = {
                name: ok(root.create_key(name, scope=scope, **fields))["key"]
                for name, fields in (("reader", {"rights": ["read"]}), ("revoked", {}))
            }
            ok(root.revoke_key(tokens["revoked"]))
        tokens["alias"] = ok(self.api.get_path("/alias/set"))["alias"]
        if self.level >= 7:
            whole = {"all": True} if self.level >= 13 else {}
            signed = self.api.post("/token", {"expires_in": HOUR, "rights": ["read"]} | whole)
            tokens["signed"] = ok(signed)["token"]
        return tokens

    def check(self, tokens):
        assert shown(self.api)["limits"]["blob_bytes"] == 10**6
        rights = {"reader": (200, 403), "revoked": (401, 401), "alias": (200, 200)}
        for name, token in tokens.items():
            with closing(self.node.client(token)) as client:
                found = client.get("a").status, client.delete("none").status
            assert found == rights.get(name, rights["reader"]), name


class Steering(Kind):
    """What operators have done to jobs and queues."""

    since = 3

    def write(self):
        api = self.api
        ok(api.queue_new("paused", paused=True))
        ok(api.queue_new("source"))
        jobs = [ok(api.push("source", value))["job"] for value in ("moved", "removed", "purged")]
        ok(api.queue_move("source", to="paused", jobs=jobs[:1]))
        ok(api.queue_remove("source", jobs[1:2]))
        ok(api.queue_purge("source"))
        return jobs[0]

    def check(self, job):
        assert self.values("source") == []
        assert [(one["value"], one["job"]) for one in self.api.all_items("paused")] == [
            ("moved", job)
        ]
        expect(self.api.pop("paused"), 404)


class Priorities(Kind):
    since = 4

    def write(self):
        ok(self.api.queue_new("ranked"))
        job = ok(self.api.push("ranked", "plain", unique="name"))["job"]
        ok(self.api.push("ranked", "urgent", priority=5))
        return job

    def check(self, job):
        has(ok(self.api.push("ranked", "twin", unique="name")), job=job, existed=True)
        assert self.values("ranked") == ["urgent", "plain"]


class Groups(Kind):
    since = 4

    def write(self):
        for topic in "replaced", "orders":
            ok(self.api.queue_new("group", topics=[topic]))
        if self.level >= 13:
            ok(self.api.queue_new("group", topics=["added"], remove_topics=["replaced"]))
            expect(self.api.queue_new("group", topics=list("abcdefghijklmno")), 400)
        event = {"topic": "orders", "data": 1} | ({"headers": HEADERS} if self.level >= 8 else {})
        ok(self.api.post("/events", event))

    def check(self, _):
        for topic in "replaced", "orders":
            ok(self.api.publish(topic, 2))
        first, _second = self.api.all_items("group")
        [group] = ok(self.api.get_path("/queue/list", prefix="group"))["data"]
        assert sorted(group["topics"]) == [*["added"] * (self.level >= 13), "orders"]
        assert first.get("headers") == (HEADERS if self.level >= 8 else None)


class OrderKeys(Kind):
    since = 6

    def write(self):
        ok(self.api.queue_new("ordered", lease=HOUR, max_leased=5))
        held = self.take("ordered", "first", order_key="k")["id"]
        ok(self.api.push("ordered", "second", order_key="k"))
        return held

    def check(self, held):
        assert self.values("ordered", "blocked") == ["second"]
        ok(self.api.ack("ordered", held))
        has(ok(self.api.pop("ordered")), value="second", order_key="k")


class Suspects(Kind):
    """The leases of two jobs have ended together twice. Their consumer holds one of them now."""

    since = 7

    def pop(self, **fields):
        return self.api.pop("crashing", consumer="worker", **fields)

    def write(self):
        api = self.api
        ok(api.queue_new("crashing", lease=HOUR, max_attempts=3, dead="jobs/dead"))
        for value in "ab":
            ok(api.push("crashing", value))
        for _ in range(2):
            until(lambda: self.pop(count=2, lease=MOMENT).status == 200, "a job is ready")
            until(lambda: ok(api.queue_length("crashing"))["leased"] == 0, "the leases end")
        held = until(
            lambda: (answer := self.pop()).status == 200 and answer.json, "a suspect comes"
        )
        has(held, suspect=True)
        return held["value"], held["id"]

    def check(self, held):
        value, lease = held
        assert self.values("crashing", "leased") == [value]
        ok(self.api.ack("crashing", lease))
        assert self.values("crashing") + self.values("crashing", "delayed") == [
            "ab".replace(value, "")
        ]


class Bounds(Kind):
    since = 7

    def write(self):
        api = self.api
        ok(api.queue_new("bounded", max_length=1, expire_after=HOUR, dead="jobs/dead"))
        ok(api.push("bounded", "only", **({"headers": HEADERS} if self.level >= 8 else {})))
        if self.level >= 10:
            ok(api.queue_new("slow", lease=HOUR, rate_limit=1, rate_per=HOUR))
            self.take("slow", "first")
            ok(api.push("slow", "second"))

    def check(self, _):
        assert self.api.push("bounded", "more").status != 200
        has(ok(self.api.pop("bounded")), value="only", headers=HEADERS if self.level >= 8 else None)
        if self.level >= 10:
            expect(self.api.pop("slow"), 404)
            assert self.values("slow") == ["second"]


class Batches(Kind):
    """A final job is ready however its batch has ended, also if it ends only now. From level 13
    on, that takes `always`."""

    since = 10

    def write(self):
        api, always = self.api, {"always": True} if self.level >= 13 else {}
        ok(api.queue_new("parts", lease=HOUR, max_attempts=1, dead="parts/dead"))
        ok(api.queue_new("finals", lease=HOUR))
        for batch in "good", "failed", "cancelled", "open":
            batches.begin(api, batch, "finals", **always)
            ok(api.ack("parts", self.take("parts", "done", batch=batch)["id"]))
        ok(api.nack("parts", self.take("parts", "bad", batch="failed")["id"], error="broken"))
        held = self.take("parts", "held", batch="open")["id"]
        for batch in "good", "failed", "open":
            ok(batches.write(api, "seal", batch))
        ok(batches.write(api, "cancel", "cancelled"))
        batches.begin(api, "abandoned", "finals", seal_after=1, **always)
        until(lambda: len(self.values("finals")) == 4, "the batch is abandoned")
        return held

    def check(self, held):
        api = self.api
        for batch, counts in ("good", (0, 1, 0)), ("failed", (0, 1, 1)), ("open", (1, 1, 0)):
            assert batches.progress(api, batch)[2:] == counts
        assert batches.progress(api, "cancelled")[0] == "cancelled"
        [failure] = batches.failures(api, "failed")
        assert failure["value"] == "bad" and "broken" in failure["error"], failure
        assert self.values("parts/dead") == ["bad"] and self.queues("finals") == ["finals"]
        assert len(self.values("finals")) == 4
        ok(api.nack("parts", held))
        until(lambda: len(self.values("finals")) == 5, "the open batch ends")


class IncompleteBatches(Kind):
    """Without `always`, their final jobs are dead letters, also if a batch ends only now."""

    since = 13

    def write(self):
        ok(self.api.queue_new("halves", lease=HOUR))
        held = {}
        for batch in "broken", "breaking":
            batches.begin(self.api, batch, "wholes")
            held[batch] = self.take("halves", "half", batch=batch)["id"]
            ok(batches.write(self.api, "seal", batch))
        ok(self.api.nack("halves", held["broken"], dead=True))
        until(lambda: "wholes~dead" in self.queues("wholes"), "the first batch ends")
        return held["breaking"]

    def check(self, held):
        ok(self.api.nack("halves", held, dead=True))
        until(lambda: len(self.values("wholes~dead")) == 2, "the second batch ends")
        letters = [(one["value"], one["error"]) for one in self.api.all_items("wholes~dead")]
        assert letters == [("broken", "batch: 1 failed"), ("breaking", "batch: 1 failed")]


class Runs(Kind):
    since = 11

    def write(self):
        ok(self.api.queue_new("watched", lease=HOUR, keep_runs=HOUR))
        lease = self.take("watched", "job")
        ok(self.api.nack("watched", lease["id"]))
        ok(self.api.ack("watched", ok(self.api.pop("watched"))["id"]))
        return lease["job"], runs.story(self.api, "watched", lease["job"])

    def check(self, notes):
        job, story = notes
        assert len(story) == 2 and runs.story(self.api, "watched", job) == story


class Journals(Kind):
    """A job that runs, a dead letter, and a job that has come back from there and waits."""

    since = 12
    STEPS = "flight", "#try 1 hotel", "#failed hotel"
    RESULT = f'"{"é" * 5000}"'

    def begin(self, value):
        lease = self.take("trips", value)
        for name in self.STEPS:
            ok(journals.step(self.api, lease, name, self.RESULT))
        return lease

    def write(self):
        api = self.api
        ok(api.queue_new("trips", lease=HOUR, max_attempts=2, dead="trips/dead"))
        running, dead, waiting = map(self.begin, ("running", "dead", "waiting"))
        for lease in dead, waiting:
            ok(api.nack("trips", lease["id"], dead=True))
        ok(api.queue_move("trips/dead", jobs=[waiting["job"]]))
        ok(journals.signal(api, waiting["job"], key="trips"))
        waiting = ok(api.pop("trips")) | {"key": "trips"}
        ok(journals.step(api, waiting, "again"))
        journals.postpone(api, waiting, HOUR)
        return {name: running[name] for name in ("key", "id", "job")}, dead["job"], waiting["job"]

    def check(self, notes):
        running, dead, waiting = notes

        def journal(job, queue="trips"):
            return journals.shown(self.api, job, queue)["journal"]

        first = [{"step": name, "value": self.RESULT} for name in self.STEPS]
        signal, step = {"signal": "go", "value": "2"}, {"step": "again", "value": "1"}
        assert journal(dead, "trips/dead") == first
        assert journal(waiting) == [*first, signal, step]
        assert self.values("trips", "delayed") == ["waiting"]
        expect(journals.step(self.api, running, "flight"), 409)
        ok(journals.step(self.api, running, "again"))
        assert journal(running["job"]) == [*first, step]


class Merged(Kind):
    """Each merged pipeline is one entry of the log, after its fillers."""

    since = 12

    def write(self):
        ok(self.api.queue_new("merged"))
        pushes = [merged.call("/queue/push", key="merged", value=value) for value in "xyz"]
        merged.indexes(self.merge(pushes, "1" * 16))
        writes = [
            merged.call("/setnx", key="a", value="refused"),
            merged.call("/bump", key="bumped", value=0),
        ]
        if self.level == 12:
            writes.insert(1, merged.call("/set", key="a", value="withdrawn") | {"withdrawn": True})
        return ok(self.merge(writes, "2" * 16)[-1])["index"]

    def merge(self, calls, name):
        if self.level == 12:  # the pipeline had the slot
            return results_of(send(self.api, "/pipeline", {"do": calls}, 1, name))
        return merged.merge(self.api, calls, name=name)

    def check(self, index):
        assert self.values("merged") == list("xyz")
        has(ok(self.api.get("bumped")), index=index)


class LinkedWrites(Kind):
    """Each call of an ordered pipeline has its slot, and a write has ended one that was given up."""

    since = 13
    GIVEN_UP = "/set", {"key": "a", "value": "late"}, 1, "3" * 16

    def push(self, *queues, name):
        pushes = [merged.call("/queue/push", key=key, value=str(n)) for n, key in enumerate(queues)]
        return merged.merge(self.api, pushes, name=name * 16, ordered=True)

    def write(self):
        ok(self.api.queue_new("linked"))
        expect(self.push("missing", "linked", name="4")[1], 409, "SKIPPED")
        ending = merged.call("/delete", key="none") | {"ends": f"/set {self.GIVEN_UP[-1]}:1"}
        merged.indexes(merged.merge(self.api, [ending], name="5" * 16))
        return merged.indexes(self.push("linked", "linked", name="6"))

    def check(self, indexes):
        assert merged.indexes(self.push("linked", "linked", name="6")) == indexes
        assert self.values("linked") == ["0", "1"]
        expect(send(self.api, *self.GIVEN_UP), 422, "KEY_REUSED")


class LongJournals(Kind):
    """Two jobs have sealed journals. One of them has ended, and its run has the summary."""

    since = 13
    STEPS = tuple({"step": f"part {n}", "value": str(n) * 9000} for n in range(1, 6))

    def write(self):
        api = self.api
        ok(api.queue_new("long", lease=HOUR, keep_runs=HOUR))
        ended, running = leases = [self.take("long", value) for value in ("ended", "running")]
        for lease in leases:
            ok(journals.signal(api, lease["job"], key="long", unique="once"))
            for one in self.STEPS:
                ok(journals.step(api, lease, one["step"], one["value"]))
        ok(journals.ack(api, ended))
        return running

    def check(self, running):
        api = self.api
        expect(journals.step(api, running, "part 1"), 409, "CONFLICT")
        ok(journals.signal(api, running["job"], key="long", unique="once"))
        signal, *steps = journals.shown(api, running["job"], "long")["journal"]
        assert (signal["signal"], *steps) == ("go", *self.STEPS)
        [run] = runs.runs(api, "long")
        signal, *steps = run["journal"]
        has(signal, signal="go", unread=True)
        assert [one["step"] for one in steps] == [one["step"] for one in self.STEPS]


class Messages(Kind):
    """Signals have started two jobs. One is dead. The other has restarted with an unread message,
    and was copied then."""

    since = 13

    def send(self, order_key, value, **fields):
        return ok(journals.signal_by_key(self.api, order_key, value=value, key="inbox", **fields))

    def write(self):
        api = self.api
        ok(api.queue_new("inbox", lease=HOUR, keep_runs=HOUR))
        dead = self.send("died", "1", start="first")["job"]
        ok(api.nack("inbox", ok(api.pop("inbox"))["id"], dead=True))
        self.send("nobody", "1", optional=True)
        self.send("chat", "1", start="first")
        lease = ok(api.pop("inbox"))
        self.send("chat", "2", start="first")
        expect(journals.ack(api, lease, taken=[0], all_read=True), 409, "CONFLICT")
        ok(journals.ack(api, lease, taken=[0], restart="second"))
        ok(api.queue_new("inbox/copies", lease=HOUR))
        listed = journals.shown(api, lease["job"], "inbox")
        copy = {name: listed[name] for name in ("order_key", "journal", "first")}
        ok(api.push("inbox/copies", listed["value"], **copy))
        ok(api.push("inbox/copies", "begun", has_run=True))
        return dead, lease["job"]

    def check(self, jobs):
        api, (dead, chat) = self.api, jobs
        has(self.send("died", "2"), job=dead)
        assert runs.story(api, "inbox", chat) == ["restarted"]
        lease = ok(api.pop("inbox"))
        has(
            lease, job=chat, value="second", journal=[{"signal": "go", "value": "2", "start": True}]
        )
        self.send("chat", "3", start="other")
        ok(journals.ack(api, lease, taken=[0]))
        has(ok(api.pop("inbox")), job=chat, value="first")
        copy, begun = api.all_items("inbox/copies", journal="true")
        has(begun, value="begun", has_run=True)
        has(copy, value="second", first={"value": "first"})


class FairKeys(Kind):
    """One key has its only lease, one has used up its rate, and one may go on."""

    since = 13

    def write(self):
        api, limits = self.api, {"fair_max_leased": 1, "fair_rate_limit": 2, "fair_rate_per": HOUR}
        ok(api.queue_new("fair", lease=HOUR, keep_runs=HOUR, **limits))
        held = self.take("fair", "held", fair_key="busy")["id"]
        for _ in range(2):
            ok(api.ack("fair", self.take("fair", "done", fair_key="hasty")["id"]))
        for key in "busy", "hasty", "free":
            ok(api.push("fair", key, fair_key=key))
        return held

    def check(self, held):
        api = self.api
        assert [run["fair_key"] for run in runs.runs(api, "fair")] == ["hasty"] * 2
        has(ok(api.pop("fair")), value="free", fair_key="free")
        has(expect(api.pop("fair"), 404).json, reason="fair_limit")
        ok(api.ack("fair", held))
        has(ok(api.pop("fair")), value="busy")


class Children(Kind):
    """A parent waits for three children: one has a result, one is dead, and one still runs."""

    since = 13

    def write(self):
        api = self.api
        for queue in "parents", "children":
            ok(api.queue_new(queue, lease=HOUR))
        parent = self.take("parents", "parent")
        ok(journals.step(api, parent, "call"))
        batches.begin(api, "family", "parents", parent=parent["job"])
        done, dead, running = (self.take("children", value, batch="family") for value in "abc")
        ok(batches.write(api, "seal", "family"))
        journals.postpone(api, parent, HOUR)
        ok(journals.ack(api, done, result='"a"'))
        ok(api.nack("children", dead["id"], dead=True, error="broken"))
        return parent["job"], running

    def check(self, notes):
        api, (parent, running) = self.api, notes
        has(journals.shown(api, parent, "parents"), state="delayed", children="family")
        ok(journals.ack(api, running, result='"c"'))
        results = ok(api.get_path("/queue/batch/results", key="family"))["data"]
        assert [one.get("result") or one["error"] for one in results] == [
            '"a"',
            "dead: broken",
            '"c"',
        ]
        has(ok(api.pop("parents", wait=30)), job=parent)


KINDS = {kind.__name__: kind for kind in Kind.__subclasses__()}


def run_all(step, node, token, level):
    """step: "prepare" or "write". Returns the notes of each kind that the level has."""
    with closing(node.client(token)) as api:
        kinds = {name: kind for name, kind in KINDS.items() if kind.since <= level <= kind.last}
        return {name: getattr(kind(node, api, level), step)() for name, kind in kinds.items()}


def check_all(node, token, level, notes):
    """At the end, the tenant's queues are deleted, and must have counted exactly."""
    with closing(node.client(token)) as api:
        for name, own in notes.items():
            KINDS[name](node, api, level).check(own)
        until(lambda: "counting" not in shown(api), "the census is done")
        for batch in ok(api.get_path("/queue/batch/list"))["data"]:
            ok(batches.write(api, "delete", batch["key"]))
        for queue in Kind(node, api, level).queues(""):
            ok(api.queue_delete(queue))
        until(lambda: use(api, "queue_bytes") == 0, "no queue counts")

"""A workload of jobs that are pushed, leased, moved, retried, removed and purged, in queues that
are paused now and then. check/job_accounts.py accounts for every one of them, and
check/job_options.py judges their priorities and unique names.

At each node one client writes, and another one lists jobs.

A purge of unknown outcome would excuse every later loss. So clients repeat purges, and most
other writes, with an idempotency key until they have a response. Most purges begin by counting
all queues in their transaction, so that they do not hide a job that was lost or doubled."""

import collections
from contextlib import closing

from check import job_accounts, job_options
from check.history import FAIL, OK, UNKNOWN, History
from check.job_accounts import DEAD, QUEUES, SPARE, WORK
from check.job_options import LEASE
from check.models import EMPTY, LOST, MISSING
from check.random_jobs import JobCalls

from . import merged, timing
from .client import expect
from .wait import until
from .workload import Caller, Workload

WAIT = 0.05  # seconds
PRIORITIES = [{}, {}, {"priority": -9}, {"priority": 4}]
NAMES = [{}, {}, {"unique": "a"}, {"unique": "b"}]
OPENING = [
    {"call": "/queue/new", "key": DEAD},
    {"call": "/queue/new", "key": WORK, "lease": LEASE, "max_attempts": 2, "dead": DEAD},
    {"call": "/queue/new", "key": SPARE, "lease": LEASE},
]
COUNT = [{"call": "/queue/length", "key": queue} for queue in QUEUES]
REFUSED = {"QUEUE_EMPTY": EMPTY, "LEASE_LOST": LOST}


def request(kind, queue=None, queues=(), counts=False, **fields):
    """The path and the body of a write."""
    if kind == "count" or counts:
        purges = [{"call": "/queue/purge", "key": one} for one in queues]
        return "/transaction", {"do": COUNT + purges}
    if kind in ("ack", "nack"):
        del fields["jobs"]
    if is_retry(kind, queue=queue, **fields):
        del fields["to"]
    fields |= {"pop": {"wait": WAIT}, "nack": {"error": "failed"}}.get(kind, {})
    return f"/queue/{'new' if kind == 'pause' else kind}", {"key": queue or queues[0], **fields}


def is_retry(kind, queue=None, to=None, **_):
    return (kind, queue, to) == ("move", DEAD, WORK)


def result(kind, body):
    if "results" in body:
        return {
            one["key"]: [one["length"] + one["leased"] + one["delayed"], one["paused"]]
            for one in body["results"][: len(COUNT)]
        }
    fields = {"push": "job", "pop": "items", "items": "data", "move": "moved", "remove": "removed"}
    return body[fields[kind]] if kind in fields else None


class JobCaller(Caller):
    """Repeats a write with an idempotency key until it has an answer. A purge of unknown outcome
    would excuse every loss after it, so only some writes of single jobs have no key."""

    operation = key = None  # of the last request
    is_repeated = False

    def _choose(self):
        self.turn += 1
        calls, name = self.group.job_calls, f"{self.number}.{self.turn}"
        choice = calls.read(self.chance) if self.only_reads else calls.write(self.chance, name)
        call, arguments = choice
        if call == "jobs/push":
            arguments |= self.chance.choice(PRIORITIES) | self.chance.choice(NAMES)
        if "jobs" in arguments or call == "jobs/push":
            self.key = self.chance.choice([name, None])
        else:
            self.key = name if call in ("jobs/move", "jobs/purge", "jobs/pause") else None
        return call, "jobs", arguments

    def _merges_now(self):
        return False  # _send does that, for the writes that it can repeat

    def _begin(self):
        self.is_repeated = bool(self.key) and self.operation.outcome == UNKNOWN
        if not self.is_repeated:
            self.operation = super()._begin()
        return self.operation

    def _send(self, call, _key, arguments):
        kind = call.removeprefix("jobs/")
        if kind == "items":
            return self.connection.queue_items(
                arguments["queue"], state=arguments["state"], limit=5
            )
        if self.group.merges:
            return merged.post_among_others(self.connection, *request(kind, **arguments), self.key)
        return self.connection.post(*request(kind, **arguments), self.key)

    def _note(self, operation, answer):
        kind, arguments = operation.call.removeprefix("jobs/"), operation.arguments
        if answer.status == 200:
            shown = result(kind, answer.json)
            index = shown[0]["index"] if kind == "pop" else answer.json.get("index")
            History.end(operation, OK, shown, index)
            if answer.json.get("existed"):
                operation.call = "jobs/merge"
            elif kind in ("push", "pop", "items"):
                items = [{"job": shown}] if kind == "push" else shown
                self.group.job_calls.learn(arguments["queue"], items)
        elif answer.error_type in REFUSED:
            History.end(operation, OK, REFUSED[answer.error_type])
        elif answer.error_type == "QUEUE_NOT_FOUND" and is_retry(kind, **arguments):
            History.end(operation, OK, MISSING)  # the cache was too full for `from`
        else:
            super()._note(operation, answer)
            if self.is_repeated and operation.outcome == FAIL:
                operation.outcome = UNKNOWN  # the refusal says nothing about the first request
            if answer.error_type == "STORAGE_FULL":  # which may last
                self.key = None


class JobLoad(Workload):
    caller, record = JobCaller, "jobs.jsonl"

    def __init__(self, cluster, **options):
        super().__init__(cluster, count=1, **options)
        self.job_calls = JobCalls()
        with closing(self.nodes[0].client(self.token)) as client:
            until(lambda: self._open(client), "the queues have room", 30, 0.05)

    @staticmethod
    def _open(client):
        with timing.expiring():  # the judges accept a lease that has ended
            answer = client.post("/transaction", {"do": OPENING})
        return answer.status != 507 and expect(answer, 200)

    def summary(self):
        done = collections.Counter(
            one.call.removeprefix("jobs/") for one in self.ended() if one.index is not None
        )
        return f"jobs: {dict(done)}, {super().summary()}"

    def read_all(self, node):
        """The queues are read one after the other, so they must have come to rest: all jobs are
        ready, and two readings agree. A write of unknown outcome may still change them."""
        readings = [None]

        def is_at_rest():
            lengths = [expect(client.queue_length(queue), 200).json for queue in QUEUES]
            readings.append({queue: ready(queue) for queue in QUEUES})
            is_ready = not any(one["leased"] or one["delayed"] for one in lengths)
            return is_ready and readings[-1] == readings[-2]

        def ready(queue):
            lasting = ("job", "value", "priority")
            return [{n: one[n] for n in lasting if n in one} for one in client.all_items(queue)]

        operation = self.history.begin("reader", "jobs/stock", "jobs", node.id)
        with closing(node.client(self.token)) as client:
            until(is_at_rest, f"the queues of {node.id} come to rest", 30, 0.05)
        History.end(operation, OK, readings[-1])

    def problems(self, nodes):
        found = job_accounts.problems(self.history) or job_options.problems(self.history)
        return found + super().problems(nodes)

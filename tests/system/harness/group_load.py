"""A workload that publishes events while consumer groups are created and deleted.
check/group_jobs.py accounts for their jobs.

At each node one client writes, and another one reads. Each writer owns one group at a time."""

import json
from contextlib import closing

from check import group_jobs
from check.group_jobs import STEADY
from check.history import FAIL, OK, UNKNOWN, History

from .client import expect
from .wait import until
from .workload import Caller, Workload

# No group takes "plain", so clients get on while the cache is full.
TOPICS = ["plain", "t.a", "t.b", "t.c"]
PATTERNS = [["t.a"], ["t.b", "t.c"], ["t.*", "t.a"]]


def event_of(item):
    value = json.loads(item["value"])
    return [value["topic"], value["data"]]


class GroupCaller(Caller):
    """Repeats a write with an idempotency key or slot until it has an answer, in whichever form the
    gateway then chooses. Some publishes have neither, and are not repeated."""

    queue = None  # its open group
    pending = None  # (operation, key, slot) of a write that it has to repeat
    headers, is_repeated = (), False  # of the last request

    def _choose(self):
        self.turn += 1
        name = f"{self.number}.{self.turn}"
        if self.only_reads:
            return "groups/length", "groups", {}
        if self.pending or self.chance.random() < 0.85:
            topics = self.chance.choices(TOPICS, k=self.chance.choice([1, 1, 3]))
            events = [[topic, f"{name}.{place}"] for place, topic in enumerate(topics)]
            return "groups/publish", "groups", {"events": events}
        if self.queue:
            return "groups/close", "groups", {"queue": self.queue}
        return "groups/open", "groups", {"queue": name, "topics": self.chance.choice(PATTERNS)}

    def _begin(self):
        self.is_repeated = bool(self.pending) and self.chance.random() < 0.7
        if self.is_repeated:
            operation, *self.headers = self.pending
            return operation
        operation = super()._begin()
        key = f"{self.number}.{self.turn}"
        choices = [(key, None), (key, f"{self.number:016}:{self.turn}")]
        if self.only_reads or self.pending:
            choices = [(None, None)]
        elif operation.call == "groups/publish":
            choices.append((None, None))
        self.headers = self.chance.choice(choices)
        if self.headers[0]:
            self.pending = (operation, *self.headers)
        return operation

    def _send(self, call, _key, arguments):
        if call == "groups/length":
            return self.connection.queue_length(STEADY)
        key = arguments.get("queue")
        if call == "groups/open":
            calls = [("/queue/new", {"key": key, "topics": arguments["topics"]})]
        elif call == "groups/close":
            calls = [(f"/queue/{name}", {"key": key}) for name in ("length", "pop", "delete")]
            calls[1][1]["count"] = 1000
        else:
            calls = [("/events", {"topic": t, "data": data}) for t, data in arguments["events"]]
        if len(calls) > 1:
            calls = [("/transaction", {"do": [{"call": path} | body for path, body in calls]})]
        return self.connection.post(*calls[0], *self.headers)

    def _note(self, operation, answer):
        if answer.status == 200:
            result = None
            if operation.call == "groups/close":
                length, popped, _ = answer.json["results"]
                result, self.queue = [length["length"], list(map(event_of, popped["items"]))], None
            elif operation.call == "groups/open":
                self.queue = operation.arguments["queue"]
            History.end(operation, OK, result, answer.json.get("index"))
        elif answer.error_type == "QUEUE_EMPTY":  # the group stays until it has a job
            History.end(operation, FAIL, error=answer.error_type)
        else:
            super()._note(operation, answer)
        if self.is_repeated and operation.outcome == FAIL:
            operation.outcome = UNKNOWN  # the refusal says nothing about the first request
        if self.pending and self.pending[0] is operation and operation.outcome != UNKNOWN:
            self.pending = None


class GroupLoad(Workload):
    """steady: one group takes all events from beginning to end. Without it, publishes change their
    form whenever a group is created or deleted."""

    caller, record = GroupCaller, "groups.jsonl"

    def __init__(self, cluster, steady=True, **options):
        super().__init__(cluster, count=1, **options)
        self.steady = steady
        topics = ["t.*"] if steady else []
        opening = self.history.begin("owner", "groups/open", "groups", queue=STEADY, topics=topics)
        with closing(self.nodes[0].client(self.token)) as client:

            def is_open():
                answer = client.queue_new(STEADY, topics=topics)
                return answer.status != 507 and expect(answer, 200)

            History.end(opening, OK, None, until(is_open, "the group has space", 30, 0.05).index)

    def summary(self):
        closed = [one.result[0] for one in self.ended() if one.call == "groups/close" and one.index]
        return f"{len(closed)} groups were deleted with {sum(closed)} jobs, {super().summary()}"

    def read_all(self, node):
        if not self.steady:
            return
        operation = self.history.begin("reader", "groups/stock", "groups", node.id, queue=STEADY)
        with closing(node.client(self.token)) as client:
            History.end(operation, OK, list(map(event_of, client.all_items(STEADY))))

    def problems(self, _nodes):
        return group_jobs.problems(self.history)

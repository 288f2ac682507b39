"""A workload of transactions over several workers: check.models.Banks on a real cluster.

Tellers move a few coins between a value, a counter and a queue, so many transfers are refused. The
calls of a transaction come in any order, and concern any two state workers, all three, or storage
alone. At each node, one client only reads, in transactions and with plain reads, and another one
compares stale reads of two workers.

The three accounts always sum to six coins, and a refusal names the call that caused it. Storage
and cacheq both count the transfers that they share; asked in turn, they never show a smaller
number than before. check/linear.py treats a bank as one key."""

import contextlib
import time

from check import journal
from check.history import OK, History
from check.models import ACCOUNTS, CONFLICT, EMPTY, MOVES, Books
from check.random_history import bank_call

from .client import Dropped, expect
from .subscriber import Subscriber
from .wait import until
from .workload import Caller, Workload

TOPIC = "transfers"
TTL = 86_400  # seconds
COINS = sum(Books())
REFUSED = {"CONFLICT": CONFLICT, "QUEUE_EMPTY": EMPTY}

# For each number of the books: the call that reads it, and the field of the answer.
READ = {
    "value": ("/get", "data"),
    "counter": ("/atomic/get", "value"),
    "queue": ("/queue/length", "length"),
    "storage_moves": ("/get", "data"),
    "cacheq_moves": ("/cache/get", "data"),
    "transfers": ("/atomic/get", "value"),
}
# The call that adds one to it.
ADD = {
    "value": {"call": "/bump", "key": "value", "value": 1},
    "counter": {"call": "/atomic/add", "key": "counter", "delta": 1},
    "queue": {"call": "/queue/push", "key": "queue", "value": "coin"},
    "storage_moves": {"call": "/bump", "key": "storage_moves", "value": 1},
    "cacheq_moves": {"call": "/cache/bump", "key": "cacheq_moves", "value": 1, "ttl": TTL},
    "transfers": {"call": "/atomic/add", "key": "transfers", "delta": 1},
}
BALANCE = {"value": "value", "counter": "new_value", "queue": "new_length"}  # in its answer
AUDIT = [{"call": READ[name][0], "key": name} for name in Books._fields]
PAIRS = [("value", "storage_moves"), ("counter", "transfers")]  # that one /batchget can read
OPENING = [
    {"call": "/queue/new", "key": "queue"},
    {"call": "/set", "key": "journal", "value": ""},
    *(ADD[name] for name in ACCOUNTS for _ in range(getattr(Books(), name))),
]


def withdrawal(source, old=None, **_):
    """The only call of a transfer that can be refused."""
    if source == "value":
        return {"call": "/cas", "key": source, "old_value": str(old), "new_value": str(old - 1)}
    if source == "counter":
        return {"call": "/atomic/add", "key": source, "delta": -1, "exact": True}
    return {"call": "/queue/pop", "key": source}


def publication(name):
    return {"call": "/events", "topic": TOPIC, "data": name}


def transfer(name, source, target, event=True, old=None):
    """The calls of a transfer."""
    calls = [withdrawal(source, old), ADD[target], ADD["transfers"]]
    calls.append({"call": "/append", "key": "journal", "value": name + " "})
    if "queue" in (source, target):
        calls += [ADD[moves] for moves in MOVES]
    return calls + [publication(name)] if event else calls


def read(client, name, **parameters):
    return client.get_path(READ[name][0], key=name, **parameters)


def read_pair(client, first, last):
    """The keys between the two give a transfer time to come between them."""
    keys = [first, *["missing"] * 100, last]
    kind = "values" if first == "value" else "atomics"
    return client.post("/batchget", {"keys": keys, "of": kind})


def amount(name, result):
    """The number in the result of a read. A key that does not exist counts as 0."""
    return int((result or {}).get(READ[name][1], 0))


def audited(answer):
    """The books in the answer to AUDIT, which must balance."""
    books = Books(*map(amount, Books._fields, expect(answer, 200).json["results"]))
    assert books.value + books.counter + books.queue == COINS, f"the sum is wrong: {books}"
    assert books.storage_moves == books.cacheq_moves, f"the moves differ: {books}"
    return books


class Teller(Caller):
    calls = ()  # of the transaction under way

    def _choose(self):
        self.turn += 1
        call, arguments = bank_call(self.chance, f"{self.number}.{self.turn}")
        if self.only_reads and call != "bank/audit":
            call, arguments = "bank/read", {"of": self.chance.choice(ACCOUNTS + 2 * MOVES)}
            if self.turn % 4 == 0:
                call, arguments = "bank/batchget", {"of": self.chance.choice(PAIRS)}
        if "old" in arguments:  # a guess would rarely be right
            arguments["old"] = self.group.last_value or 1
        return call, "bank", arguments

    def _send(self, call, key, arguments):
        if call == "bank/read":
            return read(self.connection, arguments["of"])
        if call == "bank/batchget":
            return read_pair(self.connection, *arguments["of"])
        if call == "bank/audit":
            self.calls = AUDIT
        elif call == "bank/turn":
            self.calls = [withdrawal("queue"), publication(arguments["name"]), ADD["queue"]]
        else:
            self.calls = transfer(**arguments)
            self.chance.shuffle(self.calls)
        idempotency_key = arguments.get("name") if self._may_have_key() else None
        return self.connection.post("/transaction", {"do": self.calls}, idempotency_key)

    def _may_have_key(self):
        """Keys do not cover a pop without a lease."""
        return self.turn % 3 == 0 and withdrawal("queue") not in self.calls

    def _note(self, operation, answer):
        arguments = {"source": "queue", "target": "queue"} | operation.arguments
        if operation.call == "bank/read" and answer.status in (200, 404):
            History.end(operation, OK, amount(arguments["of"], answer.json))
        elif answer.error_type in REFUSED:
            assert self.calls[answer.json["call"]] == withdrawal(**arguments), (self.calls, answer)
            History.end(operation, OK, REFUSED[answer.error_type])
        elif answer.status != 200:
            super()._note(operation, answer)
        elif operation.call == "bank/batchget":
            amounts = map(amount, arguments["of"], [answer.data[0], answer.data[-1]])
            History.end(operation, OK, " ".join(map(str, amounts)))
        elif operation.call == "bank/audit":
            books = audited(answer)
            self.group.last_value = books.value
            History.end(operation, OK, " ".join(map(str, books)), answer.index)
        else:
            target = arguments["target"]
            result = answer.json["results"][self.calls.index(ADD[target])]
            History.end(operation, OK, int(result[BALANCE[target]]), answer.index)


class StaleReader(Caller):
    """Asks storage and cacheq in turn for their number of moves. If a number is smaller than the
    one before it, the node has shown half a transaction."""

    last = rebuilds = 0

    def _has_rebuilt(self):
        """A node that joins again discards all its maps, and its numbers begin at 0."""
        before, self.rebuilds = self.rebuilds, len(self.node.log.so_far("rebuild_ordered"))
        return self.rebuilds > before

    def _connect(self):
        self.last = 0  # a node that starts again may show an older state
        self._has_rebuilt()
        return super()._connect()

    def _call(self):
        try:
            for name in self.chance.sample(MOVES, 2):
                self._compare(name, read(self.connection, name, consistency="stale"))
        except Dropped:
            self.connection = None

    def _compare(self, name, answer):
        if answer.status in (200, 404):
            moves = amount(name, answer.json)
            is_right = moves >= self.last or self._has_rebuilt()
            assert is_right, f"{self.node.id} shows {name} {moves} after {self.last}"
            self.last = moves
            self.turn += 1
        else:  # a node that rebuilds its state may not know the token yet
            assert answer.status in (401, 503), answer
        if answer.headers.get("Connection", "").lower() == "close":
            raise Dropped("the gateway stops")


class Bank(Workload):
    caller, record = Teller, "bank.jsonl"

    def __init__(self, cluster, **options):
        super().__init__(cluster, **options)
        self.last_value = Books().value
        self.bystanders = [StaleReader(self, *place, True) for place in enumerate(self.nodes)]
        until(lambda: self._open() == 200, "the bank has room", 30, 0.05)

    def _open(self):
        answer = self.transact(self.nodes[0], OPENING)
        assert answer.status in (200, 507), answer
        return answer.status

    def client(self, node):
        return contextlib.closing(node.client(self.token))

    def transact(self, node, calls):
        """A transaction that is not a part of the history."""
        with self.client(node) as client:
            return client.post("/transaction", {"do": calls})

    def moves(self, since=0.0, nodes=None):
        """The answered transfers from and to the queue: those that were applied have an index."""
        return [
            one
            for one in self.ended(since, nodes)
            if one.call == "bank/transfer" and one.outcome == OK
            if "queue" in (one.arguments["source"], one.arguments["target"])
        ]

    def wait_moves(self, nodes=None):
        """Until each of these nodes (all) has applied and refused more of them."""
        begun = time.monotonic()

        def has_both(node):
            self.check_alive()
            return {one.index is None for one in self.moves(begun, [node])} == {True, False}

        until(lambda: all(map(has_both, nodes or self.nodes)), "transfers continue", 30, 0.05)

    # ---- afterwards

    def summary(self):
        moves, stale = self.moves(), sum(reader.turn for reader in self.bystanders)
        applied = sum(one.index is not None for one in moves)
        return f"bank: {applied} of {len(moves)} moves, {stale} stale reads, {super().summary()}"

    def read_all(self, node):
        with self.client(node) as client:
            for name in Books._fields:
                operation = self.history.begin("reader", "bank/read", "bank", node.id, of=name)
                answer = read(client, name)
                assert answer.status in (200, 404), answer
                History.end(operation, OK, amount(name, answer.json))

    def _close(self, node):
        """Reads the journal, and publishes a last event at the same index."""
        answer = self.transact(node, [{"call": "/get", "key": "journal"}, publication("end")])
        return answer.status != 507 and expect(answer, 200)

    def problems(self, nodes):
        end = until(lambda: self._close(nodes[0]), "there is room for an event", 30, 0.05)
        found = journal.settle(self.history, end.json["results"][0]["data"].split())
        for node in nodes:
            with Subscriber(node, self.token, TOPIC, after=0) as subscriber:
                subscriber.wait_index(end.index)
            events = [one for one in zip(subscriber.indexes, subscriber.data) if one[0] < end.index]
            dropped = max((gap["to"] for gap in subscriber.gaps), default=0)
            found += journal.event_problems(self.history, events, dropped)
        return found + super().problems(nodes)

"""What each call does to one key, as the contract says. A model has the state of an absent key
(initial) and

    answer(state, operation) -> (result, the state afterwards)

States can be hashed."""

from typing import NamedTuple

from .history import OK

CONFLICT = "CONFLICT"  # the result of what is refused with 409
NOT_A_NUMBER = "NOT_A_NUMBER"
OVERFLOW = "OVERFLOW"
MISSING = "MISSING"  # 404: no such key or queue
EMPTY = "EMPTY"  # 404: a queue without items
LOST = "LOST"  # 409: somebody else has got the item since
REFUSALS = {CONFLICT, NOT_A_NUMBER, OVERFLOW, MISSING, EMPTY, LOST}
LARGEST = 2**63 - 1


def _number(text):
    """The integer that a value holds, None when it is none."""
    body = text[1:] if text[:1] in "+-" else text
    return int(text) if body.isascii() and body.isdigit() else None


class Values:
    """State: the value, None when absent. Results: None of set and delete; the value, or MISSING,
    of get; None or CONFLICT of setnx and cas; the new number as text, or NOT_A_NUMBER, of bump."""

    initial = None

    @staticmethod
    def answer(state, operation):
        return getattr(Values, operation.call)(state, operation.arguments)

    @staticmethod
    def get(state, _):
        return (MISSING if state is None else state), state

    @staticmethod
    def set(_, arguments):
        return None, arguments["value"]

    @staticmethod
    def delete(_state, _arguments):
        return None, None

    @staticmethod
    def setnx(state, arguments):
        return (None, arguments["value"]) if state is None else (CONFLICT, state)

    @staticmethod
    def cas(state, arguments):
        if state is None or state != arguments["old"]:
            return CONFLICT, state
        return None, arguments["new"]

    @staticmethod
    def bump(state, arguments):
        number = _number(state or "0")
        if number is None:
            return NOT_A_NUMBER, state
        text = str(max(0, number + arguments["by"]))
        return text, text


class Counters:
    """State: the number, None when absent. Results: None or CONFLICT of new, the number of get, the
    new number or OVERFLOW of add, None of delete."""

    initial = None

    @staticmethod
    def answer(state, operation):
        return getattr(Counters, operation.call.rpartition("/")[2])(state, operation.arguments)

    @staticmethod
    def new(state, arguments):
        if state is not None and not arguments.get("overwrite"):
            return CONFLICT, state
        return None, 0

    @staticmethod
    def get(state, _):
        return state or 0, state

    @staticmethod
    def add(state, arguments):
        number = max(0, (state or 0) + arguments["delta"])
        return (OVERFLOW, state) if number > LARGEST else (number, number)

    @staticmethod
    def delete(_state, _arguments):
        return None, None


class Queues:
    """State: the items, first out first; None when there is no queue. Results: None of new and
    delete, the new length of push, the item of pop and peek, the length of length; MISSING without
    a queue, EMPTY without an item."""

    initial = None

    @staticmethod
    def answer(state, operation):
        name = operation.call.rpartition("/")[2]
        if name == "new":
            return None, () if state is None else state
        if name == "delete":
            return None, None
        if state is None:
            return MISSING, None
        return getattr(Queues, name)(state, operation.arguments)

    @staticmethod
    def push(items, arguments):
        items += (arguments["value"],)
        return len(items), items

    @staticmethod
    def pop(items, _):
        return (items[0], items[1:]) if items else (EMPTY, items)

    @staticmethod
    def peek(items, _):
        return (items[0] if items else EMPTY), items

    @staticmethod
    def length(items, _):
        return len(items), items


class Jobs:
    """A queue whose pops have a lease that outlasts the history. Items are unique. State: the items
    that can be popped and those that are leased, each as (number, value, attempts); the attempts
    that were acked; and the next number. Results: the new length of push, "value/attempt" or EMPTY
    of pop, None or LOST of ack and nack, "length leased" of length."""

    initial = ((), (), frozenset(), 0)

    @staticmethod
    def answer(state, operation):
        return getattr(Jobs, operation.call.rpartition("/")[2])(*state, **operation.arguments)

    @staticmethod
    def push(ready, leased, acked, number, value):
        ready += ((number, value, 0),)
        return len(ready), (ready, leased, acked, number + 1)

    @staticmethod
    def pop(ready, leased, acked, number):
        if not ready:
            return EMPTY, (ready, leased, acked, number)
        (place, value, attempts), *rest = ready
        item = (place, value, attempts + 1)
        return f"{value}/{attempts + 1}", (tuple(rest), tuple(sorted((*leased, item))), acked, number)

    @staticmethod
    def _without(items, value, attempt):
        return tuple(item for item in items if item[1:] != (value, attempt))

    @staticmethod
    def ack(ready, leased, acked, number, value, attempt):
        state = (ready, leased, acked, number)
        left = Jobs._without(leased, value, attempt)
        if left != leased:
            return None, (ready, left, acked | {(value, attempt)}, number)
        return (None if (value, attempt) in acked else LOST), state

    @staticmethod
    def nack(ready, leased, acked, number, value, attempt):
        state = (ready, leased, acked, number)
        if Jobs._without(ready, value, attempt) != ready:
            return None, state
        left = Jobs._without(leased, value, attempt)
        if left == leased:
            return LOST, state
        back = next(item for item in leased if item[1:] == (value, attempt))
        return None, (tuple(sorted((*ready, back))), left, acked, number)

    @staticmethod
    def length(ready, leased, acked, number):
        return f"{len(ready)} {len(leased)}", (ready, leased, acked, number)


class Books(NamedTuple):
    """The coins in each account of a bank. Storage and cacheq both count the moves: the transfers
    from and to the queue."""

    value: int = 2
    counter: int = 2
    queue: int = 2
    storage_moves: int = 0
    cacheq_moves: int = 0
    transfers: int = 0

    def plus(self, **amounts):
        return self._replace(**{name: getattr(self, name) + by for name, by in amounts.items()})


ACCOUNTS = ("value", "counter", "queue")
MOVES = ("storage_moves", "cacheq_moves")


class Banks:
    """Transactions over several workers. All keys of a bank count as one key. State: Books.

    transfer  moves a coin. From the value, it does so only if that is `old`. Result: the coins of
              the target, or CONFLICT or EMPTY. `place` is its place in the journal, if known.
    turn      pops a coin and pushes it again. Result: the coins of the queue, or EMPTY.
    audit     reads all the books in one transaction. Result: their numbers as text.
    read      is a plain read of one of these numbers.
    batchget  reads several of them at one moment. Result: these numbers as text."""

    initial = Books()

    @staticmethod
    def answer(state, operation):
        return getattr(Banks, operation.call.rpartition("/")[2])(state, **operation.arguments)

    @staticmethod
    def transfer(books, source, target, old=None, place=None, **_):
        coins = getattr(books, source)
        if coins == 0 or old not in (None, coins) or place not in (None, books.transfers):
            return (EMPTY if source == "queue" else CONFLICT), books
        books = books.plus(**{source: -1, target: 1}, transfers=1)
        if "queue" in (source, target):
            books = books.plus(storage_moves=1, cacheq_moves=1)
        return getattr(books, target), books

    @staticmethod
    def turn(books, **_):
        return books.queue or EMPTY, books

    @staticmethod
    def audit(books):
        return " ".join(map(str, books)), books

    @staticmethod
    def read(books, of):
        return getattr(books, of), books

    @staticmethod
    def batchget(books, of):
        return " ".join(str(getattr(books, name)) for name in of), books


MODELS = {"": Values, "atomic": Counters, "queue": Queues, "job": Jobs, "bank": Banks}
READS = {"get", "atomic/get", "queue/length", "queue/peek", "cache/get", "job/length"}
READS |= {"bank/turn", "bank/audit", "bank/read", "bank/batchget"}
READS |= {"jobs/pop", "jobs/count", "jobs/items", "jobs/stock"}  # a leased job stays in its queue


def step(model, state, operation):
    """(whether the operation's result fits, the state afterwards). The result of one whose outcome
    is not ok may be anything."""
    result, after = model.answer(state, operation)
    return operation.outcome != OK or operation.result == result, after

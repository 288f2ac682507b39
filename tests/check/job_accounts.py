"""Accounts for every job of a history: it was acked, removed or purged, or it is in one queue.

The judge follows the log, and keeps for each job the places where it may be. An answer rules some
of them out, and is a contradiction if it rules out all. Two things add places: a job in WORK may
become a dead letter at any time, and a write of unknown outcome may take effect at any time after
its call, or never.

Each push has a value of its own. An item is a dictionary with `job` and `value`.

    call     arguments         result
    push     queue, value      its job
    merge    queue, value      the job that had its name (job_options.py); it adds none
    pop      queue             the items that it has leased
    ack      queue, jobs
    nack     queue, jobs
    move     queue, to, jobs   their number. Without `jobs`, it may move any of them
    remove   queue, jobs       their number
    purge    queues            None, or a count from just before it
    pause    queue, paused
    count                      {queue: [its jobs in all states, paused]}, with an index
    items    queue             some of its items, without an index
    stock                      {queue: all its items}, read after all other calls have returned

A write that is refused (LOST, EMPTY, MISSING) has no index, and changes nothing."""

import bisect
import collections
import itertools
from collections.abc import Iterator

from .history import OK, UNKNOWN, History, Operation
from .models import REFUSALS

SPACE = "jobs"
WORK, DEAD, SPARE = QUEUES = ("work", "dead", "spare")  # DEAD gets the dead letters of WORK
NOT_PUSHED, GONE = "not pushed", "gone"  # the other places of a job

Step = tuple[str, str]  # from one place to another


class ContradictionError(Exception):
    pass


def _kind(operation: Operation) -> str:
    return operation.call.removeprefix(f"{SPACE}/")


def _is_done(operation: Operation) -> bool:
    is_refused = isinstance(operation.result, str) and operation.result in REFUSALS
    return operation.outcome == OK and not is_refused


def _items(operation: Operation) -> list[dict]:
    """The items that an answer shows."""
    kind = _kind(operation)
    if kind == "push":
        return [{"job": operation.result, "value": operation.arguments["value"]}]
    if kind == "stock":
        return [item for items in operation.result.values() for item in items]
    return operation.result if kind in ("pop", "items") else []


def _steps(operation: Operation) -> set[Step]:
    """What a write does to each job that it takes."""
    kind, arguments = _kind(operation), operation.arguments
    if kind == "push":
        return {(NOT_PUSHED, arguments["queue"])}
    if kind == "purge":
        return {(queue, GONE) for queue in arguments["queues"]}
    if kind in ("ack", "remove", "move"):
        return {(arguments["queue"], arguments.get("to", GONE))}
    return set()


def _in_log_order(operations: list[Operation]) -> Iterator[tuple[str, Operation]]:
    """Each operation with the method of _Accounts that judges it. One without an index comes after
    all that was answered before its call, because it cannot have happened earlier."""
    indexed = [one for one in operations if one.outcome == OK and one.index is not None]
    indexed.sort(key=lambda one: one.returned)
    returns = [one.returned for one in indexed]
    floors = [0, *itertools.accumulate((one.index for one in indexed), max)]
    at_index = collections.Counter(one.index for one in indexed)
    placed = []
    for one in operations:
        floor = floors[bisect.bisect_left(returns, one.invoked)]
        if one.outcome == UNKNOWN:
            placed.append((floor, 1, "unknown", one))
        elif not _is_done(one):
            continue
        elif one.index is None:
            placed.append((floor, 2, _kind(one), one))
        elif _kind(one) == "pop" and at_index[one.index] > 1:
            # It waited, and another write has served it, before or after its own work.
            placed.append((one.index - 1, 2, "items", one))
        else:
            placed.append((one.index, 0, _kind(one), one))
    return (entry[2:] for entry in sorted(placed, key=lambda entry: entry[:2]))


class _Accounts:
    """Jobs are known by their values here, because a push of unknown outcome has shown no `job`."""

    def __init__(self) -> None:
        self.values: dict[str, str] = {}  # of each job
        self.jobs: dict[str, str] = {}  # of each value
        self.places: dict[str, set[str]] = {}
        self.last: dict[str, Operation] = {}  # that has changed a job's places
        self.any_time: set[Step] = {(WORK, DEAD)}  # what may happen to every job
        self.pending = collections.defaultdict(set)  # what else may happen to one job
        self.paused = dict.fromkeys(QUEUES, False)
        self.pending_pauses: set[tuple[str, bool]] = set()

    def name(self, operation: Operation) -> None:
        items = _items(operation)
        for job, value in ((item["job"], item["value"]) for item in items):
            if self.values.setdefault(job, value) != value:
                raise ContradictionError(f"job {job} is {self.values[job]} and {value}")
            if self.jobs.setdefault(value, job) != job:
                raise ContradictionError(f"{value} is job {self.jobs[value]} and {job}")
        for value, count in collections.Counter(item["value"] for item in items).items():
            if count > 1:
                raise ContradictionError(f"{value} is doubled")

    def where(self, value: str) -> set[str]:
        places = self.places.get(value, {NOT_PUSHED})
        steps = self.any_time | self.pending[value]
        while more := {end for start, end in steps if start in places} - places:
            places |= more
        return places

    def put(self, value: str, places: set[str], operation: Operation) -> None:
        if places != self.where(value):
            self.places[value], self.last[value] = places, operation

    def expect(self, value: str, places: set[str]) -> None:
        """The job must be in one of these places."""
        known = self.where(value)
        if known & places:
            return
        fault = "is in the wrong queue"
        if not known & set(QUEUES):
            fault = "is resurrected" if GONE in known else "was never pushed"
        elif GONE in places:
            fault = "is lost"
        last = self.last[value].text() if value in self.last else "nothing"
        raise ContradictionError(f"{value} {fault}: it is {sorted(known)} after {last}")

    def expect_paused(self, queue: str, paused: bool) -> None:
        if self.paused[queue] != paused and (queue, paused) not in self.pending_pauses:
            raise ContradictionError(f"{queue} must {'not ' * paused}be paused")

    def live(self) -> dict[str, set[str]]:
        return {value: self.where(value) for value, old in self.places.items() if old != {GONE}}

    # ---- one method for each kind of operation

    def unknown(self, operation: Operation) -> None:
        kind, arguments = _kind(operation), operation.arguments
        if kind == "pause":
            self.pending_pauses.add((arguments["queue"], arguments["paused"]))
        elif kind == "push":
            self.places[arguments["value"]] = {NOT_PUSHED}
            self.pending[arguments["value"]] |= _steps(operation)
        elif "jobs" in arguments:
            for job in arguments["jobs"]:
                self.pending[self.values[job]] |= _steps(operation)
        else:
            self.any_time |= _steps(operation)

    def push(self, operation: Operation) -> None:
        self.put(operation.arguments["value"], {operation.arguments["queue"]}, operation)

    def merge(self, operation: Operation) -> None:
        if operation.result in self.values:
            self.expect(self.values[operation.result], {operation.arguments["queue"]})

    def pop(self, operation: Operation) -> None:
        queue = operation.arguments["queue"]
        self.expect_paused(queue, False)
        for item in operation.result:
            self.expect(item["value"], {queue})
            self.put(item["value"], {queue}, operation)

    def ack(self, operation: Operation) -> None:
        self.nack(operation)
        for job in operation.arguments["jobs"]:
            self.put(self.values[job], {GONE}, operation)

    def nack(self, operation: Operation) -> None:
        for job in operation.arguments["jobs"]:
            self.expect(self.values[job], {operation.arguments["queue"]})

    def move(self, operation: Operation) -> None:
        ((source, target),) = _steps(operation)
        if "jobs" not in operation.arguments:
            for value, places in self.live().items():
                if source in places and operation.result > 0:
                    self.put(value, places | {target}, operation)
            return
        named = {self.values[job] for job in operation.arguments["jobs"]}
        maybe = {value for value in named if source in self.where(value)}
        sure = {value for value in maybe if self.where(value) == {source}}
        if operation.result > len(maybe):
            self.expect(min(named - maybe, default=""), {source})
        if operation.result < len(sure):
            raise ContradictionError(f"one of {sorted(sure)} is lost")
        for value in maybe:
            taken = {target} if value in sure or operation.result > len(sure) else set()
            left = self.where(value) - {source} if operation.result < len(maybe) else set()
            self.put(value, taken | left, operation)

    remove = move

    def purge(self, operation: Operation) -> None:
        if operation.result:
            self.count(operation)
        queues = set(operation.arguments["queues"])
        for value, places in self.live().items():
            if places & queues:
                self.put(value, places - queues | {GONE}, operation)

    def pause(self, operation: Operation) -> None:
        self.paused[operation.arguments["queue"]] = operation.arguments["paused"]

    def count(self, operation: Operation) -> None:
        """Finds a job that is lost or doubled, even if a purge removes all traces later."""
        counts = collections.Counter(map(frozenset, self.live().values()))
        for queues in ({WORK}, {DEAD}, {SPARE}, {WORK, DEAD}, set(QUEUES)):
            shown = sum(operation.result[queue][0] for queue in queues)
            least = sum(count for places, count in counts.items() if places <= queues)
            most = sum(count for places, count in counts.items() if places & queues)
            if not least <= shown <= most:
                fault = "lost" if shown < least else "doubled or resurrected"
                raise ContradictionError(
                    f"a job is {fault}: {sorted(queues)} must have {least} to {most}"
                )
        for queue, (_, paused) in operation.result.items():
            self.expect_paused(queue, paused)

    def items(self, operation: Operation) -> None:
        """The jobs may have been pushed or moved since the call."""
        for item in operation.result:
            self.expect(item["value"], {NOT_PUSHED, *QUEUES})

    def stock(self, operation: Operation) -> None:
        found = {one["value"]: queue for queue, items in operation.result.items() for one in items}
        for value in sorted(self.places.keys() | found.keys()):
            self.expect(value, {found[value]} if value in found else {NOT_PUSHED, GONE})


def problems(history: History) -> list[str]:
    """The first contradiction, as text. Later ones would only follow from it."""
    operations = [one for one in history.snapshot() if one.call.startswith(f"{SPACE}/")]
    naming = (("name", one) for one in operations if _is_done(one))
    accounts = _Accounts()
    for method, operation in itertools.chain(naming, _in_log_order(operations)):
        try:
            getattr(accounts, method)(operation)
        except ContradictionError as error:
            return [f"{error}; but {operation.text()[:1000]}"]
    return []

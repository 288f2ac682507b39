"""Judges priorities and unique names in a history of job_accounts.py.

A push may have the arguments `priority` and `unique`. One that has answered `existed` is the call
`merge`, and its result is the job that had the name. Items show their `priority` unless it is 0.

A job keeps its priority, and a pop gets the higher ones first. A unique name has one job, and is
free only when that job was handed out or has left its queue. A pop whose node learns the result
only after the lease has ended reports an empty queue, although it was handed a job."""

import collections
from collections.abc import Iterator

from .history import FAIL, OK, UNKNOWN, History, Operation
from .models import EMPTY

LEASE = 0.3  # seconds, of the queues of the workload
PUSHES = ("jobs/push", "jobs/merge")
TAKERS = ("jobs/pop", "jobs/move", "jobs/remove", "jobs/purge")  # may free a name


def _name(push: Operation) -> tuple[str, str]:
    """A push without `unique` shares its name with no other."""
    return push.arguments["queue"], push.arguments.get("unique", push.arguments["value"])


def _lists(operation: Operation) -> list[list[dict]]:
    """The lists of items that an answer shows."""
    if operation.outcome == OK and operation.call == "jobs/stock":
        return list(operation.result.values())
    return [operation.result] if isinstance(operation.result, list) else []


def _judge_priorities(operations: list[Operation]) -> Iterator[str]:
    pushes = {one.arguments["value"]: one for one in operations if one.call in PUSHES}
    offered = collections.defaultdict(set)  # a job takes the priority of a push of its name
    for push in pushes.values():
        if push.outcome != FAIL:
            offered[_name(push)].add(push.arguments.get("priority", 0))
    for one in operations:
        for items in _lists(one):
            shown = [item.get("priority", 0) for item in items]
            if one.call != "jobs/items" and shown != sorted(shown, reverse=True):
                yield f"a lower priority comes first in {one.text()[:1000]}"
            for item, priority in zip(items, shown, strict=True):
                push = pushes[item["value"]]
                least = push.arguments.get("priority", 0)
                if priority < least or priority not in offered[_name(push)]:
                    yield f"{item} has another priority than {push.text()}"


def _may_take(taker: Operation, queue: str, job: str) -> bool:
    arguments = taker.arguments
    if queue not in arguments.get("queues", [arguments.get("queue")]):
        return False
    if taker.call == "jobs/pop" and taker.outcome == OK and taker.result != EMPTY:
        return any(item["job"] == job for items in _lists(taker) for item in items)
    return job in arguments.get("jobs", [job])


def _judge_names(operations: list[Operation], lease: float) -> Iterator[str]:
    takers = [one for one in operations if one.call in TAKERS]
    unknown = [one for one in takers if one.outcome == UNKNOWN]
    late = [one for one in takers if one.result == EMPTY and one.returned - one.invoked >= lease]
    done = [one for one in takers if one.index is not None]
    pushes = [one for one in operations if one.call in PUSHES and one.outcome == OK]
    names = {one.result: _name(one) for one in pushes if one.call == "jobs/push"}
    handed_out = {}  # the first index of each job
    for pop in sorted(done, key=lambda one: -one.index):
        handed_out |= {item["job"]: pop.index for items in _lists(pop) for item in items}
    last = {}  # the last push of each name
    for push in sorted(pushes, key=lambda one: one.index):
        name, job = _name(push), push.result
        before, last[name] = last.get(name), push
        if names.get(job, name) != name or handed_out.get(job, push.index) < push.index:
            yield f"job {job} does not have the name of {push.text()}"
        if before is None or before.result == job:
            continue
        since = [one for one in done if before.index <= one.index <= push.index]
        since += [one for one in unknown if one.invoked < push.returned]
        since += [
            one for one in late if one.invoked < push.returned and before.invoked < one.returned
        ]
        if not any(_may_take(one, name[0], before.result) for one in since):
            yield f"job {before.result} still has the name of {push.text()}"


def problems(history: History, lease: float = LEASE) -> list[str]:
    """The contradictions, as text. `lease` is that of all pops, in seconds."""
    operations = [one for one in history.snapshot() if one.call.startswith("jobs/")]
    return [*_judge_priorities(operations), *_judge_names(operations, lease)]

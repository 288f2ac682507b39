"""Judges consumer groups: each event is a job of every group that it matched, exactly once.

Each event has data of its own, and each group a name of its own. An event is [topic, data].

    call      arguments       result
    publish   events          at one index
    open      queue, topics   the queue becomes a group
    close     queue           (how many jobs it had, the first of them); it is deleted at that index
    stock     queue           all its jobs, read after all other calls have returned

STEADY takes all topics that any group takes, and is never closed. So it shows which publishes of
unknown outcome were applied."""

import collections
import math

from .history import FAIL, OK, History, Operation

SPACE = "groups"
STEADY = "steady"


def _matches(topics: list[str], topic: str) -> bool:
    return any(topic.startswith(one[:-1]) if one[-1] == "*" else topic == one for one in topics)


def _judge(opening: Operation, reading: Operation, publishes: list[Operation]) -> str | None:
    is_stock = reading.index is None
    count, shown = (len(reading.result), reading.result) if is_stock else reading.result
    jobs = [tuple(job) for job in shown]
    if doubled := [job for job, times in collections.Counter(jobs).items() if times > 1]:
        return f"{doubled[0]} is doubled"
    places = {job: place for place, job in enumerate(jobs)}
    end, last_place, is_cut = math.inf if is_stock else reading.index, -1, count > len(jobs)
    for one in sorted(publishes, key=lambda one: one.index or 0):
        events = [tuple(event) for event in one.arguments["events"]]
        events = [event for event in events if _matches(opening.arguments["topics"], event[0])]
        found = [places.pop(event) for event in events if event in places]
        is_due = one.outcome == OK and opening.index < one.index < end
        if found and (one.outcome == FAIL or (one.outcome == OK and not is_due)):
            return f"a job must not exist after {one.text()}"
        if found and found != list(range(found[0], found[0] + len(found))):
            return f"jobs are out of order after {one.text()}"
        if is_due and found and found[0] < last_place:
            return f"jobs are out of order after {one.text()}"
        if is_due and events:
            last_place = found[-1] if found else len(jobs)
        may_be_cut = is_cut and (not found or found[-1] == len(jobs) - 1)
        if (is_due or found) and len(found) < len(events) and not may_be_cut:
            return f"a job is lost after {one.text()}"
    return f"{min(places)} was never published to its topics" if places else None


def problems(history: History) -> list[str]:
    """The first contradiction of each reading of a group, as text."""
    calls = collections.defaultdict(list)
    for one in history.snapshot():
        if one.call.startswith(f"{SPACE}/") and (one.outcome == OK or "events" in one.arguments):
            calls[one.call.removeprefix(f"{SPACE}/")].append(one)
    openings = {one.arguments["queue"]: one for one in calls["open"]}
    found = [
        f"{one.arguments['queue']}: {problem}"
        for one in calls["close"] + calls["stock"]
        if (problem := _judge(openings[one.arguments["queue"]], one, calls["publish"]))
    ]
    closed = {tuple(job) for one in calls["close"] for job in one.result[1]}
    for stock in calls["stock"]:
        if missing := closed - set(map(tuple, stock.result)):
            found.append(f"{STEADY}: {min(missing)} is lost, but another group had it")
    return found

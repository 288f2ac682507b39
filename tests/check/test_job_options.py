"""Priorities and unique names: what may have happened passes, and contradictions are named."""

import pytest

from check import job_options
from check.history import OK, UNKNOWN, History, Operation
from check.models import EMPTY

NAMED = {"queue": "q", "unique": "name"}
PUSH = ("push", NAMED | {"value": "v"}, OK, "j", 1)
AGAIN = ("push", NAMED | {"value": "w"}, OK, "k", 3)
MERGE = ("merge", NAMED | {"value": "w", "priority": 5}, OK, "j", 3)
ITEM = {"job": "j", "value": "v"}
HIGH = ("push", {"queue": "q", "value": "high", "priority": 5}, OK, "h", 2)
HIGH_ITEM = {"job": "h", "value": "high", "priority": 5}


def pop(index, *items):
    return ("pop", {"queue": "q"}, OK, list(items), index)


def judge(rows, **options):
    history = History(
        Operation("c", f"jobs/{call}", "jobs", arguments, 2 * at, 2 * at + 1, *end)
        for at, (call, arguments, *end) in enumerate(rows)
    )
    return job_options.problems(history, **options)


@pytest.mark.parametrize(
    "rows",
    [
        [PUSH, MERGE, pop(4, ITEM | {"priority": 5})],
        [PUSH, pop(2, ITEM), AGAIN],
        [PUSH, ("pop", {"queue": "q"}, UNKNOWN), AGAIN],
        [PUSH, ("remove", {"queue": "q", "jobs": ["j"]}, OK, 1, 2), AGAIN],
        [PUSH, ("purge", {"queues": ["q"]}, OK, None, 2), AGAIN],
        [PUSH, HIGH, pop(3, HIGH_ITEM, ITEM)],
    ],
)
def test_what_may_have_happened_passes(rows):
    assert judge(rows) == []


@pytest.mark.parametrize(
    ("rows", "text"),
    [
        ([PUSH, AGAIN], "still has the name"),
        ([PUSH, ("purge", {"queues": ["other"]}, UNKNOWN), AGAIN], "still has the name"),
        ([PUSH, pop(2, ITEM), MERGE], "does not have the name"),
        ([HIGH, (*MERGE[:3], "h", 3)], "does not have the name"),
        ([PUSH, HIGH, pop(3, ITEM, HIGH_ITEM)], "a lower priority comes first"),
        ([HIGH, pop(3, {"job": "h", "value": "high"})], "another priority"),
        ([PUSH, HIGH, pop(3, ITEM | {"priority": 5})], "another priority"),
    ],
)
def test_a_contradiction_is_named(rows, text):
    (problem,) = judge(rows)
    assert text in problem


def test_an_empty_pop_frees_a_name_only_if_it_took_a_whole_lease_between_the_pushes():
    empty = ("pop", {"queue": "q"}, OK, EMPTY)  # it takes a second
    assert not judge([PUSH, empty, AGAIN], lease=0.5)
    assert judge([PUSH, empty, AGAIN], lease=2)
    assert judge([empty, PUSH, AGAIN, empty], lease=0.5)

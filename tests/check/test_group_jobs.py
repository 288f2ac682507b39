"""Histories of consumer groups: what may have happened passes, and contradictions are named."""

import pytest

from check import group_jobs
from check.group_jobs import STEADY
from check.history import FAIL, OK, UNKNOWN, History, Operation

A, B, C, OTHER = ["t.a", 1], ["t.b", 2], ["t.a", 3], ["u", 4]
OPEN = ("open", {"queue": "q", "topics": ["t.*"]}, OK, None, 10)


def publish(events, outcome=OK, index=None):
    return ("publish", {"events": events}, outcome, None, index)


def close(*jobs, more=0):
    return ("close", {"queue": "q"}, OK, [len(jobs) + more, list(jobs)], 20)


def judge(rows):
    history = History(
        Operation("c", f"groups/{call}", "groups", arguments, 2 * at, 2 * at + 1, *end)
        for at, (call, arguments, *end) in enumerate([OPEN, *rows])
    )
    return group_jobs.problems(history)


@pytest.mark.parametrize(
    "rows",
    [
        [publish([A], OK, 9), publish([B, OTHER], OK, 11), close(B), publish([C], OK, 21)],
        [publish([A], UNKNOWN), publish([B], OK, 11), publish([C], UNKNOWN), close(B, A)],
        [publish([A, B], OK, 11), publish([C], OK, 12), close(A, more=2)],
    ],
)
def test_what_may_have_happened_passes(rows):
    assert judge(rows) == []


@pytest.mark.parametrize(
    ("rows", "text"),
    [
        ([publish([A], OK, 11), close()], "a job is lost"),
        ([publish([A, B], UNKNOWN), close(A)], "a job is lost"),
        ([publish([A], OK, 11), close(A, A)], "is doubled"),
        ([publish([A], FAIL), close(A)], "must not exist"),
        ([publish([A], OK, 9), close(A)], "must not exist"),
        ([publish([OTHER], OK, 11), close(OTHER)], "never published to its topics"),
        ([publish([A, B], OK, 11), close(B, A)], "out of order"),
        ([publish([A], OK, 11), publish([B], OK, 12), close(B, A)], "out of order"),
        ([publish([A], OK, 11), publish([B], OK, 12), close(B, more=1)], "out of order"),
        (
            [
                ("open", {"queue": STEADY, "topics": ["t.*"]}, OK, None, 1),
                publish([A], UNKNOWN),
                close(A),
                ("stock", {"queue": STEADY}, OK, []),
            ],
            "another group had it",
        ),
    ],
)
def test_a_contradiction_is_named(rows, text):
    (problem,) = judge(rows)
    assert text in problem

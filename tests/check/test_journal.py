"""Journal and events of a bank: right ones pass, planted faults are found."""

import random

import pytest

from check import journal, linear
from check.history import FAIL, OK, UNKNOWN, History, Operation
from check.models import EMPTY
from check.random_history import CALLS, Generator, Server

JOURNAL = ["done", "unanswered"]
EVENTS = [(5, "done"), (7, "unanswered")]


def problems(names, events, dropped=0):
    def transfer(name, *end):
        return Operation("c", "bank/transfer", "k", {"name": name, "event": True}, 0, 1, *end)

    history = History(
        [transfer("done", OK, 3, 5), transfer("refused", OK, EMPTY), transfer("failed", FAIL)]
        + [transfer("unanswered", UNKNOWN), transfer("lost", UNKNOWN)]
    )
    return journal.settle(history, names) + journal.event_problems(history, events, dropped)


def test_whole_transactions_pass():
    assert not problems(JOURNAL, EVENTS)


def test_a_gap_excuses_only_the_events_in_it():
    assert not problems(JOURNAL, EVENTS[1:], dropped=5)
    assert problems(JOURNAL, EVENTS[1:], dropped=4)


@pytest.mark.parametrize(
    "names, events, text",
    [
        (JOURNAL[1:], EVENTS, "the journal lacks"),
        (JOURNAL + ["done"], EVENTS, "the journal has 2 times"),
        (JOURNAL + ["refused"], EVENTS, "the journal has what never happened"),
        (JOURNAL + ["failed"], EVENTS, "the journal has what never happened"),
        (JOURNAL, EVENTS[1:], "the topic lacks"),
        (JOURNAL, EVENTS[:1], "the topic lacks"),
        (JOURNAL, EVENTS + EVENTS[1:], "the topic has 2 times"),
        (JOURNAL, EVENTS + [(8, "refused")], "the topic has what never happened"),
        (JOURNAL, EVENTS + [(8, "lost")], "the topic has what never happened"),
        (JOURNAL, [(6, "done"), EVENTS[1]], "the topic has at index 6"),
    ],
)
def test_a_planted_fault_is_found(names, events, text):
    assert problems(names, events)[0].startswith(text)


class Journalist(Server):
    def __init__(self):
        super().__init__()
        self.names = []

    def carry_out(self, operation):
        result, index = super().carry_out(operation)
        if operation.call == "bank/transfer" and index:
            self.names.append(operation.arguments["name"])
        return result, index


def test_the_journal_keeps_the_search_short_when_many_answers_are_lost():
    server = Journalist()
    history = Generator(random.Random(1), CALLS["banks"], 4000, 10, lost=0.1, server=server).run()
    assert history.count(UNKNOWN) > 500
    assert not journal.settle(history, server.names)
    assert not linear.check(history, limit=50_000)

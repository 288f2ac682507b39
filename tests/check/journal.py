"""Judges what the transactions of a bank (models.Banks) have left behind.

Each transfer appends its name to a journal, and some transactions publish their name as an event.
The journal must be read after all other operations of the history have returned.

The journal and the events of every node must have each transfer once, and none that was refused.
The journal also shows linear.py what became of transfers without an answer."""

import collections

from .history import FAIL, OK, UNKNOWN
from .models import REFUSALS


def _named(history):
    return {one.arguments["name"]: one for one in history.snapshot() if "name" in one.arguments}


def _is_done(operation):
    return operation.outcome == OK and operation.result not in REFUSALS


def _count_problems(what, names, operations, due):
    """Each name must be that of an operation that may have happened, and occur once."""
    counts = collections.Counter(names)
    found = [f"{what} lacks {operations[name].text()}" for name in due if name not in counts]
    for name, count in counts.items():
        one = operations.get(name)
        if one is None or not (one.outcome == UNKNOWN or _is_done(one)):
            found.append(f"{what} has what never happened: {one.text() if one else name}")
        elif count > 1:
            found.append(f"{what} has {count} times: {one.text()}")
    return found


def settle(history, journal):
    """Notes in the history where each transfer took effect, or that it did not. Otherwise the
    search would have to try all combinations of those with an unknown outcome. Returns what is
    wrong with the journal, a list of names."""
    transfers = {name: one for name, one in _named(history).items() if one.call == "bank/transfer"}
    places = {name: place for place, name in enumerate(journal)}
    for name, one in transfers.items():
        if name in places:
            one.arguments["place"] = places[name]
        elif one.outcome == UNKNOWN:
            one.outcome = FAIL
    due = [name for name, one in transfers.items() if _is_done(one)]
    return _count_problems("the journal", journal, transfers, due)


def event_problems(history, events, dropped=0):
    """What is wrong with the events of a node, [(index, name)], after settle(). The node may have
    dropped events up to the index `dropped`."""

    def is_due(one):
        return one.index > dropped if _is_done(one) else "place" in one.arguments and not dropped

    published = {name: one for name, one in _named(history).items() if one.arguments["event"]}
    due = [name for name, one in published.items() if is_due(one)]
    found = _count_problems("the topic", [name for _, name in events], published, due)
    for index, name in events:
        if name in published and published[name].index not in (None, index):
            found.append(f"the topic has at index {index}: {published[name].text()}")
    return found

"""Moves leadership to a chosen node."""

from contextlib import closing

from . import timing
from .wait import until


def lead(target, asked=None):
    """Makes the target the leader, by asking it or another node until that succeeds. Returns the
    refusals: a leader abandons a transfer after an election timeout, as on a busy machine."""
    answers = []

    def is_done():
        answers.append(root.transfer(target.id))
        return answers[-1].status == 200

    with closing((asked or target).root()) as root:
        until(is_done, f"{target.id} leads", pause=0.05)
    return answers[:-1]


def transfer(asked, target):
    """As lead(), for tests with the mark `timing`: each refusal counts as a missed duration."""
    for answer in lead(target, asked):
        timing.missed.append(f"the transfer to {target.id}: {answer!r}")

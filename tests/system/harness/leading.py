"""Moves leadership in tests that have the mark `timing`."""

from contextlib import closing

from . import timing
from .wait import until


def transfer(asked, target):
    """Asks a node to make the target the leader. A leader abandons a transfer after an election
    timeout, so each refusal counts as a missed duration."""

    def is_done():
        answer = root.transfer(target.id)
        if answer.status != 200:
            timing.missed.append(f"the transfer to {target.id}: {answer!r}")
        return answer.status == 200

    with closing(asked.root()) as root:
        until(is_done, f"{target.id} leads", pause=0.05)

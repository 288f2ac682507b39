"""`tx.holds(job)`: a transaction that commits only while an attempt has its job."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .. import errors
from .._net.runtime import now
from .._turns import Turn
from .._tx import Call, make_call

if TYPE_CHECKING:
    from .job import Job


def hold_call(job: "Job", calls: list[Call], ordered: bool) -> Call:
    """The call for the transaction that has `calls`."""
    if calls is job._calls:
        raise ValueError("job.tx commits only with the ack; use db.tx().holds(job)")
    lease, line = job._lease, job._line
    job._is_held = True

    @contextlib.contextmanager
    def guard(place: int, turn: Turn) -> Iterator[None]:
        began = now()
        with line.enter(turn):  # first, so that a nack either waits for it or is noticed
            job._check_wanted()
            if job._is_settled or job._is_acked_in_tx:
                raise errors.LeaseLost(f"{job._label} was acknowledged or returned")
            try:
                yield
            except (errors.LeaseLost, errors.QueueNotFound) as error:
                if error.call == place:
                    lease.revoke()
                    job.lost.is_set()  # the handler has now seen the loss
                raise
            if ordered:
                line.note_ordered_success(began)

    label, follows = f"holds({job._label})", line if ordered else None
    return make_call(label, "/queue/extend", job._name, guard=guard, follows=follows, extends=lease)

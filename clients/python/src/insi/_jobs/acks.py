"""Sends the plain acks that a worker has at one time as one call, and so as one log entry."""

import copy
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from .. import errors
from .._net.outages import is_outage, is_refusal
from .._net.request import Seats, write_request
from .._net.runtime import Flag
from .._net.session import MAX_JOBS_A_CALL, Session
from .._values import Json


@dataclass(slots=True, eq=False)
class _SharedAck:
    ended: Flag
    ids: list[str] = field(default_factory=list)
    seats: Seats | None = None
    outcome: Json | errors.Error | None = None
    """None if each ack must go alone, as after its carrier was interrupted."""


class Acks:
    """`running` tells how many jobs the worker has."""

    def __init__(self, session: Session, queue: str, running: Callable[[], int]) -> None:
        self._session, self._queue, self._running = session, queue, running
        self._lock = threading.Lock()  # never held across an await
        self._open: _SharedAck | None = None  # further acks may still join it

    async def send(self, id: str, seats: Seats | None) -> Json:
        """Has the outcomes of a call of its own."""
        with self._lock:
            if self._open is None or len(self._open.ids) == MAX_JOBS_A_CALL:
                self._open = _SharedAck(self._session.runtime.flag())
            shared = self._open
            shared.ids.append(id)
            if seats:
                shared.seats = shared.seats or Seats(seats.rider, 0)
                shared.seats.count += seats.count
                seats.count = 0
        if shared.ids[0] == id:
            await self._carry(shared)
        else:
            await shared.ended.wait()
        if shared.outcome is None:
            return await self._write([id], None)
        if isinstance(shared.outcome, errors.Error):  # threads must not raise the same exception
            raise copy.copy(shared.outcome) from shared.outcome.__cause__
        if id in shared.outcome.get("lost", ()):
            message = f"the queue has no lease with the id {id!r}"
            raise errors.Error.from_response({"error_type": "LEASE_LOST", "message": message})
        return shared.outcome

    async def _carry(self, shared: _SharedAck) -> None:
        try:
            await self._gather(shared)
            shared.outcome = await self._write(shared.ids, shared.seats)
        except errors.Error as error:
            # A proxy may refuse the shared call for its size, or for one id.
            if len(shared.ids) == 1 or (is_outage(error) and not is_refusal(error)):
                shared.outcome = error
        finally:
            shared.ended.set()

    async def _gather(self, shared: _SharedAck) -> None:
        """Lets the other tasks run for as long as that brings further acks."""
        try:
            count = 0
            while count < (count := len(shared.ids)) < self._running():
                await self._session.runtime.pass_turn()
        finally:
            with self._lock:
                if self._open is shared:
                    self._open = None

    async def _write(self, ids: list[str], seats: Seats | None) -> Json:
        named: Json = {"id": ids[0]} if len(ids) == 1 else {"ids": ids}
        request = write_request("/queue/ack", {"key": self._queue} | named)
        request.seats = seats
        return (await self._session.send(request)).json

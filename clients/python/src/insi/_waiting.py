"""Waits in line for a lock or a job, for any length of time.

The server ends a wait after a minute at most, and a frozen node never ends it. So each request
waits only briefly. Halfway through, the same bytes are sent again with the same idempotency key,
and the new request takes over the place in line. A wait leaves a silent node in the same way,
because closing its connection would give the place up.
"""

import contextlib
import dataclasses
import time
from collections.abc import Callable

from . import errors
from ._background import OUTAGE
from ._net.request import Request, write_request
from ._net.runtime import Coro, Flag, Mailbox, log, now
from ._net.session import Reply, Session, backoff
from ._values import Json

_TURN = 10  # seconds that one request waits at most

# The turn is over, its node has stopped, or no node answers: line up again while time is left.
_AGAIN = (errors.Conflict, errors.LockLost, errors.QueueEmpty, *OUTAGE)


def aligned_wait(longest: int) -> float:
    """A wait of up to `longest` seconds that ends at a whole second of the wall clock.

    Each wait begins and ends with a log entry. Those of all idle clients then share their syncs.
    """
    return round(longest - time.time() % 1, 3)


async def wait_in_line[T](
    session: Session,
    path: str,
    body: Json,
    wait: float,
    accept: Callable[[Reply], Coro[T]],
    give_back: Callable[[Json, Json | None], Coro[None]],
) -> T:
    """Sends `body` to `path` until it succeeds, for `wait` seconds. Returns `accept(reply)`.

    A request can succeed when nobody waits for it any more, for example after a cancellation.
    Then `give_back` gets its response, and the one that was accepted, if any.
    """
    runtime, deadline = session.runtime, now() + wait
    if wait <= 0 and not runtime.can_cancel:  # saves a thread
        return await accept(await session.send(write_request(path, body)))
    # A text is the endpoint of a request that is still open, although the client has left it.
    outcomes: Mailbox[tuple[Flag, Reply | Exception | str]] = runtime.mailbox()
    pending: set[Flag] = set()  # a request is not repeated once its flag is set
    taken: Json | None = None

    async def send(request: Request, replaced: Flag) -> None:
        if request.wait:
            request.on_move = lambda endpoint: outcomes.put((replaced, endpoint))
        try:
            outcomes.put((replaced, await session.send(request, stop=replaced)))
        except Exception as error:  # noqa: BLE001 (the caller raises it)
            outcomes.put((replaced, error))

    async def sweep() -> None:
        # No request takes this long, but an interruption may have lost one or its outcome.
        end = now() + 2 * (session.timeout + _TURN)
        while pending:
            if not (item := await outcomes.get(1)):
                if session.closed.is_set() or now() >= end:
                    return
                continue
            if not isinstance(item[1], str):
                pending.remove(item[0])
            if isinstance(item[1], Reply):
                with contextlib.suppress(errors.Error):  # it expires by itself
                    await give_back(item[1].json, taken)

    async def line_up() -> Reply:
        turn = round(max(min(deadline - now(), _TURN), 0), 3)
        request = write_request(path, body | {"wait": turn} if turn else body)
        moved_from: set[str] = set()  # slow nodes must not make the wait bounce between them
        while True:
            # The last request begins one turn before the deadline, so that it ends on time.
            lead = min(deadline - now() - turn, aligned_wait(_TURN // 2))
            is_last = lead < 0.01
            request = dataclasses.replace(request, wait=turn if is_last else lead)
            latest, due = runtime.flag(), now() + lead
            pending.add(latest)
            try:
                runtime.spawn(send(request, latest))
                while item := await outcomes.get(None if is_last else max(due - now(), 0)):
                    flag, outcome = item
                    if isinstance(outcome, str):
                        if flag is not latest or outcome in moved_from:
                            continue
                        moved_from.add(outcome)
                        request.may_be_written = True
                        break
                    pending.remove(flag)
                    if isinstance(outcome, Reply):
                        return outcome
                    if isinstance(outcome, OUTAGE) and now() < deadline:
                        log.warning("%s of %r continues to wait: %r", path, body["key"], outcome)
                    if flag is latest:
                        if moved_from and getattr(outcome, "reason", None) == "replaced":
                            break  # the slow node has passed the earlier request on only now
                        raise outcome
                    if isinstance(outcome, errors.OutcomeUnknown) and not moved_from:
                        request.may_be_written = True
                        break  # it was not replaced, so the latest may be at a frozen node, too
                else:
                    moved_from.clear()
            finally:
                latest.set()

    failures = 0
    try:
        while True:
            try:
                reply = await line_up()
                break
            except _AGAIN:
                if now() >= deadline:
                    raise
                failures += 1
                await session.closed.wait(min(backoff(failures), deadline - now()))
        try:
            accepted = await accept(reply)
        except BaseException as error:
            if not isinstance(error, errors.Error):  # a cancellation
                pending.add(flag := runtime.flag())
                outcomes.put((flag, reply))
            raise
        taken = reply.json
        return accepted
    finally:
        if pending:
            runtime.spawn(sweep())

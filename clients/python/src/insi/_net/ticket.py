"""Passes the key and the slot of a failed request on to the one that takes its place.

A refusal does not show that no node has a write: a proxy may have replaced a success, or sent a
copy to another node. With the same key and slot, the cluster applies only one of the requests.
"""

import copy
from collections.abc import Callable

from .. import errors
from .request import Request, unknown_outcome
from .runtime import Coro
from .slots import REMEMBERED, Claim


class Ticket:
    """Serves one request at a time, at one path. Call `close` after the last one.

    With `repeats`, all of them stand for the same write. So they get the first one's body too, and
    with it the first one's result.
    """

    def __init__(self, path: str, *, repeats: bool) -> None:
        self.path, self._repeats = path, repeats
        self._first: Request | None = None  # unless the cluster has decided the last request
        self.claim: Claim | None = None

    async def send[T](self, request: Request, send: Callable[[bool], Coro[T]]) -> T:
        """`send` gets whether the request is new, and so has yet to take a slot."""
        first = self._first = self._first or copy.copy(request)  # it shares the headers
        is_new = first.headers is request.headers
        request.headers = first.headers
        if self._repeats and not is_new:
            request.body, request.plain_body = first.body, first.plain_body
            request.may_share &= request.fits_pipeline
            request.may_be_plain = True
        try:
            reply = await send(is_new)
        except errors.KeyReused as error:
            if is_new:
                raise
            raise unknown_outcome(error) from error
        except REMEMBERED as error:
            self._end(error)
            raise
        self._end(None)
        return reply

    def close(self) -> None:
        self._end(errors.OutcomeUnknown("the write was given up"))

    def _end(self, error: errors.Error | None) -> None:
        claim, self._first, self.claim = self.claim, None, None
        if claim:
            claim.end(error)

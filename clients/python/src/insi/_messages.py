"""What pushes and publishes share: the caller's headers, and a trace's context beside them."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Literal

from ._net.request import Seats, dumps, write_request
from ._net.runtime import Coro
from ._net.session import Reply, Session
from ._net.tracer import Span
from ._values import Json

type Write = Callable[[Session, str, Json], Coro[Json]]
"""Posts the other fields of a message to a path."""

_MAX_HEADERS = 32
_MAX_NAME_BYTES = 128
_MAX_BYTES = 8192


def _fits(headers: Mapping[str, str]) -> bool:
    try:
        names = [name.encode() for name in headers]
        size = sum(map(len, names)) + sum(len(value.encode()) for value in headers.values())
    except UnicodeEncodeError:
        return False
    has_names = all(0 < len(name) <= _MAX_NAME_BYTES and b"\0" not in name for name in names)
    return has_names and len(names) <= _MAX_HEADERS and size <= _MAX_BYTES


def check_headers(given: Mapping[str, str] | None) -> dict[str, str]:
    """Returns a copy. A schedule must not learn of a mistake only when its first time has come."""
    if given is None:
        return {}
    if not isinstance(given, Mapping) or not all(
        isinstance(name, str) and isinstance(value, str) for name, value in given.items()
    ):
        raise TypeError("headers must be a mapping of str to str")
    if not _fits(given):
        raise ValueError(
            f"headers must be UTF-8, with at most {_MAX_HEADERS} names of 1 to {_MAX_NAME_BYTES} "
            f"bytes without NUL, and at most {_MAX_BYTES} bytes with their values"
        )
    return dict(given)


@dataclass(slots=True)
class Message:
    """A push or a publish, without its other fields."""

    operation: Literal["push", "publish"]
    destination: str
    headers: dict[str, str]
    """The caller's own."""
    is_tentative: bool = False
    """Programs compete for this push, so one that gets Conflict has had nothing to do."""

    def start_span(self, session: Session) -> Span | None:
        tracer = session.tracer
        return tracer.start(self.operation, self.destination, self.headers) if tracer else None

    def with_context(self, span: Span) -> dict[str, str] | None:
        """The headers with those of the span's context that fit. None if that adds nothing."""
        merged = self.headers
        for name, value in span.context().items():
            if name not in merged and _fits(more := merged | {name: value}):
                merged = more
        return None if merged is self.headers else merged

    async def send(self, session: Session, send: Callable[[Write], Coro[Json]]) -> Json:
        """Runs `send`, in a span if the client has a tracer. It gets the function that writes."""
        span = self.start_span(session)
        merged = self.with_context(span) if span else None

        async def write(session: Session, path: str, body: Json) -> Json:
            def encode(has_context: bool) -> bytes:
                headers = merged if has_context else self.headers
                return dumps(body | {"headers": headers} if headers else body)

            return (await post_with_context(session, path, encode, bool(merged))).json

        if not span:
            return await send(write)
        try:
            with span.current():
                result = await send(write)
        except BaseException as error:
            span.end(error)
            raise
        span.end(job=result.get("job"))
        return result


async def post_with_context(
    session: Session,
    path: str,
    encode: Callable[[bool], bytes],
    is_traced: bool,
    seats: Seats | None = None,
) -> Reply:
    """Posts `encode(is_traced)`, and then `encode(False)` if the trace's context may be refused."""
    request = write_request(path, encode(is_traced))
    request.seats = seats
    if is_traced:
        request.plain_body = lambda: encode(False)
    return await session.send(request)

"""A call's request, and what the answers to its attempts mean."""

import os
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import quote

from .. import errors
from .._json import ENCODER, JsonText
from .._values import Base64, Json, Value
from .runtime import Coro, NetworkError, Response
from .url import BASE_PATH

type OnMove = Callable[[str], None] | None

MAX_ITEM_BYTES = 8 * 1024  # in a pipeline; a larger call would delay its neighbours
UNAVAILABLE = (502, 503, 504)
_SUCCESS = (200, 206)
_ATTEMPTS_AT_PROXIES = 3
_ABOUT_THE_REQUEST = (400, 413, 414, 431)  # other endpoints would refuse it, too
_OPTIONAL = ("/healthz", "/ping", "/readyz")  # a proxy may hide these, and pass all other paths
# The server refuses these in a pipeline.
_ALONE = ("/admin/", "/alias/", "/blob", "/healthz", "/join", "/lock/acquire", "/queue/pop")
# The write may succeed without a trace's context.
_MAY_BE_DUE_TO_CONTEXT = (
    errors.BadRequest,
    errors.NoSuchCall,
    errors.PayloadTooLarge,
    errors.QuotaExceeded,
    errors.StorageFull,
)
_QUOTED = [quote(bytes([byte])) for byte in range(256)]  # a table is faster than `quote`


def dumps(body: Any) -> bytes:
    if isinstance(body, dict) and isinstance(body.get("value"), Base64):
        others = body.copy()  # never empty: it has `encoding`
        value = others.pop("value").encode()  # the encoder would scan it twice
        return b'%b,"value":"%b"}' % (dumps(others)[:-1], value)
    if isinstance(body, dict) and isinstance(body.get("data"), JsonText):
        others = body.copy()  # never empty: it has `topic`
        data = others.pop("data").encode()
        return b'%b,"data":%b}' % (dumps(others)[:-1], data)
    return ENCODER.encode(body).encode()


class Source(Protocol):
    """A body that is too large for memory."""

    def chunks(self) -> AsyncIterator[bytes]: ...

    def can_repeat(self) -> bool:
        """Called after a failed attempt. Raises the source's own error, if that was the cause."""


@dataclass(slots=True)
class Request:
    """One call. Every attempt sends the same bytes and headers."""

    method: str
    path: str
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    source: Source | None = None
    writes: bool = False
    wait: float = 0
    """Seconds for which the node may hold back its response."""
    streams: bool = False
    """The caller reads the body of a success itself."""
    prefers_raw: bool = False
    """It takes `raw=true`, which saves JSON and base64. The answer has the same fields."""
    stays_home: bool = False
    """It opens a stream of events, and so does not follow the leader."""
    may_be_written: bool = False
    """An attempt has had an unknown outcome."""
    was_refused: bool = False
    """An attempt was refused, by anybody. A proxy may have got a copy of it applied."""
    may_share: bool = False
    """Its attempts may be batched."""
    refused_pipelines: int = 0
    """How many have had it since its last attempt alone."""
    on_refusal: Callable[[errors.Error], Coro[bool]] | None = None
    """Gets the error before the call fails, and may let it continue with the same key and slot."""
    plain_body: Callable[[], bytes] | None = None
    """Makes the body without a trace's context. It is None once that has replaced `body`."""
    may_be_plain: bool = False
    """The cluster may have the other body under its key, from an earlier request."""
    on_move: OnMove = None
    """Gets the silent endpoint that the client has left. The attempt there then stays open."""
    seats: "Seats | None" = None

    @property
    def is_idempotent(self) -> bool:
        """An upload is not: the node checks its conditions before it looks at the key."""
        return not self.writes or ("Idempotency-Key" in self.headers and not self.source)

    @property
    def can_resend(self) -> bool:
        """Raises the source's own error, if that has ended the last attempt."""
        return not self.source or self.source.can_repeat()

    @property
    def takes_slot(self) -> bool:
        """The cluster remembers pops and waiting acquisitions only by their key."""
        return "Idempotency-Key" in self.headers and not self.wait and self.path != "/queue/pop"

    @property
    def kind(self) -> str:
        """Only calls of one kind share a pipeline, so that none waits for a slower kind."""
        if self.writes:
            return "write"
        return "stale read" if "consistency=stale" in self.path else "read"

    @property
    def fits_pipeline(self) -> bool:
        is_special = self.streams or self.path.startswith(_ALONE)
        is_small = len(self.path) + len(self.body or b"") <= MAX_ITEM_BYTES
        return is_small and self.is_idempotent and not is_special

    def hands_over(self, response: Response) -> bool:
        """Whether this is the body that the caller reads itself."""
        if not (self.streams and response.status in _SUCCESS):
            return False
        has_events = response.headers.get("Content-Type", "").startswith("text/event-stream")
        return has_events or not self.stays_home

    def as_item(self) -> bytes:
        """The call in a pipeline. The cluster recognizes a retry by the bytes of its body."""
        item = f'{{"call":{ENCODER.encode(self.path)}'
        if key := self.headers.get("Idempotency-Key"):
            item += f',"idempotency_key":{ENCODER.encode(key)}'
        if slot := self.headers.get("Idempotency-Slot"):
            item += f',"slot":{ENCODER.encode(slot)}'
        if ends := self.headers.get("Idempotency-Ends"):
            item += f',"ends":{ENCODER.encode(ends)}'
        return b'%b,"body":%b}' % (item.encode(), self.body) if self.body else item.encode() + b"}"


@dataclass(slots=True)
class Answer:
    """What a node has answered to one call."""

    status: int
    headers: Mapping[str, str]
    json: Any
    """None if the body is not JSON, or belongs to a stream."""
    response: Response
    """The response that has carried it."""


@dataclass(slots=True)
class Ride:
    """A write that makes its first attempt at the end of the pipeline of other calls."""

    request: Request
    arrive: Callable[[Answer | None], None]
    """Is called once, before those calls end. It gets None if the pipeline has no results."""


class Rider(Protocol):
    def board(self, seats: int) -> Ride | None:
        """Is called as a request leaves, with the sum of this rider's seats in it."""


@dataclass(slots=True)
class Seats:
    """A call's offer to take a ride along. It is used once, and only if the call fits a pipeline."""

    rider: Rider
    count: int


class Repeated(list[str]):
    """The values of a parameter that comes several times."""


def read_request(path: str, query: Json) -> Request:
    fields = []
    for name, value in query.items():
        for one in value if isinstance(value, Repeated) else (value,):
            if isinstance(one, str):
                fields.append(f"{name}={one.encode().decode('latin-1').translate(_QUOTED)}")
            elif value is not None:
                raise TypeError(f"{name} must be str, not {type(one).__name__}")
    return Request("GET", f"{path}?{'&'.join(fields)}" if fields else path)


def write_request(path: str, body: Json | bytes, *, idempotent: bool = True) -> Request:
    headers = {"Content-Type": "application/json"}
    if idempotent:
        headers["Idempotency-Key"] = os.urandom(16).hex()
    data = body if isinstance(body, bytes) else dumps(body)
    return Request("POST", path, data, headers, writes=True)


def raw_fields(headers: Mapping[str, str], body: bytes) -> Json | None:
    """The fields of an entry. None if a proxy may have changed them.

    The body must not be read as JSON then, whatever its type: a value can look like a response.
    """
    if headers.get("Content-Length") != str(len(body)) or headers.get("Content-Encoding"):
        return None
    try:
        value: Value = body.decode()
    except UnicodeDecodeError:
        value = body
    try:
        if ttl := headers.get("Insi-TTL"):
            return {"data": value, "ttl": float(ttl)}
        return {"data": value, "index": int(headers.get("Insi-Index", ""))}
    except ValueError:
        return None


def find_error(request: Request, answer: Answer, endpoint: str) -> errors.Error | None:
    is_object = isinstance(answer.json, dict)
    if answer.status in _SUCCESS and (
        request.hands_over(answer.response) if request.streams else is_object
    ):
        return None
    if is_object and "error_type" in answer.json:
        error = errors.Error.from_response(answer.json)
        if isinstance(error, errors.NoSuchCall):
            error.args = (f"no such path: {endpoint}{request.path.partition('?')[0]}",)
        return error
    if answer.status in (429, *UNAVAILABLE):
        return errors.Unavailable(f"a proxy at {endpoint} answered {answer.status}")
    foreign = errors.BadResponse(f"{endpoint} is not an INSI server ({answer.status})")
    foreign._status = answer.status
    return foreign


def _leaves_outcome_open(error: errors.Error, answer: Answer) -> bool:
    """A node says so itself. A proxy that fails cannot know what the node has done."""
    is_from_proxy = error.error_type is None
    return isinstance(error, errors.OutcomeUnknown) or (is_from_proxy and answer.status >= 500)


def is_verdict(error: errors.Error, answer: Answer) -> bool:
    """Whether a refusal came from the log, and so also speaks for earlier attempts."""
    is_retried = isinstance(error, errors.NoSuchCall) or answer.status in (429, *UNAVAILABLE)
    if error.error_type is None or is_retried:
        return False
    return answer.status in (404, 409, 412) or "Idempotency-Replayed" in answer.headers


class Failures:
    """The failed attempts of one call. They decide whether it continues, and with which error."""

    def __init__(self, request: Request, endpoints: list[str], is_wary: bool) -> None:
        self._is_wary = is_wary  # then the first refusal by a proxy is final
        self.tried: set[str] = set()
        self._moved_from: set[str] = set()
        self._refusals: dict[str, errors.Error] = {}
        """By endpoint, if its last answer was a 401, or did not come from INSI."""
        self._request, self._endpoints = request, endpoints
        self._untrusted: set[str] = set()
        self._refused_attempts = 0
        self._last: errors.Error | None = None  # except for refusals
        self._has_met_node = False  # one is busy or electing, so the address may be right
        self._has_foreign_success = False  # a proxy may have replaced a node's response
        self._may_blame_batch = False  # the last answer may be due to another call of a pipeline

    def add_network_error(self, endpoint: str, failure: NetworkError) -> None:
        error = errors.Unavailable(f"{endpoint.removesuffix(BASE_PATH)}: {failure}")
        error.__cause__ = failure.__cause__
        self._add(endpoint, error)
        self._request.may_be_written |= self._request.writes and failure.sent
        if failure.untrusted:
            self._untrusted.add(endpoint)
        if failure.moved:
            self._moved_from.add(endpoint)
            self._has_met_node = True  # a node holds calls during an election

    def add_answer(self, endpoint: str, answer: Answer, error: errors.Error) -> None:
        request, status = self._request, answer.status
        is_open = _leaves_outcome_open(error, answer)
        request.was_refused |= not isinstance(error, errors.KeyReused)
        self._may_blame_batch = is_open and request.may_share
        if is_open:
            request.may_be_written |= request.writes
            request.may_share = False  # its result may be too large for a pipeline
        is_foreign = isinstance(error, errors.BadResponse) and status not in _ABOUT_THE_REQUEST
        if isinstance(error, errors.AuthenticationFailed) or (
            is_foreign and request.path not in _OPTIONAL
        ):
            self.tried.add(endpoint)
            self._refusals[endpoint] = error
            self._refused_attempts += 1
            self._has_foreign_success |= request.writes and status < 300
        else:
            self._add(endpoint, error)
            self._has_met_node |= status in (429, 503) and error.error_type is not None

    def _add(self, endpoint: str, error: errors.Error) -> None:
        self.tried.add(endpoint)
        self._refusals.pop(endpoint, None)
        self._last = error

    def blames(self, endpoint: str, answer: Answer, error: errors.Error) -> bool:
        """Whether the answer that was just added is a reason to try another endpoint."""
        if isinstance(error, errors.NoSuchCall):  # another node may have a later release
            return len(self.tried) < len(self._endpoints)
        return answer.status in UNAVAILABLE or endpoint in self._refusals

    def choose(self, current: str) -> str:
        """Calls that are refused together move the client, and so could skip an endpoint."""
        if not self._refusals or current not in self.tried:
            return current
        return next((other for other in self._endpoints if other not in self.tried), current)

    def may_move_from(self, endpoint: str) -> bool:
        """A call leaves each endpoint only once, or slow nodes would make it bounce.

        A large one moves only once in all: in a narrow tunnel, it holds up the probes itself.
        """
        is_large = len(self._request.body or b"") > MAX_ITEM_BYTES
        return not self._moved_from if is_large else endpoint not in self._moved_from

    def are_final(self, was_served: bool) -> bool:
        """`was_served`: the cluster has ever accepted a call of this client."""
        if not self._can_repeat():
            return True
        is_refused = self._is_refused(was_served) and not self._may_blame_batch
        return is_refused or len(self._untrusted) == len(self._endpoints)

    def may_be_stray(self) -> bool:
        """Whether to try again at once, because only one replica of a proxy may refuse the call."""
        are_of_proxies = len(self._refusals) == len(self._endpoints) and not self._token_refusals()
        is_early = self._refused_attempts < _ATTEMPTS_AT_PROXIES and not self._is_wary
        return are_of_proxies and is_early and self._request.is_idempotent and self._can_repeat()

    def may_pass_without_context(self, error: errors.Error) -> bool:
        """A proxy has a limit of its own, and may dislike a visitor's baggage."""
        if isinstance(error, errors.KeyReused):
            return self._request.may_be_plain
        if isinstance(error, errors.BadResponse):
            return error._status >= 400
        return isinstance(error, _MAY_BE_DUE_TO_CONTEXT)

    def may_hide_success(self, error: errors.Error) -> bool:
        """Whether a proxy may have refused only a response."""
        return self._refused_attempts > 0 or isinstance(error, errors.BadResponse)

    def _can_repeat(self) -> bool:
        request = self._request
        if not request.can_resend:
            return False
        return request.is_idempotent or not (request.may_be_written or self._has_foreign_success)

    def _is_refused(self, was_served: bool) -> bool:
        """A minority of refusals proves nothing while the other nodes may be electing."""
        if self._is_wary and len(self._refusals) > len(self._token_refusals()):
            return True
        if not self._refusals or len(self.tried) < len(self._endpoints):
            return False
        share = len(self._refusals) / len(self._endpoints)
        may_recover = self._has_met_node or (was_served and share < 0.5)
        return share > 0.5 or not may_recover

    def _token_refusals(self) -> list[errors.Error]:
        refusals = self._refusals.values()
        return [error for error in refusals if isinstance(error, errors.AuthenticationFailed)]

    def error(self, was_served: bool) -> errors.Error:
        """The error of the whole call. Afterwards `may_be_written` of the request is final."""
        if self._last and not (self._last._is_outage and self._is_refused(was_served)):
            self._request.may_be_written |= self._has_foreign_success
            return self._last
        of_token = self._token_refusals()
        error = next(iter(of_token or self._refusals.values()))
        error._is_refusal = len(of_token) < len(self._endpoints)
        error._is_outage = was_served and error._is_refusal
        return error


def unknown_outcome(cause: errors.Error) -> errors.OutcomeUnknown:
    """The error of a call that may have written."""
    error = errors.OutcomeUnknown(f"the write may have happened: {cause}")
    error._is_refusal = cause._is_refusal
    return error

"""Sends requests to a cluster: chooses the node, repeats what is safe, and decides when to stop."""

import contextlib
import copy
import functools
import json
import math
import os
import random
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeAlias
from urllib.parse import quote

from . import errors
from ._fork import inherited
from ._pipeline import MAX_ITEM_BYTES, Answer, Batcher
from ._router import PING_TIMEOUT, Router
from ._runtime import Coro, Flag, NetworkError, Response, Runtime, log, now
from ._url import BASE_PATH, Endpoints, Secret, parse
from ._values import Base64, Duration, Json, present, seconds

Authority: TypeAlias = str | os.PathLike[str] | ssl.SSLContext | None

ATTEMPT_TIMEOUT = 6.0  # a node that is alive answers within limits.requestTimeout, 5 s by default
MAX_TIMEOUT = 300.0  # the cluster remembers an idempotency key for ten minutes
MAX_JOBS_A_CALL = 1000
_SLOWEST_BYTES_PER_SECOND = 256 * 1024
_CONNECTIONS = 100  # for short calls, and as many for uploads
_SUCCESS = (200, 206)
_RELEASES = {3: "0.4.0", 4: "0.5.0", 5: "0.6.0"}  # by level
# The server refuses these in a pipeline.
_ALONE = ("/admin/", "/alias/", "/blob", "/healthz", "/join", "/lock/acquire", "/queue/pop")
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def dumps(body: Any) -> bytes:
    if isinstance(body, dict) and isinstance(body.get("value"), Base64):
        others = body.copy()  # never empty: it has `encoding`
        value = others.pop("value").encode()  # the encoder would scan it twice
        return b'%b,"value":"%b"}' % (dumps(others)[:-1], value)
    return _ENCODER.encode(body).encode()


def backoff(failures: int, first: float = 0.025, longest: float = 1.0) -> float:
    """Seconds to pause after this many failures in a row, with jitter."""
    return min(first * 2.0 ** min(failures - 1, 32), longest) * random.uniform(0.5, 1)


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
    stays_home: bool = False
    """It does not follow the leader."""
    is_range: bool = False
    """A node before 0.4.0 ignores its bounds, so only the answer to a strict request counts."""
    may_be_written: bool = False
    """An attempt has had an unknown outcome."""
    may_share: bool = False
    """Its attempts may be batched."""

    @property
    def is_idempotent(self) -> bool:
        return not self.writes or "Idempotency-Key" in self.headers

    @property
    def takes_slot(self) -> bool:
        """The cluster remembers pops and waiting acquisitions only by their key."""
        return self.writes and self.is_idempotent and not self.wait and self.path != "/queue/pop"

    @property
    def fits_pipeline(self) -> bool:
        is_special = self.streams or self.is_range or self.path.startswith(_ALONE)
        is_small = len(self.path) + len(self.body or b"") <= MAX_ITEM_BYTES
        return is_small and self.is_idempotent and not is_special

    def as_item(self) -> bytes:
        """The call in a pipeline. The cluster recognizes a retry by the bytes of its body."""
        key, slot = self.headers.get("Idempotency-Key"), self.headers.get("Idempotency-Slot")
        item = dumps(present(call=self.path, idempotency_key=key, slot=slot))
        return b'%b,"body":%b}' % (item[:-1], self.body) if self.body else item


def read_request(path: str, query: Json) -> Request:
    fields = []
    for name, value in query.items():
        if isinstance(value, str):
            fields.append(f"{name}={quote(value)}")
        elif value is not None:
            raise TypeError(f"{name} must be str, not {type(value).__name__}")
    return Request("GET", f"{path}?{'&'.join(fields)}" if fields else path)


def write_request(path: str, body: Json | bytes, *, idempotent: bool = True) -> Request:
    headers = {"Content-Type": "application/json", "Prefer": "handling=strict"}
    if idempotent:
        headers["Idempotency-Key"] = os.urandom(16).hex()
    data = body if isinstance(body, bytes) else dumps(body)
    return Request("POST", path, data, headers, writes=True)


@dataclass(slots=True)
class Reply:
    json: Json
    response: Response
    endpoint: str
    sent: float
    """When the attempt that got this reply began."""


class Resource(Protocol):
    async def close(self) -> None: ...


@dataclass(slots=True)
class _Cluster:
    """What a session and its siblings know about the cluster."""

    router: Router
    level: int | None = None


class Session:
    """The state of one client, which all its objects share."""

    def __init__(
        self,
        make_runtime: Callable[[list[str], ssl.SSLContext | None], Runtime],
        endpoints: Endpoints,
        token: str | None,
        ca: Authority,
        timeout: Duration,
        follow_leader: bool,
    ) -> None:
        self.timeout = seconds(timeout)
        if not 0 < self.timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout must be above 0 and at most {MAX_TIMEOUT:g} seconds")
        location = parse(endpoints)
        if location.prefix or location.database:
            log.warning("a URL's prefix and database are for adapters; keys stay as they are")
        self.endpoints = list(location.endpoints)
        token, ca = location.token if token is None else token, ca or location.ca
        self._headers = {
            "Authorization": Secret(f"Bearer {_parse_token(token)}"),
            "Accept-Encoding": "identity",  # a proxy that compresses would hold back streams
        }
        self._cluster = _Cluster(Router(self.endpoints, follow_leader))
        # A context from before a monkey patch is not an instance of today's ssl.SSLContext.
        tls = None if isinstance(ca, str | bytes | os.PathLike) else ca
        if not tls and any(endpoint.startswith("https:") for endpoint in self.endpoints):
            tls = ssl.create_default_context(cafile=ca)  # type: ignore[arg-type]
        self._make_runtime = functools.partial(make_runtime, self.endpoints, tls)
        self._begin_process()

    def _begin_process(self) -> None:
        self._runtime = self._make_runtime()
        self._resources: dict[Resource, None] = {}
        self._slots: list[tuple[str, int]] = []  # the idle ones, with their last numbers
        self._calls = self._runtime.semaphore(_CONNECTIONS)
        self._uploads = self._runtime.semaphore(_CONNECTIONS)
        self.result_waits: set[object] = set()  # those that have a connection
        self.closed = self._runtime.flag()
        self._batchers = {
            (endpoint, writes): Batcher(self._runtime, self.closed)
            for endpoint in self.endpoints
            for writes in (False, True)
        }
        self._pid = os.getpid()

    def _notice_fork(self) -> None:
        if self._pid != os.getpid():
            inherited.append(self._runtime)
            was_closed = self.closed.is_set()
            self._begin_process()
            if was_closed:
                self.closed.set()

    @property
    def runtime(self) -> Runtime:
        self._notice_fork()
        return self._runtime

    @property
    def resources(self) -> dict[Resource, None]:
        """The locks and background tasks of this process, oldest first."""
        self._notice_fork()
        return self._resources

    @property
    def endpoint(self) -> str:
        """The node that calls go to."""
        return self._cluster.router.endpoint

    def _endpoint_for(self, request: Request) -> str:
        return self._cluster.router.home if request.stays_home else self.endpoint

    def leave(self, endpoint: str) -> None:
        """Moves to the next node, unless another call has done so already.

        Behind a load balancer, only a new connection can reach another node.
        """
        self.runtime.drop_connections(endpoint)
        self._cluster.router.leave(endpoint)

    def _count_call(self) -> None:
        if self._cluster.router.count_call() and not self.closed.is_set():
            self._runtime.spawn_optional(self._cluster.router.check(self._ping))

    async def _ping(self, endpoint: str) -> tuple[str, str] | None:
        with contextlib.suppress(NetworkError):
            request = Request("GET", "/ping")
            match (await self._exchange(self._runtime, endpoint, request, PING_TIMEOUT)).json:
                case {"node": str(node), "leader": str(leader)}:
                    return node, leader
        return None

    def sibling(self) -> "Session":
        """A session with connections of its own, whose requests can be broken off separately."""
        sibling = copy.copy(self)
        sibling._begin_process()
        return sibling

    def with_timeout(self, timeout: float) -> "Session":
        """A short-lived view that shares the connections of this session. Do not close it."""
        self._notice_fork()
        view = copy.copy(self)
        view.timeout = timeout
        return view

    async def disconnect(self) -> None:
        self.closed.set()
        await self.runtime.close()

    async def read(self, path: str, **query: str | None) -> Json:
        return (await self.send(read_request(path, query))).json

    async def write(self, path: str, **body: Any) -> Json:
        return (await self.send(write_request(path, present(**body)))).json

    async def pages(
        self, path: str, limit: int | None = None, /, **query: str | None
    ) -> AsyncIterator[Json]:
        """The items of all pages of a list, up to `limit`."""
        after, left = None, math.inf if limit is None else limit
        while left:
            request = read_request(path, query | {"limit": str(min(left, 1000)), "after": after})
            if any(query.get(name) for name in ("from", "to", "reverse")):
                request.is_range, request.headers["Prefer"] = True, "handling=strict"
            page = (await self.send(request)).json
            for item in page["data"]:
                yield item
            left -= len(page["data"])
            if (after := page.get("next")) is None:
                return

    async def write_in_steps(
        self, path: str, counted: str, body: Json, *, enough: float = math.inf
    ) -> int:
        """Writes until the server has no more to do, or the sum of `counted` is `enough`.

        The `jobs` of the body go in parts. One that was moved is not named again: it may be back.
        """
        total, jobs = 0, copy.copy(body.get("jobs"))
        while jobs != []:
            try:
                step = await self.write(path, **body | {"jobs": jobs and jobs[:MAX_JOBS_A_CALL]})
            except (errors.Unavailable, errors.Closed) as error:
                if not total:
                    raise
                raise errors.OutcomeUnknown(f"{counted} only {total}: {error}") from error
            total += step[counted]
            if jobs:
                del jobs[: step[counted] if step.get("more") else MAX_JOBS_A_CALL]
            elif not step.get("more") or total >= enough:
                break
        return total

    async def _ask_for_level(self) -> None:
        """Raises BadResponse if a proxy hides /healthz of a node before 0.5.0."""
        once = self.runtime.flag()  # a proxy that hides the path may look like an outage
        once.set()
        deadline, failure = now() + self.timeout, None
        async with self._calls:
            try:
                health = await self.send_until(read_request("/healthz", {}), deadline, stop=once)
                if isinstance(level := health.json.get("level"), int):
                    self._cluster.level = level
                    return
            except errors.Error as error:
                if now() >= deadline:
                    raise
                failure = error
            # Any token may read this, and a request with a key gets the level in a header.
            limits = Request("GET", "/limits", headers={"Idempotency-Key": "level"})
            with contextlib.suppress(errors.BadResponse, errors.NoSuchCall):
                await self.send_until(limits, deadline)
        if not self._cluster.level:
            self._cluster.level = 0
            if isinstance(failure, errors.BadResponse | errors.NoSuchCall):
                raise failure

    def has_level(self, level: int) -> bool:
        return (self._cluster.level or 0) >= level

    async def supports(self, level: int) -> bool:
        """Asks a node only once. The responses to writes keep the level current."""
        if self._cluster.level is None:
            with contextlib.suppress(errors.BadResponse):
                await self._ask_for_level()
        return self.has_level(level)

    async def need_level(self, level: int, what: str) -> None:
        """Waits until the cluster has no node of a lower level, which would ignore `what`."""
        deadline, failures = now() + self.timeout, 0
        while not self.has_level(level):
            asked = self.endpoint
            await self._ask_for_level()
            if self.has_level(level):
                return
            self.leave(asked)  # another node may know better
            failures += 1
            if now() + (pause := backoff(failures)) >= deadline:
                raise errors.UpgradePending(f"{what} needs release {_RELEASES[level]} on all nodes")
            await self.closed.wait(pause)

    async def send(self, request: Request, stop: Flag | None = None, alone: bool = False) -> Reply:
        """Sends an ordinary call, when a connection is free. One that waits needs its own."""
        self._notice_fork()
        deadline = now() + self.timeout
        if request.wait:
            return await self.send_until(request, deadline, stop=stop)
        if request.source:
            async with self._uploads:  # those ahead may take longer than any timeout
                return await self.send_until(request, now() + self.timeout, stop=stop)
        request.may_share = not alone and request.fits_pipeline
        async with self._calls:
            return await self.send_until(request, deadline, stop=stop)

    async def send_until(
        self,
        request: Request,
        deadline: float,
        *,
        attempt_timeout: float = ATTEMPT_TIMEOUT,
        stop: Flag | None = None,
        final: tuple[type[errors.Error], ...] = (),
    ) -> Reply:
        """Repeats a request until it has a result, `deadline` has passed, or `stop` is set.

        The errors in `final` count as results, although they would be repeated otherwise.
        """
        self._notice_fork()
        repeat = functools.partial(self._repeat, request, deadline, attempt_timeout, stop, final)
        # A write that began without a slot never gets one: the cluster would not find its key.
        if not (request.takes_slot and self.has_level(4)):
            return await repeat()
        # KeyReused means that no attempt has written, and a clone of this machine has the slot.
        with contextlib.suppress(errors.KeyReused), _lend_slot(self._slots, request):
            return await repeat()
        with _lend_slot(self._slots, request):
            return await repeat()

    def _learn(self, request: Request, answer: Answer, error: errors.Error | None) -> None:
        """Follows the cluster's level, which a restore can lower, and notices shared slots."""
        has_slot = "Idempotency-Slot" in request.headers
        if (level := answer.headers.get("Insi-Level", "")).isdecimal():
            self._cluster.level = int(level)
        elif has_slot and isinstance(error, errors.UpgradePending | errors.BadRequest):
            self._cluster.level = None  # a node of 0.4.0 refuses `evict` as an unknown field
        if has_slot and isinstance(error, errors.KeyReused):
            self._slots = []  # a clone of this machine has them all

    async def _repeat(
        self,
        request: Request,
        deadline: float,
        attempt_timeout: float,
        stop: Flag | None,
        final: tuple[type[errors.Error], ...],
    ) -> Reply:
        runtime = self.runtime
        extra = request.wait + len(request.body or b"") / _SLOWEST_BYTES_PER_SECOND
        error: errors.Error = errors.Unavailable("the call timed out before it could be sent")
        failures, tried, untrusted = 0, set(), set()
        margin = (deadline - now()) / 20  # an attempt may be slower than the one before it
        while not self.closed.is_set() and (began := now()) < deadline:
            tried.add(endpoint := self._endpoint_for(request))
            pause = reserve = 0.0
            timeout = deadline - began
            if request.is_idempotent:  # leave time for other nodes
                share = 1 if len(tried) == len(self.endpoints) else 0.5
                timeout = min(attempt_timeout, timeout * share)
            try:
                answer = await self._attempt(runtime, endpoint, request, timeout + extra)
            except NetworkError as failure:
                error = errors.Unavailable(f"{endpoint.removesuffix(BASE_PATH)}: {failure}")
                error.__cause__ = failure.__cause__
                request.may_be_written |= request.writes and failure.sent
                if failure.untrusted:
                    untrusted.add(endpoint)
                self.leave(endpoint)
            else:
                refusal = _find_error(request, answer, endpoint)
                self._learn(request, answer, refusal)
                if refusal is None:
                    self._count_call()
                    return Reply(answer.json or {}, answer.response, endpoint, began)
                error = refusal
                if _leaves_outcome_open(error, answer):
                    request.may_be_written |= request.writes
                    request.may_share = False  # its result may be too large for a pipeline
                elif request.writes and not request.may_be_written:
                    # Breaking off the next attempt would make a known outcome unknown.
                    reserve = now() - began + margin
                if isinstance(error, final):
                    break
                if answer.status == 429:
                    if not request.stays_home:
                        self._cluster.router.return_home(endpoint)
                    if self._endpoint_for(request) == endpoint:
                        after = answer.headers.get("Retry-After", "")
                        pause = int(after) if after.isdecimal() else 1
                elif answer.status in (502, 503, 504) or isinstance(error, errors.UpgradePending):
                    self.leave(endpoint)
                elif isinstance(error, errors.NoSuchCall):
                    if len(tried) == len(self.endpoints):
                        break
                    self.leave(endpoint)  # another node may have a later release
                elif request.is_idempotent and _is_verdict(error, answer):
                    self._count_call()
                    raise error
                else:
                    break
            if self._endpoint_for(request) in tried:
                failures += 1
                pause += backoff(failures)
            if (
                (request.source and not request.source.can_repeat())
                or (request.may_be_written and not request.is_idempotent)
                or len(untrusted) == len(self.endpoints)
                or now() + pause + reserve >= deadline
                or await (stop or self.closed).wait(pause)
            ):
                break
        if request.may_be_written:
            raise errors.OutcomeUnknown(f"the write may have happened: {error}") from error
        raise errors.Closed("the client is closed") if self.closed.is_set() else error

    def _attempt(
        self, runtime: Runtime, endpoint: str, request: Request, timeout: float
    ) -> Coro[Answer]:
        if not request.may_share:
            return self._exchange(runtime, endpoint, request, timeout)
        alone = functools.partial(self._exchange, runtime, endpoint, request)
        post = functools.partial(self._post_pipeline, runtime, endpoint, request.writes)
        return self._batchers[endpoint, request.writes].send(alone, request.as_item, post, timeout)

    async def _post_pipeline(
        self, runtime: Runtime, endpoint: str, writes: bool, body: bytes, timeout: float
    ) -> Answer:
        pipeline = write_request("/pipeline", body, idempotent=False)
        if not writes:
            del pipeline.headers["Prefer"]  # a read is not strict alone, either
        return await self._exchange(runtime, endpoint, pipeline, timeout)

    async def _exchange(
        self, runtime: Runtime, endpoint: str, request: Request, timeout: float
    ) -> Answer:
        body = request.source.chunks() if request.source else request.body
        headers = self._headers | request.headers
        response = await runtime.request(
            endpoint, request.method, request.path, headers, body, timeout
        )
        content = None
        if not (request.streams and response.status in _SUCCESS):
            try:
                content = json.loads((await response.read_all(timeout)).decode())
            except ValueError:
                pass
            except BaseException:
                response.close()
                raise
        return Answer(response.status, response.headers, content, response)


def _find_error(request: Request, answer: Answer, endpoint: str) -> errors.Error | None:
    is_object = isinstance(answer.json, dict)
    if answer.status in _SUCCESS and (is_object or request.streams):
        if request.is_range and "Preference-Applied" not in answer.headers:
            message = f"a list with start, end or reverse needs release 0.4.0 at {endpoint}"
            return errors.UpgradePending(message)
        return None
    if is_object and "error_type" in answer.json:
        error = errors.Error.from_response(answer.json)
        if isinstance(error, errors.NoSuchCall):
            error.args = (f"no such path: {endpoint}{request.path.partition('?')[0]}",)
        return error
    if answer.status in (429, 502, 503, 504):
        return errors.Unavailable(f"a proxy at {endpoint} answered {answer.status}")
    return errors.BadResponse(f"{endpoint} is not an INSI server ({answer.status})")


@contextlib.contextmanager
def _lend_slot(idle: list[tuple[str, int]], request: Request) -> Iterator[None]:
    """Gives a write a slot, in which the cluster remembers it instead of under its key."""
    try:
        name, number = idle.pop()
    except IndexError:
        name, number = os.urandom(16).hex(), 0
    request.headers["Idempotency-Slot"] = f"{name}:{number + 1}"
    try:
        yield
    finally:  # the next number also shuts out a late copy of a write that was given up
        idle.append((name, number + 1))


def _leaves_outcome_open(error: errors.Error, answer: Answer) -> bool:
    """A node says so itself. A proxy that fails cannot know what the node has done."""
    is_from_proxy = error.error_type is None
    return isinstance(error, errors.OutcomeUnknown) or (is_from_proxy and answer.status >= 500)


def _is_verdict(error: errors.Error, answer: Answer) -> bool:
    """Whether a refusal came from the log, and so also speaks for earlier attempts."""
    if error.error_type is None:
        return False
    return answer.status in (404, 409, 412) or "Idempotency-Replayed" in answer.headers


def _parse_token(token: str | None) -> str:
    if not (token := Secret((token or "").strip())):
        raise ValueError("no token: pass one to connect(), or set INSI_API_KEY")
    if not (token.isascii() and token.isprintable()):  # the HTTP libraries would print it
        raise ValueError("the token has characters that are not printable ASCII")
    return token

"""Notices a silent node, and moves its open requests to a node that is ready.

A healthy request only enters a set, and leaves it. A task runs while requests are overdue.
"""

import contextlib
import math
import os
import threading
from dataclasses import dataclass, field

from .request import UNAVAILABLE, OnMove
from .router import Router
from .runtime import Exchange, Mailbox, NetworkError, Runtime, now, parse_json

_SILENCE = 1.0  # before a probe, and between two rounds
_HEAD_START = 0.5  # of each probe over the next one; a node that is alive answers by then
_PROBE_TIMEOUT = 2.0
_HIDDEN_FOR = 30.0
_ABANDONED_FOR = 6.0  # an idle client stops probing when the attempt would have timed out


@dataclass(slots=True, eq=False)
class _Node:
    """The requests at one endpoint. Each number is the time of the last such event."""

    endpoint: str
    open: set["_Observed"] = field(default_factory=set)
    answered: float = -math.inf
    probed: float = -math.inf
    hidden: float = -math.inf
    left: float = -math.inf
    abandoned: float = -math.inf
    """When the oldest unanswered request began that its caller has given up."""

    @property
    def has_abandoned(self) -> bool:
        return self.abandoned >= max(self.answered, self.left, now() - _ABANDONED_FOR)

    @property
    def is_hidden(self) -> bool:
        return now() < self.hidden + _HIDDEN_FOR

    def due(self) -> float:
        """When it needs a probe."""
        began = min((exchange.began for exchange in self.open.copy()), default=math.inf)
        if self.has_abandoned:
            began = min(began, self.abandoned)
        return math.inf if self.is_hidden else max(began, self.answered, self.probed) + _SILENCE


class _Observed(Exchange):
    def __init__(self, prober: "Prober", node: _Node, may_move: bool, on_move: OnMove) -> None:
        self.began, self.may_move, self.patience = now(), may_move, prober.patience
        self._prober, self._node, self.on_move = prober, node, on_move
        self.open = node.open

    def on_silence(self) -> None:
        self._prober.wake()

    def on_data(self) -> None:
        self._node.answered = now()

    def begin(self) -> None:
        self.open.add(self)

    def end(self, error: BaseException | None) -> None:
        node, self.interrupt = self._node, None
        self.open.discard(self)
        if error is None:
            node.answered = now()
        elif isinstance(error, NetworkError):
            error.moved = self.is_broken_off
        elif not isinstance(error, GeneratorExit):  # a deadline of the caller's own
            if not node.has_abandoned:
                node.abandoned = max(self.began, node.answered)
            self._prober.wake()


class Prober:
    """Serves all sessions of a client in one process. Its runtime has its own connections."""

    def __init__(self, runtime: Runtime, router: Router) -> None:
        self.pid = os.getpid()
        self.patience = _SILENCE if len(router.endpoints) > 1 else math.inf
        self._runtime, self._router = runtime, router
        self._nodes = {endpoint: _Node(endpoint) for endpoint in router.endpoints}
        self._closed = runtime.flag()
        self._lock = threading.RLock()  # for `_is_running`; never held across an await
        self._is_running = False
        self._next_round = 0.0

    def observe(self, endpoint: str, may_move: bool, on_move: OnMove) -> _Observed:
        """Call its `begin` and `end` around a request. `may_move` allows breaking that off."""
        node, router = self._nodes[endpoint], self._router
        exchange = _Observed(self, node, may_move, on_move)
        # A batch, for example, has chosen its endpoint just before the client left that.
        is_late = may_move and exchange.began < node.left + _HEAD_START
        if is_late and endpoint not in (router.endpoint, router.home):
            raise NetworkError(TimeoutError(), sent=False)
        return exchange

    def wake(self) -> None:
        owes_task = False
        try:
            with self._lock:
                if self._is_running or self.patience == math.inf or self._closed.is_set():
                    return
                self._is_running = owes_task = True
            owes_task = not self._runtime.spawn_optional(self._run())
        finally:
            if owes_task:
                self._is_running = False

    async def close(self) -> None:
        self._closed.set()
        await self._runtime.close()

    def _is_needed(self) -> bool:
        """Younger requests call `wake` themselves, so steady calls keep no task alive."""
        old = now() - _SILENCE / 2
        with self._lock:
            is_needed = self._is_running = not self._closed.is_set() and any(
                node.has_abandoned or any(exchange.began < old for exchange in node.open.copy())
                for node in self._nodes.values()
            )
        return is_needed

    async def _run(self) -> None:
        try:
            while self._is_needed():
                node = min(self._nodes.values(), key=_Node.due)
                if (pause := max(node.due(), self._next_round) - now()) > 0:
                    await self._closed.wait(min(pause, _SILENCE))
                    continue
                node.probed, self._next_round = now(), now() + _SILENCE
                if ready := await self._find_better(node):
                    self._leave(node, ready)
        except BaseException:  # a program may cancel all tasks, and continue
            self._is_running = False
            raise

    async def _find_better(self, silent: _Node) -> _Node | None:
        """One round. Returns a node that is ready before `silent` has answered anything."""
        others = (self._nodes[endpoint] for endpoint in self._router.others(silent.endpoint))
        unasked = [silent, *(node for node in others if not node.is_hidden)]
        results: Mailbox[tuple[_Node, bool]] = self._runtime.mailbox()
        pending: set[_Node] = set()
        while (unasked or pending - {silent}) and not self._closed.is_set():
            if unasked:
                pending.add(node := unasked.pop(0))
                self._runtime.spawn_optional(self._probe(node, results))
            result = await results.get(_HEAD_START if unasked else _PROBE_TIMEOUT)
            if silent.answered >= silent.probed or silent.is_hidden or not (result or unasked):
                break
            if result:
                node, is_ready = result
                if is_ready:
                    return node
                pending.remove(node)
        return None

    async def _probe(self, node: _Node, results: Mailbox[tuple[_Node, bool]]) -> None:
        is_ready = False
        with contextlib.suppress(NetworkError):
            response = await self._runtime.request(
                node.endpoint, "GET", "/readyz", {}, None, _PROBE_TIMEOUT, Exchange()
            )
            match response.status, parse_json(await response.read_all(_PROBE_TIMEOUT)):
                case 200, {"status": "ok"}:
                    node.answered, is_ready = now(), True
                case status, _ if status not in UNAVAILABLE:
                    node.hidden = now()
        results.put((node, is_ready))

    def _leave(self, silent: _Node, ready: _Node) -> None:
        self._router.leave(silent.endpoint, to=ready.endpoint)
        silent.left = now()
        for exchange in silent.open.copy():
            if exchange.on_move:
                exchange.on_move(silent.endpoint)
            elif exchange.may_move:
                exchange.break_off()

"""Chooses the endpoint for calls: the leader's if possible, and the next one after a failure."""

from collections.abc import Callable

from .runtime import Coro, now

type Ping = Callable[[str], Coro[tuple[str, str] | None]]
"""Asks an endpoint for the names of its node and of the leader."""

PING_TIMEOUT = 2.0
_CALLS_PER_CHECK = 20
_CHECK_INTERVAL = 2.0
_PAUSE_AFTER_FAILURE = 10.0
_RETRY_INTERVAL = 30.0


class Router:
    """Calls trigger the checks, so an idle client sends nothing, and a fork has no task to lose."""

    def __init__(self, endpoints: list[str], follow_leader: bool) -> None:
        self.endpoint = endpoints[0]
        self.home = endpoints[0]
        """For streams. Only failures move it, because a node limits its streams."""
        self.endpoints = endpoints
        self._follows = follow_leader and len(endpoints) > 1
        self._calls = 0  # since the last check
        self._failures = 0
        self._next_check = now() + _CHECK_INTERVAL
        self._leader, self._next_search = "", 0.0

    def others(self, endpoint: str) -> list[str]:
        """All other endpoints, beginning with the next one."""
        place = self.endpoints.index(endpoint)
        return self.endpoints[place + 1 :] + self.endpoints[:place]

    def leave(self, endpoint: str, to: str | None = None) -> None:
        """Moves to `to` or the next endpoint, unless another call has done so already."""
        self._failures += 1
        self._next_check = now() + _PAUSE_AFTER_FAILURE
        following = to or next(iter(self.others(endpoint)), endpoint)
        if self.endpoint == endpoint:
            self.endpoint = following
        if self.home == endpoint:
            self.home = following

    def return_home(self, endpoint: str) -> None:
        """Moves calls back to the streams' node after a 429, because limits count per node."""
        if self.endpoint == endpoint:
            self._failures += 1
            self.endpoint, self._next_check = self.home, now() + _RETRY_INTERVAL

    def count_call(self) -> bool:
        """Notes a call that a node has served. Returns whether to start `check` now."""
        self._calls += 1
        if not self._follows or self._calls < _CALLS_PER_CHECK or now() < self._next_check:
            return False
        self._calls = 0
        self._next_check = now() + _RETRY_INTERVAL  # stays if a proxy hides /ping
        return True

    async def check(self, ping: Ping) -> None:
        """Moves to the leader, unless an endpoint fails meanwhile."""
        failures, endpoint = self._failures, self.endpoint
        if not (names := await ping(endpoint)):
            return
        node, leader = names
        # Searches for one leader are rare: it may be out of reach, or behind load balancers.
        if leader not in ("", node) and (leader != self._leader or now() >= self._next_search):
            self._next_search = now() + _RETRY_INTERVAL
            for other in self.endpoints:
                if other != endpoint and await ping(other) == (leader, leader):
                    endpoint = other
                    break
        self._leader = leader
        if self._failures == failures:
            self.endpoint, self._next_check = endpoint, now() + _CHECK_INTERVAL

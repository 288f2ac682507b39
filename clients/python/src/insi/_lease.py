"""What locks and jobs share: a time to live that is renewed, and the signal of its end."""

import contextlib
import math
import os
import threading
from collections.abc import Iterable, Iterator

from . import errors
from ._net.outages import is_outage
from ._net.request import Request, write_request
from ._net.runtime import Flag, Task, log, now
from ._net.session import ATTEMPT_TIMEOUT, Reply, Session, backoff
from ._values import Duration, Json, seconds

_SHORTEST_ATTEMPT = 0.25  # otherwise no renewal of a very short lease would ever succeed

_GONE = (
    errors.LockLost,
    errors.LeaseLost,
    errors.QueueNotFound,
    errors.AuthenticationFailed,
    errors.Closed,
)


async def send_renewal(
    session: Session, request: Request, ttl: float, timeout: float, stop: Flag | None = None
) -> Reply:
    """Leaves a silent node early enough to reach another one within `ttl`."""
    attempt = min(max(ttl / 4, _SHORTEST_ATTEMPT), ATTEMPT_TIMEOUT)
    return await session.send_until(request, now() + timeout, attempt_timeout=attempt, stop=stop)


class Signal:
    """Something that happens once. It is used like an `Event`."""

    def __init__(self, flag: Flag) -> None:
        self._flag = flag

    def is_set(self) -> bool:
        return self._flag.is_set()

    def __bool__(self) -> bool:
        return self.is_set()

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Waits up to `timeout` seconds. Returns whether it has happened."""
        return await self._flag.wait(None if timeout is None else seconds(timeout))


class Lost(Signal):
    """Signals that a lock or a job is no longer ours.

    It reads the clock itself. So it is right even in a process that has just been paused, before
    any other thread or task has run.
    """

    def __init__(self, session: Session, expiry: float) -> None:
        super().__init__(session.runtime.flag())
        self._expiry = expiry

    def is_set(self) -> bool:
        if now() >= self._expiry:
            self._flag.set()
        return self._flag.is_set()

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Waits for the loss, up to `timeout` seconds. Returns whether it has happened."""
        deadline = math.inf if timeout is None else now() + seconds(timeout)
        while not self.is_set() and now() < deadline:
            await self._flag.wait(min(self._expiry, deadline) - now())
        return self.is_set()


class WatchedLost(Lost):
    """A handler's view of a `Lost`. The library's own checks must use the original."""

    def __init__(self, original: Lost) -> None:
        self._original = original
        self._was_seen = False

    def is_set(self) -> bool:
        if is_lost := self._original.is_set():
            self._was_seen = True
        return is_lost

    async def wait(self, timeout: Duration | None = None) -> bool:
        return await self._original.wait(timeout) and self.is_set()


class Turn:
    """The place of a transaction after those that hold its jobs, and have begun before it."""

    def __init__(self, session: Session, ahead: list["Turn"]) -> None:
        self.ended = session.runtime.flag()
        self.since = now()
        """When it began, or when it or one ahead has last succeeded."""
        self.pid, self.thread = os.getpid(), threading.get_ident()
        self._ahead = ahead
        self._timeout = session.timeout

    async def wait(self) -> None:
        """Raises Unavailable after a timeout without any success, so that an outage ends a line."""
        while self._ahead:
            await (other := self._ahead[-1]).ended.wait()
            self._ahead[-1:] = other._ahead  # it has some left if it was cancelled
            self.since = max(self.since, other.since)
            if now() >= self.since + self._timeout:
                raise errors.Unavailable("earlier commits that hold the job have timed out")


def last_turns(leases: Iterable["Lease | None"]) -> list[Turn]:
    return [turn for lease in leases if lease for turn in lease.running_extensions()[-1:]]


class Lease:
    """Counts its time from when a request was sent, so it ends here before it does in the cluster.

    A renewal sends `body` to `path`, with the seconds in the field `field`. `name` is for the log.
    """

    is_revoked = False
    """The cluster has answered that the lease no longer exists."""
    _is_loss_logged = False

    def __init__(
        self,
        session: Session,
        name: str,
        path: str,
        body: Json,
        field: str,
        ttl: float,
        expiry: float,
    ) -> None:
        self.name = name
        self.ttl = ttl
        self.lost = Lost(session, expiry)
        self._session = session
        self._path, self._body, self._field = path, body, field
        self._keeper: Task | None = None
        self._is_returned = False
        self._extensions: list[Turn] = []  # the transactions that hold the job, and have not ended

    @property
    def left(self) -> float:
        return self.lost._expiry - now()

    @property
    def _until_renewal(self) -> float:
        return self.left - self.ttl * 2 / 3

    @property
    def is_due(self) -> bool:
        """Whether it is time for a renewal."""
        return self._until_renewal <= 0

    async def renew(self, ttl: float, timeout: float, stop: Flag | None = None) -> None:
        request = write_request(self._path, self._body | {self._field: ttl})
        began = now()  # a replayed response stands for the first attempt
        try:
            await send_renewal(self._session, request, ttl, timeout, stop)
        except _GONE as error:
            if not is_outage(error):
                self.revoke()
            raise
        self.ttl, self.lost._expiry = ttl, began + ttl

    async def confirm(self) -> None:
        """Renews at once if a wait has used up the time. Call it before anybody sees `lost`."""
        if self.is_due:
            await self.renew(self.ttl, self._session.timeout)
        if self.is_due:  # that took long, for example because a node has failed
            await self.renew(self.ttl, self._session.timeout)

    def keep(self) -> None:
        """Renews in the background from now on."""
        self._keeper = self._keeper or self._session.runtime.spawn(self._keep())

    async def _keep(self) -> None:
        failures = 0
        while not await self.lost.wait(backoff(failures) if failures else self._until_renewal):
            try:
                await self.renew(self.ttl, min(self.left, self._session.timeout), self.lost._flag)
                failures = 0
            except errors.Error as error:
                failures += 1
                if not (self._is_returned or self._is_loss_logged):
                    self._is_loss_logged = self.is_revoked
                    log.warning("cannot renew %s: %r", self.name, error)
        if not (failures or self._is_returned or self.is_revoked):
            cause = "the process was paused, or code has held the GIL or blocked the event loop"
            log.warning("the renewal of %s came too late: %s", self.name, cause)

    @contextlib.contextmanager
    def extending(self, turn: Turn) -> Iterator[None]:
        """Surrounds a transaction that extends the lease, so that `join` waits for it."""
        self._extensions.append(turn)
        try:
            yield
        finally:
            self._extensions.remove(turn)

    def running_extensions(self) -> list[Turn]:
        """Those that can end while the caller waits.

        Those of a fork's parent cannot. Nor can one that a signal handler has interrupted in this
        thread, and the others may be waiting for that one.
        """
        if not self._extensions or self._session.runtime.can_cancel:  # tasks share their thread
            return self._extensions
        pid, thread = os.getpid(), threading.get_ident()
        turns = [turn for turn in self._extensions.copy() if turn.pid == pid]
        return [] if any(turn.thread == thread for turn in turns) else turns

    async def join_extensions(self) -> None:
        for turn in self.running_extensions().copy():
            await turn.ended.wait()

    def revoke(self) -> None:
        self.is_revoked = True
        self.lost._flag.set()

    def explains(self, error: BaseException) -> bool:
        """Whether the error only says that the cluster has taken the job away."""
        return self.is_revoked and isinstance(error, errors.LeaseLost | errors.QueueNotFound)

    def log_loss(self, error: BaseException) -> None:
        """Logs one line in all, because this is also how a cancelled job ends."""
        if not self._is_loss_logged:
            self._is_loss_logged = True
            log.warning("%s is no longer ours: %r", self.name, error)

    def end(self) -> None:
        """The holder gives it up."""
        self._is_returned = True
        self.lost._flag.set()

    async def join(self) -> None:
        """Waits until no renewal is under way. Call it after `end`."""
        if self._keeper:
            await self._keeper.join()
        await self.join_extensions()

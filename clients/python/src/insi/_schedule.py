"""Schedules: the times of a cron expression, and the claim that pushes a job once for each."""

import bisect
import re
import time
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from . import errors
from ._background import FATAL
from ._runtime import Flag, log
from ._session import Session, backoff
from ._tx import Call, commit, make_call
from ._values import read_entry

_DAY = 86400


class Cron:
    """The times of an expression, in seconds since 1970.

    cronsim only matches the face of the clock. The rules for daylight saving time are ours, because
    all three libraries must agree on them.
    """

    def __init__(self, expression: str, tz: str | None) -> None:
        try:
            self._zone = UTC if tz is None else ZoneInfo(tz)
        except (KeyError, OSError, ValueError):
            raise ValueError(f"unknown time zone {tz!r}") from None
        if len(fields := expression.split()) != 5:
            raise ValueError(f"cron expression {expression!r} must have five fields")
        self._follows_clock = bool(re.fullmatch(r"\*(/\d+)?", fields[1]))
        # If both day fields are restricted, either is enough. cronsim takes */2 for unrestricted.
        for place, whole in ((2, "1-31"), (4, "0-6")):
            fields[place] = re.sub(r"^\*(?=/(?!1$))", whole, fields[place])
        self._expression = " ".join(fields)
        try:
            self.next(int(time.time()))
        except CronSimError as error:
            raise ValueError(f"cron expression {expression!r}: {str(error).lower()}") from None

    def next(self, after: int) -> int:
        # If the clock is about to go back, readings that have passed will come again.
        start = after + min(self._offset(after), self._offset(after + _DAY))
        later: list[int] = []
        for face in CronSim(self._expression, _face(start)):
            moments = self._moments(face)
            later += [moment for moment in moments if moment > after]
            if moments and moments[0] > after:
                return min(later)
        raise CronSimError("no such day")

    def latest(self, after: int, until: int) -> int | None:
        """The last time in `after < time <= until`. An outage may have lasted for years."""
        before = bisect.bisect_right(range(after, until), until, key=self.next)
        return self.next(after + before - 1) if before else None

    def _offset(self, moment: int) -> int:
        offset = datetime.fromtimestamp(moment, self._zone).utcoffset()
        return int(offset.total_seconds()) if offset else 0

    def _moments(self, face: datetime) -> list[int]:
        """When the schedule runs for this reading of the clock."""
        first, second = (int(face.replace(tzinfo=self._zone, fold=n).timestamp()) for n in (0, 1))
        if first <= second:
            return [first, second] if self._follows_clock else [first]
        if self._follows_clock:
            return []
        skipped = range(second, first + 1)  # the jump lies in between
        return [skipped[bisect.bisect_left(skipped, self._offset(first), key=self._offset)]]


def _face(seconds: int) -> datetime:
    return datetime.fromtimestamp(seconds, UTC).replace(tzinfo=None)


async def run_schedule(session: Session, key: str, cron: Cron, push: Call, stop: Flag) -> None:
    failures = 0
    while not stop.is_set():
        moment = time.time()
        try:
            await _claim(session, key, cron, push, moment)
        except errors.Conflict:  # another program was faster, perhaps with an earlier time
            continue
        except FATAL:
            raise
        except errors.Error as error:
            log.warning("cannot claim a time of %r: %r", key, error)
            failures += 1
            await stop.wait(backoff(failures, first=0.2, longest=5))
            continue
        failures, due = 0, cron.next(int(moment))
        # Timers do not notice that the clock was set, or that the machine was suspended.
        while (left := due - time.time()) > 0 and not await stop.wait(min(left, 1)):
            pass


async def _claim(session: Session, key: str, cron: Cron, push: Call, moment: float) -> None:
    try:
        last = read_entry(key, await session.read("/get", key=key), "values").value
    except errors.NotFound:  # a new schedule has missed nothing
        await session.write("/setnx", key=key, value=str(int(moment * 1000)))
        return
    if not (isinstance(last, str) and last.isdecimal()):
        raise errors.NotANumber(f"key {key!r} does not hold the time of a schedule")
    if (due := cron.latest(min(int(last) // 1000, int(moment)), int(moment))) is not None:
        swap = {"key": key, "old_value": last, "new_value": str(due * 1000)}
        await commit(session, [make_call(f"cas({key!r})", "/cas", swap), push])

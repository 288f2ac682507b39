"""Schedules: the times of a cron expression, and the claim that pushes a job once for each."""

import bisect
import contextlib
import json
import re
import time
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from .. import errors
from .._background import is_fatal
from .._data import Values
from .._net.runtime import Flag, log
from .._net.session import Session, backoff
from .._tx import Call, commit, make_call
from .._values import Value
from .claims import FutureCheck

_DAY = 86400
_FIELD_SIZES = (60, 24, 31, 12, 7)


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
        self.text, self.tz = " ".join(fields), tz or "UTC"
        fields = [re.sub(r"^\*/0*1$", "*", field) for field in fields]
        self.warning = _find_pitfall(fields)
        self._follows_clock = bool(re.fullmatch(r"\*(/\d+)?", fields[1]))
        # If both day fields are restricted, either is enough. cronsim takes */2 for unrestricted.
        for place, whole in ((2, "1-31"), (4, "0-6")):
            fields[place] = re.sub(r"^\*(?=/)", whole, fields[place])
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


def _find_pitfall(fields: list[str]) -> str | None:
    for field, size in zip(fields, _FIELD_SIZES, strict=True):
        if any(int(step) > size for step in re.findall(r"/(\d+)", field)):
            return "has a step beyond the range of its field, so it runs more often than that"
    days = fields[2], fields[4]
    if "*" not in days and "*" in "".join(days):
        return "restricts both day fields, one with a *; cron may choose other days, so use a range"
    return None


def _parse_record(value: Value) -> tuple[str, object, int] | None:
    """The expression, zone and `since` of a record, or None if the value is something else."""
    with contextlib.suppress(ValueError):
        match json.loads(value):
            case {"cron": str(cron), **rest} if isinstance(since := rest.get("since") or 0, int):
                return cron, rest.get("tz") or "UTC", since
    return None


class Schedule:
    """This program's part in a schedule. Its times are in milliseconds since 1970."""

    def __init__(self, session: Session, queue: str, name: str, cron: Cron, push: Call) -> None:
        self.key, self._record_key = f"{queue}/schedule/{name}", f"{queue}/cron/{name}"
        self._session, self._values = session, Values(session)
        self._cron, self._push = cron, push
        self._check_future = FutureCheck(self.key)
        self._started = int(time.time() * 1000)
        self._checked: int | None = None  # when `_claim` last succeeded
        if cron.warning:
            log.warning("the cron expression %r %s", cron.text, cron.warning)

    async def run(self, stop: Flag) -> None:
        failures, since = 0, None
        while not stop.is_set():
            try:
                if since is None:
                    since = await self._store_record()
                moment = time.time()
                since = min(since, int(moment * 1000))  # the clock may have been set back
                await self._claim(since, int(moment * 1000))
            except errors.Conflict:  # another program was faster, perhaps with an earlier time
                continue
            except errors.Error as error:
                if is_fatal(error):
                    raise
                log.warning("cannot claim a time of %r: %r", self.key, error)
                failures += 1
                await stop.wait(backoff(failures, first=0.2, longest=5))
                continue
            failures, due = 0, self._cron.next(int(moment))
            # Timers do not notice that the clock was set, or that the machine was suspended.
            while moment <= (now := time.time()) < due and not await stop.wait(min(due - now, 1)):
                pass

    async def _store_record(self) -> int:
        """Returns the time before which nothing is made up.

        A program calls this once, so that the `since` of another version takes no time from it.
        """
        key, cron = self._record_key, self._cron
        record: dict[str, object] = {"cron": cron.text, "tz": cron.tz}
        if entry := await self._values.get(key):
            if not (stored := _parse_record(entry.value)):
                log.warning("%r holds other data, so changes of the schedule go unnoticed", key)
                return 0
            text, tz, since = stored
            if (text, tz) == (cron.text, cron.tz):
                FutureCheck(key)(since)
                return min(since, self._started)
            record["since"] = self._started
        try:
            value = json.dumps(record, separators=(",", ":"))
            await self._values._unchanged(key, entry).set(key, value).commit()
        except errors.QuotaExceeded as error:  # claims need no more space, and can continue
            log.warning("cannot store %r: %r", key, error)
        return self._started if entry else 0

    async def _claim(self, since: int, now: int) -> None:
        if entry := await self._values.get(self.key):
            if not (isinstance(entry.value, str) and entry.value.isdecimal()):
                raise errors.NotANumber(f"key {self.key!r} does not hold the time of a schedule")
            after = max(int(entry.value), since)
        else:  # a new schedule has missed nothing, and a deleted value must not cost a time
            after = min(self._checked or now, now)
        self._check_future(after)
        due = self._cron.latest(min(after, now) // 1000, now // 1000)
        value = str(due * 1000 if due else now)
        if not entry:
            claim = make_call(f"create({self.key!r})", "/setnx", {"key": self.key, "value": value})
            await commit(self._session, [claim, self._push] if due else [claim])
        elif due:
            swap = {"key": self.key, "old_value": entry.value, "new_value": value}
            await commit(self._session, [make_call(f"cas({self.key!r})", "/cas", swap), self._push])
        self._checked = now

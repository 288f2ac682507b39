"""The log of a node: parsed lines, waiting for an event, and what must never stand in it."""

import functools
import os
import re
import shlex
import signal

from .wait import WAIT_SECONDS, is_polling, until

LINE = re.compile(r"^(\d{4}-\d\d-\d\dT\S+Z) (debug|info|warn|error) (.*)$")
ALARMS = re.compile(
    r"AddressSanitizer|LeakSanitizer|runtime error:|UndefinedBehavior"
    r"|event=check_failed|Assertion .* failed|panic:|Segmentation fault"
    r"|event=(verdicts_differ|state_differs|state_of_member_differs|states_differ)"
    r"|event=(map_check_failed|map_repair_failed|log_check_failed|log_damaged|snapshot_damaged)\b"
)
CRASH_SIGNALS = (signal.SIGILL, signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGSEGV)


class Line:
    def __init__(self, text):
        self.text = text
        found = LINE.match(text)
        self.time, self.level, self.rest = found.groups() if found else ("", "", "")

    @functools.cached_property
    def fields(self):
        try:
            words = shlex.split(self.rest)
        except ValueError:
            words = self.rest.split()
        return dict(word.split("=", 1) for word in words if "=" in word)

    @property
    def event(self):
        return self.fields.get("event", "")

    def __repr__(self):
        return self.text


class Log:
    """A line may follow the answer that it belongs to, so a test waits for it. `since` is a size()
    of earlier, and `fields` are the values that a line must have."""

    def __init__(self, path, is_growing):
        self.path = path
        self.is_growing = is_growing  # returns whether the writer still runs

    def size(self):
        return os.path.getsize(self.path) if os.path.exists(self.path) else 0

    def text(self, since=0):
        if not os.path.exists(self.path):
            return ""
        with open(self.path, "rb") as file:
            file.seek(since)
            return file.read().decode("utf-8", "backslashreplace")

    def lines(self, since=0):
        return [Line(text) for text in self.text(since).splitlines()]

    def so_far(self, event, since=0, **fields):
        """The lines of an event, at once. Only for a line that is promised to precede something
        that the test has seen, and for loads and measurements, which accept any result."""
        wanted = {key: str(value) for key, value in fields.items()}
        lines = (Line(text) for text in self.text(since).splitlines() if event in text)
        return [
            line
            for line in lines
            if line.event == event
            and all(line.fields.get(key) == value for key, value in wanted.items())
        ]

    def find(self, event, since=0, **fields):
        """The lines of an event, in the log of a stopped node or in a condition of `until`."""
        assert is_polling.get() or not self.is_growing(), (
            f"{event} may not be logged yet: use wait_for, wait_all or lacks"
        )
        return self.so_far(event, since, **fields)

    def lacks(self, event, since=0, **fields):
        return not self.so_far(event, since, **fields)

    def wait_all(self, event, since=0, timeout=WAIT_SECONDS, at_least=1, **fields):
        until(
            lambda: len(self.find(event, since, **fields)) >= at_least,
            f"{at_least} log line {event} {fields}",
            timeout,
        )
        return self.so_far(event, since, **fields)

    def wait_for(self, event, since=0, timeout=WAIT_SECONDS, **fields):
        return self.wait_all(event, since, timeout, **fields)[0]

    def expect_if(self, is_expected, event, since=0, **fields):
        """Waits for the event if it is expected. Otherwise it must be absent."""
        lines = self.wait_all(event, since, at_least=int(is_expected), **fields)
        assert is_expected or not lines, lines

    def problems(self, allowed=(), since=0):
        """Errors, alarms and crashes that no pattern of the test allows. A pattern allows an alarm
        or a crash only if it matches the words that report it, such as "signal=7"."""
        found, hung = [], set()
        for line in self.lines(since):
            grave = ALARMS.search(line.text)
            if ended := re.search(r"event=child_(hung|exited) .*child_pid=(\d+)", line.text):
                if ended[1] == "hung":
                    hung.add(ended[2])  # insid ends it with SIGABRT
                elif ended[2] not in hung and int(line.fields.get("signal", 0)) in CRASH_SIGNALS:
                    grave = re.search(r"signal=\d+", line.text)
            if line.level == "error" or grave:
                named = grave[0].removeprefix("event=") if grave else ""
                matches = (re.search(pattern, line.text) for pattern in allowed)
                if not any(match and named in match[0] for match in matches):
                    found.append(line.text)
        return found

    def secrets(self, secrets, since=0):
        """Those of the given secrets that stand in the log: none ever may."""
        text = self.text(since)
        return [secret for secret in secrets if secret in text]


def wait_for_any(nodes, event, **fields):
    """Until one of these nodes has logged the event."""
    until(
        lambda: any(node.log.find(event, **fields) for node in nodes), f"log line {event} {fields}"
    )

"""Durations that a busy machine can miss without any fault of the product.

A test that needs something to happen within a time has the mark `timing`, and runs alone. The
hooks in conftest.py fail a test that lacks the mark, and checks an upper bound or gives the product
a short timer. The mark `expiry` allows short timers that only have to run out.
Lower bounds ("not before") are plain assertions: no load can break them."""

import contextlib
import re

SHORT_SECONDS = 3  # a busy machine can hold a process up for a good part of this
FIELD = re.compile(rb'"(ttl|lease|timeout|expire_after)": ?(\d[\d.]*)[,}]')
FLAG = re.compile(r"(--(?:ttl|lease|timeout|job-timeout|expire-after))[ =](\d[\d.]*)(m?s)\b")

# What the running test has done.
bounds = []
missed = []
short_timers = set()


def expect_below(duration, bound, what="the duration"):
    """duration and bound have the same unit. A missed bound fails the test at its end, so its other
    checks still run."""
    bounds.append(what)
    if not duration < bound:
        missed.append(f"too slow: {what}: {duration:.4g} is not below {bound:.4g}")


def note_timer(name, seconds):
    if 0 < seconds <= SHORT_SECONDS:
        short_timers.add(f"{name}={seconds:g}")


def note_fields(body):
    """Notes the timers in JSON that a node or a driver has received."""
    for name, seconds in FIELD.findall(body):
        note_timer(name.decode(), float(seconds))


def note_flags(arguments):
    """Notes the timers among the arguments of insic."""
    for flag, number, unit in FLAG.findall(" ".join(map(str, arguments))):
        note_timer(flag, float(number) / (1000 if unit == "ms" else 1))


@contextlib.contextmanager
def expiring():
    """As the mark `expiry`, for one block: in a helper, or in a test with other timers."""
    before = set(short_timers)
    yield
    short_timers.intersection_update(before)


def take_problems(marks):
    """Why the running test fails, given the names of its marks. Forgets what the test has done."""
    problems = list(missed)
    if bounds and "timing" not in marks:
        problems.append(f"lacks the mark timing, but has an upper bound of {bounds[0]}")
    if short_timers and not marks & {"timing", "expiry"}:
        problems.append(
            f"has short timers ({', '.join(sorted(short_timers))}): make them longer than "
            f"{SHORT_SECONDS} s, or add the mark timing or expiry"
        )
    for noted in (bounds, missed, short_timers):
        noted.clear()
    return problems

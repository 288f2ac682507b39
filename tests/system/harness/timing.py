"""Upper bounds of durations, which a busy machine can miss without any fault of the product.

A test that checks one has the mark `timing`. A missed bound does not end the test, so its other
checks still run. If they all pass, tests/suite.py repeats the test once, alone, with the same seed.
Lower bounds ("not before") are plain assertions: no load can break them."""

TOO_SLOW = "too slow:"  # begins the report of a test that has only missed such bounds

missed = []  # by the running test


def expect_below(duration, bound, what="the duration"):
    """duration and bound have the same unit."""
    if not duration < bound:
        missed.append(f"{what}: {duration:.4g} is not below {bound:.4g}")

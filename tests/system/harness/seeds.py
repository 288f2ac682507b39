"""Seeds of random tests. All follow from the seed of the run, INSI_TEST_SEED, and the test's name.

So one variable makes a test draw the same numbers again, alone or among others. Real processes
still meet them at other moments."""

import os
import random

VARIABLE = "INSI_TEST_SEED"

_chance = random.Random()


def of_run():
    """Chooses the seed if the variable has none. Processes that start later inherit it."""
    if not os.environ.get(VARIABLE):
        os.environ[VARIABLE] = str(random.SystemRandom().randrange(1 << 32))
    return os.environ[VARIABLE]


def begin(test):
    """Starts the seeds of this test, and seeds the functions of the module random."""
    _chance.seed(f"{of_run()} {test}")
    random.seed(draw())


def draw():
    """The next seed of the running test."""
    return _chance.randrange(1 << 32)

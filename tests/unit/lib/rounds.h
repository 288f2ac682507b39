/* rounds.h - the two sizes of a seeded, randomized or exhaustive test. */
#ifndef INSI_TESTS_UNIT_LIB_ROUNDS_H
#define INSI_TESTS_UNIT_LIB_ROUNDS_H

#include <stdlib.h>

/* Returns `full` if the environment has INSI_TEST_FULL, as in `make test-long`, and else `quick`.
 * The quick size must still reach every situation that the test asserts to have met. */
static inline unsigned rounds(unsigned quick, unsigned full)
{
    return getenv("INSI_TEST_FULL") != NULL ? full : quick;
}

#endif

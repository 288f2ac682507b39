/* timing.h - upper bounds of durations, which a busy machine can miss without any fault of ours. */
#ifndef INSI_TESTS_UNIT_LIB_TIMING_H
#define INSI_TESTS_UNIT_LIB_TIMING_H

#include <criterion/criterion.h>
#include <stdint.h>
#include <time.h>

#include "base/clock.h"

/* Marks a test that needs something to happen within a time: Test(suite, name, TIMING). make runs
 * such tests alone. It sets INSI_TEST_TIMING to "only" or "none"; without that, all tests run. */
#define TIMING_MARK "timing"
#define TIMING .description = TIMING_MARK

/* Whether the running test is one of those without that mark, which run side by side. */
bool timing_is_crowded(void);

/* This process's processor time, which measures work without what other programs take. */
static inline uint64_t timing_processor_ns(void)
{
    struct timespec time;
    cr_assert_eq(clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time), 0);
    return (uint64_t)time.tv_sec * NS_PER_S + (uint64_t)time.tv_nsec;
}

#define timing_check_below(check, text, duration, bound)                                           \
    do {                                                                                           \
        const uint64_t duration_ = (duration), bound_ = (bound);                                   \
        cr_assert(!timing_is_crowded(), "the test lacks the mark TIMING");                         \
        check(duration_, bound_, "too slow: %s is %llu, not below %llu", text,                     \
              (unsigned long long)duration_, (unsigned long long)bound_);                          \
    } while (0)

/* A missed bound fails the test, but does not end it. Both operands have the same unit. */
#define timing_expect_below(duration, bound)                                                       \
    timing_check_below(cr_expect_lt, #duration, duration, bound)

/* The same, and it ends the test: for a bound without which the rest would prove nothing. */
#define timing_assert_below(duration, bound)                                                       \
    timing_check_below(cr_assert_lt, #duration, duration, bound)

#endif

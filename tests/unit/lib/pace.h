/* pace.h - how often a test polls for a condition. */
#ifndef INSI_TESTS_UNIT_LIB_PACE_H
#define INSI_TESTS_UNIT_LIB_PACE_H

#include <stdint.h>

#include "base/clock.h"

#define PACE_MAX_MS 10

/* The timeout of the next poll in a wait that began at begin_ms (clock_boot_ms). It grows with the
 * wait, because a wakeup in each millisecond costs a tenth of a core. */
static inline int pace_ms(uint64_t begin_ms)
{
    const uint64_t ms = 1 + (clock_boot_ms() - begin_ms) / 16;
    return ms < PACE_MAX_MS ? (int)ms : PACE_MAX_MS;
}

#endif

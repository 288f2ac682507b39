/* log_limit.h - limits how often something happens, such as a log line.
 *
 * A zeroed limit allows the first call immediately; zero it again to allow the next one. Times are
 * in ns since boot (base/clock.h).
 */
#ifndef INSI_BASE_LOG_LIMIT_H
#define INSI_BASE_LOG_LIMIT_H

#include <stdint.h>

struct log_limit {
    uint64_t next_ns; /* earliest time of the next one */
};

/* Returns whether enough time has passed. If so, the next wait lasts wait_ns. */
static inline bool log_limit_allows(struct log_limit *log_limit, uint64_t now_ns, uint64_t wait_ns)
{
    if (now_ns < log_limit->next_ns)
        return false;
    log_limit->next_ns = now_ns + wait_ns;
    return true;
}

#endif

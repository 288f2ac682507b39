/* rate.h - the rate limiters of a node, shared by its gateway processes.
 *
 * A small file in the node's folder on tmpfs has one 64-bit atomic word per class: the theoretical
 * arrival time of the generic cell rate algorithm (GCRA), in ns of boot time. Each request moves
 * the word forward by the time that one request is worth. If this would take it more than a burst
 * ahead of now, the request is refused and the word does not change. Zero means "nothing used", so
 * a new file needs no initialisation, and any gateway may create it. The file does not contain the
 * limits: each process uses those of its configuration, so a reload needs no coordination.
 */
#ifndef INSI_SHM_RATE_H
#define INSI_SHM_RATE_H

#include <stdint.h>

enum rate_class {
    RATE_VALUES,
    RATE_CACHE,
    RATE_ATOMICS,
    RATE_QUEUES,
    RATE_EVENTS,
    RATE_SYSTEM,
    RATE_CLASS_COUNT
};

struct rate_limit {
    uint64_t per_second; /* 0: unlimited */
    uint64_t burst;      /* requests allowed at once; 0 counts as 1 */
};

struct rate;

/* Creates the file (mode 0600) if it does not exist. Returns E_IO with errno, or E_INVALID if the
 * file is something else. */
int rate_open(struct rate **out, const char *path);
void rate_close(struct rate **rate);

/* Returns whether `count` more requests of the class are allowed now: all or none. If not, *wait_ns
 * is the time until they are; more than a burst never are. Any number of processes and threads may
 * call this at the same time. */
bool rate_allow(struct rate *rate, enum rate_class class, const struct rate_limit *limit,
                unsigned count, uint64_t now_ns, uint64_t *wait_ns);
/* Like rate_allow, with a word of the caller's, in shared memory. */
bool rate_advance(_Atomic uint64_t *cell, const struct rate_limit *limit, unsigned count,
                  uint64_t now_ns, uint64_t *wait_ns);
/* Undoes rate_advance for `count` requests that it has allowed. */
void rate_give_back(_Atomic uint64_t *cell, const struct rate_limit *limit, unsigned count);

/* Bulk work (limits.bulkRate) is delayed instead of refused. Counts these bytes after all that were
 * counted before, and returns the time from which the limit allows them. So callers that wait for
 * that time take turns. per_second 0: no limit, and it returns 0. */
uint64_t rate_count_bulk(struct rate *rate, uint64_t per_second, uint32_t bytes, uint64_t now_ns);

#endif

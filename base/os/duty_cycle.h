/* duty_cycle.h - background work runs for 1/N of the time, and pauses for the rest.
 *
 * The pauses follow from the time that the work took, so they suit any disk and processor. Work in
 * a loop computes its pause and sets a timer. A thread that may block uses struct duty_cycle.
 * Times are in ns.
 */
#ifndef INSI_BASE_DUTY_CYCLE_H
#define INSI_BASE_DUTY_CYCLE_H

#include <stdint.h>

#include "base/clock.h"

#define DUTY_CYCLE_PARTS 4                    /* the usual N */
#define DUTY_CYCLE_SLEEP_NS (100 * NS_PER_MS) /* a thread's longest pause */
#define DUTY_CYCLE_FREE_NS_PER_BYTE 5         /* 200 MB/s */

/* The pause that must follow this much work. parts is at least 2, here and below. */
static inline uint64_t duty_cycle_pause_ns(uint64_t work_ns, unsigned parts)
{
    return work_ns * (parts - 1);
}

/* The work that may follow this pause. */
static inline uint64_t duty_cycle_work_ns(uint64_t pause_ns, unsigned parts)
{
    return pause_ns / (parts - 1);
}

/* The pause that must follow freeing this much disk space. The file system discards the blocks
 * later, while syncs wait. So the time that the call took says nothing about its cost. */
static inline uint64_t duty_cycle_free_pause_ns(uint64_t bytes)
{
    return bytes * DUTY_CYCLE_FREE_NS_PER_BYTE;
}

/* Paces a thread to 1/DUTY_CYCLE_PARTS of the time, at idle I/O priority. A busy machine may give
 * it less. If it falls below its minimum speed, it runs without pauses and at normal I/O priority
 * until it has caught up. */
struct duty_cycle {
    uint64_t least_speed; /* bytes a second; 0: no minimum */
    uint64_t begun_ns;    /* boot time at which the work began */
    uint64_t step_ns;     /* when the current step began */
    uint64_t bytes;       /* done since the beginning */
    bool is_behind;
};

void duty_cycle_init(struct duty_cycle *cycle, uint64_t least_speed);
/* Optional: the time since the last step was spent waiting, and does not count as work. */
void duty_cycle_begin_step(struct duty_cycle *cycle);
/* Called by the thread that works, after a step of this many bytes. Sleeps. */
void duty_cycle_end_step(struct duty_cycle *cycle, uint64_t bytes);

/* Sleeps for this long, but at most DUTY_CYCLE_SLEEP_NS. */
void duty_cycle_sleep(uint64_t pause_ns);
/* Sets the I/O priority of this thread to idle, or back to normal. */
void duty_cycle_yield_disk(bool yields);

#endif

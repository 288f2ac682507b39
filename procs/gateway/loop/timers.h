/* timers.h - the gateway's clock, and the heap of its deadlines.
 *
 * A module embeds a timer for each thing that it has to do later, and sets it when that becomes
 * necessary. While no timer is due, the process sleeps.
 *
 * Times are those of the boot clock, in ns. h2o's own timeouts follow the wall clock, so setting
 * that clock back delays them. This module knows no descriptors: gateway.c wakes the loop at
 * timers_next_ns, and tests pass in a clock of their own.
 */
#ifndef INSI_GATEWAY_TIMERS_H
#define INSI_GATEWAY_TIMERS_H

#include <stdint.h>
#include <sys/queue.h>

#include "base/heap.h"

#define TIMER_NEVER UINT64_MAX

typedef void timer_fn(void *arg);

struct timer { /* embedded by its owner, which clears it before it moves or frees it */
    struct timers *timers;
    timer_fn *fire;
    void *arg;
    uint64_t due_ns;           /* TIMER_NEVER: it is not set */
    unsigned slot;             /* heap position; 0: it is not set, or ... */
    TAILQ_ENTRY(timer) firing; /* ... it fires in the current run */
    bool is_deadline;          /* timers_cut_deadlines applies to it */
};

struct timers {
    uint64_t (*now_ns)(void);
    struct heap heap;
    uint64_t last_deadline_ns; /* latest deadline allowed (timers_cut_deadlines) */
    TAILQ_HEAD(, timer) firing;
};

void timers_init(struct timers *timers, uint64_t (*now_ns)(void));
void timers_fini(struct timers *timers); /* when no timer is set */

static inline uint64_t timers_now(const struct timers *timers)
{
    return timers->now_ns();
}

/* Fires the timers that are due, the earliest first. A timer that one of them sets fires in a later
 * run, even if its time has passed. So a module that sets 0 gives the loop a turn. */
void timers_run(struct timers *timers);
uint64_t timers_next_ns(const struct timers *timers); /* when to run next, or TIMER_NEVER */

/* From now on, no timer with is_deadline fires later than this, whatever it is set to. */
void timers_cut_deadlines(struct timers *timers, uint64_t last_ns);

void timer_init(struct timer *timer, struct timers *timers, timer_fn *fire, void *arg);

/* The timer fires once, at this time. 0: in the next turn. TIMER_NEVER: the same as timer_clear. */
void timer_set(struct timer *timer, uint64_t due_ns);
void timer_set_by(struct timer *timer, uint64_t due_ns); /* unless it is set to an earlier time */
void timer_set_in(struct timer *timer, uint64_t ms);     /* from now */
void timer_clear(struct timer *timer);                   /* may be called if it is not set */

/* False from the moment at which it fires. */
static inline bool timer_is_set(const struct timer *timer)
{
    return timer->due_ns != TIMER_NEVER;
}

#endif

/* wait.h - the one way in which a request waits.
 *
 * Whatever can keep a client waiting embeds a struct wait: a read without a lease, a proposal, a
 * pop, a long poll, the next step of long work. Its module begins the wait, and ends it before it
 * calls back with the result. The request only *holds* the wait (request/hold.h). So it can cancel
 * the wait when its client leaves, and needs to know nothing about the kind.
 */
#ifndef INSI_GATEWAY_WAIT_H
#define INSI_GATEWAY_WAIT_H

#include "procs/gateway/loop/timers.h"

struct wait_kind { /* each function gets the arg of wait_begin */
    /* The client has left, and its memory is about to be freed: never call back. The module ends
     * the wait now, or later if the work continues without the client. */
    void (*cancel)(void *arg);
    /* The deadline has passed. NULL if the kind has no deadlines. */
    void (*expire)(void *arg);
    /* Only for a long wait, whose length the client has chosen: call back as soon as possible. Like
     * its `expire`, this may be called more than once, and must not call back at once. */
    void (*interrupt)(void *arg);
    /* It must last until its deadline. All other waits expire early when the process is about to
     * end, so that their clients still get an answer. */
    bool is_pause;
};

struct wait {                     /* embedded by its module, zeroed before first use */
    const struct wait_kind *kind; /* NULL: it has ended */
    struct timer deadline;        /* the module may move it */
    struct wait **holder;
};

/* ---- for the module ---- */

/* deadline_ns may be TIMER_NEVER. */
static inline void wait_begin(struct wait *wait, const struct wait_kind *kind, void *arg,
                              struct timers *timers, uint64_t deadline_ns)
{
    wait->kind = kind;
    wait->holder = NULL;
    timer_init(&wait->deadline, timers, kind->expire, arg);
    wait->deadline.is_deadline = !kind->is_pause;
    timer_set(&wait->deadline, deadline_ns);
}

static inline bool wait_is_open(const struct wait *wait)
{
    return wait->kind != NULL;
}

static inline void wait_release(struct wait *wait)
{
    if (wait->holder != NULL)
        *wait->holder = NULL;
    wait->holder = NULL;
}

/* May be called if the wait is not open. */
static inline void wait_end(struct wait *wait)
{
    if (!wait_is_open(wait))
        return;
    wait_release(wait);
    timer_clear(&wait->deadline);
    wait->kind = NULL;
}

/* ---- for the holder ---- */

/* *holder points to the open wait until that ends or is cancelled, and is NULL from then on. */
static inline void wait_hold(struct wait *wait, struct wait **holder)
{
    *holder = wait;
    wait->holder = holder;
}

/* wait may be NULL, or may have ended. */
static inline void wait_cancel(struct wait *wait)
{
    if (wait == NULL || !wait_is_open(wait))
        return;
    wait_release(wait);
    wait->kind->cancel(wait->deadline.arg);
}

/* These two are for an open, long wait. */
static inline void wait_interrupt(struct wait *wait)
{
    wait->kind->interrupt(wait->deadline.arg);
}

static inline void wait_expire(struct wait *wait)
{
    timer_clear(&wait->deadline);
    wait->kind->expire(wait->deadline.arg);
}

#endif

/* blocking.h - pops that wait for an item, from their request to their last answer. Acquisitions
 * that wait for a lock take the same way, through a second struct blocking. What follows is true
 * for both: read "lock" for "item", and LOCK_... for QUEUE_....
 *
 * Pops are served in the order of the log. So a pop that waits is an entry like any other: the
 * worker remembers it (E_QUEUE_WAITING), and the push that feeds it gives it its final result, on
 * whichever node that push arrived. The gateway adds the following.
 *
 *   Sessions of their own. A pop that waits holds its sequence, and with it the floor of its
 *   session, for up to a minute. So these pops are proposed in other sessions than all other writes
 *   (inflight.h). A session is used up when it is BLOCKING_SPAN sequences beyond its oldest waiting
 *   pop. It is also used up when later pops have taken BLOCKING_HEAVY_BYTES of items, which the
 *   worker keeps until the floor has passed them. New pops then use another session.
 *
 *   Moving. Before the last session is used up, the gateway empties one. It cancels the pops that
 *   wait there and repeats them in another session, where they queue after the other waiters.
 *
 *   Renewal. Every BLOCKING_RENEW_MS the gateway renews each session with waiting pops
 *   (QUEUE_WAIT_RENEW). So after a gateway or node has died, its pops take items for
 *   QUEUE_WAIT_LEASE_MS at most.
 *
 *   The last renewal. When a session is no longer needed, one more renewal brings the floor past
 *   all its pops. The worker then keeps nothing for it.
 *
 *   The end. When the wait is over, the client leaves or the process is about to end, the gateway
 *   cancels the pop (QUEUE_POP_CANCEL). Only the log decides: either the pop is cancelled
 *   (E_QUEUE_EMPTY), or it already had an item, which still arrives. If the client has left, a
 *   leased item goes back (undelivered.h).
 *
 *   Repeating. If no renewal is applied for too long, the worker ends the pop with E_QUEUE_EMPTY.
 *   If the wait is not over, the gateway pops again.
 *
 *   Broken sessions. If a renewal or a cancel cannot be applied within the request timeout, or the
 *   session was forgotten, nobody knows the outcome of its pops. They end with E_OUTCOME_UNKNOWN.
 *   The gateway never renews that session again, so the worker ends whatever is left of them.
 *
 * Limits: BLOCKING_MAX pops at a time, and BLOCKING_SESSIONS sessions that are not used up; above
 * that E_BUSY. So the worker keeps for a gateway at most BLOCKING_SESSIONS times
 * BLOCKING_HEAVY_BYTES, and the items of the pops that are under way. Only the loop's thread uses
 * this module. It knows neither HTTP nor links.
 */
#ifndef INSI_GATEWAY_BLOCKING_H
#define INSI_GATEWAY_BLOCKING_H

#include "ipc/command.h"
#include "procs/gateway/cluster/inflight.h"

#define BLOCKING_MAX 4096
#define BLOCKING_SESSIONS 8
#define BLOCKING_SPAN 4000 /* half of LIMIT_SESSION_WINDOW; the rest is for cancels and renewals */
#define BLOCKING_HEAVY_BYTES (16u << 20)
#define BLOCKING_RENEW_MS 500
#define BLOCKING_MIN_WAIT_MS                                                                       \
    10 /* if less than this is left of a wait, the gateway does not pop again */
#define BLOCKING_AGAIN_MS 25 /* until a refused cancel is tried again */

enum blocking_kind { BLOCKING_OF_ITEMS, BLOCKING_OF_LOCKS, BLOCKING_KINDS };

struct blocking_wire {
    enum blocking_kind kind;
    struct inflight_wire writes;
    void (*begin_session)(void *arg, uint64_t session); /* reports it to the workers (SESSION) */
    /* The client of a QUEUE_TAKE or LOCK_ACQUIRE had left when it got this result. */
    void (*unclaimed)(void *arg, const struct command *command,
                      const struct inflight_outcome *outcome);
    void *arg; /* of these two */
};

struct pop_params {
    /* QUEUE_POP, QUEUE_TAKE or LOCK_ACQUIRE with wait_ms, from now on. Its value is borrowed until
     * done is called, or until pop_leave. */
    const struct command *command;
    uint64_t patience_ms; /* how long it may take until an entry is applied */
    uint64_t origin;      /* the client's connection */
    /* Called once, in the loop, but never from within pop_begin: with the worker's final result, or
     * with an error as in inflight.h, but never with E_QUEUE_WAITING. */
    inflight_done_fn *done;
    void *arg;
};

struct blocking;
struct pop;

struct blocking *blocking_new(const struct blocking_wire *wire);
void blocking_free(struct blocking **pops); /* does not call done */

/* E_BUSY: a limit is reached, and nothing was accepted. *out is valid until done is called, or
 * until pop_leave. */
int pop_begin(struct blocking *pops, const struct pop_params *params, struct pop **out);
/* The client has left: cancels the pop. done will not be called. */
void pop_leave(struct pop *pop);
/* Ends the wait now; done will be called. */
void pop_end(struct pop *pop);

/* Ends the waits of clients that have left. has_left gets the arg of each pop. */
void blocking_end_left(struct blocking *pops, bool (*has_left)(void *arg));

/* Ends all waits. Later pops end as soon as they would have to wait. */
void blocking_stop(struct blocking *pops);

/* ---- events, as in inflight.h, for every session ---- */

void blocking_on_leader(struct blocking *pops, bool is_known);
void blocking_on_raft_down(struct blocking *pops);
void blocking_on_refuse(struct blocking *pops, uint64_t session, uint64_t sequence, int error);
void blocking_on_worker_up(struct blocking *pops, enum proc worker);
void blocking_on_result(struct blocking *pops, enum proc worker, uint64_t session,
                        uint64_t sequence, const struct inflight_outcome *outcome);

/* Fills out with the ids of the sessions, and returns their number. */
unsigned blocking_sessions(const struct blocking *pops, uint64_t out[BLOCKING_SESSIONS]);

void blocking_tick(struct blocking *pops);
uint64_t blocking_due_ns(const struct blocking *pops); /* when to tick next; UINT64_MAX: never */
unsigned blocking_count(const struct blocking *pops);

#endif

/* blocking.h - commands that block in a worker: pops that wait for an item, and acquisitions that
 * wait for a lock. Each is a *waiter*. A gateway has one struct blocking for cacheq, and one for
 * storage. This description applies to both: read "lock" for "item", and LOCK_... for QUEUE_....
 *
 * Waiters are served in the order of the log. So a waiter is an entry like any other: the worker
 * remembers it (E_WAITING), and the push that serves it gives it its deferred result, on
 * whichever node that push arrived. The gateway adds the following.
 *
 *   Sessions of their own. A waiter holds its sequence, and with it the floor of its session, for
 *   up to a minute. So waiters are proposed in other sessions than all other writes (inflight.h). A
 *   session is used up when it is BLOCKING_SPAN sequences beyond its oldest waiter. It is also used
 *   up when later waiters have taken BLOCKING_HEAVY_BYTES of items, which the worker keeps until
 *   the floor has passed them. New waiters then use another session.
 *
 *   Carrying. Before the last session is used up, the gateway gives the waiters of one session new
 *   sequences (QUEUE_WAIT_CARRY). They keep their places in line, and the floor rises.
 *
 *   Renewal. Every BLOCKING_RENEW_MS the gateway renews each session with waiters
 *   (QUEUE_WAIT_RENEW). So after a gateway or node has died, its waiters take items for
 *   QUEUE_WAIT_LEASE_MS at most.
 *
 *   The last renewal. When a session is no longer needed, one more renewal brings the floor past
 *   all its waiters. The worker then keeps nothing for it.
 *
 *   The end. When the wait expires, is interrupted or is cancelled (loop/wait.h), the gateway
 *   proposes QUEUE_POP_CANCEL. Only the log decides: either the waiter is cancelled
 *   (E_QUEUE_EMPTY), or it already had an item, which still arrives. If the client has left, that
 *   item is reported to the wire as unclaimed.
 *
 *   Repeating. If no renewal is applied for too long, the worker ends the waiter with
 *   E_QUEUE_EMPTY. If the wait is not over, the gateway proposes it again.
 *
 *   Broken sessions. If a renewal or a cancel cannot be applied within the request timeout, or the
 *   session was forgotten, the outcome of its waiters is unknown. They end with E_OUTCOME_UNKNOWN.
 *   The gateway never renews that session again, so the worker ends whatever is left of them.
 *
 *   Lingering. A node that has paused may apply a keyed acquisition after its client got
 *   E_OUTCOME_UNKNOWN. So it counts as one whose client has left, until its cancel is overdue too.
 *   Without a first result, that takes two request timeouts, however soon the client has left.
 *
 * Limits: BLOCKING_MAX waiters at a time, which scopes share (base/model/share.h), and
 * BLOCKING_SESSIONS sessions that are not used up; above that E_BUSY. So the worker keeps for a
 * gateway at most BLOCKING_SESSIONS times BLOCKING_HEAVY_BYTES, and the items of the waiters that
 * are in flight. Only the loop's thread uses this module. It knows neither HTTP nor links.
 */
#ifndef INSI_GATEWAY_BLOCKING_H
#define INSI_GATEWAY_BLOCKING_H

#include "procs/gateway/cluster/inflight.h"

#define BLOCKING_WORKERS 2
static_assert(PROC_WORKER_SLOT(PROC_EVENTS) == BLOCKING_WORKERS, "the others have waiters");

#define BLOCKING_MAX 4096
#define BLOCKING_SESSIONS 8
#define BLOCKING_SPAN 4000 /* half of LIMIT_SESSION_WINDOW; the rest is for cancels and renewals */
#define BLOCKING_HEAVY_BYTES (16u << 20)
#define BLOCKING_RENEW_MS 500
#define BLOCKING_MIN_WAIT_MS 10 /* if less is left of a wait, the gateway does not repeat it */
#define BLOCKING_AGAIN_MS 25    /* delay before a refused cancel is retried */

struct blocking_params {
    /* A pop or an acquisition with wait_ms, from now on. Its key and the hash of its idempotency
     * key are copied. Its other slices are borrowed until done is called or the wait is
     * cancelled. */
    const struct command *command;
    uint64_t timeout_ms; /* how long it may take until an entry is applied */
    uint64_t origin;     /* the client's connection */
    /* Called once, in the loop, but never from within blocking_begin: with the worker's final
     * result, or with an error as in inflight.h, but never with E_WAITING. */
    inflight_done_fn *done;
    void *arg;
};

struct blocking;

/* worker: PROC_CACHEQ for pops, PROC_STORAGE for acquisitions. */
struct blocking *blocking_new(enum proc worker, const struct inflight_wire *wire);
void blocking_free(struct blocking **blocking); /* does not call done */

/* *out is a long wait. E_BUSY: a limit is reached, and nothing was accepted. */
int blocking_begin(struct blocking *blocking, const struct blocking_params *params,
                   struct wait **out);
unsigned blocking_count(const struct blocking *blocking);

/* Fills out with the ids of the sessions, and returns their number. */
unsigned blocking_sessions(const struct blocking *blocking, uint64_t out[BLOCKING_SESSIONS]);

/* ---- events, as in inflight.h, for every session ---- */

void blocking_on_leader(struct blocking *blocking, bool is_known);
void blocking_on_raft_down(struct blocking *blocking);
void blocking_on_refuse(struct blocking *blocking, uint64_t session, uint64_t sequence, int error);
void blocking_on_worker_up(struct blocking *blocking, enum proc worker);
void blocking_on_result(struct blocking *blocking, enum proc worker, uint64_t session,
                        uint64_t sequence, const struct inflight_outcome *outcome);

#endif

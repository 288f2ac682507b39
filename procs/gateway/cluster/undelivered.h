/* undelivered.h - what clients got that left before they had their answers. Leased items go back to
 * their queues at once, and the attempt does not count (QUEUE_NACK, uncounted). Locks are released.
 *
 * If that is not possible, because the cluster has no leader or this process dies, the leases end
 * by themselves.
 */
#ifndef INSI_GATEWAY_UNDELIVERED_H
#define INSI_GATEWAY_UNDELIVERED_H

#include "base/token.h"
#include "procs/gateway/cluster/inflight.h"

struct undelivered {
    struct inflight *inflight;
    uint64_t patience_ms; /* until a proposal ends */
};

struct undelivered_place { /* a queue, or a lock */
    struct scope scope;
    struct slice key;
    bool is_lock;
};

/* Ids of leases, as QUEUE_NACK has them. */
void undelivered_give_back(const struct undelivered *returns, const struct undelivered_place *place,
                           struct slice leases);

void undelivered_release(const struct undelivered *returns, const struct undelivered_place *place,
                         uint64_t fence);

/* The same for the result of a QUEUE_TAKE or LOCK_ACQUIRE. */
void undelivered_give_back_result(const struct undelivered *returns,
                                  const struct undelivered_place *place,
                                  const struct inflight_outcome *outcome);

/* The same for one that has no result yet, from now on without its client. */
void undelivered_follow(const struct undelivered *returns, const struct undelivered_place *place,
                        uint64_t ticket);

/* Appends the ids of the leases in the result of a QUEUE_TAKE, if there are any. */
void undelivered_find_leases(struct buf *out, struct slice popped);

#endif

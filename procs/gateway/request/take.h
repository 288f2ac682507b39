/* take.h - writes that take something for their client: pops, and acquisitions of locks.
 *
 * They may wait in the worker (cluster/blocking.h). If the client leaves before it has its answer,
 * leased items go back to their queue at once, and the attempt does not count. A lock is released.
 * The worker does neither if a copy with the same idempotency key may have reached its client. If
 * the cluster has no leader or this process dies, the leases end by themselves.
 */
#ifndef INSI_GATEWAY_TAKE_H
#define INSI_GATEWAY_TAKE_H

#include "procs/gateway/request/request.h"

/* Proposes a QUEUE_POP, QUEUE_TAKE or LOCK_ACQUIRE, which may wait. With an idempotency key it
 * becomes a QUEUE_TAKE_IDEMPOTENT or LOCK_ACQUIRE_IDEMPOTENT, and with a consumer a
 * QUEUE_TAKE_OPTIONS. */
void take_propose(struct request *request, const struct command *wanted);

/* To be called with the successful outcome of a write that gives_back, before its answer is built.
 * The take is given back unless that answer, or that of its pipeline, is a success and is sent
 * completely. If the client has left
 * already, it goes back at once, and this returns false. */
bool take_hand_over(struct request *request, const struct inflight_outcome *outcome);

/* Gives back what this command has taken or replayed. Its client had left before the outcome. */
void take_on_unclaimed(const struct request_shared *shared, const struct command *command,
                       const struct inflight_outcome *outcome);

#endif

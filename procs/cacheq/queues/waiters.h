/* waiters.h - pops that wait for an item, in the line of their queue
 * (procs/worker/apply/waiting.h).
 *
 * A suspect passes over the waiters whose consumers hold one (holds.h). queue_view.passed saves
 * later commands that walk, until a hold of this queue ends. Nothing leads from a hold in another
 * queue to its consumer's waiters, so from level 8 on the walk is also repeated each second. */
#ifndef INSI_PROCS_CACHEQ_WAITERS_H
#define INSI_PROCS_CACHEQ_WAITERS_H

#include "procs/cacheq/queues/items.h"

/* Adds the current pop to the line of its queue. */
int waiters_add(struct cacheq *cacheq, const struct apply_context *context,
                const struct command *command, struct queue_view *queue);
/* Sets *is_owed if the queue has a ready item that its first waiter may take. It also does so,
 * instead of another walk, once this log entry has passed over QUEUE_WAITERS. E_TOO_LARGE: from
 * level 8 on, only QUEUE_WAKE passes over more than QUEUE_CALL_PASSES. */
int waiters_are_owed(struct cacheq *cacheq, const struct apply_context *context,
                     struct queue_view *queue, bool *is_owed);
/* Like waiters_are_owed, and makes the queue due if a handover or the rest of a walk is left. */
int waiters_wake_if_owed(struct cacheq *cacheq, const struct apply_context *context,
                         struct queue_view *queue, bool *is_owed);
/* For a queue with a ready item. Returns whether its rate limit or its pause_for keeps waiters from
 * that item, and makes it due when that ends. */
bool waiters_plan_resume(const struct apply_context *context, struct queue_view *queue);
/* Call after a walk. It sets recheck_ms if the queue has passed over a waiter. */
void waiters_plan_recheck(const struct apply_context *context, struct queue_view *queue);
/* Sets *passes if the first waiter holds a suspect, and can get another ready item instead. */
int waiters_pass_suspects(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                          bool *passes);
/* Gives the item to the first live waiter of the queue, with a lease if it wants one, and drops the
 * waiters before it. It only drops those if item is NULL, or handout_is_allowed refuses. */
int waiters_feed(struct cacheq *cacheq, const struct apply_context *context,
                 struct queue_view *queue, const struct queue_item *item, bool *is_fed);
/* Ends waiters of a deleted queue with E_QUEUE_NOT_FOUND, until *removed reaches limit. */
int waiters_reject(struct cacheq *cacheq, const struct apply_context *context, uint64_t line,
                   unsigned limit, unsigned *removed);
/* Ends waiters of sessions whose lease is over with E_QUEUE_EMPTY, until *removed reaches limit. */
int waiters_drop_dead(struct cacheq *cacheq, const struct apply_context *context, unsigned limit,
                      unsigned *removed);

#endif

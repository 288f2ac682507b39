/* queue_timers.h - the timers of a queue: leases and delays end, and acks are
 * forgotten. This module keeps the records, and ready.h acts on them.
 *
 * Each queue has its timers in lines, each in the order of time. The queues themselves are in the
 * order of the time at which they have something to do (queue_view.wake_ms). That time may be too
 * early, because the item of the earliest lease is mostly acked before the lease ends: then
 * QUEUE_WAKE only finds the queue's next time.
 */
#ifndef INSI_PROCS_CACHEQ_QUEUE_TIMERS_H
#define INSI_PROCS_CACHEQ_QUEUE_TIMERS_H

#include "procs/cacheq/queues/items.h"

int queue_timers_load(struct cacheq *cacheq, MDB_txn *txn);
/* Moves the record that a queue or a batch has in "wakes". At the time 0 it has none. `stored` is
 * the database key of a queue, and empty for a batch. */
int queue_timers_move_wake(struct cacheq *cacheq, MDB_txn *txn, uint64_t id, uint64_t from_ms,
                           uint64_t to_ms, const MDB_val *stored);

/* The item of a QUEUE_TIMER_ITEM is counted as delayed. */
int queue_timers_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                     const struct queue_timer *timer);
/* The first timer in this line. Its item is borrowed from the map. */
int queue_timers_first(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                       enum queue_line line, struct queue_timer *out);
/* Removes a timer that has no item. */
int queue_timers_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      enum queue_line line, uint64_t time_ms, uint64_t number);
/* Removes the QUEUE_TIMER_ITEM that this item was read from. */
int queue_timers_drop_item(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                           struct queue_item *item);

uint64_t queue_timers_quota_cost(const struct queue_timer *timer); /* its share of queue_bytes */

static inline bool queue_timers_is_due(const struct queue_view *queue,
                                       const struct apply_context *context)
{
    return queue->next_ms != 0 && queue->next_ms <= context->stamp_ms;
}

#endif

/* queue_timers.h - what happens to a queue at a time: leases and delays end, and acks are
 * forgotten. This module keeps the records, and delivery.h acts on them.
 *
 * Each queue has a line for each kind, in the order of time. The queues themselves are in the order
 * of the time at which they have something to do (queue_view.wake_ms). That time may be too early,
 * because the item of the earliest lease is mostly acked before the lease ends: then there was
 * nothing to do, and the queue gets its next time.
 */
#ifndef INSI_PROCS_CACHEQ_QUEUE_TIMERS_H
#define INSI_PROCS_CACHEQ_QUEUE_TIMERS_H

#include "procs/cacheq/items.h"

enum queue_timers_kind { QUEUE_TIMER_RETURN, QUEUE_TIMER_ITEM, QUEUE_TIMER_FORGET }; /* stored */

struct queue_timer {
    enum queue_timers_kind kind;
    enum queue_timers_kind
        line;               /* its kind, except in older maps, which have all in the first line */
    uint64_t time_ms;       /* UINT64_MAX: there is none */
    uint64_t number;        /* of the item, or of the block of acks */
    size_t stored_len;      /* of its record */
    struct queue_item item; /* of a QUEUE_TIMER_ITEM: index and data, borrowed from the map */
};

int queue_timers_load(struct cacheq *cacheq, MDB_txn *txn);
/* Call when the queue's record is written, or deleted (next_ms 0). */
int queue_timers_wake(struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      const MDB_val *key);

/* item: only of QUEUE_TIMER_ITEM; otherwise NULL. */
int queue_timers_put(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                     uint64_t time_ms, uint64_t number, enum queue_timers_kind kind,
                     const struct queue_item *item);
/* The first timer in this line. */
int queue_timers_first(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                       enum queue_timers_kind line, struct queue_timer *out);
/* Removes only the record. */
int queue_timers_drop(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      enum queue_timers_kind line, uint64_t time_ms, uint64_t number);

uint64_t queue_timers_cost(const MDB_val *stored); /* as a part of used_bytes */
uint64_t queue_timers_quota_cost(size_t item_len); /* as a part of its scope's queue_bytes */

static inline bool queue_timers_is_due(const struct queue_view *queue,
                                       const struct worker_turn *turn)
{
    return queue->next_ms != 0 && queue->next_ms <= turn->stamp_ms;
}

#endif

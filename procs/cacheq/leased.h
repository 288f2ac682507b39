/* leased.h - items that cannot be popped for a while: leased ones, and nacked ones that are
 * delayed. Each has a timer, which brings it back when its time is over. */
#ifndef INSI_PROCS_CACHEQ_LEASED_H
#define INSI_PROCS_CACHEQ_LEASED_H

#include "procs/cacheq/items.h"

struct leased_item {
    struct queue_item item; /* its data are borrowed from the map */
    uint64_t until_ms;
    bool is_delayed;    /* by a nack; otherwise it is leased */
    bool is_idempotent; /* by a pop with this idempotency key: repeats.c */
    uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES];
};

/* Keeps an item until a time. Then it comes back. */
int leased_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
               const struct leased_item *leased);
int leased_get(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               uint64_t number, struct leased_item *out); /* E_NOT_FOUND */
int leased_drop(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                const struct leased_item *leased);
/* Removes it, and keeps its data in cacheq->item. */
int leased_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                struct leased_item *leased);
/* Lets a lease end at another time. */
int leased_extend(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                  struct leased_item *leased, uint64_t until_ms);
/* Before a record of a deleted queue is removed. The key may be in the map. */
int leased_purge(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, const MDB_val *stored);

#endif

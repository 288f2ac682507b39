/* leased.h - items that cannot be popped for a while: leased ones, and nacked ones that are
 * delayed. Each has a timer, which brings it back when its time is over. */
#ifndef INSI_PROCS_CACHEQ_LEASED_H
#define INSI_PROCS_CACHEQ_LEASED_H

#include "procs/cacheq/items.h"

/* Keeps an item until a time. Then it comes back. */
int leased_put(struct cacheq *cacheq, const struct apply_context *context, struct queue_view *queue,
               struct leased_item *leased);
/* The item is borrowed from the map. */
int leased_get(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               uint64_t number, struct leased_item *out); /* E_NOT_FOUND */
int leased_drop(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, const struct leased_item *leased);
/* Removes it, and keeps a copy (items_keep). */
int leased_take(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, struct leased_item *leased);
/* Lets a lease end at another time. */
int leased_extend(struct cacheq *cacheq, const struct apply_context *context,
                  struct queue_view *queue, struct leased_item *leased, uint64_t until_ms);
/* Removes everything about it but its own record, and that in "later". */
int leased_forget(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                  const struct leased_item *leased);

#endif

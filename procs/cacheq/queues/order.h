/* order.h - order keys: which keys are held, and the items that are blocked behind their holders.
 *
 * When a holder leaves its queue, the key passes to its oldest blocked item. That *successor* stays
 * in "blocked" until ready.h moves it, so a release copies no item and serves no waiter. A key is
 * therefore held for exactly as long as its queue has an item with it. Dead letters do not count.
 */
#ifndef INSI_PROCS_CACHEQ_ORDER_H
#define INSI_PROCS_CACHEQ_ORDER_H

#include "procs/cacheq/queues/items.h"

/* Takes the key for an item that arrives, unless it is empty. E_EXISTS: another item holds it. */
int order_acquire(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                  struct slice order_key);
/* From level 7 on, stores that the item holds its order key, if it has one. */
int order_name_holder(const struct cacheq *cacheq, const struct apply_context *context,
                      const struct queue_view *queue, const struct queue_item *item);
/* Stores an item behind all others of its key. due_ms is the end of its delay, or 0. */
int order_block(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, const struct queue_item *item, uint64_t due_ms);

/* Call when an item has got its number in a queue, and before it gets another. They do nothing
 * unless it is a dead letter with a key, which order_release unlists too. */
int order_list_dead(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                    const struct queue_item *item);
int order_unlist_dead(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                      const struct queue_item *item);

/* Gives up the key of an item that is not blocked. It may be borrowed from the map. A dead letter
 * holds no key, and releases its origin instead (origins.h). */
int order_release(struct cacheq *cacheq, const struct apply_context *context,
                  struct queue_view *queue, const struct queue_item *item);
/* Like order_release, for a job in any state. Others call departures_report, which does this. */
int order_leave(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, const struct queue_job *job);

/* These write and remove only the record in "blocked". The item keeps its place within its key. */
int order_put_item(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                   const struct queue_item *item, uint64_t due_ms);
int order_drop_item(struct cacheq *cacheq, const struct apply_context *context,
                    struct queue_view *queue, struct queue_item *item);

/* Reads the oldest successor of a queue that has one. It is borrowed from the map. */
int order_first_successor(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                          struct queue_job *out);
/* Copies that successor (items_keep), and removes it from "blocked". It keeps its key. */
int order_take_successor(struct cacheq *cacheq, const struct apply_context *context,
                         struct queue_view *queue, struct queue_job *out);

#endif

/* origins.h - the names of the queues that dead letters came from.
 *
 * No limit can refuse a dead letter. If each one had a long name, small jobs would grow to many
 * times their scope's quota. So from level 8 on, the dead letters of one queue share such a name.
 * Its record counts them, and goes with the last one. queue_find_origin reads it. */
#ifndef INSI_PROCS_CACHEQ_ORIGINS_H
#define INSI_PROCS_CACHEQ_ORIGINS_H

#include "procs/cacheq/state.h"

#define ORIGINS_OWN_BYTES 32 /* an item has a name of up to this length in its own record */

/* Gives an item that arrives in `dead` its `from` or its `origin`. It may borrow from->key. */
int origins_note(struct cacheq *cacheq, const struct apply_context *context,
                 const struct queue_view *dead, const struct queue_view *from,
                 struct queue_item *item);
/* Call when an item with an `origin` leaves its queue. */
int origins_release(struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                    const struct queue_item *item);
uint64_t origins_cost(const MDB_val *stored); /* a record's share of used_bytes */

#endif

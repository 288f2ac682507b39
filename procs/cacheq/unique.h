/* unique.h - finds the job of a queue that has a name. An item has a record here for as long as it
 * is stored with its name. */
#ifndef INSI_PROCS_CACHEQ_UNIQUE_H
#define INSI_PROCS_CACHEQ_UNIQUE_H

#include "procs/cacheq/state.h"

/* Both do nothing for an item without a name. */
int unique_add(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
               const struct queue_item *item);
int unique_drop(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                const struct queue_item *item);

/* The job is borrowed from the map. E_NOT_FOUND: the name is free, or empty. */
int unique_find(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                struct slice name, struct queue_job *out);

#endif

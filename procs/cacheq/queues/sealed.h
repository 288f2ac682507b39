/* sealed.h - adds to the journal of an item, and seals it when it grows long
 * (shm/records/queue_journals.h). */
#ifndef INSI_PROCS_CACHEQ_SEALED_H
#define INSI_PROCS_CACHEQ_SEALED_H

#include "procs/cacheq/state.h"

#define SEALED_OWN_BYTES (16u << 10) /* an item keeps this much; a part of the log's format */

/* Adds an admitted entry, unless it is empty, to the item that was kept last (items_keep). It
 * counts sealed records in used_bytes, but not what changes in the item. */
int sealed_add_entry(struct cacheq *cacheq, const struct apply_context *context,
                     const struct scope *scope, struct queue_item *item, struct slice entry);

/* Whether the item has an entry with the same identity. */
int sealed_has_entry(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item,
                     struct slice entry, bool *has_entry);

/* For a buffer that ends with the item's data: inserts the sealed part before its own. */
int sealed_unfold(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item,
                  struct buf *out);

/* Appends the value that the job had before any restart. */
int sealed_get_first_value(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item,
                           struct buf *out);
/* Keeps that value for an item whose journal has no id. */
int sealed_put_first_value(struct cacheq *cacheq, const struct apply_context *context,
                           const struct scope *scope, struct queue_item *item, struct slice value);

/* Leaves the records of a journal that has ended to QUEUE_SWEEP. They stay readable until then. */
int sealed_abandon(struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item);

void sealed_forget(struct queue_item *item); /* clears the fields that lead to those records */

uint64_t sealed_record_cost(const MDB_val *stored); /* its share of used_bytes */

#endif

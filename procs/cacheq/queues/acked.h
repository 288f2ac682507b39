/* acked.h - acks of the last ten minutes, so that a client may repeat one. From level 4 on, they
 * are evicted earlier if data needs their space (eviction.h). */
#ifndef INSI_PROCS_CACHEQ_ACKED_H
#define INSI_PROCS_CACHEQ_ACKED_H

#include "procs/cacheq/state.h"

#define ACKED_ITEMS 32 /* per block */
#define ACKED_ONE_BYTES 9

/* Consecutive acks of one command that belong to one block, so that they share a write. */
struct acked_pending { /* zeroed before first use */
    uint64_t block;
    size_t len;
    uint8_t bytes[ACKED_ITEMS * ACKED_ONE_BYTES];
};

int acked_add(struct cacheq *cacheq, const struct apply_context *context, struct queue_view *queue,
              struct acked_pending *pending, const struct lease_id *lease);
/* Stores the pending acks. Call before acked_find, and after the command's last ack. */
int acked_flush(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, struct acked_pending *pending);
int acked_find(const struct cacheq *cacheq, const struct apply_context *context,
               const struct lease_id *lease, uint64_t *index); /* E_NOT_FOUND */
/* Handles a QUEUE_TIMER_FORGET that is due: removes the block, unless it has a later ack. */
int acked_forget(struct cacheq *cacheq, const struct apply_context *context,
                 struct queue_view *queue, uint64_t number);
/* Evicts the block whose last ack is the oldest. Returns E_NOT_FOUND if acked_bytes is 0. */
int acked_forget_oldest(struct cacheq *cacheq, MDB_txn *txn);
/* Call before a record of "acked" is removed. It writes only to other databases. */
int acked_leave(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, const MDB_val *stored);

#endif

/* children.h - the parts of a batch that belongs to a job, their *parent* (batches.h).
 *
 * Such a batch keeps the result or the failure of each child under its place. Its end wakes the
 * parent, and pushes no job. The parent names it in its own record, so other jobs pay nothing. */
#ifndef INSI_PROCS_CACHEQ_CHILDREN_H
#define INSI_PROCS_CACHEQ_CHILDREN_H

#include "procs/cacheq/state.h"

/* Finds the batch of a job, unless that was deleted. E_NOT_FOUND. */
int children_find(struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *parent,
                  struct batch_view **out);

/* Refuses the push of a child to this batch if its parent, or one further up, is in that queue with
 * its order key. Each would wait for the other. The batch stays valid. */
int children_check_order_key(const struct cacheq *cacheq, const struct apply_context *context,
                             const struct command *push, const struct batch_view *batch,
                             struct worker_result *result);

/* Deletes a batch that was found. Its open children are removed in steps, and theirs. */
int children_disown(struct cacheq *cacheq, const struct apply_context *context,
                    struct batch_view *batch);

/* Tells the batch of a job, if it has one, that the job is in this queue from now on. */
int children_follow(struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *parent,
                    struct slice queue);

/* Call for an item that has been moved to this queue, and is in no database yet. The batch of a
 * parent follows it. A child that `returns` as a retried dead letter is open again, if its parent
 * has not deleted the batch; any other is a plain job from now on. */
int children_note_move(struct cacheq *cacheq, const struct apply_context *context,
                       const struct queue_view *target, bool returns, struct queue_item *item);

#endif

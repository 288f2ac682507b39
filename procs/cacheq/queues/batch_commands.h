/* batch_commands.h - what a batch does when it is due: it is abandoned, removes a cancelled part,
 * or pushes its final job. A hidden batch is deleted instead of that push.
 *
 * Only QUEUE_WAKE does that. So a batch never ends within a transaction, and a part can add parts
 * after its own ack. */
#ifndef INSI_PROCS_CACHEQ_BATCH_COMMANDS_H
#define INSI_PROCS_CACHEQ_BATCH_COMMANDS_H

#include "procs/cacheq/queues/ready.h"

/* Does the due work of the batch with this id, until the step is over. */
int batches_wake(struct cacheq *cacheq, const struct apply_context *context, uint64_t id,
                 struct ready_step *step);

#endif

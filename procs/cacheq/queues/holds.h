/* holds.h - which consumers are kept from suspects (retrial.h).
 *
 * A lease with a hold_ms gives its consumer a *hold*. The hold ends with the lease, or with an
 * extend from hold_ms on. It covers all queues of the scope, or only its own queue if it began
 * below level 8. */
#ifndef INSI_PROCS_CACHEQ_HOLDS_H
#define INSI_PROCS_CACHEQ_HOLDS_H

#include "procs/cacheq/state.h"

/* Sets *has_hold if the consumer has a hold that covers this queue. */
int holds_find(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
               struct slice consumer, bool *has_hold);
/* These add and remove the record of this lease's hold. */
int holds_begin(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
                const struct leased_item *leased);
int holds_end(struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id,
              const struct leased_item *leased);

#endif

/* sweep.h - removes the records of what was deleted. */
#ifndef INSI_PROCS_CACHEQ_SWEEP_H
#define INSI_PROCS_CACHEQ_SWEEP_H

#include "procs/cacheq/state.h"

/* Call after queues_abandon. It sweeps the first records with this id at once. A transaction leaves
 * even that to QUEUE_SWEEP, because it may have a thousand calls. But it does finish with an id
 * that has no records, which counts for no limit. */
int sweep_begin(struct cacheq *cacheq, const struct apply_context *context,
                const struct scope *scope, uint64_t id, uint64_t line);

#endif

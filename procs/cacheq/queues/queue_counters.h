/* queue_counters.h - counts what a queue has done, from level 9 on. The caller stores the queue.
 * The first count makes its record longer, which counts toward no limit. */
#ifndef INSI_PROCS_CACHEQ_QUEUE_COUNTERS_H
#define INSI_PROCS_CACHEQ_QUEUE_COUNTERS_H

#include "procs/cacheq/state.h"

void queue_counters_add_push(const struct apply_context *context, struct queue_view *queue);
void queue_counters_add_failure(const struct apply_context *context, struct queue_view *queue);
/* since_ms: when the job's lease began; 0: it has none that runs, so its run time is unknown. */
void queue_counters_add_completion(const struct apply_context *context, struct queue_view *queue,
                                   uint64_t since_ms);

#endif

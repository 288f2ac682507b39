/* queue_counters.c - the counters stay 0 while an older release may have to read the record. */
#include "procs/cacheq/queues/queue_counters.h"

#include "base/version.h"

void queue_counters_add_push(const struct apply_context *context, struct queue_view *queue)
{
    queue->counters.pushed += context->level >= QUEUE_COUNTERS_LEVEL;
}

void queue_counters_add_failure(const struct apply_context *context, struct queue_view *queue)
{
    queue->counters.failed += context->level >= QUEUE_COUNTERS_LEVEL;
}

void queue_counters_add_completion(const struct apply_context *context, struct queue_view *queue,
                                   uint64_t since_ms)
{
    struct queue_counters *counters = &queue->counters;

    if (context->level < QUEUE_COUNTERS_LEVEL)
        return;
    counters->completed++;
    counters->completed_ms = context->stamp_ms;
    if (since_ms == 0 || since_ms > context->stamp_ms)
        return;
    counters->timed_runs++;
    counters->run_ms += context->stamp_ms - since_ms;
}

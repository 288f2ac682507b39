/* departures.c - all that must know when a job leaves its queue. */
#include "procs/cacheq/queues/departures.h"

#include "procs/cacheq/queues/batches.h"
#include "procs/cacheq/queues/order.h"
#include "procs/cacheq/queues/queue_counters.h"
#include "procs/cacheq/queues/runs.h"

int departures_report(struct cacheq *cacheq, const struct apply_context *context,
                      struct queue_view *queue, const struct queue_job *job,
                      enum departure departure)
{
    if (departure == DEPARTURE_COMPLETED)
        queue_counters_add_completion(context, queue, job->since_ms);
    int error = runs_add_departure(cacheq, context, queue, job, departure);
    if (error == 0)
        error = order_leave(cacheq, context, queue, job);
    if (error != 0 || job->item.batch == 0)
        return error;
    return batches_close_part(cacheq, context, &job->item, departure);
}

int departures_report_popped(struct cacheq *cacheq, const struct apply_context *context,
                             struct queue_view *queue, const struct queue_item *item,
                             struct slice consumer)
{
    struct queue_job job = {.item = *item, .state = QUEUE_LEASED};

    job.item.attempts++;
    job.item.is_refunded = false;
    job.item.consumer = consumer;
    return departures_report(cacheq, context, queue, &job, DEPARTURE_COMPLETED);
}

int departures_report_purged(struct cacheq *cacheq, const struct apply_context *context,
                             const struct queue_item *item)
{
    return item->batch != 0 ? batches_close_part(cacheq, context, item, DEPARTURE_PURGED) : 0;
}

int departures_report_failure(struct cacheq *cacheq, const struct apply_context *context,
                              struct queue_view *queue, const struct leased_item *leased,
                              struct slice error_text)
{
    queue_counters_add_failure(context, queue);
    return runs_add_failure(cacheq, context, queue, leased, error_text);
}

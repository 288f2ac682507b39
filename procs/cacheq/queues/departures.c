/* departures.c - all that must know when a job leaves its queue. */
#include "procs/cacheq/queues/departures.h"

#include "procs/cacheq/queues/batches.h"
#include "procs/cacheq/queues/order.h"
#include "procs/cacheq/queues/queue_counters.h"

int departures_report(struct cacheq *cacheq, const struct apply_context *context,
                      struct queue_view *queue, const struct queue_job *job,
                      enum departure departure)
{
    if (departure == DEPARTURE_COMPLETED)
        queue_counters_add_completion(context, queue, job->since_ms);
    int error = order_leave(cacheq, context, queue, job);
    if (error != 0 || job->item.batch == 0)
        return error;
    return batches_close_part(cacheq, context, &job->item, departure);
}

int departures_report_item(struct cacheq *cacheq, const struct apply_context *context,
                           struct queue_view *queue, const struct queue_item *item,
                           enum departure departure)
{
    const struct queue_job job = {.item = *item, .state = QUEUE_READY};

    return departures_report(cacheq, context, queue, &job, departure);
}

int departures_report_purged(struct cacheq *cacheq, const struct apply_context *context,
                             const struct queue_item *item)
{
    return item->batch != 0 ? batches_close_part(cacheq, context, item, DEPARTURE_PURGED) : 0;
}

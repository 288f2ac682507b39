/* departures.h - the one way to report that a job leaves its queue, or that an attempt has failed.
 *
 * A departure passes the job's order key on, counts for its queue and its batch, and becomes a past
 * run. Report it once, before the job's record is removed or after the job was copied. It writes to
 * no database that has items. */
#ifndef INSI_PROCS_CACHEQ_DEPARTURES_H
#define INSI_PROCS_CACHEQ_DEPARTURES_H

#include "procs/cacheq/state.h"

/* For a job in any state. The caller stores the queue. */
int departures_report(struct cacheq *cacheq, const struct apply_context *context,
                      struct queue_view *queue, const struct queue_job *job,
                      enum departure departure);
/* For a job that this ack ends, and for one that it lets begin again. The latter stays in its
 * queue and its batch, and keeps its order key. */
int departures_report_acked(struct cacheq *cacheq, const struct apply_context *context,
                            struct queue_view *queue, const struct queue_job *job,
                            const struct command *ack);
int departures_report_restart(struct cacheq *cacheq, const struct apply_context *context,
                              struct queue_view *queue, const struct queue_job *job,
                              const struct command *ack);

/* For an item that a pop without a lease has got, which completes it. */
int departures_report_popped(struct cacheq *cacheq, const struct apply_context *context,
                             struct queue_view *queue, const struct queue_item *item,
                             struct slice consumer);
/* For an item whose queue was purged or deleted, and has lost its keys and counts with that. */
int departures_report_purged(struct cacheq *cacheq, const struct apply_context *context,
                             const struct queue_item *item);

/* For a running lease that is nacked or has ended. If the job dies, its departure follows. */
int departures_report_failure(struct cacheq *cacheq, const struct apply_context *context,
                              struct queue_view *queue, const struct leased_item *leased,
                              struct slice error_text);

#endif

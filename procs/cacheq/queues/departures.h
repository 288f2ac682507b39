/* departures.h - the one way to report that a job leaves its queue.
 *
 * A departure passes the job's order key on, and counts for its queue and its batch. Report it
 * once, before the job's record is removed or after the job was copied. It writes to no database
 * that has items. */
#ifndef INSI_PROCS_CACHEQ_DEPARTURES_H
#define INSI_PROCS_CACHEQ_DEPARTURES_H

#include "procs/cacheq/state.h"

/* For a job in any state. The caller stores the queue. */
int departures_report(struct cacheq *cacheq, const struct apply_context *context,
                      struct queue_view *queue, const struct queue_job *job,
                      enum departure departure);
/* For an item that is not blocked, and whose run time is unknown. */
int departures_report_item(struct cacheq *cacheq, const struct apply_context *context,
                           struct queue_view *queue, const struct queue_item *item,
                           enum departure departure);
/* For an item whose queue was purged or deleted, and has lost its keys and counts with that. */
int departures_report_purged(struct cacheq *cacheq, const struct apply_context *context,
                             const struct queue_item *item);

#endif

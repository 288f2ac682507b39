/* restarts.h - what an ack does to a job that has unread signals, or shall begin again.
 *
 * A message (base/model/journal.h) must not end with its job. So the job begins again if it reads
 * messages. If it has read none, its handler may know no such name, and would run for ever.
 *
 * It then has its first value again. That of a later restart is the state of work that has ended,
 * such as a cart that was just paid. */
#ifndef INSI_PROCS_CACHEQ_RESTARTS_H
#define INSI_PROCS_CACHEQ_RESTARTS_H

#include "procs/cacheq/state.h"
#include "shm/records/queue_items.h"

struct restarts_verdict {
    enum {
        RESTARTS_END,
        RESTARTS_AGAIN,
        RESTARTS_REFUSE, /* the ack has all_read, but a signal is unread */
        RESTARTS_BURY
    } action;
    bool has_read_message;
    char error[LIMIT_QUEUE_ERROR_BYTES]; /* of the dead letter */
};

/* It only reads. */
int restarts_judge(const struct cacheq *cacheq, const struct apply_context *context,
                   const struct command *ack, const struct queue_item *item,
                   struct restarts_verdict *out);

/* Makes a job that is in no database ready, as if it were new. Of its journal it keeps the unread
 * signals. It also keeps its id, its keys, and its place in a batch. */
int restarts_begin(struct cacheq *cacheq, const struct apply_context *context,
                   const struct command *ack, struct queue_view *queue, const struct queue_job *job,
                   const struct restarts_verdict *verdict);

#endif

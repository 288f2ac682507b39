/* restarts.c - judges the signals of a job at its ack, and begins it again. */
#include "procs/cacheq/queues/restarts.h"

#include <stdio.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/model/journal.h"
#include "base/utf8.h"
#include "base/version.h"
#include "procs/cacheq/queues/departures.h"
#include "procs/cacheq/queues/order.h"
#include "procs/cacheq/queues/ready.h"
#include "procs/cacheq/queues/sealed.h"
#include "shm/records/queue_journals.h"

static void restarts_describe(struct slice message, char out[LIMIT_QUEUE_ERROR_BYTES])
{
    struct slice head = journal_head(message);

    slice_cut(&head, sizeof("{\"signal\""));
    if (head.len > LIMIT_KEY_BYTES)
        head.len = utf8_boundary(head, LIMIT_KEY_BYTES);
    snprintf(out, LIMIT_QUEUE_ERROR_BYTES,
             "the job has ended without reading the signal %.*s, which was sent with 'start'; let "
             "its handler wait for that name, and retry it",
             (int)head.len, (const char *)head.data);
}

int restarts_judge(const struct cacheq *cacheq, const struct apply_context *context,
                   const struct command *ack, const struct queue_item *item,
                   struct restarts_verdict *out)
{
    struct queue_journal walk = {cacheq->map, context->txn, .item = item};
    struct slice entry, unread_message = {};
    bool has_unread = false, is_late = false, has_read_cancel = false;

    out->has_read_message = false;
    if (item->sealed_signals == 0) {
        walk.offset = item->sealed_len;
        walk.count = item->sealed_steps;
    }
    while (context->level >= MESSAGES_LEVEL && queue_journal_next(&walk, &entry)) {
        const bool is_unread = journal_is_unread(entry, walk.count - 1, ack->taken);
        has_unread |= is_unread;
        out->has_read_message |= !is_unread && journal_is_message(entry);
        has_read_cancel |= !is_unread && journal_is_cancel(entry);
        if (is_unread && unread_message.len == 0 && journal_is_message(entry)) {
            unread_message = entry;
            is_late = walk.count > item->kept_signals;
        }
    }
    /* A job that has read messages before its restart may have missed a later one by its time.
     * A cancelled run had no reason to read any. */
    const bool reads =
        out->has_read_message || (item->reads_messages != 0 && is_late) || has_read_cancel;
    out->action = ack->restarts                      ? RESTARTS_AGAIN
                  : unread_message.len > 0 && !reads ? RESTARTS_BURY
                  : has_unread && ack->all_read      ? RESTARTS_REFUSE
                  : unread_message.len > 0           ? RESTARTS_AGAIN
                                                     : RESTARTS_END;
    if (out->action == RESTARTS_BURY)
        restarts_describe(unread_message, out->error);
    return walk.error;
}

/* Builds the data of the new item. */
static int restarts_collect(const struct cacheq *cacheq, MDB_txn *txn, const struct command *ack,
                            struct slice value, struct queue_item *item, struct buf *data)
{
    struct queue_journal walk = {cacheq->map, txn, .item = item};
    struct slice entry;

    (void)buf_append(data, value.data, value.len); /* the buffer keeps an error */
    item->kept_signals = 0;
    while (queue_journal_next(&walk, &entry)) {
        if (!journal_is_unread(entry, walk.count - 1, ack->taken))
            continue;
        CHECK(buf_append(data, entry.data, entry.len + 1) == 0);
        item->kept_signals++;
    }
    item->data = buf_slice(data);
    item->journal_len = data->len - value.len;
    sealed_forget(item);
    return walk.error;
}

int restarts_begin(struct cacheq *cacheq, const struct apply_context *context,
                   const struct command *ack, struct queue_view *queue, const struct queue_job *job,
                   const struct restarts_verdict *verdict)
{
    struct queue_item item = job->item;
    struct buf data, first;

    buf_init(&data, LIMIT_BODY_MAX);
    buf_init(&first, LIMIT_BODY_MAX);
    int error = departures_report_restart(cacheq, context, queue, job, ack);
    if (error == 0)
        error = sealed_get_first_value(cacheq, context->txn, &item, &first);
    const struct slice value = ack->restarts ? ack->value : buf_slice(&first);
    if (error == 0)
        error = restarts_collect(cacheq, context->txn, ack, value, &item, &data);
    /* Only a job with an order key can get a message. */
    if (error == 0 && item.order_key.len > 0 && !slice_equal(value, buf_slice(&first)))
        error = sealed_put_first_value(cacheq, context, &queue->scope, &item, buf_slice(&first));
    if (error == 0)
        error = order_unlist_dead(cacheq, context->txn, queue, &item);
    apply_copies(context, data.len + first.len);
    item.pushed_ms = context->stamp_ms;
    item.error = (struct slice){};
    item.has_lease_ended = false;
    item.children = item.dead_attempts = 0;
    item.reads_messages |= verdict->has_read_message;
    items_renumber(context, queue, &item);
    if (error == 0)
        error = order_list_dead(cacheq, context->txn, queue, &item);
    if (error == 0)
        error = ready_offer(cacheq, context, queue, &item);
    buf_fini(&data);
    buf_fini(&first);
    return error;
}

/* ready.c - offers items to waiters, moves dead ones, and runs the timers of queues. */
#include "procs/cacheq/ready.h"

#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/acked.h"
#include "procs/cacheq/admission.h"
#include "procs/cacheq/leased.h"
#include "procs/cacheq/queue_timers.h"
#include "procs/cacheq/queues.h"
#include "procs/cacheq/waiters.h"

struct ready_step {
    unsigned parts; /* timers and waiters left to handle */
    uint64_t bytes; /* budget for items; the last one may exceed it */
};

/* ---- items that arrive ---- */

int ready_feed(struct cacheq *cacheq, const struct apply_context *context, struct queue_view *queue,
               const struct queue_item *item, bool *is_fed)
{
    *is_fed = false;
    if (queue->is_paused || queue->head < queue->tail)
        return 0;
    return waiters_feed(cacheq, context, queue, item, is_fed);
}

int ready_offer(struct cacheq *cacheq, const struct apply_context *context,
                struct queue_view *queue, const struct queue_item *item)
{
    bool is_fed;

    int error = ready_feed(cacheq, context, queue, item, &is_fed);
    return error != 0 || is_fed ? error : items_put(cacheq, context, queue, item);
}

/* Stores in a dead letter the queue that it came from; below level 5, only if that fits. A retry
 * needs the origin more than the error, so the error is dropped first. */
static int ready_note_origin(struct cacheq *cacheq, const struct apply_context *context,
                             const struct scope *scope, struct slice from, struct queue_item *item)
{
    struct queue_item noted = *item;
    bool fits;

    noted.from = from;
    int error = admission_fits_item(cacheq, context, scope, &noted, &fits);
    if (error == 0 && !fits) {
        noted.error = slice_of(NULL, 0);
        error = admission_fits_item(cacheq, context, scope, &noted, &fits);
    }
    if (fits || context->level >= ADMISSION_LEVEL)
        *item = noted;
    else
        item->from = slice_of(NULL, 0);
    return error;
}

int ready_bury(struct cacheq *cacheq, const struct apply_context *context,
               const struct scope *scope, const struct queue_view *queue,
               const struct queue_item *item)
{
    const struct slice key = slice_of(queue->dead, queue->dead_len);
    struct queue_item moved = *item;
    struct queue_view dead;

    int error = queue_get(context->txn, cacheq->queues, scope, key, &dead);
    if (error == E_QUEUE_NOT_FOUND)
        error = queues_create(cacheq, context, scope, key.len, &dead);
    if (error != 0)
        return error;
    moved.index = context->index;
    moved.unique = slice_of(NULL, 0);
    items_renumber(context, &dead, &moved);
    if (context->level >= JOB_ID_LEVEL) {
        moved.dead_attempts = item->attempts;
        error = ready_note_origin(cacheq, context, scope, queue->key, &moved);
    }
    cacheq->dead_items++;
    if (error == 0)
        error = ready_offer(cacheq, context, &dead, &moved);
    return error != 0 ? error : queues_put(cacheq, context->txn, scope, key, &dead);
}

bool ready_must_bury(const struct queue_view *queue, const struct queue_item *item)
{
    return queue->max_attempts != 0 && queue->dead_len > 0 && !item->is_refunded &&
           item->attempts >= queue->max_attempts;
}

int ready_take_back(struct cacheq *cacheq, const struct apply_context *context,
                    const struct scope *scope, struct queue_view *queue,
                    const struct queue_item *item)
{
    if (!ready_must_bury(queue, item))
        return ready_offer(cacheq, context, queue, item);
    return ready_bury(cacheq, context, scope, queue, item);
}

/* ---- what is due ---- */

static int ready_end_delay(struct cacheq *cacheq, const struct apply_context *context,
                           struct queue_view *queue, const struct queue_timer *timer)
{
    struct queue_item item = timer->item;

    items_keep(cacheq, context, &item);
    int error = queue_timers_drop_item(cacheq, context->txn, queue, &item);
    items_renumber(context, queue, &item);
    return error != 0 ? error : ready_offer(cacheq, context, queue, &item);
}

static int ready_end_lease(struct cacheq *cacheq, const struct apply_context *context,
                           const struct scope *scope, struct queue_view *queue, uint64_t number,
                           uint64_t *bytes)
{
    struct leased_item leased;

    int error = leased_get(cacheq, context->txn, queue, number, &leased);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    *bytes += leased.item.data.len;
    error = leased_take(cacheq, context, queue, &leased);
    if (error != 0)
        return error;
    if (leased.item.unique.len > 0) /* it was never handed out, so it has no place to keep */
        items_renumber(context, queue, &leased.item);
    if (leased.is_delayed)
        return ready_offer(cacheq, context, queue, &leased.item);
    leased.item.error = slice_of(NULL, 0);
    leased.item.has_lease_ended = context->level >= JOB_ID_LEVEL;
    return ready_take_back(cacheq, context, scope, queue, &leased.item);
}

static bool ready_owes_waiters(const struct queue_view *queue)
{
    return queue->waiters > 0 && queue_can_pop(queue);
}

/* Gives the first item to the first live waiter. Without one, the item stays ready. */
static int ready_serve(struct cacheq *cacheq, const struct apply_context *context,
                       struct queue_view *queue, uint64_t *bytes)
{
    struct queue_item item;
    bool is_fed;

    int error = items_take(cacheq, context, queue, NULL, cacheq_empty_item(cacheq), &item);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    *bytes += item.data.len;
    error = waiters_feed(cacheq, context, queue, &item, &is_fed);
    return error != 0 || is_fed ? error : items_put(cacheq, context, queue, &item);
}

int ready_has_due_delays(const struct cacheq *cacheq, const struct apply_context *context,
                         const struct queue_view *queue, int64_t priority, bool *is_due)
{
    struct queue_timer timer;

    *is_due = queue_timers_is_due(queue, context) && priority <= queue->delayed_priority;
    if (!*is_due)
        return 0;
    int error = queue_timers_first(cacheq, context->txn, queue, QUEUE_LINE_DELAYS, &timer);
    *is_due = timer.time_ms <= context->stamp_ms;
    return error;
}

/* Serves one waiter, or runs the first timer that is due. If nothing is due, it updates
 * queue->next_ms and returns E_NOT_FOUND. */
static int ready_do_first(struct cacheq *cacheq, const struct apply_context *context,
                          const struct scope *scope, struct queue_view *queue, uint64_t *bytes)
{
    static const enum queue_line lines[] = {QUEUE_LINE_DELAYS, QUEUE_LINE_SHARED, QUEUE_LINE_LEASES,
                                            QUEUE_LINE_ACKS};
    struct queue_timer timer = {0};
    uint64_t next_ms = UINT64_MAX;

    if (ready_owes_waiters(queue))
        return ready_serve(cacheq, context, queue, bytes);
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]) && next_ms > context->stamp_ms; i++) {
        int error = queue_timers_first(cacheq, context->txn, queue, lines[i], &timer);
        if (error != 0)
            return error;
        next_ms = timer.time_ms < next_ms ? timer.time_ms : next_ms;
    }
    queue->next_ms = next_ms == UINT64_MAX ? 0 : next_ms;
    if (next_ms > context->stamp_ms)
        return E_NOT_FOUND;
    *bytes += queue_timer_len(&timer);
    if (timer.kind == QUEUE_TIMER_ITEM)
        return ready_end_delay(cacheq, context, queue, &timer);
    if (timer.kind == QUEUE_TIMER_RETURN)
        return ready_end_lease(cacheq, context, scope, queue, timer.number, bytes);
    int error =
        queue_timers_drop(cacheq, context->txn, queue, timer.line, timer.time_ms, timer.number);
    return error != 0 ? error : acked_forget(cacheq, context, queue, timer.number);
}

/* Does what is due in a queue until the step is over. */
static int ready_run(struct cacheq *cacheq, const struct apply_context *context,
                     const struct scope *scope, struct queue_view *queue, struct ready_step *step)
{
    int error = 0;

    while (error == 0 && step->parts > 0 && step->bytes < WAKE_STEP_BYTES &&
           queue_timers_is_due(queue, context)) {
        error = ready_do_first(cacheq, context, scope, queue, &step->bytes);
        step->parts -= error == 0;
    }
    return error == E_NOT_FOUND ? 0 : error;
}

/* If more is due, the queue keeps its place in "wakes". Otherwise a few large queues would stay at
 * the front for as long as clients use them. */
int ready_catch_up(struct cacheq *cacheq, const struct apply_context *context,
                   const struct scope *scope, struct queue_view *queue)
{
    struct ready_step step = {.parts = QUEUE_DUE_PARTS};

    int error = ready_run(cacheq, context, scope, queue, &step);
    if (queue_timers_is_due(queue, context) && queue->next_ms < queue->wake_ms)
        queue->next_ms = queue->wake_ms;
    return error;
}

int ready_resume(struct cacheq *cacheq, const struct apply_context *context,
                 const struct scope *scope, struct queue_view *queue)
{
    struct ready_step step = {.parts = QUEUE_DUE_PARTS};

    queue->is_paused = false;
    if (!ready_owes_waiters(queue))
        return 0;
    queue_timers_wake_by(queue, context->stamp_ms);
    return ready_run(cacheq, context, scope, queue, &step);
}

/* ---- QUEUE_WAKE ---- */

/* Does some of the first queue's due work. The rest waits until the other queues have
 * had their turn. Returns E_NOT_FOUND if no queue has something due. */
static int ready_wake_first(struct cacheq *cacheq, const struct apply_context *context,
                            struct ready_step *step)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    const unsigned parts = step->parts < WAKE_TURN_PARTS ? step->parts : WAKE_TURN_PARTS;
    struct ready_step part = {parts, step->bytes};
    struct queue_view queue;
    struct scope scope;
    MDB_val key, stored;

    cacheq->wake_ms = UINT64_MAX;
    int error = key_seek(context->txn, cacheq->wakes, MDB_FIRST, &key, &stored);
    if (error != 0)
        return error;
    cacheq->wake_ms = bytes_get_key_u64(key.mv_data);
    if (cacheq->wake_ms > context->stamp_ms)
        return E_NOT_FOUND;
    if (stored.mv_size <= SCOPE_BYTES || stored.mv_size > sizeof(bytes))
        return E_CORRUPT;
    memcpy(bytes, stored.mv_data, stored.mv_size);
    memcpy(scope.id, bytes, SCOPE_BYTES);
    const struct slice name = slice_of(bytes + SCOPE_BYTES, stored.mv_size - SCOPE_BYTES);
    error = queue_get(context->txn, cacheq->queues, &scope, name, &queue);
    if (error != 0)
        return error == E_QUEUE_NOT_FOUND ? E_CORRUPT : error;
    error = ready_run(cacheq, context, &scope, &queue, &part);
    step->parts -= parts - part.parts;
    step->bytes = part.bytes;
    if (queue_timers_is_due(&queue, context))
        queue.next_ms = context->stamp_ms;
    return error != 0 ? error : queues_put(cacheq, context->txn, &scope, name, &queue);
}

static int ready_wake(struct cacheq *cacheq, const struct apply_context *context,
                      struct command *command, struct worker_result *result)
{
    struct ready_step step = {.parts = WAKE_STEP_PARTS};
    unsigned visits = 0; /* queues visited, even if nothing was due */
    int error = 0;

    (void)command;
    cacheq->wakings++;
    while (error == 0 && step.parts > 0 && step.bytes < WAKE_STEP_BYTES &&
           visits++ < WAKE_STEP_PARTS)
        error = ready_wake_first(cacheq, context, &step);
    worker_result_add_text(result, (int64_t)(WAKE_STEP_PARTS - step.parts));
    return error == E_NOT_FOUND ? 0 : error;
}

const struct cacheq_command ready_commands[] = {
    {COMMAND_QUEUE_WAKE, ready_wake},
    {0, NULL},
};

/* ready.c - offers items to waiters, moves dead ones, and runs the timers of queues. */
#include "procs/cacheq/ready.h"

#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/version.h"
#include "procs/cacheq/acked.h"
#include "procs/cacheq/admission.h"
#include "procs/cacheq/leased.h"
#include "procs/cacheq/order.h"
#include "procs/cacheq/queue_timers.h"
#include "procs/cacheq/queues.h"
#include "procs/cacheq/retrial.h"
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
    if (queue->is_paused || !queue_has_only_suspects(queue) || item->suspect_ms != 0)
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

/* Like ready_bury, for an item that has left its order key. No limit drops a forced_error. */
static int ready_add_dead(struct cacheq *cacheq, const struct apply_context *context,
                          const struct scope *scope, const struct queue_view *queue,
                          const struct queue_item *item, const char *forced_error)
{
    const struct slice key = slice_of(queue->dead, queue->dead_len);
    struct queue_item moved = *item;
    struct queue_view dead;

    int error = queue_get(context->txn, cacheq->queues, scope, key, &dead);
    if (error == E_QUEUE_NOT_FOUND)
        error = queues_create(cacheq, context, scope, key.len, &dead);
    if (error != 0)
        return error;
    dead.has_key_index = dead.has_key_index && item->order_key.len == 0;
    items_transfer(context, &dead, &moved);
    if (context->level >= JOB_ID_LEVEL) {
        moved.dead_attempts = item->attempts;
        error = ready_note_origin(cacheq, context, scope, queue->key, &moved);
    }
    if (forced_error != NULL) {
        moved.error = slice_text(forced_error);
        moved.has_lease_ended = false;
    }
    cacheq->dead_items++;
    if (error == 0)
        error = ready_offer(cacheq, context, &dead, &moved);
    return error != 0 ? error : queues_put(cacheq, context->txn, scope, key, &dead);
}

int ready_bury(struct cacheq *cacheq, const struct apply_context *context,
               const struct scope *scope, struct queue_view *queue, const struct queue_item *item)
{
    int error = order_release(cacheq, context, queue, item);

    return error != 0 ? error : ready_add_dead(cacheq, context, scope, queue, item, NULL);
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

/* ---- the budget of a log entry ---- */

struct ready_mark { /* the counts before a handover or an expiry */
    size_t kept_bytes, deferred_bytes;
    uint64_t item_bytes;
};

static struct ready_mark ready_mark(const struct apply_context *context, uint64_t item_bytes)
{
    return (struct ready_mark){context->effects->kept_bytes, context->effects->deferred_details.len,
                               item_bytes};
}

static bool ready_has_budget(const struct cacheq *cacheq)
{
    const struct cacheq_handover *done = &cacheq->applying.handover;

    return done->parts < WAKE_STEP_PARTS && done->bytes < WAKE_STEP_BYTES &&
           done->passes < QUEUE_WAITERS;
}

static void ready_charge(struct cacheq *cacheq, const struct apply_context *context,
                         struct ready_mark before, uint64_t item_bytes)
{
    const struct ready_mark after = ready_mark(context, item_bytes);

    cacheq->applying.handover.parts++;
    cacheq->applying.handover.bytes += after.item_bytes - before.item_bytes;
    context->effects->exempt_kept_bytes += after.kept_bytes - before.kept_bytes;
    context->effects->exempt_deferred_bytes += after.deferred_bytes - before.deferred_bytes;
}

/* ---- handovers ---- */

/* Gives the first item to the first live waiter. Without one, the item stays ready. */
static int ready_serve(struct cacheq *cacheq, const struct apply_context *context,
                       struct queue_view *queue, uint64_t *bytes)
{
    struct queue_item item;
    bool is_fed, passes_suspects;

    int error = waiters_pass_suspects(cacheq, context->txn, queue, &passes_suspects);
    if (error == 0)
        error = items_take_first(cacheq, context, queue, passes_suspects, cacheq_empty_item(cacheq),
                                 &item);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    *bytes += item.data.len;
    error = waiters_feed(cacheq, context, queue, &item, &is_fed);
    return error != 0 || is_fed ? error : items_put(cacheq, context, queue, &item);
}

int ready_unblock(struct cacheq *cacheq, const struct apply_context *context,
                  struct queue_view *queue, uint64_t *bytes)
{
    struct queue_job job;

    int error = order_take_successor(cacheq, context, queue, &job);
    if (error != 0)
        return error;
    *bytes += job.item.data.len;
    if (job.until_ms > context->stamp_ms) {
        struct leased_item delayed = {job.item, job.until_ms, .is_delayed = true};
        return leased_put(cacheq, context, queue, &delayed);
    }
    items_renumber(context, queue, &job.item);
    return ready_offer(cacheq, context, queue, &job.item);
}

/* Does one handover. E_NOT_FOUND: none is due. E_TOO_LARGE: this entry has done enough of them.
 * Successors come first, because they may have a higher priority than the ready items. */
static int ready_hand_over(struct cacheq *cacheq, const struct apply_context *context,
                           struct queue_view *queue, uint64_t *bytes)
{
    const struct ready_mark before = ready_mark(context, *bytes);
    const bool has_budget = ready_has_budget(cacheq);
    bool is_due = queue->successors > 0;

    int error = is_due ? 0 : waiters_are_owed(cacheq, context->txn, queue, &is_due);
    waiters_plan_recheck(context, queue);
    if (error != 0 || !is_due)
        return error != 0 ? error : E_NOT_FOUND;
    if (context->level < ORDER_KEYS_LEVEL)
        return ready_serve(cacheq, context, queue, bytes);
    if (!has_budget)
        return E_TOO_LARGE;
    error = queue->successors > 0 ? ready_unblock(cacheq, context, queue, bytes)
                                  : ready_serve(cacheq, context, queue, bytes);
    ready_charge(cacheq, context, before, *bytes);
    return error;
}

int ready_save(struct cacheq *cacheq, const struct apply_context *context,
               const struct command *command, struct queue_view *queue)
{
    uint64_t bytes = 0;
    int error = context->level < ORDER_KEYS_LEVEL ? E_NOT_FOUND : 0;

    while (error == 0)
        error = ready_hand_over(cacheq, context, queue, &bytes);
    if (error == E_TOO_LARGE)
        queue_wake_by(queue, context->stamp_ms);
    else if (error != E_NOT_FOUND)
        return error;
    return queues_save(cacheq, context, command, queue);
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
    items_keep(cacheq, context, &leased.item);
    error = leased_drop(cacheq, context, queue, &leased);
    if (error != 0)
        return error;
    /* An item that was never handed out has no place to keep. */
    if (leased.item.unique.len > 0 || (leased.item.order_key.len > 0 && leased.item.hand == 0))
        items_renumber(context, queue, &leased.item);
    if (leased.is_delayed)
        return ready_offer(cacheq, context, queue, &leased.item);
    leased.item.error = slice_of(NULL, 0);
    leased.item.has_lease_ended = context->level >= JOB_ID_LEVEL;
    const uint64_t backoff_ms = retrial_end_lease(context, queue, &leased);
    if (backoff_ms == 0 || ready_must_bury(queue, &leased.item))
        return ready_take_back(cacheq, context, scope, queue, &leased.item);
    struct leased_item delayed = {leased.item, context->stamp_ms + backoff_ms, .is_delayed = true,
                                  .is_backoff = true};
    return leased_put(cacheq, context, queue, &delayed);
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

static int ready_expire(struct cacheq *cacheq, const struct apply_context *context,
                        const struct scope *scope, struct queue_view *queue, struct queue_job *job)
{
    if (queue->dead_len > 0)
        items_keep(cacheq, context, &job->item);
    cacheq->expired_items++;
    cacheq->discarded_items += queue->dead_len == 0;
    int error = order_leave(cacheq, context, queue, job);
    if (error == 0)
        error = job->state == QUEUE_READY
                    ? items_drop(cacheq, context, queue, &job->item)
                    : order_drop_item(cacheq, context->txn, queue, &job->item);
    return error != 0 || queue->dead_len == 0
               ? error
               : ready_add_dead(cacheq, context, scope, queue, &job->item, "expired");
}

/* Like ready_do_first, for the item that has waited the longest. Of two that are equally old, the
 * ready one expires first, because it may hold the key of the other. */
static int ready_expire_first(struct cacheq *cacheq, const struct apply_context *context,
                              const struct scope *scope, struct queue_view *queue, uint64_t *bytes)
{
    const struct ready_mark before = ready_mark(context, *bytes);
    struct queue_job ready, blocked;
    uint64_t ready_ms, blocked_ms;

    int error = queue_find_oldest(cacheq->map, context->txn, queue, QUEUE_READY, &ready, &ready_ms);
    if (error == 0)
        error = queue_find_oldest(cacheq->map, context->txn, queue, QUEUE_BLOCKED, &blocked,
                                  &blocked_ms);
    if (error != 0 || (ready_ms | blocked_ms) == 0)
        return error != 0 ? error : E_NOT_FOUND;
    if (blocked_ms != 0) /* its own delay does not count as waiting */
        blocked_ms = MAX(blocked_ms, blocked.until_ms);
    const bool is_ready = ready_ms != 0 && (blocked_ms == 0 || ready_ms <= blocked_ms);
    struct queue_job *oldest = is_ready ? &ready : &blocked;
    queue_wake_by(queue, (is_ready ? ready_ms : blocked_ms) + queue->expire_ms);
    if (!queue_timers_is_due(queue, context))
        return E_NOT_FOUND;
    if (!ready_has_budget(cacheq))
        return E_TOO_LARGE;
    *bytes += oldest->item.data.len;
    error = ready_expire(cacheq, context, scope, queue, oldest);
    ready_charge(cacheq, context, before, *bytes);
    return error;
}

/* Does one handover, runs the first timer that is due, or expires an item. If nothing is due, it
 * updates queue->next_ms and returns E_NOT_FOUND. E_TOO_LARGE: see ready_hand_over. */
static int ready_do_first(struct cacheq *cacheq, const struct apply_context *context,
                          const struct scope *scope, struct queue_view *queue, uint64_t *bytes)
{
    static const enum queue_line lines[] = {QUEUE_LINE_DELAYS, QUEUE_LINE_SHARED, QUEUE_LINE_LEASES,
                                            QUEUE_LINE_ACKS};
    struct queue_timer timer = {0};

    if (queue->recheck_ms != 0 && queue->recheck_ms <= context->stamp_ms)
        queue->recheck_ms = queue->passed = 0;
    int error = ready_hand_over(cacheq, context, queue, bytes);
    if (error != E_NOT_FOUND)
        return error;
    uint64_t next_ms = queue->recheck_ms != 0 ? queue->recheck_ms : UINT64_MAX;
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]) && next_ms > context->stamp_ms; i++) {
        error = queue_timers_first(cacheq, context->txn, queue, lines[i], &timer);
        if (error != 0)
            return error;
        next_ms = timer.time_ms < next_ms ? timer.time_ms : next_ms;
    }
    queue->next_ms = next_ms == UINT64_MAX ? 0 : next_ms;
    if (next_ms > context->stamp_ms)
        return queue->expire_ms != 0 ? ready_expire_first(cacheq, context, scope, queue, bytes)
                                     : E_NOT_FOUND;
    *bytes += queue_timer_len(&timer);
    if (timer.kind == QUEUE_TIMER_ITEM)
        return ready_end_delay(cacheq, context, queue, &timer);
    if (timer.kind == QUEUE_TIMER_RETURN)
        return ready_end_lease(cacheq, context, scope, queue, timer.number, bytes);
    error = queue_timers_drop(cacheq, context->txn, queue, timer.line, timer.time_ms, timer.number);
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
    return error == E_NOT_FOUND || error == E_TOO_LARGE ? 0 : error;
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
    bool is_owed;

    queue->is_paused = false;
    int error = waiters_are_owed(cacheq, context->txn, queue, &is_owed);
    if (error != 0 || !is_owed)
        return error;
    queue_wake_by(queue, context->stamp_ms);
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

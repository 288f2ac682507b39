#include "promises.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "ipc/transaction.h"

#define EXPECT(condition)                                                                          \
    do {                                                                                           \
        if (!(condition))                                                                          \
            cr_assert_fail("seed %u, index %u: %s", model.seed, (unsigned)last_index, #condition); \
    } while (0)

const char *const promises_queues[] = {"a", "a~dead",
                                       "c, whose name is too long for its dead letters"};
const char *const promises_batches[] = {"a", "second", "third"};
struct promises_tally promises_met;
void (*promises_observer)(const struct command *calls, unsigned count, int error);

struct model_queue {
    uint64_t limit, per_ms, pause_end_ms;
    unsigned count;
    struct {
        uint64_t time_ms, slack_ms; /* how much too long it may count */
    } deliveries[2 * PROMISES_JOBS];
};

struct model_batch {
    bool exists, is_sealed, is_cancelled, has_ended, always;
    uint64_t seal_ms;
    unsigned open, succeeded, failed;
};

struct model_job {
    struct model_batch *batch; /* NULL: it is no part */
    bool is_open;
    unsigned queue;
    struct job_id id;
    size_t bytes;
    unsigned reasons; /* a bit for each departure that its failure may name */
};

static struct {
    unsigned seed, job_count;
    struct model_queue queues[PROMISES_PLACES];
    struct model_batch batches[PROMISES_PLACES];
    struct model_batch orphans; /* has the open parts of cancelled batches that were deleted */
    struct model_job jobs[PROMISES_JOBS];
    struct model_pop {
        unsigned queue;
        bool is_plain;
    } pops[2 * PROMISES_JOBS]; /* by sequence */
    struct model_lease {
        struct lease_id id;
        struct model_job *job;
    } leases[2 * PROMISES_JOBS];
    unsigned lease_count;
} model;

void promises_begin(unsigned seed)
{
    memset(&model, 0, sizeof(model));
    model.seed = seed;
    model.orphans.is_cancelled = true;
}

unsigned promises_place(const char *const *names, const struct scope *tenant, struct slice name)
{
    unsigned place = 0;
    while (!slice_equal(name, slice_text(names[place])))
        place++;
    return memcmp(tenant, &scope, sizeof(scope)) == 0 ? place : PROMISES_NAMES + place;
}

const struct scope *promises_tenant(size_t place)
{
    return place < PROMISES_NAMES ? &scope : &other_scope;
}

struct slice promises_name(const char *const *names, size_t place)
{
    return slice_text(names[place % PROMISES_NAMES]);
}

static unsigned queue_of(const struct command *command)
{
    return promises_place(promises_queues, &command->scope, command->key);
}

static struct model_batch *batch_of(const struct command *command)
{
    return &model.batches[promises_place(promises_batches, &command->scope, command->batch)];
}

/* A value begins with the number of its job. */
struct slice promises_new_value(size_t padding, struct slice journal)
{
    static char value[4096];
    const int len = snprintf(value, sizeof(value), "%04u%*s%.*s", model.job_count, (int)padding, "",
                             (int)journal.len, (const char *)journal.data);
    return slice_of(value, (size_t)len);
}

size_t promises_job_number(struct slice value)
{
    char digits[5] = "";
    EXPECT(value.len >= 4);
    return strtoul(memcpy(digits, value.data, 4), NULL, 10);
}

static struct model_job *job_of(struct slice value)
{
    return &model.jobs[promises_job_number(value)];
}

/* ---- rate limits ---- */

static uint64_t count_recent(const struct model_queue *queue, bool with_slack)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < queue->count; i++) {
        const uint64_t slack_ms = with_slack ? queue->deliveries[i].slack_ms : 0;
        count += queue->deliveries[i].time_ms + queue->per_ms + slack_ms > now_ms;
    }
    return count;
}

static bool may_hold_back(const struct model_queue *queue)
{
    return queue->pause_end_ms > now_ms ||
           (queue->limit != 0 && count_recent(queue, true) >= queue->limit);
}

static void note_delivery(struct model_queue *queue)
{
    EXPECT(queue->pause_end_ms <= now_ms);
    if (queue->limit == 0)
        return;
    EXPECT(count_recent(queue, false) < queue->limit);
    queue->deliveries[queue->count].time_ms = now_ms;
    queue->deliveries[queue->count++].slack_ms = queue->per_ms / 15;
}

/* A new window need not see what had left the old one, but it may. */
static void note_settings(struct model_queue *queue, const struct command *command)
{
    if (command->pause == COMMAND_RESUME)
        queue->pause_end_ms = 0;
    if (command->pause_ms != 0 && now_ms + command->pause_ms > queue->pause_end_ms)
        queue->pause_end_ms = now_ms + command->pause_ms;
    if (command->rate_limit == QUEUE_RATE_ANY)
        queue->limit = queue->count = 0;
    if (command->rate_ms == 0)
        return;
    for (unsigned i = 0; i < queue->count && command->rate_ms != queue->per_ms; i++) {
        queue->deliveries[i].slack_ms += command->rate_ms / 15;
        if (queue->deliveries[i].time_ms + queue->per_ms > now_ms)
            continue;
        queue->deliveries[i].slack_ms += queue->deliveries[i].time_ms;
        queue->deliveries[i].time_ms = 0;
    }
    queue->limit = command->rate_limit;
    queue->per_ms = command->rate_ms;
}

/* ---- parts ---- */

static void close_part(struct model_job *job, unsigned reasons)
{
    if (!job->is_open)
        return;
    job->is_open = false;
    job->reasons = reasons;
    job->batch->open--;
    ++*(reasons == 0 ? &job->batch->succeeded : &job->batch->failed);
    promises_met.departures[DEPARTURE_COMPLETED] += reasons == 0;
}

static void note_item(unsigned queue, const struct popped *item, bool shows_batch)
{
    struct model_job *job = job_of(item->value);
    const bool is_part = job->is_open && job->queue == queue;
    note_delivery(&model.queues[queue]);
    const struct slice batch =
        is_part && job->batch->exists
            ? promises_name(promises_batches, (size_t)(job->batch - model.batches))
            : slice_text("");
    EXPECT(!shows_batch || slice_equal(item->batch, batch));
    if (item->lease_ms == 0 && is_part)
        close_part(job, 0);
    if (item->lease_ms == 0)
        return;
    model.leases[model.lease_count++] = (struct model_lease){item->id, job};
}

static void note_items(struct model_pop pop, struct slice detail)
{
    struct popped item = {.value = detail};
    if (pop.is_plain)
        note_item(pop.queue, &item, false);
    while (!pop.is_plain && popped_next(&detail, &item))
        note_item(pop.queue, &item, true);
}

static void note_push(const struct command *push, struct slice detail)
{
    struct model_job *job = &model.jobs[model.job_count++];
    *job =
        (struct model_job){.queue = queue_of(push), .bytes = push->value.len - push->journal_len};
    (void)pushed_split(detail, &job->id);
    if (push->batch.len == 0)
        return;
    job->batch = batch_of(push);
    EXPECT(job->batch->exists && !job->batch->is_cancelled && !job->batch->has_ended);
    job->is_open = true;
    job->batch->open++;
}

static struct model_job *job_of_lease(struct lease_id id)
{
    for (unsigned i = 0; i < model.lease_count; i++) {
        if (is_same_lease(model.leases[i].id, id))
            return model.leases[i].job;
    }
    return NULL;
}

bool promises_knows_lease(struct lease_id id)
{
    return job_of_lease(id) != NULL;
}

/* The workload acks one lease at a time. The detail has the id if it was lost. */
static void note_ack(const struct command *ack, struct slice detail)
{
    const struct lease_id id = lease_id_get(ack->leases.data);
    struct model_job *job = job_of_lease(id);
    if (job != NULL && id.queue == job->id.queue && detail.len == sizeof(uint64_t) &&
        bytes_get_u64(detail.data) == last_index)
        close_part(job, 0);
}

/* Closes the parts of the command's queue that it names, or all of them. */
static void note_removal(const struct command *command, bool takes_all, unsigned reasons)
{
    const unsigned queue = queue_of(command);
    struct slice ids = command->jobs;
    struct job_id id = {0};
    (void)job_id_next(&ids, &id);
    for (struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++) {
        if (job->queue == queue && (takes_all || job_id_equal(&job->id, &id)))
            close_part(job, reasons);
    }
}

static void note_batch_delete(struct model_batch *batch)
{
    batch->exists = false;
    for (struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++) {
        if (job->batch == batch && batch->is_cancelled && job->is_open) {
            job->batch = &model.orphans;
            model.orphans.open++;
            promises_met.orphans++;
        } else if (job->batch == batch) {
            *job = (struct model_job){0};
        }
    }
}

static void note_batch(const struct command *command, struct slice detail)
{
    struct model_batch *batch = batch_of(command);
    if (command->operation == COMMAND_BATCH_NEW) {
        EXPECT(!batch->exists);
        *batch = (struct model_batch){
            .exists = true, .always = command->always, .seal_ms = now_ms + command->seal_ms};
    }
    batch->is_sealed |= command->operation == COMMAND_BATCH_SEAL && !batch->has_ended;
    batch->is_cancelled |= command->operation == COMMAND_BATCH_CANCEL && !batch->has_ended;
    if (command->operation == COMMAND_BATCH_CANCEL) {
        EXPECT(batch->exists && slice_equal(detail, slice_of(&(uint8_t){batch->is_cancelled}, 1)));
        promises_met.late_cancels += !batch->is_cancelled;
    }
    if (command->operation == COMMAND_BATCH_DELETE)
        note_batch_delete(batch);
}

static void note_call(const struct command *call, struct slice detail)
{
    switch (call->operation) {
    case COMMAND_QUEUE_NEW_OPTIONS:
        note_settings(&model.queues[queue_of(call)], call);
        break;
    case COMMAND_QUEUE_PUSH_OPTIONS:
        note_push(call, detail);
        break;
    case COMMAND_QUEUE_POP:
    case COMMAND_QUEUE_TAKE_OPTIONS:
        note_items(model.pops[last_sequence(SESSION_A)], detail);
        break;
    case COMMAND_QUEUE_ACK:
        note_ack(call, detail);
        break;
    case COMMAND_QUEUE_COMPLETE:
        note_removal(call, false, 0);
        break;
    case COMMAND_QUEUE_REMOVE:
        note_removal(call, false, 1u << DEPARTURE_REMOVED);
        break;
    case COMMAND_QUEUE_DELETE:
        memset(&model.queues[queue_of(call)], 0, sizeof(struct model_queue));
        note_removal(call, true, 1u << DEPARTURE_PURGED);
        break;
    case COMMAND_QUEUE_PURGE:
        note_removal(call, true, 1u << DEPARTURE_PURGED);
        break;
    case COMMAND_BATCH_NEW:
    case COMMAND_BATCH_SEAL:
    case COMMAND_BATCH_CANCEL:
    case COMMAND_BATCH_DELETE:
        note_batch(call, detail);
        break;
    default:
        break;
    }
}

static void judge_refusal(const struct command *call, int error)
{
    const bool is_full = error == E_STORAGE_FULL || error == E_QUOTA_EXCEEDED;
    promises_met.full += is_full && call->batch.len > 0;
    if (error == E_QUEUE_EMPTY && last_detail[0] == QUEUE_LACK_RATE_LIMIT) {
        EXPECT(may_hold_back(&model.queues[queue_of(call)]));
        promises_met.held_back++;
    }
    if (call->batch.len == 0)
        return;
    const struct model_batch *batch = batch_of(call);
    if (call->operation == COMMAND_BATCH_NEW)
        EXPECT(batch->exists ? error == E_CONFLICT : is_full);
    else if (call->operation != COMMAND_QUEUE_PUSH_OPTIONS)
        EXPECT(!batch->exists && error == E_NOT_FOUND && call->operation != COMMAND_BATCH_DELETE);
    else if (error != E_QUEUE_NOT_FOUND && !batch->exists)
        EXPECT(error == E_KEY_MISSING);
    else if (error != E_QUEUE_NOT_FOUND)
        EXPECT(batch->is_cancelled || batch->has_ended ? error == E_CONFLICT : is_full);
}

/* A part has failed if it is no longer in its queue, and no client has completed it. */
static void find_departures(const struct command *call, MDB_txn *txn)
{
    for (struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++) {
        const struct slice key = promises_name(promises_queues, job->queue);
        struct queue_view queue;
        if (!job->is_open)
            continue;
        EXPECT(queue_get(txn, cacheq.queues, promises_tenant(job->queue), key, &queue) == 0);
        if (queue_find_job(applier.map, txn, &queue, &job->id, &(struct queue_job){0}) == 0)
            continue;
        const bool is_moved = call->operation == COMMAND_QUEUE_MOVE && queue_of(call) == job->queue;
        const bool is_cancelled = call->operation == COMMAND_QUEUE_WAKE && job->batch->is_cancelled;
        const bool may_die = queue.max_attempts != 0 || call->operation == COMMAND_QUEUE_NACK_DEAD;
        const unsigned reasons = (unsigned)(queue.expire_ms != 0) << DEPARTURE_EXPIRED |
                                 (unsigned)may_die << DEPARTURE_DEAD |
                                 (unsigned)is_moved << DEPARTURE_MOVED |
                                 (unsigned)is_cancelled << DEPARTURE_CANCELLED;
        EXPECT(reasons != 0);
        close_part(job, reasons);
    }
}

/* ---- batches ---- */

static bool is_filling(const struct model_batch *batch)
{
    return !batch->is_sealed && !batch->is_cancelled && batch->seal_ms > now_ms;
}

/* Each failed part is listed once, with a reason that fits. */
static void judge_failures(const struct model_batch *batch, uint64_t id, MDB_txn *txn)
{
    struct batch_failure failure;
    unsigned count = 0;
    for (; batch_find_failure(applier.map, txn, id, count, &failure) == 0; count++) {
        struct model_job *job = job_of(failure.value);
        const size_t most = failure.departure >= DEPARTURE_PURGED ? 64 : 1024;
        EXPECT(job->batch == batch && job_id_equal(&job->id, &failure.job));
        EXPECT(job->reasons & 1u << failure.departure);
        EXPECT(failure.bytes == job->bytes);
        EXPECT(failure.value.len == (job->bytes < most ? job->bytes : most));
        job->reasons = 0;
        promises_met.departures[failure.departure]++;
    }
    EXPECT(count == batch->failed);
}

/* Purged parts may count as open until they are swept. */
static void judge_counts(const struct model_batch *batch, const struct batch_view *shown)
{
    EXPECT(shown->succeeded == batch->succeeded);
    EXPECT(shown->open + shown->failed == batch->open + batch->failed);
    EXPECT(shown->failed == batch->failed ||
           (shown->failed < batch->failed && cacheq.deleted_count > 0));
    EXPECT((shown->ended_ms != 0) == batch->has_ended);
    EXPECT((shown->state == BATCH_CANCELLED) == batch->is_cancelled);
    EXPECT((shown->state == BATCH_SEALED) == (batch->is_sealed && !batch->is_cancelled));
    EXPECT(shown->state != BATCH_ABANDONED || batch->seal_ms <= now_ms);
}

/* The list has each open part once. */
static void judge_parts(const struct model_batch *batch, const struct batch_view *shown,
                        MDB_txn *txn)
{
    struct batch_part part = {0};
    unsigned count = 0, open = 0;
    for (; batch_next_part(applier.map, txn, shown->id, part.job, &part) == 0; count++) {
        const struct model_job *job = model.jobs + model.job_count - 1;
        while (job > model.jobs && !job_id_equal(&job->id, &part.job))
            job--;
        EXPECT(job->batch == batch &&
               slice_equal(part.queue, promises_name(promises_queues, job->queue)));
        open += job->is_open;
    }
    EXPECT(count == shown->open && open == batch->open);
}

/* Implements batch_visit_fn. */
static bool count_batch(const struct batch_view *, void *count)
{
    ++*(unsigned *)count;
    return true;
}

struct final_jobs {
    const struct scope *tenant;
    bool are_dead;
};

/* Implements queue_job_fn, for the jobs in PROMISES_THEN and its dead-letter queue. */
static bool note_final_job(const struct queue_job *job, void *arg)
{
    struct final_jobs *found = arg;
    struct model_batch *batch =
        &model.batches[promises_place(promises_batches, found->tenant, job->item.data)];
    EXPECT(batch->exists && !batch->has_ended && !is_filling(batch) && batch->open == 0);
    batch->has_ended = true;
    const bool is_complete = batch->is_sealed && !batch->is_cancelled && batch->failed == 0;
    EXPECT(found->are_dead == (!is_complete && !batch->always));
    promises_met.dead_finals += found->are_dead;
    return true;
}

/* Deletes the queues that the server has created by itself, and the model lacks. */
static void delete_strangers(const struct scope *tenant)
{
    static const char *const names[] = {PROMISES_THEN, PROMISES_THEN "~dead", "a~dead~dead",
                                        "c, whose name is too long for its dead letters~dead"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const struct command delete = {COMMAND_QUEUE_DELETE, *tenant, .key = slice_text(names[i])};
        struct queue_view queue;
        const int error =
            queue_get(begin_reading(NULL, NULL), cacheq.queues, tenant, delete.key, &queue);
        end_reading();
        if (error == 0 && queue_job_count(&queue) > 0)
            EXPECT(apply(&delete) == 0);
    }
}

/* Judges the batches of the tenant whose places begin here. */
static void judge_batches(unsigned first)
{
    const struct scope *tenant = promises_tenant(first);
    const struct model_batch *batches = &model.batches[first];
    const struct model_batch before[] = {batches[0], batches[1], batches[2]};
    const struct slice all = slice_text("");
    MDB_txn *txn = begin_reading(NULL, NULL);
    struct queue_view then;
    struct batch_view shown;
    unsigned in_list = 0, existing = 0;
    for (unsigned i = 0; i < 2; i++) {
        struct final_jobs final_jobs = {tenant, i == 1};
        const char *name = final_jobs.are_dead ? PROMISES_THEN "~dead" : PROMISES_THEN;
        if (queue_get(txn, cacheq.queues, tenant, slice_text(name), &then) == 0)
            EXPECT(queue_scan_by_arrival(applier.map, txn, &then, 0, note_final_job, &final_jobs) ==
                   0);
    }
    for (unsigned i = 0; i < PROMISES_NAMES; i++) {
        const struct model_batch *batch = &batches[i];
        const int error =
            batch_get(applier.map, txn, tenant, promises_name(promises_batches, i), &shown);
        EXPECT(error == (batch->exists ? 0 : E_NOT_FOUND));
        if (!batch->exists)
            continue;
        existing++;
        judge_counts(batch, &shown);
        judge_parts(batch, &shown, txn);
        if (batch->has_ended == before[i].has_ended)
            continue;
        EXPECT(shown.open == 0);
        judge_failures(batch, shown.id, txn);
        promises_met.ends[shown.state]++;
    }
    EXPECT(batch_scan(applier.map, txn, tenant, all, all, count_batch, &in_list) == 0);
    EXPECT(in_list == existing);
    end_reading();
    delete_strangers(tenant);
}

/* ---- entries ---- */

static void note_deferred(const struct command *call)
{
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&applier, i, &session, &sequence, &result);
        if (result.error != 0)
            continue;
        note_items(model.pops[sequence], result.detail);
        promises_met.woken += call->operation == COMMAND_QUEUE_WAKE &&
                              model.queues[model.pops[sequence].queue].limit != 0;
    }
}

void promises_apply(const struct command *calls, unsigned count)
{
    const bool is_plain = calls->operation == COMMAND_QUEUE_POP;
    const bool is_pop = is_plain || calls->operation == COMMAND_QUEUE_TAKE_OPTIONS;
    if (is_pop)
        model.pops[last_sequence(SESSION_A) + 1] = (struct model_pop){queue_of(calls), is_plain};
    const int error = count > 1 ? apply_together(calls, count)
                      : is_pop || calls->operation == COMMAND_QUEUE_WAIT_RENEW
                          ? apply_as(SESSION_A, calls)
                          : apply(calls);
    struct slice details = buf_slice(count > 1 ? &applier.part.detail : &applier.result.detail),
                 detail = details;
    for (unsigned i = 0; i < count && error == 0; i++) {
        EXPECT(count == 1 || transaction_next(&details, &detail));
        note_call(&calls[i], detail);
    }
    note_deferred(calls);
    if (error != 0 && count == 1)
        judge_refusal(calls, error);
    if (promises_observer != NULL)
        promises_observer(calls, count, error);
    find_departures(calls, begin_reading(NULL, NULL));
    end_reading();
    for (unsigned first = 0; first < PROMISES_PLACES; first += PROMISES_NAMES)
        judge_batches(first);
}

/* cacheq.wake_ms may be too early, and a restart corrects it. The log must not depend on that. */
static bool is_wake_due(void)
{
    MDB_val key, stored;
    const bool is_due =
        key_seek(begin_reading(NULL, NULL), cacheq.wakes, MDB_FIRST, &key, &stored) == 0 &&
        bytes_get_key_u64(key.mv_data) <= now_ms;
    end_reading();
    EXPECT(!is_due || cacheq.wake_ms <= now_ms);
    return is_due;
}

void promises_settle(void)
{
    for (bool wakes; (wakes = is_wake_due()) || cacheq.deleted_count > 0;) {
        promises_apply(
            &(struct command){.operation = wakes ? COMMAND_QUEUE_WAKE : COMMAND_QUEUE_SWEEP}, 1);
    }
    EXPECT(model.orphans.open == 0);
    for (const struct model_batch *batch = model.batches; batch < model.batches + PROMISES_PLACES;
         batch++)
        EXPECT(!batch->exists || batch->has_ended || is_filling(batch) ||
               (batch->open > 0 && !batch->is_cancelled));
    MDB_txn *txn = begin_reading(NULL, NULL);
    for (unsigned i = 0; i < PROMISES_PLACES; i++) {
        struct queue_view queue;
        if (queue_get(txn, cacheq.queues, promises_tenant(i), promises_name(promises_queues, i),
                      &queue) == 0 &&
            queue.waiters > 0 && queue_can_pop(&queue) && queue_can_lease(&queue) &&
            !queue_has_only_suspects(&queue))
            EXPECT(may_hold_back(&model.queues[i]));
    }
    end_reading();
}

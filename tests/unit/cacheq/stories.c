#include "stories.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "ipc/transaction.h"
#include "shm/records/queue_runs.h"

#define EXPECT(condition)                                                                          \
    do {                                                                                           \
        if (!(condition))                                                                          \
            cr_assert_fail("seed %u, index %u: %s", model.seed, (unsigned)last_index, #condition); \
    } while (0)

#define MOST_RUNS (4 * PROMISES_JOBS)
#define SWEEP_LATE_MS 10000

struct model_pop {
    bool is_plain;
    size_t consumer_len; /* its letters are all the same */
};

struct model_job {
    struct model_queue *queue, *origin; /* NULL: none */
    struct job_id id;
    uint64_t pushed_ms;
    size_t bytes, order_key_len;
    uint64_t payload_hash;
    int64_t priority;
    bool is_part, is_listed;
    uint32_t listed_attempts;

    struct popped lease; /* the last one */
    size_t consumer_len;
    bool is_running, was_interrupted, has_progress;
    uint64_t since_ms, until_ms, failed_index;

    uint64_t popped_index; /* the last entry that has given it to a pop, and how */
    struct popped popped;
    struct model_pop pop;
};

struct model_queue {
    struct model_queue *dead;
    bool expires;
    uint64_t keep_ms, last_number;
    unsigned first, count; /* the runs that it has */
    struct model_run {
        uint64_t number, ended_ms;
        const struct model_job *job;
    } runs[MOST_RUNS];
};

struct new_run {
    struct model_queue *queue;
    struct run run;
};

struct stories_tally stories_met;

static struct {
    unsigned seed, job_count, new_count;
    struct model_queue queues[PROMISES_PLACES];
    struct model_job jobs[PROMISES_JOBS];
    struct model_pop pops[2 * PROMISES_JOBS]; /* by sequence */
    struct new_run new_runs[PROMISES_JOBS];
} model;

void stories_begin(unsigned seed)
{
    memset(&model, 0, sizeof(model));
    model.seed = seed;
}

static struct model_queue *queue_named(const struct command *command, struct slice name)
{
    return &model.queues[promises_place(promises_queues, &command->scope, name)];
}

static bool read_queue(MDB_txn *txn, const struct model_queue *queue, struct queue_view *out)
{
    const size_t place = (size_t)(queue - model.queues);
    return queue_get(txn, cacheq.queues, promises_tenant(place),
                     promises_name(promises_queues, place), out) == 0;
}

static struct model_job *job_of(struct slice value)
{
    return &model.jobs[promises_job_number(value)];
}

static uint64_t hash_payload(struct slice value, struct slice headers)
{
    return hash_crc64(hash_crc64(0, value.data, value.len), headers.data, headers.len);
}

static bool names_lease(const struct command *call, const struct model_job *job)
{
    return call->leases.len > 0 && job->lease.id.queue != 0 &&
           job->queue == queue_named(call, call->key) &&
           is_same_lease(lease_id_get(call->leases.data), job->lease.id);
}

static bool is_nack_of(const struct command *call, const struct model_job *job)
{
    return (call->operation == COMMAND_QUEUE_NACK_ERROR ||
            call->operation == COMMAND_QUEUE_NACK_DEAD) &&
           names_lease(call, job);
}

static bool names_job(const struct command *call, const struct model_job *job)
{
    struct slice ids = call->jobs;
    struct job_id id;
    return job_id_next(&ids, &id) && job_id_equal(&id, &job->id) &&
           job->queue == queue_named(call, call->key);
}

/* ---- what happens without a run ---- */

static void note_settings(const struct command *call)
{
    struct model_queue *queue = queue_named(call, call->key);
    if (call->dead.len > 0 || call->no_dead)
        queue->dead = call->no_dead ? NULL : queue_named(call, call->dead);
    if (call->expire_ms != 0)
        queue->expires = call->expire_ms != QUEUE_EXPIRE_NEVER;
    if (call->keep_runs_ms == QUEUE_RUNS_NONE)
        queue->first = queue->count;
    if (call->keep_runs_ms != 0)
        queue->keep_ms = call->keep_runs_ms;
}

static void note_push(const struct command *push, struct slice detail)
{
    const struct slice value = slice_of(push->value.data, push->value.len - push->journal_len);
    struct model_job *job = &model.jobs[model.job_count++], *first = model.jobs;
    *job = (struct model_job){queue_named(push, push->key),
                              .pushed_ms = now_ms,
                              .bytes = value.len,
                              .payload_hash = hash_payload(value, push->headers),
                              .order_key_len = push->order_key.len,
                              .priority = push->priority,
                              .is_part = push->batch.len > 0};
    (void)pushed_split(detail, &job->id);
    while (!job_id_equal(&first->id, &job->id))
        first++;
    if (first == job)
        return;
    *job = (struct model_job){0}; /* it was merged */
    first->priority = push->priority > first->priority ? push->priority : first->priority;
}

static void note_call_on(struct model_job *job, const struct command *call, struct slice detail)
{
    const enum command_operation operation = call->operation;
    if (operation == COMMAND_QUEUE_PURGE || operation == COMMAND_QUEUE_DELETE)
        job->queue = NULL;
    const bool is_refund = operation == COMMAND_QUEUE_NACK_REFUND && names_lease(call, job);
    if (is_refund)
        job->is_running = false;
    if (job->has_progress && (is_refund || is_nack_of(call, job)))
        job->lease.attempt = 1;
    if (operation == COMMAND_QUEUE_MOVE && slice_equal(call->to, call->key) && names_job(call, job))
        job->is_running = false;
    if ((operation != COMMAND_QUEUE_EXTEND && operation != COMMAND_QUEUE_STEP) ||
        !names_lease(call, job) || detail.len > sizeof(uint64_t))
        return;
    job->has_progress |= operation == COMMAND_QUEUE_STEP && call->renews;
    job->until_ms = now_ms + call->lease_ms;
    if (job->is_running)
        return;
    job->since_ms = now_ms;
    job->is_running = job->was_interrupted = true;
}

static void note_items(struct model_pop pop, struct slice detail)
{
    struct popped item = {.value = detail};
    while (pop.is_plain || popped_next(&detail, &item)) {
        struct model_job *job = job_of(item.value);
        job->popped_index = last_index;
        job->popped = item;
        job->pop = pop;
        if (pop.is_plain)
            return;
    }
}

static void note_call(const struct command *call, struct slice detail)
{
    if (call->operation == COMMAND_QUEUE_NEW_OPTIONS)
        note_settings(call);
    if (call->operation == COMMAND_QUEUE_PUSH_OPTIONS)
        note_push(call, detail);
    if (call->operation == COMMAND_QUEUE_POP || call->operation == COMMAND_QUEUE_TAKE_OPTIONS)
        note_items(model.pops[last_sequence(SESSION_A)], detail);
    if (call->key.len == 0)
        return;
    struct model_queue *queue = queue_named(call, call->key);
    for (struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++) {
        if (job->queue == queue)
            note_call_on(job, call, detail);
    }
    if (call->operation == COMMAND_QUEUE_DELETE)
        memset(queue, 0, offsetof(struct model_queue, runs));
}

/* ---- the causes of runs ---- */

/* A nack that comes before a late call erases the consumer. */
static void judge_attempt(const struct model_job *job, const struct run *run)
{
    EXPECT(run->attempt == job->lease.attempt);
    EXPECT(run->consumer.len == job->consumer_len ||
           (run->consumer.len == 0 && (job->was_interrupted || !job->is_running) &&
            job->failed_index != last_index));
}

static void judge_failure(struct model_job *job, const struct command *call, const struct run *run)
{
    const bool is_nack = is_nack_of(call, job);
    EXPECT(job->is_running && run->since_ms == job->since_ms);
    EXPECT(is_nack || job->until_ms <= now_ms);
    EXPECT(slice_equal(run->error, is_nack ? call->error : slice_text("lease ended")));
    judge_attempt(job, run);
    job->consumer_len = run->consumer.len;
    job->failed_index = last_index;
    job->is_running = false;
    ++*(is_nack ? &stories_met.nacks : &stories_met.ended_leases);
}

static void judge_completion(const struct model_job *job, const struct command *call,
                             const struct run *run)
{
    if (call->operation == COMMAND_QUEUE_ACK && names_lease(call, job)) {
        judge_attempt(job, run);
        EXPECT(run->since_ms == (job->is_running ? job->since_ms : 0));
        stories_met.late_acks += !job->is_running;
    } else if (call->operation == COMMAND_QUEUE_COMPLETE && names_job(call, job)) {
        EXPECT(run->since_ms == 0);
    } else {
        EXPECT(job->popped_index == last_index && job->popped.lease_ms == 0 && !job->is_running);
        EXPECT(job->pop.is_plain ? run->attempt > 0 : run->attempt == job->popped.attempt);
        EXPECT(run->consumer.len == job->pop.consumer_len && run->since_ms == 0);
    }
}

/* Returns the queue that the job has moved to, if any. */
static struct model_queue *judge_departure(struct model_job *job, const struct command *call,
                                           const struct run *run)
{
    switch (run->outcome) {
    case DEPARTURE_COMPLETED:
        judge_completion(job, call, run);
        return NULL;
    case DEPARTURE_DEAD:
        EXPECT(!job->is_running && (job->failed_index == last_index || is_nack_of(call, job)));
        EXPECT(run->error.len == 0 || !is_nack_of(call, job) || call->error.len == 0 ||
               slice_equal(run->error, call->error));
        EXPECT(is_nack_of(call, job) || slice_equal(run->error, slice_text("lease ended")));
        judge_attempt(job, run);
        job->origin = job->queue;
        if (job->queue->dead == NULL && (job->queue - model.queues) % PROMISES_NAMES == 0)
            return job->queue + 1; /* the default one */
        return job->queue->dead;
    case DEPARTURE_EXPIRED:
        EXPECT(!job->is_running && job->queue->expires);
        job->origin = job->queue;
        return job->queue->dead;
    case DEPARTURE_MOVED: {
        struct model_queue *to = call->to.len > 0 ? queue_named(call, call->to) : job->origin;
        EXPECT(call->operation == COMMAND_QUEUE_MOVE && to != NULL && to != job->queue);
        EXPECT(call->jobs.len == 0 || names_job(call, job));
        return to;
    }
    case DEPARTURE_REMOVED:
        EXPECT(call->operation == COMMAND_QUEUE_REMOVE && names_job(call, job));
        EXPECT(run->attempt == (job->is_running ? job->lease.attempt : job->listed_attempts));
        return NULL;
    default:
        EXPECT(run->outcome == DEPARTURE_CANCELLED);
        EXPECT(call->operation == COMMAND_QUEUE_WAKE && job->is_part);
        return NULL;
    }
}

static void judge_run(const struct command *call, struct model_queue *queue, const struct run *run)
{
    struct model_job *job = job_of(run->value);
    EXPECT(job->queue == queue && job_id_equal(&run->job, &job->id));
    EXPECT(run->ended_ms == now_ms && run->pushed_ms == job->pushed_ms);
    EXPECT(!run->is_preview && run->bytes == job->bytes && run->value.len == job->bytes);
    EXPECT(hash_payload(run->value, run->headers) == job->payload_hash &&
           run->order_key.len == job->order_key_len);
    EXPECT(run->priority == job->priority);
    EXPECT(run->error.len == 0 || run->outcome == RUN_FAILED || run->outcome == DEPARTURE_DEAD);
    queue->last_number = run->number;
    queue->runs[queue->count++] = (struct model_run){run->number, now_ms, job};
    if (run->outcome == RUN_FAILED) {
        judge_failure(job, call, run);
        return;
    }
    job->queue = judge_departure(job, call, run);
    job->is_running = false;
    job->lease.id = (struct lease_id){0};
    stories_met.departures[run->outcome]++;
}

/* ---- entries ---- */

/* Implements run_visit_fn. */
static bool collect_new_run(const struct run *run, void *arg)
{
    struct model_queue *queue = arg;
    if (run->number > queue->last_number)
        model.new_runs[model.new_count++] = (struct new_run){queue, *run};
    return run->number > queue->last_number;
}

static int by_number(const void *a, const void *b)
{
    return ((const struct new_run *)a)->run.number < ((const struct new_run *)b)->run.number ? -1
                                                                                             : 1;
}

/* A lease is the last thing that happens to a job in an entry. */
static void note_lease(struct model_job *job)
{
    if (job->popped_index != last_index || job->popped.lease_ms == 0)
        return;
    EXPECT(!job->is_running);
    job->lease = job->popped;
    job->consumer_len = job->pop.consumer_len;
    job->is_running = true;
    job->was_interrupted = job->has_progress = false;
    job->since_ms = now_ms;
    job->until_ms = now_ms + job->lease.lease_ms;
}

/* Implements queue_job_fn. */
static bool judge_listed(const struct queue_job *listed_job, void *queue)
{
    struct model_job *job = job_of(listed_job->item.data);
    EXPECT(job->queue == queue && job->is_running == (listed_job->state == QUEUE_LEASED));
    job->is_listed = true;
    job->listed_attempts = queue_item_attempts(&listed_job->item);
    return true;
}

static void judge_places(MDB_txn *txn)
{
    struct queue_view view;
    for (struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++) {
        note_lease(job);
        job->is_listed = false;
    }
    for (struct model_queue *queue = model.queues; queue < model.queues + PROMISES_PLACES;
         queue++) {
        const bool exists = read_queue(txn, queue, &view);
        for (enum queue_state state = 0; exists && state <= QUEUE_BLOCKED; state++)
            EXPECT(queue_scan_items(applier.map, txn, &view, state, &(struct queue_place){0},
                                    judge_listed, queue, &(bool){false}) == 0);
    }
    for (const struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++)
        EXPECT(job->is_listed == (job->queue != NULL));
}

static void note_results(const struct command *calls, unsigned count, int error)
{
    struct slice details = buf_slice(count > 1 ? &applier.part.detail : &applier.result.detail),
                 detail = details;
    if (calls->operation == COMMAND_QUEUE_POP)
        model.pops[last_sequence(SESSION_A)] = (struct model_pop){.is_plain = true};
    if (calls->operation == COMMAND_QUEUE_TAKE_OPTIONS)
        model.pops[last_sequence(SESSION_A)] = (struct model_pop){false, calls->consumer.len};
    for (unsigned i = 0; i < count && error == 0; i++) {
        EXPECT(count == 1 || transaction_next(&details, &detail));
        note_call(&calls[i], detail);
    }
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&applier, i, &session, &sequence, &result);
        if (result.error == 0)
            note_items(model.pops[sequence], result.detail);
    }
}

void stories_judge(const struct command *calls, unsigned count, int error)
{
    struct queue_view view;
    note_results(calls, count, error);
    MDB_txn *txn = begin_reading(NULL, NULL);
    model.new_count = 0;
    for (struct model_queue *queue = model.queues; queue < model.queues + PROMISES_PLACES;
         queue++) {
        if (read_queue(txn, queue, &view))
            EXPECT(run_scan(applier.map, txn, view.ledger, NULL, UINT64_MAX, collect_new_run,
                            queue) == 0);
    }
    EXPECT(model.new_count == 0 || error == 0 || count == 1);
    qsort(model.new_runs, model.new_count, sizeof(model.new_runs[0]), by_number);
    for (unsigned i = 0; i < model.new_count; i++)
        judge_run(calls, model.new_runs[i].queue, &model.new_runs[i].run);
    judge_places(txn);
    end_reading();
}

/* ---- what is kept ---- */

struct kept_walk {
    const struct model_queue *queue;
    const struct model_job *only; /* NULL: any */
    unsigned left;                /* the runs of the model that it has not passed */
};

static bool kept_walk_has_more(struct kept_walk *walk)
{
    while (walk->left > walk->queue->first && walk->only != NULL &&
           walk->queue->runs[walk->left - 1].job != walk->only)
        walk->left--;
    return walk->left > walk->queue->first;
}

/* Implements run_visit_fn. */
static bool judge_kept_run(const struct run *run, void *arg)
{
    struct kept_walk *walk = arg;
    EXPECT(kept_walk_has_more(walk) && walk->queue->runs[--walk->left].number == run->number);
    EXPECT(run->ended_ms + walk->queue->keep_ms + SWEEP_LATE_MS > now_ms);
    return true;
}

void stories_judge_kept(void)
{
    MDB_txn *txn = begin_reading(NULL, NULL);
    struct queue_view view;
    uint64_t total = 0;
    for (struct model_queue *queue = model.queues; queue < model.queues + PROMISES_PLACES;
         queue++) {
        struct kept_walk all = {queue, NULL, queue->count};
        if (!read_queue(txn, queue, &view))
            continue;
        EXPECT(run_scan(applier.map, txn, view.ledger, NULL, UINT64_MAX, judge_kept_run, &all) ==
               0);
        for (; queue->first < all.left; queue->first++, stories_met.swept++)
            EXPECT(queue->runs[queue->first].ended_ms + queue->keep_ms <= now_ms);
        total += queue->count - queue->first;
        for (const struct model_job *job = model.jobs; job < model.jobs + model.job_count; job++) {
            struct kept_walk own = {queue, job, queue->count};
            if (job->id.queue == 0)
                continue;
            EXPECT(run_scan(applier.map, txn, view.ledger, &job->id, UINT64_MAX, judge_kept_run,
                            &own) == 0);
            EXPECT(!kept_walk_has_more(&own));
        }
    }
    end_reading();
    EXPECT(count(cacheq.runs) == total && count(cacheq.run_jobs) == total);
}

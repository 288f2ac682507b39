#include "journaling.h"

#include "ipc/transaction.h"

#define EXPECT(condition)                                                                          \
    do {                                                                                           \
        if (!(condition))                                                                          \
            cr_assert_fail("seed %u, index %u: %s", model.seed, (unsigned)last_index, #condition); \
    } while (0)

#define TIMES_4(text) text text text text
#define LONG_NUMBER TIMES_4(TIMES_4(TIMES_4("12345678901234567890"))) /* it fills a quota */

/* Names begin with each other, and are used for steps, signals and `unique` alike. */
static const struct known_entry {
    const char *text;
    unsigned identity; /* a bit; 0: it may come any number of times */
} entries[JOURNALING_ENTRIES] = {
    {"{\"step\":\"a\",\"value\":\"1\"}\n", 1},
    {"{\"step\":\"a\",\"value\":\"2\"}\n", 1},
    {"{\"step\":\"ab\",\"value\":\"{\\\"step\\\":\\\"c\\\",\\\"value\\\":1}\"}\n", 2},
    {"{\"step\":\"c\",\"value\":\"" LONG_NUMBER "\"}\n", 4},
    {"{\"step\":\"a,\",\"value\":\"[]\"}\n", 8},
    {"{\"step\":\"#sleep a\",\"value\":\"1000\"}\n", 16},
    {"{\"signal\":\"a\",\"value\":\"" LONG_NUMBER "\"}\n", 0},
    {"{\"signal\":\"a\",\"value\":\"{\\\"a\\\":1,\\\"unique\\\":2}\"}\n", 0},
    {"{\"signal\":\"a\",\"unique\":\"a\",\"value\":\"1\"}\n", 32},
    {"{\"signal\":\"a\",\"unique\":\"a\",\"value\":\"2\"}\n", 32},
    {"{\"signal\":\"ab\",\"unique\":\"a\",\"value\":\"1\"}\n", 64},
};

struct sighting { /* what a list shows of a job */
    bool exists;
    unsigned place; /* of its queue */
    enum queue_state state;
    uint64_t number, until_ms, since_ms, waiting_since_ms;
    uint32_t attempts;
};

struct model_job {
    struct job_id id;
    size_t value_len, journal_len;
    uint64_t journal_hash;
    unsigned identities;
    struct sighting before, now;

    struct popped lease; /* the last one; the following is about the time since then */
    uint64_t popped_index;
    bool has_signal, has_progress;
    bool has_ended; /* a list has shown it without its lease */
    bool is_postponed, may_be_postponed, was_nacked;
};

struct journaling_tally journaling_met;

static struct {
    unsigned seed, job_count;
    struct model_job jobs[PROMISES_JOBS];
    bool is_plain[2 * PROMISES_JOBS]; /* of pops, by sequence */
} model;

#define EACH_JOB(each)                                                                             \
    for (struct model_job * (each) = model.jobs; (each) < model.jobs + model.job_count; (each)++)

struct slice journaling_entry(uint64_t place)
{
    return slice_text(entries[place].text);
}

void journaling_begin(unsigned seed)
{
    memset(&model, 0, sizeof(model));
    model.seed = seed;
}

static unsigned identity_of(struct slice text)
{
    const struct known_entry *entry = entries;
    while (!slice_equal(text, slice_text(entry->text)))
        entry++;
    return entry->identity;
}

static void add_entry(struct model_job *job, struct slice text)
{
    job->identities |= identity_of(text);
    job->journal_len += text.len;
    job->journal_hash = hash_crc64(job->journal_hash, text.data, text.len);
}

static struct model_job *judge_data(struct slice value, struct slice journal)
{
    struct model_job *job = &model.jobs[promises_job_number(value)];
    EXPECT(value.len == job->value_len && journal.len == job->journal_len);
    EXPECT(journal.len == 0 || hash_crc64(0, journal.data, journal.len) == job->journal_hash);
    return job;
}

static unsigned place_of(const struct command *call)
{
    return promises_place(promises_queues, &call->scope, call->key);
}

/* The job whose last lease the call names, if it is still in that queue. */
static struct model_job *job_of_lease(const struct command *call)
{
    EACH_JOB (job) {
        if (job->before.exists && job->before.place == place_of(call) && job->popped_index != 0 &&
            is_same_lease(job->lease.id, lease_id_get(call->leases.data)))
            return job;
    }
    return NULL;
}

static bool is_full(int error)
{
    return error == E_STORAGE_FULL || error == E_QUOTA_EXCEEDED;
}

/* ---- what the calls add ---- */

static void note_push(const struct command *push, struct slice detail)
{
    struct model_job *job = &model.jobs[model.job_count++];
    struct slice journal = push->value;
    job->value_len = slice_cut(&journal, push->value.len - push->journal_len).len;
    if (!pushed_existed(detail))
        (void)pushed_split(detail, &job->id);
    if (journal.len > 0)
        add_entry(job, journal);
}

/* Returns the job that has got the step. */
static struct model_job *note_step(const struct command *step, int error, struct slice detail)
{
    struct model_job *job = job_of_lease(step);
    const bool repeats = job != NULL && (job->identities & identity_of(step->journal_entry)) != 0;
    const bool is_lost =
        error == E_QUEUE_NOT_FOUND || (error == 0 && detail.len > sizeof(uint64_t));
    EXPECT(is_lost || job == NULL || !job->was_nacked);
    if (is_lost) {
        EXPECT(job == NULL || job->before.state != QUEUE_LEASED);
        journaling_met.lost_steps++;
        return NULL;
    }
    EXPECT(job != NULL && (repeats ? error == E_CONFLICT : error == 0 || is_full(error)));
    journaling_met.repeated_steps += repeats;
    journaling_met.full += is_full(error);
    if (error != 0)
        return NULL;
    add_entry(job, step->journal_entry);
    job->has_progress |= step->renews;
    ++*(job->before.state == QUEUE_LEASED ? &journaling_met.steps : &journaling_met.late_steps);
    return job;
}

/* The job that the signal names, if it is in the signal's queue or in that queue's `dead`. */
static struct model_job *job_of_signal(const struct command *signal)
{
    struct slice ids = signal->jobs;
    struct queue_view queue;
    struct job_id id;
    EXPECT(job_id_next(&ids, &id));
    EXPECT(queue_get(begin_reading(NULL, NULL), cacheq.queues, &signal->scope, signal->key,
                     &queue) == 0);
    end_reading();
    const struct slice dead = queue.dead_len > 0 ? slice_of(queue.dead, queue.dead_len)
                              : place_of(signal) % PROMISES_NAMES == 0
                                  ? slice_text(promises_queues[1])
                                  : signal->key;
    EACH_JOB (job) {
        if (job->before.exists && job_id_equal(&job->id, &id) &&
            (job->before.place == place_of(signal) ||
             job->before.place == promises_place(promises_queues, &signal->scope, dead)))
            return job;
    }
    return NULL;
}

/* Returns the job that has got the signal. */
static struct model_job *note_signal(const struct command *signal, int error)
{
    if (error == E_QUEUE_NOT_FOUND)
        return NULL;
    struct model_job *job = job_of_signal(signal);
    const bool repeats = job != NULL && (job->identities & identity_of(signal->journal_entry)) != 0;
    EXPECT(job == NULL ? error == E_NOT_FOUND : error == 0 || (!repeats && is_full(error)));
    journaling_met.missing_jobs += job == NULL;
    journaling_met.repeated_signals += repeats;
    journaling_met.full += is_full(error);
    if (error != 0 || repeats)
        return NULL;
    add_entry(job, signal->journal_entry);
    job->has_signal = true;
    journaling_met.signals[job->before.state]++;
    journaling_met.dead_signals += job->before.place != place_of(signal);
    return job;
}

/* ---- what pops and lists show ---- */

static void judge_items(bool is_plain, struct slice detail)
{
    struct popped item;
    if (is_plain)
        EXPECT(detail.len == model.jobs[promises_job_number(detail)].value_len);
    while (!is_plain && popped_next(&detail, &item)) {
        struct model_job *job = judge_data(item.value, item.journal);
        job->lease = item;
        job->popped_index = last_index;
        job->has_signal = job->has_progress = job->has_ended = false;
        job->is_postponed = job->may_be_postponed = job->was_nacked = false;
        journaling_met.popped += item.journal.len > 0;
    }
}

static void judge_deferred(void)
{
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&applier, i, &session, &sequence, &result);
        if (result.error == 0)
            judge_items(model.is_plain[sequence], result.detail);
    }
}

/* Implements queue_job_fn. */
static bool judge_listed(const struct queue_job *found, void *place)
{
    const struct queue_item *item = &found->item;
    judge_data(queue_item_value(item), queue_item_journal(item))->now =
        (struct sighting){true,
                          *(unsigned *)place,
                          found->state,
                          item->number,
                          found->until_ms,
                          found->since_ms,
                          item->ready_ms + item->blocked_ms,
                          queue_item_attempts(item)};
    return true;
}

static void judge_lists(void)
{
    MDB_txn *txn = begin_reading(NULL, NULL);
    struct queue_view queue;
    for (unsigned place = 0; place < PROMISES_PLACES; place++) {
        const bool exists = queue_get(txn, cacheq.queues, promises_tenant(place),
                                      promises_name(promises_queues, place), &queue) == 0;
        for (enum queue_state state = 0; exists && state <= QUEUE_BLOCKED; state++)
            EXPECT(queue_scan_items(applier.map, txn, &queue, state, &(struct queue_place){0},
                                    judge_listed, &place, &(bool){false}) == 0);
    }
    end_reading();
}

/* ---- what becomes of the job ---- */

static bool is_in(const struct model_job *job, enum queue_state state)
{
    return job->now.exists && job->now.place == job->before.place && job->now.state == state &&
           job->popped_index != last_index;
}

/* A handover at the end of the signal's entry may take a job that is ready or blocked. */
static void judge_signalled(const struct model_job *job)
{
    const struct sighting *before = &job->before, *now = &job->now;
    if (before->state == QUEUE_DELAYED && job->is_postponed) {
        EXPECT(!is_in(job, QUEUE_DELAYED));
        EXPECT(!is_in(job, QUEUE_READY) || now->waiting_since_ms == now_ms);
        journaling_met.woken++;
    } else if (is_in(job, before->state)) {
        EXPECT(now->number == before->number && now->attempts == before->attempts);
        EXPECT(now->until_ms == before->until_ms && now->since_ms == before->since_ms);
        EXPECT(now->waiting_since_ms == before->waiting_since_ms);
    } else {
        EXPECT(before->state == QUEUE_DELAYED ? job->may_be_postponed
                                              : before->state != QUEUE_LEASED);
    }
}

/* The attempts of a job after the entry, without one that a waiting pop has begun at once. */
static void judge_attempts(const struct model_job *job, const struct model_job *old, bool counts)
{
    if (old->has_ended || !job->now.exists || job->now.place != job->before.place)
        return;
    const uint32_t attempt = old->has_progress ? 1 : old->lease.attempt;
    const uint32_t left = job->popped_index == last_index ? job->lease.attempt - 1
                          : attempt == 1 && !counts       ? 0 /* a list shows earlier queues' */
                                                          : job->now.attempts;
    EXPECT(left == attempt - !counts);
    journaling_met.renewed += old->has_progress && old->lease.attempt > 1;
}

/* `old` is the job before the entry. A nack that comes after a pardon leaves the attempt given
 * back, so its delay is a postponement too. */
static void judge_nack(struct model_job *job, const struct model_job *old,
                       const struct command *nack)
{
    const bool refunds = nack->operation == COMMAND_QUEUE_NACK_REFUND;
    judge_attempts(job, old, !refunds);
    if (job->popped_index == last_index)
        return;
    job->was_nacked = true;
    job->may_be_postponed |= refunds || old->has_ended;
    if (!refunds || nack->delay_ms == 0)
        return;
    job->is_postponed = !old->has_signal;
    EXPECT(is_in(job, QUEUE_DELAYED) == job->is_postponed);
    journaling_met.cut_short += old->has_signal;
}

/* A pardon may give the attempt of a crash back, but its steps renew nothing. */
static void note_ends(const struct command *call)
{
    EACH_JOB (job) {
        if (job->before.state == QUEUE_LEASED && !job->has_ended && job->has_progress &&
            call->operation == COMMAND_QUEUE_WAKE && is_in(job, QUEUE_READY)) {
            EXPECT(job->now.attempts == job->lease.attempt ||
                   (job->lease.attempt >= 3 && job->now.attempts == job->lease.attempt - 1));
            journaling_met.crashed += job->lease.attempt > 1;
        }
        job->has_ended |= !job->now.exists || job->now.state != QUEUE_LEASED;
        job->is_postponed &= is_in(job, QUEUE_DELAYED);
        job->before = job->now;
        job->now = (struct sighting){0};
    }
}

/* ---- entries ---- */

/* Notes the pushes and pops of an entry that was accepted. Returns the detail of its first call. */
static struct slice note_calls(const struct command *calls, unsigned count)
{
    struct slice details = buf_slice(count > 1 ? &applier.part.detail : &applier.result.detail);
    struct slice detail = details, first = details;
    for (unsigned i = 0; i < count; i++) {
        const enum command_operation operation = calls[i].operation;
        EXPECT(count == 1 || transaction_next(&details, &detail));
        first = i == 0 ? detail : first;
        if (operation == COMMAND_QUEUE_PUSH_OPTIONS)
            note_push(&calls[i], detail);
        if (operation == COMMAND_QUEUE_POP || operation == COMMAND_QUEUE_TAKE_OPTIONS)
            judge_items(operation == COMMAND_QUEUE_POP, detail);
    }
    return first;
}

void journaling_judge(const struct command *calls, unsigned count, int error)
{
    const enum command_operation operation = calls->operation;
    const bool is_own_result = error == 0 || count == 1;
    const struct slice detail = error == 0 ? note_calls(calls, count) : slice_of(NULL, 0);
    struct model_job *job = NULL;
    if (operation == COMMAND_QUEUE_POP || operation == COMMAND_QUEUE_TAKE_OPTIONS)
        model.is_plain[last_sequence(SESSION_A)] = operation == COMMAND_QUEUE_POP;
    if (operation == COMMAND_QUEUE_STEP && is_own_result)
        job = note_step(calls, error, detail);
    if (operation == COMMAND_QUEUE_SIGNAL && is_own_result)
        job = note_signal(calls, error);
    const bool is_nack =
        operation == COMMAND_QUEUE_NACK_ERROR || operation == COMMAND_QUEUE_NACK_REFUND;
    if (is_nack && detail.len == sizeof(uint64_t))
        job = job_of_lease(calls);
    const struct model_job old = job != NULL ? *job : (struct model_job){0};
    judge_deferred();
    judge_lists();
    if (job != NULL && operation == COMMAND_QUEUE_STEP)
        EXPECT(is_in(job, QUEUE_LEASED) && job->now.until_ms == now_ms + calls->lease_ms);
    if (job != NULL && operation == COMMAND_QUEUE_SIGNAL && job->popped_index != last_index)
        judge_signalled(job);
    if (job != NULL && is_nack)
        judge_nack(job, &old, calls);
    note_ends(calls);
}

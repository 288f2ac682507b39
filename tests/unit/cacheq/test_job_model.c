/* Random commands on three queues, next to a slow and simple model. After each one, the queues must
 * list exactly the jobs that the model has, with all their fields, and count their bytes. A run
 * begins at level 2, so it continues with the records of 0.3.0, and later with those of 0.4.0. */
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/rng.h"
#include "base/version.h"
#include "ipc/transaction.h"
#include "shm/records/queue_groups.h"
#include "steering.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/worker/rewriting.h"

#define SEEDS rounds(4, 8)
#define JOBS 120
#define OLD_JOBS 25                /* then the level is raised */
#define PLAIN_JOBS (30 + 6 * seed) /* then it is raised to 4 */
#define ATTEMPTS 2
#define WAITERS 3
#define PAGE 3
#define WAITER_LEASE_MS 150

TestSuite(job_model, .init = caching_init, .fini = caching_fini, .timeout = 120);

enum { WORK, PARK, DEAD, QUEUES }; /* only WORK gives up, and DEAD has no delays or waiters */
static const char *const names[QUEUES] = {"work", "park", "dead"};

/* A publish has the topic "a", "ab" or "b". */
static const struct group {
    const char *topics;
    size_t len;
    bool takes[3];
} groups[] = {
    {"", 0, {false, false, false}},
    {"a", 2, {true, false, false}},
    {"a*\0ab", 6, {true, true, false}},
    {"ab\0b", 5, {false, true, true}},
};

static struct queue {
    uint64_t next_number;
    unsigned waiters, group;
    bool is_paused;
} queues[QUEUES];

static struct job {
    const char *error;  /* NULL: none */
    const char *unique; /* NULL: none */
    struct job_id id;   /* an old job has zeros until a list has shown its id */
    struct lease_id lease;
    uint64_t number, pushed_ms, ready_ms, until_ms;
    enum queue_state state;
    int priority;
    unsigned value; /* the jobs of one event share it */
    unsigned queue, attempts, dead_attempts;
    unsigned rank; /* which of those that are due in a queue come first */
    bool is_gone, is_fresh /* delayed by its push */, has_moved, has_from, keeps_cost;
} jobs[JOBS];

static const char lease_ended[] = "lease ended";
static unsigned job_count, seed, served, moved_count, removed_count, buried_count;
static unsigned merged_count, hurried_count, shared_count;
static bool is_level_4;
static uint64_t raised_ms; /* 0: not yet */
static struct rng rng;

#define EACH_JOB(each) for (struct job * (each) = jobs; (each) < jobs + job_count; (each)++)
#define EXPECT(condition) expect_true(condition, #condition, __LINE__)

/* Criterion takes much longer for an assertion that holds. */
static void expect_true(bool holds, const char *text, int line)
{
    if (!holds)
        cr_assert_fail("line %d, seed %u, index %u: %s", line, seed, (unsigned)last_index, text);
}

static bool chance(unsigned one_in)
{
    return rng_below(&rng, one_in) == 0;
}

/* ---- the model ---- */

static bool is_in(const struct job *job, unsigned queue, enum queue_state state)
{
    return !job->is_gone && job->queue == queue && job->state == state;
}

/* Timers of one moment are in the order of their keys. */
static bool comes_before(const struct job *a, const struct job *b)
{
    if (a->until_ms != b->until_ms)
        return a->until_ms < b->until_ms;
    if (a->state == QUEUE_READY && a->priority != b->priority)
        return a->priority > b->priority;
    return queue_number_with(a->number, a->priority) < queue_number_with(b->number, b->priority);
}

/* The job that follows `after` in a list; NULL stands for its beginning and its end. */
static struct job *next_job(unsigned queue, enum queue_state state, const struct job *after)
{
    struct job *next = NULL;
    EACH_JOB (job) {
        if (is_in(job, queue, state) && (after == NULL || comes_before(after, job)) &&
            (next == NULL || comes_before(job, next)))
            next = job;
    }
    return next;
}

static void hold(struct job *job, enum queue_state state, uint64_t ms)
{
    job->state = state;
    job->until_ms = now_ms + ms;
    if (state == QUEUE_LEASED)
        job->unique = NULL;
    job->rank = raised_ms == 0 ? 1 : state == QUEUE_DELAYED ? 0 : 2;
}

static void serve(unsigned queue)
{
    struct job *job;
    while (!queues[queue].is_paused && queues[queue].waiters > 0 &&
           (job = next_job(queue, QUEUE_READY, NULL)) != NULL) {
        queues[queue].waiters--;
        job->attempts++;
        hold(job, QUEUE_LEASED, WAITER_LEASE_MS);
        served++;
    }
}

static void make_ready(struct job *job)
{
    job->state = QUEUE_READY;
    job->until_ms = 0;
    job->ready_ms = raised_ms != 0 ? now_ms : 0;
    serve(job->queue);
}

static void send_to(struct job *job, unsigned queue)
{
    job->queue = queue;
    job->number = queues[queue].next_number++;
    job->attempts = 0;
    job->is_fresh = false;
    job->has_moved = raised_ms != 0;
    job->keeps_cost = is_level_4 && job->pushed_ms == 0;
    make_ready(job);
}

static void end_wait(struct job *job)
{
    if (job->is_fresh)
        send_to(job, job->queue);
    else
        make_ready(job);
}

static void fail_attempt(struct job *job, const char *error, uint64_t delay_ms, bool is_dead)
{
    job->error = raised_ms != 0 ? error : NULL;
    if (is_dead || (job->queue == WORK && job->attempts >= ATTEMPTS)) {
        job->has_from = raised_ms != 0;
        job->dead_attempts = raised_ms != 0 ? job->attempts : 0;
        buried_count++;
        send_to(job, DEAD);
    } else if (delay_ms > 0) {
        hold(job, QUEUE_DELAYED, delay_ms);
    } else {
        make_ready(job);
    }
}

static struct job *first_due(void)
{
    struct job *first = NULL;
    EACH_JOB (job) {
        if (!job->is_gone && job->state != QUEUE_READY && job->until_ms <= now_ms &&
            (first == NULL || job->rank < first->rank ||
             (job->rank == first->rank && comes_before(job, first))))
            first = job;
    }
    return first;
}

/* ---- what the worker answers ---- */

static unsigned number_of(struct slice value)
{
    char text[16];
    snprintf(text, sizeof(text), "%.*s", (int)value.len, (const char *)value.data);
    return (unsigned)strtoul(text, NULL, 10);
}

/* Only one new job of an event can be leased, because PARK is never a group. */
static struct job *job_of(const struct popped *popped)
{
    const unsigned value = number_of(popped->value);
    EACH_JOB (job) {
        if (job->value == value && (job->id.queue != 0 ? job_id_equal(&job->id, &popped->job)
                                                       : job->state == QUEUE_LEASED))
            return job;
    }
    return NULL;
}

static void check_id(struct job *job, const struct job_id *id)
{
    EXPECT((id->queue != 0) == (raised_ms != 0));
    if (job->id.queue == 0 && id->queue != 0) {
        EACH_JOB (other)
            EXPECT(!job_id_equal(&other->id, id));
        job->id = *id;
    }
    EXPECT(job_id_equal(&job->id, id));
}

static unsigned note_leases(struct slice detail)
{
    struct popped popped;
    unsigned count = 0;
    for (; popped_next(&detail, &popped); count++) {
        struct job *job = job_of(&popped);
        EXPECT(job != NULL);
        EXPECT(job->state == QUEUE_LEASED && popped.attempt == job->attempts);
        EXPECT(popped.priority == job->priority);
        check_id(job, &popped.job);
        job->lease = popped.id;
    }
    return count;
}

static void note_served(void)
{
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&applier, i, &session, &sequence, &result);
        EXPECT(result.error == 0 && note_leases(result.detail) == 1);
        served--;
    }
}

/* Applies a command that the model has done already, and returns its detail. It comes alone or in a
 * transaction, maybe after one that was rolled back. */
static struct slice run(struct command command)
{
    const struct command calls[] = {command, command_for(COMMAND_QUEUE_PUSH, "none")};
    struct slice detail = {0};
    if (chance(4))
        EXPECT(apply_together(calls, 2) == E_QUEUE_NOT_FOUND);
    if (chance(4)) {
        EXPECT(apply_together(calls, 1) == 0);
        struct slice details = buf_slice(&applier.part.detail);
        EXPECT(transaction_next(&details, &detail) == (command.operation != COMMAND_GROUP_PUSH));
    } else {
        EXPECT(apply(&command) == 0);
        detail = buf_slice(&applier.result.detail);
    }
    note_served();
    return detail;
}

/* ---- steps ---- */

static void pass_time(void)
{
    now_ms += rng_below(&rng, 60);
    (void)renew(SESSION_A);
    for (struct job *job; (job = first_due()) != NULL;) {
        if (job->state == QUEUE_DELAYED)
            end_wait(job);
        else
            fail_attempt(job, lease_ended, 0, false);
    }
    while (cacheq.wake_ms <= now_ms) {
        (void)wake();
        note_served();
    }
}

static void merge(struct job *job, const struct command *push)
{
    const bool is_earlier = now_ms + push->delay_ms < job->until_ms;
    struct job_id id;
    job->has_moved |= is_earlier || push->priority > job->priority;
    job->priority = push->priority > job->priority ? (int)push->priority : job->priority;
    if (is_earlier && push->delay_ms == 0)
        end_wait(job);
    else if (is_earlier)
        job->until_ms = now_ms + push->delay_ms;
    const struct slice detail = run(*push);
    (void)pushed_split(detail, &id);
    EXPECT(pushed_existed(detail) && job_id_equal(&id, &job->id));
    merged_count++;
}

static void push_one(unsigned queue)
{
    static const char *const uniques[] = {NULL, NULL, "a", "another"};
    static const int priorities[] = {-9, -1, 0, 0, 1, 9};
    const bool has_options = is_level_4 && !chance(4);
    const char *unique = has_options ? uniques[rng_below(&rng, 4)] : NULL;
    struct command command = command_for(COMMAND_QUEUE_DELAY, names[queue]);
    struct job *job = &jobs[job_count];
    struct job_id id;
    char value[16];
    snprintf(value, sizeof(value), "%03u", job_count);
    command.value = slice_text(value);
    command.delay_ms =
        queue != DEAD && chance(unique != NULL ? 2 : 3) ? rng_between(&rng, 1, 400) : 0;
    if (has_options) {
        command.operation = COMMAND_QUEUE_PUSH_JOB;
        command.priority = priorities[rng_below(&rng, 6)];
        command.unique = slice_text(unique != NULL ? unique : "");
    } else if (command.delay_ms == 0) {
        command.operation = COMMAND_QUEUE_PUSH;
    }
    EACH_JOB (other) {
        if (unique != NULL && other->unique == unique && is_in(other, queue, other->state)) {
            merge(other, &command);
            return;
        }
    }
    *job = (struct job){.value = job_count++,
                        .queue = queue,
                        .unique = unique,
                        .priority = (int)command.priority,
                        .number = queues[queue].next_number++,
                        .pushed_ms = raised_ms != 0 ? now_ms : 0,
                        .is_fresh = command.delay_ms > 0};
    if (job->is_fresh) {
        hold(job, QUEUE_DELAYED, command.delay_ms);
        job->rank = 0;
    } else {
        make_ready(job);
    }
    const struct slice detail = run(command);
    EXPECT(!pushed_existed(detail));
    (void)pushed_split(detail, &id);
    check_id(job, &id);
}

static struct slice topics_of(unsigned queue)
{
    const struct group *group = &groups[queues[queue].group];
    return slice_of(group->topics, group->len);
}

static void set_topics(unsigned queue)
{
    struct command command = command_for(COMMAND_GROUP_SET, names[queue]);
    queues[queue].group = (unsigned)rng_below(&rng, sizeof(groups) / sizeof(groups[0]));
    command.topics = topics_of(queue);
    (void)run(command);
}

static void publish_one(void)
{
    static const char *const topics[] = {"a", "ab", "b"};
    const unsigned topic = (unsigned)rng_below(&rng, 3), first = job_count;
    struct command command = command_for(COMMAND_GROUP_PUSH, topics[topic]);
    char value[16];
    snprintf(value, sizeof(value), "%03u", first);
    command.value = slice_text(value);
    for (unsigned queue = 0; queue < QUEUES; queue++) {
        if (!groups[queues[queue].group].takes[topic])
            continue;
        struct job *job = &jobs[job_count++];
        *job = (struct job){.value = first,
                            .queue = queue,
                            .number = queues[queue].next_number++,
                            .pushed_ms = now_ms};
        make_ready(job);
    }
    shared_count += job_count > first + 1;
    EXPECT(run(command).len == 0);
}

static void take_some(unsigned queue)
{
    struct command command = command_for(COMMAND_QUEUE_TAKE, names[queue]);
    unsigned count = 0;
    command.count = rng_between(&rng, 1, 3);
    command.lease_ms = rng_between(&rng, 1, 300);
    for (struct job *job; count < command.count && !queues[queue].is_paused &&
                          (job = next_job(queue, QUEUE_READY, NULL)) != NULL;
         count++) {
        job->attempts++;
        hold(job, QUEUE_LEASED, command.lease_ms);
    }
    if (count > 0) {
        EXPECT(note_leases(run(command)) == count);
    } else if (queue != DEAD && queues[queue].waiters < WAITERS && chance(2)) {
        (void)wait_to_take(SESSION_A, names[queue], LIMIT_QUEUE_WAIT_MS, WAITER_LEASE_MS);
        queues[queue].waiters++;
    } else {
        EXPECT(apply(&command) == E_QUEUE_EMPTY);
    }
}

static void settle_in_model(struct job *job, const struct command *command)
{
    const char *error = command->error.len > 0 ? command->error.data : NULL;
    if (command->operation == COMMAND_QUEUE_ACK) {
        job->is_gone = true;
    } else if (command->operation == COMMAND_QUEUE_EXTEND) {
        hold(job, QUEUE_LEASED, command->lease_ms);
    } else if (!command->refunds) {
        fail_attempt(job, error, command->delay_ms, command->operation == COMMAND_QUEUE_NACK_DEAD);
    } else {
        job->attempts--;
        job->error = error != NULL ? error : job->error;
        if (command->delay_ms > 0)
            hold(job, QUEUE_DELAYED, command->delay_ms);
        else
            make_ready(job);
    }
}

static void settle_some(unsigned queue)
{
    static const enum command_operation operations[] = {
        COMMAND_QUEUE_ACK,        COMMAND_QUEUE_EXTEND,     COMMAND_QUEUE_NACK,
        COMMAND_QUEUE_NACK_ERROR, COMMAND_QUEUE_NACK_ERROR, COMMAND_QUEUE_NACK_DEAD};
    static const char *const errors[] = {"", "why", "a longer reason"};
    const enum command_operation operation =
        operations[rng_below(&rng, raised_ms != 0 ? 5 + is_level_4 : 3)];
    struct lease_id ids[2];
    struct job *chosen[2];
    unsigned count = 0;
    EACH_JOB (job) {
        if (count < 2 && is_in(job, queue, QUEUE_LEASED) && chance(2)) {
            ids[count] = job->lease;
            chosen[count++] = job;
        }
    }
    if (count == 0)
        return;
    struct command command = settle_command(operation, names[queue], ids, count);
    command.lease_ms = rng_between(&rng, 1, 300);
    command.delay_ms = chance(2) ? rng_between(&rng, 1, 300) : 0;
    if (operation == COMMAND_QUEUE_NACK_ERROR || operation == COMMAND_QUEUE_NACK_DEAD)
        command.error = slice_text(errors[rng_below(&rng, 3)]);
    command.refunds = operation == COMMAND_QUEUE_NACK_ERROR && chance(3);
    if (operation == COMMAND_QUEUE_NACK_DEAD && queue != WORK) {
        EXPECT(apply(&command) == E_CONFLICT);
        return;
    }
    for (unsigned i = 0; i < count; i++)
        settle_in_model(chosen[i], &command);
    EXPECT(run(command).len == sizeof(uint64_t));
}

/* Chooses up to 4 jobs, maybe twice, or gone, or of other queues. Returns how many; `found` has
 * those of this queue, once each, and then NULL. */
static unsigned choose_jobs(unsigned queue, struct job_id *ids, struct job **found)
{
    unsigned count = 0, found_count = 0;
    for (unsigned tries = 0; count == 0 || (tries < 12 && count < 4); tries++) {
        struct job *job = &jobs[rng_below(&rng, job_count)];
        bool is_new = !job->is_gone && job->queue == queue;
        if (job->id.queue == 0 || (!is_new && !chance(8)))
            continue;
        ids[count++] = job->id;
        for (unsigned i = 0; i < found_count; i++)
            is_new = is_new && found[i] != job;
        if (is_new)
            found[found_count++] = job;
    }
    found[found_count] = NULL;
    return count;
}

static void expect_lost(unsigned queue, const struct job *before)
{
    if (before->state == QUEUE_LEASED)
        EXPECT(ack(names[queue], before->lease) == E_NOT_FOUND);
}

static void remove_some(unsigned queue)
{
    struct job_id ids[4];
    struct job *found[5];
    const unsigned count = choose_jobs(queue, ids, found);
    unsigned removed = 0;
    for (; found[removed] != NULL; removed++)
        found[removed]->is_gone = true;
    EXPECT(bytes_get_u64(run(remove_command(names[queue], ids, count)).data) == removed);
    removed_count += removed;
    while (removed-- > 0)
        expect_lost(queue, found[removed]);
}

/* A move to the same queue. */
static void hurry_some(unsigned queue)
{
    struct job_id ids[4];
    struct job *found[5], before[4];
    const struct command command =
        move_command(names[queue], names[queue], ids, choose_jobs(queue, ids, found));
    unsigned moved = 0;
    if (!is_level_4) {
        EXPECT(apply(&command) == E_BAD_COMMAND);
        return;
    }
    for (struct job **job = found; *job != NULL; job++) {
        if ((*job)->state == QUEUE_READY)
            continue;
        before[moved++] = **job;
        end_wait(*job);
    }
    EXPECT(bytes_get_u64(run(command).data) == moved);
    hurried_count += moved;
    while (moved-- > 0)
        expect_lost(queue, &before[moved]);
}

static void move_some(unsigned queue)
{
    const bool is_retry = queue == DEAD && chance(2);
    const unsigned to = is_retry ? WORK : (queue + 1 + chance(2)) % QUEUES;
    struct job *found[JOBS + 1] = {NULL};
    struct job_id ids[4];
    unsigned count = 0, moved = 0;
    if (chance(3)) {
        for (unsigned i = 0; i == 0 || found[i - 1] != NULL; i++)
            found[i] = next_job(queue, QUEUE_READY, i > 0 ? found[i - 1] : NULL);
    } else {
        count = choose_jobs(queue, ids, found);
    }
    const struct command command =
        move_command(names[queue], is_retry ? "" : names[to], ids, count);
    unsigned kept = 0, skipped = 0;
    for (struct job **job = found; *job != NULL; job++) {
        if (is_retry && !(*job)->has_from)
            skipped++;
        else
            found[kept++] = *job;
    }
    found[kept] = NULL;
    if (skipped > 0 && (!is_level_4 || count > 0 || kept == 0)) {
        EXPECT(apply(&command) == E_NO_ORIGIN);
        return;
    }
    const struct job first = found[0] != NULL ? *found[0] : (struct job){0};
    for (; found[moved] != NULL; moved++) {
        found[moved]->error = found[moved]->unique = NULL;
        found[moved]->has_from = false;
        found[moved]->dead_attempts = 0;
        send_to(found[moved], to);
    }
    EXPECT(bytes_get_u64(run(command).data) == moved);
    moved_count += moved;
    expect_lost(queue, &first);
}

static void purge_one(unsigned queue)
{
    const struct job *leased = next_job(queue, QUEUE_LEASED, NULL);
    EACH_JOB (job)
        job->is_gone |= job->queue == queue;
    (void)run(command_for(COMMAND_QUEUE_PURGE, names[queue]));
    if (leased != NULL)
        expect_lost(queue, leased);
}

static void pause_or_resume(unsigned queue)
{
    queues[queue].is_paused = chance(3);
    serve(queue);
    (void)run(pause_command(names[queue], queues[queue].is_paused));
}

/* ---- the comparison ---- */

struct page {
    unsigned queue, left;
    enum queue_state state;
    struct job *last;
};

static bool compare_item(const struct queue_job *found, void *arg)
{
    const struct queue_item *item = &found->item;
    struct page *page = arg;
    if (page->left-- == 0)
        return false;
    struct job *job = page->last = next_job(page->queue, page->state, page->last);
    EXPECT(job != NULL && job->value == number_of(item->data));
    check_id(job, &item->job);
    EXPECT(found->state == job->state && found->until_ms == job->until_ms);
    EXPECT(item->pushed_ms == job->pushed_ms &&
           queue_number_priority(item->number) == job->priority);
    EXPECT(slice_equal(item->unique, slice_text(job->unique != NULL ? job->unique : "")));
    EXPECT(queue_item_attempts(item) == (job->attempts > 0 ? job->attempts : job->dead_attempts));
    EXPECT(slice_equal(queue_item_error(item), slice_text(job->error != NULL ? job->error : "")));
    EXPECT(slice_equal(item->from, slice_text(job->has_from ? names[WORK] : "")));
    return true;
}

/* The earliest time at which the first job of any priority became ready. */
static uint64_t earliest_ready_ms(unsigned queue)
{
    uint64_t earliest_ms = 0;
    for (const struct job *last = NULL, *job; (job = next_job(queue, QUEUE_READY, last)) != NULL;
         last = job) {
        const uint64_t ms = job->ready_ms != 0 ? job->ready_ms : raised_ms;
        if (last == NULL || (job->priority != last->priority && ms < earliest_ms))
            earliest_ms = ms;
    }
    return earliest_ms;
}

static void compare_queue(unsigned number)
{
    struct queue_view queue;
    uint64_t counts[QUEUE_DELAYED + 1] = {0}, since_ms;
    MDB_txn *txn = begin_reading(names[number], &queue);
    for (enum queue_state state = QUEUE_READY; state <= QUEUE_DELAYED; state++) {
        struct page page = {.queue = number, .state = state};
        struct queue_place place = {0};
        for (bool has_more = true; has_more;) {
            page.left = PAGE;
            EXPECT(queue_scan_items(applier.map, txn, &queue, state, &place, compare_item, &page,
                                    &has_more) == 0);
            EXPECT(has_more == (next_job(number, state, page.last) != NULL));
        }
    }
    EACH_JOB (job) {
        const bool is_here = is_in(job, number, job->state);
        struct queue_job found;
        counts[job->state] += is_here;
        if (job->id.queue != 0 && (is_here || chance(16)))
            EXPECT(queue_find_job(applier.map, txn, &queue, &job->id, &found) ==
                   (is_here ? 0 : E_NOT_FOUND));
    }
    EXPECT(queue.tail - queue.head == counts[QUEUE_READY] && queue.leased == counts[QUEUE_LEASED] &&
           queue.delayed == counts[QUEUE_DELAYED]);
    EXPECT(queue.waiters == queues[number].waiters && queue.is_paused == queues[number].is_paused);
    EXPECT(queue_find_oldest(applier.map, txn, &queue, QUEUE_READY, &(struct queue_job){0},
                             &since_ms) == 0);
    EXPECT(since_ms == earliest_ready_ms(number));
    end_reading();
}

/* What a job counts for, by docs/internals/cacheq.md. */
static uint64_t size_of(const struct job *job)
{
    const bool has_text = job->error != NULL && job->error != lease_ended;
    return strlen("000") + 64 + strlen(has_text ? job->error : "") +
           (job->has_from ? strlen(names[WORK]) : 0) +
           (job->unique != NULL ? 2 * strlen(job->unique) + 128
            : (job->has_moved && !job->keeps_cost) || (job->is_fresh && job->pushed_ms != 0) ? 64
                                                                                             : 0) +
           (job->state != QUEUE_READY && (!job->is_fresh || job->has_moved) ? 64 : 0);
}

/* The sum of what the records of a database cost. */
static uint64_t recount(enum map_database database)
{
    MDB_cursor *cursor;
    MDB_val key, stored;
    uint64_t bytes = 0;
    cr_assert_eq(
        mdb_cursor_open(begin_reading(NULL, NULL), map_database(applier.map, database), &cursor),
        0);
    while (mdb_cursor_get(cursor, &key, &stored, MDB_NEXT) == 0)
        bytes += database == MAP_ACKED ? stored.mv_size + QUEUE_ACKED_BYTES
                                       : usage_record_cost(database, key.mv_size, &stored);
    mdb_cursor_close(cursor);
    end_reading();
    return bytes;
}

static void compare_bytes(void)
{
    uint64_t bytes = QUEUES * (strlen(names[0]) + QUEUE_BYTES) + strlen(names[DEAD]);
    uint64_t moved = 0, named = 0, grouped = 0;
    sweep_all();
    for (unsigned queue = 0; queue < QUEUES; queue++)
        grouped += queue_groups_cost(slice_text(names[queue]), topics_of(queue));
    EACH_JOB (job) {
        bytes += job->is_gone ? 0 : size_of(job);
        moved += !job->is_gone && job->has_moved;
        named += !job->is_gone && job->unique != NULL;
    }
    EXPECT(cacheq.used_bytes == bytes + grouped + recount(MAP_ACKED));
    EXPECT(count(cacheq.jobs) == moved && count(cacheq.unique) == named);
    EXPECT(quota_used() == recount(MAP_QUEUES) + recount(MAP_ITEMS) + recount(MAP_LEASED) +
                               recount(MAP_QUEUE_TIMERS) + grouped);
}

/* ---- a run ---- */

static void do_something(void)
{
    const unsigned queue = chance(2) ? WORK : (unsigned)rng_below(&rng, QUEUES);
    const uint64_t choice = rng_below(&rng, is_level_4 ? 68 : job_count > OLD_JOBS ? 63 : 48);
    if (choice < 10)
        pass_time();
    else if (choice < 22)
        push_one(queue);
    else if (choice < 36)
        take_some(queue);
    else if (choice < 48)
        settle_some(queue);
    else if (choice < 53)
        move_some((unsigned)rng_below(&rng, QUEUES));
    else if (choice < 55)
        remove_some(queue);
    else if (choice < 59)
        pause_or_resume(queue);
    else if (choice < 62)
        hurry_some(queue);
    else if (choice < 63)
        purge_one(queue);
    else if (choice < 65)
        set_topics(chance(2) ? WORK : DEAD);
    else if (job_count + 2 <= JOBS)
        publish_one();
}

static void run_seed(void)
{
    const bool is_rewritten = seed % 4 == 0; /* a map has one copy at a time */
    caching_fini();
    caching_init();
    rng_init(&rng, seed);
    memset(queues, 0, sizeof(queues));
    job_count = 0;
    raised_ms = 0;
    is_level_4 = false;
    raise_to(2);
    cr_assert_eq(queue_set(names[WORK], 0, ATTEMPTS, names[DEAD]), 0);
    cr_assert_eq(queue_new(names[PARK]), 0);
    if (is_rewritten)
        rewriting_begin(seed);
    while (job_count < JOBS) {
        if (job_count == OLD_JOBS && raised_ms == 0) {
            raise_to(JOB_ID_LEVEL);
            raised_ms = now_ms;
        } else if (job_count == PLAIN_JOBS && !is_level_4) {
            raise_to(JOBS_NOW_LEVEL);
            is_level_4 = true;
        } else {
            do_something();
        }
        EXPECT(served == 0);
        for (unsigned queue = 0; queue < QUEUES; queue++)
            compare_queue(queue);
        if (chance(4))
            compare_bytes();
        rewriting_step(applier.map);
        if (chance(100))
            (!is_rewritten && chance(4) ? caching_move : caching_restart)();
    }
    if (is_rewritten)
        rewriting_end();
}

Test(job_model, every_job_is_where_the_model_has_it)
{
    for (seed = 1; seed <= SEEDS; seed++)
        run_seed();
    cr_assert(moved_count > rounds(50, 100) && removed_count > rounds(10, 20) &&
                  buried_count > rounds(10, 20),
              "%u %u %u", moved_count, removed_count, buried_count);
    cr_assert(merged_count > rounds(20, 40) && hurried_count > rounds(10, 20) &&
                  shared_count > rounds(5, 10),
              "%u %u %u", merged_count, hurried_count, shared_count);
}

/* A random log at level 3 to 8, with what test_job_model.c avoids: late and repeated ids, rings of
 * dead queues, deleted queues, dead waiters, and a cache and a quota that are mostly full. No
 * command may fail the worker, replicas must agree, and nothing may be left at the end. */
#include "base/hash.h"
#include "base/rng.h"
#include "base/version.h"
#include "steering.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS 12 /* two for each level */
#define SEEDS_PER_LEVEL rounds(1, 2)
#define STEPS 2500
#define RAISE_STEP (STEPS / 5) /* a log at level 8 is at level 7 until then */
#define CALLS 3                /* calls per transaction */
#define IDS 3                  /* ids per command */
#define QUEUES 3
#define FULL_BYTES 4000

TestSuite(job_replicas, .init = caching_init, .fini = caching_fini, .timeout = 120);

static const char *const names[QUEUES] = {"a", "b",
                                          "c, whose name is too long for its dead letters"};

static struct step { /* an entry of the log */
    struct command calls[CALLS];
    uint8_t leases[CALLS][IDS * LEASE_ID_BYTES], jobs[CALLS][IDS * JOB_ID_BYTES];
    unsigned count; /* 1: it is no transaction; 0: it raises the level */
    uint64_t stamp_ms, sequence;
} steps[STEPS];

static struct rng rng;
static uint64_t level;
static unsigned steps_with_holds, steps_with_expiries, steps_with_origins;
static unsigned outcomes[UINT8_MAX + 1]; /* by error */

static bool chance(unsigned one_in)
{
    return rng_below(&rng, one_in) == 0;
}

static const char *some_name(void)
{
    return names[rng_below(&rng, QUEUES)];
}

/* ---- the log ---- */

struct sample {
    uint64_t queue_id, seen;
    struct lease_id lease;
    struct job_id job;
};

static bool sample_item(const struct queue_job *job, void *arg)
{
    struct sample *sample = arg;
    if (rng_below(&rng, ++sample->seen) == 0) {
        sample->lease = (struct lease_id){sample->queue_id, job->item.number, job->item.hand};
        sample->job = job->item.job;
    }
    return true;
}

/* Names items of the command's queue in any state, even by a lease that they never had. */
static void choose_ids(struct command *command, uint8_t *lease_ids, uint8_t *job_ids)
{
    struct sample sample = {.job.queue = 1};
    struct queue_view queue = {0};
    MDB_txn *txn = begin_reading(NULL, NULL);
    (void)queue_get(txn, cacheq.queues, &scope, command->key, &queue);
    sample.queue_id = queue.id;
    command->leases = slice_of(lease_ids, 0);
    command->jobs = slice_of(job_ids, 0);
    for (uint64_t left = rng_between(&rng, 1, IDS); left > 0; left--) {
        const enum queue_state state =
            (enum queue_state)rng_below(&rng, QUEUE_BLOCKED + (level >= ORDER_KEYS_LEVEL));
        struct queue_place place = {0};
        bool has_more;
        sample.seen = 0;
        if (queue_scan_items(applier.map, txn, &queue, state, &place, sample_item, &sample,
                             &has_more) != 0)
            cr_assert_fail("a list has failed at index %u", (unsigned)last_index);
        lease_id_put(lease_ids + command->leases.len, &sample.lease);
        command->leases.len += LEASE_ID_BYTES;
        command->jobs.len += job_id_put(job_ids + command->jobs.len, &sample.job);
    }
    end_reading();
    if (command->operation == COMMAND_QUEUE_MOVE && chance(4))
        command->jobs.len = 0;
}

static enum command_operation some_operation(bool is_call)
{
    static const enum command_operation seldom[] = {COMMAND_QUEUE_PURGE, COMMAND_QUEUE_DELETE};
    static const enum command_operation alone[] = {
        COMMAND_QUEUE_POP,  COMMAND_QUEUE_TAKE_IDEMPOTENT, COMMAND_QUEUE_POP_CANCEL,
        COMMAND_QUEUE_WAKE, COMMAND_QUEUE_WAIT_RENEW,      COMMAND_QUEUE_SWEEP};
    static const enum command_operation calls[] = {
        COMMAND_QUEUE_PUSH,       COMMAND_QUEUE_PUSH,      COMMAND_QUEUE_DELAY,
        COMMAND_QUEUE_TAKE,       COMMAND_QUEUE_TAKE,      COMMAND_QUEUE_ACK,
        COMMAND_QUEUE_NACK,       COMMAND_QUEUE_EXTEND,    COMMAND_QUEUE_NACK_REFUND,
        COMMAND_QUEUE_NACK_ERROR, COMMAND_QUEUE_CONFIGURE, COMMAND_QUEUE_MOVE,
        COMMAND_QUEUE_REMOVE,     COMMAND_QUEUE_LENGTH};
    if (chance(60))
        return seldom[rng_below(&rng, sizeof(seldom) / sizeof(seldom[0]))];
    if (level >= SUSPECTS_LEVEL && chance(3))
        return COMMAND_QUEUE_TAKE_OPTIONS;
    if (level >= ORDER_KEYS_LEVEL && chance(4))
        return chance(5) ? COMMAND_QUEUE_NEW_OPTIONS : COMMAND_QUEUE_PUSH_OPTIONS;
    if (level >= EVICTION_LEVEL && chance(10))
        return COMMAND_CACHE_SET_EVICTABLE;
    if (level >= ADMISSION_LEVEL && chance(10))
        return COMMAND_QUEUE_PUSH_FOLLOW_UP;
    if (level >= JOBS_NOW_LEVEL && chance(5))
        return chance(4) ? COMMAND_QUEUE_NACK_DEAD : COMMAND_QUEUE_PUSH_JOB;
    if (!is_call && chance(4))
        return alone[rng_below(&rng, sizeof(alone) / sizeof(alone[0]))];
    return calls[rng_below(&rng, sizeof(calls) / sizeof(calls[0]))];
}

static void make_call(struct step *step, unsigned place)
{
    static const char text[] = "a value, or why its attempt has failed";
    const bool is_call = step->count > 1;
    struct command *command = &step->calls[place];
    *command = command_for(some_operation(is_call), some_name());
    if (command_row((int)command->operation)->scope == COMMAND_SCOPE_NONE)
        command->scope = (struct scope){0};
    command->value = slice_of(text, rng_below(&rng, sizeof(text)));
    command->error = slice_of(text, rng_below(&rng, sizeof(text)));
    command->limit_bytes = rng_between(&rng, FULL_BYTES / 2, FULL_BYTES);
    command->ttl_ms = rng_between(&rng, 1, 5000);
    command->wait_ms = is_call ? 0 : rng_below(&rng, 3) * 700;
    command->lease_ms = rng_below(&rng, 8) * 50;
    command->delay_ms = rng_below(&rng, 3) * 100;
    command->priority = (int64_t)rng_below(&rng, 3) - 1;
    command->unique = slice_of(text, rng_below(&rng, 3));
    command->order_key = slice_of(text, rng_below(&rng, 3));
    command->max_leased = rng_below(&rng, 3);
    command->follows_up = chance(2);
    command->count = rng_between(&rng, 1, 3);
    command->max_attempts = rng_below(&rng, 3);
    command->dead = slice_text(some_name());
    command->to = slice_text(chance(2) ? some_name() : "");
    command->pause = chance(4) ? COMMAND_PAUSE : COMMAND_RESUME;
    command->uncounted = chance(4);
    command->refunds = chance(4);
    command->idempotency_hash = slice_text(chance(2) ? "key of 16 bytes0" : "key of 16 bytes1");
    command->sequence = step->sequence - rng_between(&rng, 1, step->sequence < 9 ? 1 : 8);
    if (level >= SUSPECTS_LEVEL) {
        command->consumer = slice_of(text, rng_below(&rng, 3));
        command->max_attempts = chance(2) ? 0 : 3;
        command->max_length = rng_below(&rng, 20);
        command->expire_ms = rng_below(&rng, 3) * 1000;
        if (command->operation == COMMAND_QUEUE_TAKE_OPTIONS && (is_call || !chance(4)))
            command->idempotency_hash.len = 0;
    }
    if (level >= EXPIRY_LEVEL) {
        command->headers = slice_text(chance(2) ? "{\"a\":\"b\"}" : "");
        command->no_dead = chance(10);
        if (command->no_dead)
            command->dead.len = command->max_attempts = 0;
    }
    choose_ids(command, step->leases[place], step->jobs[place]);
}

static int apply_step(const struct step *step)
{
    now_ms = step->stamp_ms;
    if (step->count == 0) {
        raise_to(EXPIRY_LEVEL);
        return 0;
    }
    return step->count > 1 ? apply_together(step->calls, step->count)
                           : apply_again(SESSION_A, step->sequence, step->calls);
}

/* ---- replicas ---- */

static void begin(void)
{
    caching_fini();
    caching_init();
    raise_to(level < EXPIRY_LEVEL ? level : SUSPECTS_LEVEL);
    set_quota(FULL_BYTES / 2);
    caching_commit();
}

/* The order keys differ in their lengths. Blocked items come last. */
static bool check_holder(const struct queue_job *job, void *arg)
{
    bool *is_held = (bool *)arg + job->item.order_key.len;
    if (job->item.order_key.len == 0 || queue_item_is_dead_letter(&job->item))
        return true;
    if (*is_held != (job->state == QUEUE_BLOCKED))
        cr_assert_fail("a key has no holder, or two, at index %u", (unsigned)last_index);
    *is_held = true;
    return true;
}

static void check_holders(const char *name)
{
    struct queue_view queue = {0};
    bool is_held[3] = {false}, has_more;
    MDB_txn *txn = begin_reading(NULL, NULL);
    (void)queue_get(txn, cacheq.queues, &scope, slice_text(name), &queue);
    for (enum queue_state state = QUEUE_READY; state <= QUEUE_BLOCKED; state++)
        (void)queue_scan_items(applier.map, txn, &queue, state, &(struct queue_place){0},
                               check_holder, is_held, &has_more);
    end_reading();
}

/* Makes each step when it knows the items that the earlier ones have left. */
static void lead(void)
{
    const bool raises = level == EXPIRY_LEVEL;
    level -= raises;
    for (struct step *step = steps; step < steps + STEPS; step++) {
        step->stamp_ms = now_ms + rng_below(&rng, chance(100) ? 3000 : 20);
        step->sequence = last_sequence(SESSION_A) + 1 + (uint64_t)(step - steps);
        step->count = chance(6) ? (unsigned)rng_between(&rng, 2, CALLS) : 1;
        if (raises && step == steps + RAISE_STEP) {
            level++;
            step->count = 0;
        }
        for (unsigned place = 0; place < step->count; place++)
            make_call(step, place);
        outcomes[apply_step(step)]++;
        for (unsigned i = 0; i < QUEUES && level >= ORDER_KEYS_LEVEL; i++)
            check_holders(names[i]);
        steps_with_holds += level >= SUSPECTS_LEVEL && count(cacheq.holds) > 0;
        steps_with_expiries += level >= EXPIRY_LEVEL && count(cacheq.expiry_times) > 0;
        steps_with_origins += level >= EXPIRY_LEVEL && count(cacheq.origins) > 0;
    }
    caching_commit();
}

/* Applies the log in longer transactions, and is killed now and then. */
static void follow(void)
{
    const uint64_t first_index = next_index;
    while (next_index < first_index + STEPS) {
        (void)apply_step(&steps[next_index - first_index]);
        if (chance(50))
            caching_restart();
        else if (chance(1000))
            caching_move();
    }
    caching_commit();
}

/* Covers the results so far, and the records of queues. */
static uint64_t checksum(void)
{
    const MDB_dbi databases[] = {cacheq.queues,       cacheq.items,    cacheq.leased,
                                 cacheq.timers,       cacheq.wakes,    cacheq.acked,
                                 cacheq.taken,        cacheq.jobs,     cacheq.acked_order,
                                 cacheq.evictable,    cacheq.unique,   cacheq.blocked,
                                 cacheq.order_keys,   cacheq.suspects, cacheq.holds,
                                 cacheq.expiry_times, cacheq.origins};
    uint64_t sum = applier.state_hash + cacheq.used_bytes + quota_used();
    MDB_txn *txn = begin_reading(NULL, NULL);
    for (size_t i = 0; i < sizeof(databases) / sizeof(databases[0]); i++) {
        MDB_cursor *cursor;
        MDB_val key, stored;
        cr_assert_eq(mdb_cursor_open(txn, databases[i], &cursor), 0);
        while (mdb_cursor_get(cursor, &key, &stored, MDB_NEXT) == 0)
            sum = hash_crc64(hash_crc64(sum, key.mv_data, key.mv_size), stored.mv_data,
                             stored.mv_size);
        mdb_cursor_close(cursor);
    }
    end_reading();
    return sum;
}

static void expect_that_deletes_free_all(void)
{
    for (unsigned i = 0; i < QUEUES; i++)
        cr_assert(queue_delete(names[i]) == 0 && cache_del(names[i]) == 0);
    sweep_all();
    expect_nothing_left();
    cr_assert_eq(cacheq.used_bytes + cacheq.leased_count + quota_used(), 0);
    cr_assert_eq(count(cacheq.leased) + count(cacheq.timers) + count(cacheq.wakes), 0);
    cr_assert_eq(count(cacheq.acked) + count(cacheq.taken) + count(cacheq.jobs), 0);
    cr_assert_eq(count(cacheq.blocked) + count(cacheq.order_keys), 0);
    cr_assert_eq(count(cacheq.suspects) + count(cacheq.holds), 0);
    cr_assert_eq(count(cacheq.expiry_times) + count(cacheq.origins), 0);
    cr_assert_eq(cacheq_spare_bytes(&cacheq) + count(cacheq.acked_order) + count(cacheq.unique), 0);
}

Test(job_replicas, they_agree_on_any_log_and_count_every_byte)
{
    static const int expected[] = {E_STORAGE_FULL, E_QUOTA_EXCEEDED, E_WAITING,
                                   E_REPLAYED,     E_NO_ORIGIN,      E_LEASE_LOST};
    unsigned runs_at[EXPIRY_LEVEL + 1] = {0};
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        rng_init(&rng, seed);
        level = seed > 10  ? EXPIRY_LEVEL
                : seed > 8 ? SUSPECTS_LEVEL
                : seed > 6 ? ORDER_KEYS_LEVEL
                : seed > 4 ? ADMISSION_LEVEL
                           : EVICTION_LEVEL - seed % 2;
        if (runs_at[level]++ == SEEDS_PER_LEVEL)
            continue;
        begin();
        lead();
        const uint64_t led = checksum();
        begin();
        follow();
        cr_assert_eq(checksum(), led, "seed %u", seed);
        expect_that_deletes_free_all();
    }
    for (size_t i = 0; i < sizeof(expected) / sizeof(expected[0]); i++)
        cr_assert_gt(outcomes[expected[i]], 0, "%s", error_name(expected[i]));
    cr_assert(steps_with_holds > 0 && steps_with_expiries > 0 && steps_with_origins > 0);
}

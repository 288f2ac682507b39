/* Which writes pass a full cache or a full quota. test_eviction_model.c has those to the cache. */
#include "base/rng.h"
#include "base/version.h"
#include "ipc/transaction.h"
#include "steering.h"

#define LIMIT 64000UL
#define JOB 500UL /* with QUEUE_ITEM_BYTES */
#define SCOPES 20

static void begin(void)
{
    leasing_init();
    raise_to(ADMISSION_LEVEL);
}

TestSuite(admission, .init = begin, .fini = caching_fini, .timeout = 120);

static struct command write_of(enum command_operation operation, const char *key, uint64_t len)
{
    static const char filler[LIMIT];
    struct command command = command_for(operation, key);
    command.value = slice_of(filler, len);
    command.ttl_ms = 60000;
    command.limit_bytes = LIMIT;
    return command;
}

static struct command job_of(uint64_t cost)
{
    return write_of(COMMAND_QUEUE_PUSH, "q", cost - QUEUE_ITEM_BYTES);
}

static int run(struct command command)
{
    return apply(&command);
}

/* Pushes jobs, and then empty ones, until they are refused. Returns the refusal. */
static int fill(enum command_operation operation)
{
    int error = 0;
    while (run(write_of(operation, "q", JOB - QUEUE_ITEM_BYTES)) == 0)
        cr_assert_leq(cacheq.used_bytes, 5 * LIMIT);
    while (error == 0)
        error = run(write_of(operation, "q", 0));
    return error;
}

static struct command next_ack(void)
{
    struct command pop = command_for(COMMAND_QUEUE_TAKE, "q");
    struct queue_view queue;
    struct queue_job job;
    static uint64_t number;
    pop.lease_ms = LEASE_MS;
    pop.count = 1;
    now_ms++;
    cr_assert_eq(apply(&pop), 0);
    MDB_txn *txn = begin_reading("q", &queue);
    cr_assert_eq(queue_find_number(applier.map, txn, &queue, number, &job), 0);
    end_reading();
    const struct lease_id lease = {.queue = queue.id, .number = number++, .hand = job.item.hand};
    return settle_command(COMMAND_QUEUE_ACK, "q", &lease, 1);
}

static uint64_t refused_call(void)
{
    struct transaction_refusal refusal;
    cr_assert_eq(transaction_refusal_decode(&refusal, buf_slice(&applier.part.detail)), 0);
    return refusal.call;
}

Test(admission, consumers_may_use_four_times_the_limit)
{
    cr_assert_eq(fill(COMMAND_QUEUE_PUSH), E_STORAGE_FULL);
    cr_assert_lt(LIMIT - cacheq.used_bytes, QUEUE_ITEM_BYTES);
    cr_assert_eq(apply_together((struct command[]){job_of(9 * JOB), next_ack()}, 2), 0);
    cr_assert_eq(apply_together((struct command[]){job_of(JOB)}, 1), E_STORAGE_FULL);
    cr_assert_eq(fill(COMMAND_QUEUE_PUSH_FOLLOW_UP), E_STORAGE_FULL);
    cr_assert_lt(4 * LIMIT - cacheq.used_bytes, QUEUE_ITEM_BYTES);
}

Test(admission, consumers_may_use_an_eighth_more_quota)
{
    set_quota(8000);
    cr_assert_eq(fill(COMMAND_QUEUE_PUSH), E_QUOTA_EXCEEDED);
    cr_assert_lt(8000 - quota_used(), QUEUE_ITEM_BYTES);
    cr_assert_eq(fill(COMMAND_QUEUE_PUSH_FOLLOW_UP), E_QUOTA_EXCEEDED);
    cr_assert_lt(9000 - quota_used(), QUEUE_ITEM_BYTES);
}

static void expect_that_jobs_pass_on_but_do_not_grow(int refusal)
{
    cr_assert_eq(apply_together((struct command[]){job_of(JOB), next_ack()}, 2), 0);
    cr_assert_eq(apply_together((struct command[]){next_ack(), job_of(JOB)}, 2), 0);
    struct command calls[] = {next_ack(), job_of(JOB / 2), job_of(JOB / 2 + 1)};
    cr_assert_eq(apply_together(calls, 3), refusal);
    cr_assert_eq(refused_call(), 1);
    calls[2] = job_of(JOB / 2);
    cr_assert_eq(apply_together(calls, 3), 0);
    cr_assert_eq(apply_together(calls, 3), E_LEASE_LOST);
}

Test(admission, an_ack_that_frees_what_it_adds_passes_any_quota)
{
    (void)fill(COMMAND_QUEUE_PUSH);
    set_quota(1);
    expect_that_jobs_pass_on_but_do_not_grow(E_QUOTA_EXCEEDED);
    const struct command calls[] = {next_ack(), write_of(COMMAND_CACHE_SET, "result", 1)};
    cr_assert_eq(apply_together(calls, 2), E_QUOTA_EXCEEDED);
}

Test(admission, an_ack_that_frees_what_it_adds_passes_any_limit)
{
    struct command unlimited = job_of(JOB);
    unlimited.limit_bytes = LIMIT_NONE;
    while (cacheq.used_bytes < 5 * LIMIT)
        cr_assert_eq(apply(&unlimited), 0);
    expect_that_jobs_pass_on_but_do_not_grow(E_STORAGE_FULL);

    const struct command calls[] = {job_of(JOB), next_ack(), write_of(COMMAND_CACHE_SET, "r", 1)};
    cr_assert_eq(apply_together(calls, 3), E_STORAGE_FULL);
    cr_assert_eq(refused_call(), 2);
    cr_assert_eq(apply_together(calls + 1, 2), 0);
    const struct command deleting[] = {job_of(JOB + CACHE_ENTRY_BYTES), next_ack(),
                                       command_for(COMMAND_CACHE_DELETE, "r")};
    cr_assert_eq(apply_together(deleting, 3), 0);
}

/* The next job of this queue came from `push`, and its ack pays for no byte more. */
static void expect_that_an_ack_frees_its_push(const char *key, struct command push)
{
    cr_assert_str_eq(take(key, LEASE_MS, 1), "/1");
    struct command calls[] = {settle_command(COMMAND_QUEUE_ACK, key, leases, 1), push};
    calls[1].limit_bytes = 1;
    calls[1].value.len++;
    cr_assert_eq(apply_together(calls, 2), E_STORAGE_FULL);
    set_quota(1);
    cr_assert_eq(apply_together(calls, 2), E_QUOTA_EXCEEDED);
    calls[1].value.len--;
    cr_assert_eq(apply_together(calls, 2), 0);
}

Test(admission, jobs_cannot_grow_by_becoming_dead_letters)
{
    const struct command push = write_of(COMMAND_QUEUE_PUSH, "q", 0);
    cr_assert_eq(queue_set("q", -1, 1, "dead"), 0);
    cr_assert_eq(run(push), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "/1");
    cr_assert_eq(nack("q", leases[0], 0), 0);
    expect_that_an_ack_frees_its_push("dead", push);
}

Test(admission, a_delayed_job_can_be_passed_on_with_a_delay)
{
    struct command push = write_of(COMMAND_QUEUE_DELAY, "q", 0);
    push.delay_ms = 1000;
    cr_assert_eq(queue_set("q", LEASE_MS, -1, NULL), 0);
    cr_assert_eq(run(push), 0);
    now_ms += push.delay_ms;
    expect_that_an_ack_frees_its_push("q", push);
}

Test(admission, a_transaction_cannot_keep_entries_beyond_its_quota)
{
    const struct command calls[] = {write_of(COMMAND_CACHE_SET_EVICTABLE, "a", JOB),
                                    write_of(COMMAND_CACHE_SET_EVICTABLE, "b", JOB),
                                    write_of(COMMAND_CACHE_SET, "a", JOB),
                                    write_of(COMMAND_CACHE_SET, "b", JOB)};
    set_quota(2 * JOB);
    cr_assert_eq(apply_together(calls, 4), E_QUOTA_EXCEEDED);
    cr_assert_eq(apply_together(calls, 3), 0);
    cr_assert_str_eq(list("", "", 0), "a");
    set_quota(1);
    cr_assert(apply(&calls[0]) == 0 && apply(&calls[2]) == 0, "these add no bytes");
}

Test(admission, expired_entries_refuse_nothing)
{
    cr_assert_eq(run(write_of(COMMAND_CACHE_SET, "a", JOB)), 0);
    cr_assert_eq(run(write_of(COMMAND_CACHE_SET, "b", JOB)), 0);
    (void)fill(COMMAND_QUEUE_PUSH);
    now_ms += 60000;
    cr_assert_eq(run(job_of(2 * JOB)), 0);
}

/* The unevictable bytes of a scope, if it is small; otherwise UINT64_MAX. */
static uint64_t small_bytes(MDB_txn *txn, const struct scope *of, uint64_t limit)
{
    struct quota quota;
    uint64_t evictable;
    if (quota_get(applier.map, txn, of, &quota) != 0 ||
        cache_evictable_sum(txn, cacheq.evictable, of, &evictable) != 0)
        cr_assert_fail("the map has failed");
    const uint64_t bytes = quota.used[QUOTA_CACHE] + quota.used[QUOTA_QUEUES] - evictable;
    return bytes <= limit / 64 ? bytes : UINT64_MAX;
}

static struct scope scope_of(uint64_t number)
{
    return (struct scope){{(uint8_t)(number * 16), (uint8_t)number, 1}}; /* accounts collide */
}

static bool fits_as_small(const struct command *push)
{
    const uint64_t cost = push->value.len + QUEUE_ITEM_BYTES, limit = push->limit_bytes;
    MDB_txn *txn = begin_reading(NULL, NULL);
    const uint64_t own = small_bytes(txn, &push->scope, limit);
    uint64_t sum = 0;
    for (unsigned i = 0; i < SCOPES; i++) {
        const struct scope other = scope_of(i);
        const uint64_t bytes = small_bytes(txn, &other, limit);
        sum += bytes != UINT64_MAX ? bytes : 0;
    }
    end_reading();
    return own <= limit / 64 - cost && sum + cost <= limit / 8;
}

/* The worker keeps their sum in memory, and the test counts it again before each push. */
Test(admission, small_scopes_share_an_eighth_through_rollbacks_and_restarts)
{
    static const enum command_operation operations[] = {
        COMMAND_QUEUE_PUSH,          COMMAND_QUEUE_PUSH,           COMMAND_QUEUE_POP,
        COMMAND_QUEUE_POP,           COMMAND_QUEUE_PUSH_FOLLOW_UP, COMMAND_CACHE_SET,
        COMMAND_CACHE_SET_EVICTABLE, COMMAND_CACHE_DELETE};
    unsigned outcomes[2] = {0};
    struct rng rng;
    rng_init(&rng, 1);
    (void)fill(COMMAND_QUEUE_PUSH);
    for (unsigned i = 0; i < SCOPES; i++) {
        struct command command = write_of(COMMAND_QUEUE_NEW, "q", 0);
        command.scope = scope_of(i);
        cr_assert_eq(apply(&command), 0);
    }
    for (unsigned step = 0; step < 3000; step++) {
        struct command calls[] = {
            write_of(operations[rng_below(&rng, 8)], "q", rng_below(&rng, 600)),
            write_of(COMMAND_QUEUE_PUSH, "missing", 0)};
        calls[0].scope = calls[1].scope = scope_of(rng_below(&rng, SCOPES));
        calls[0].limit_bytes -= rng_below(&rng, 50) == 0 ? 1000 : 0;
        if (rng_below(&rng, 5) == 0) {
            cr_assert_neq(apply_together(calls, 2), 0);
        } else if (calls[0].operation == COMMAND_QUEUE_PUSH) {
            const bool fits = fits_as_small(calls);
            cr_assert_eq(apply(calls), fits ? 0 : E_STORAGE_FULL, "step %u", step);
            outcomes[fits]++;
        } else {
            (void)apply(calls);
        }
        if (step % 500 == 499)
            caching_restart();
    }
    cr_assert(outcomes[false] > 50 && outcomes[true] > 50, "%u, %u", outcomes[0], outcomes[1]);
}

/* The accounts against a recount: during and after the backfill, and across rollbacks. */
#include <stdio.h>

#include "base/bytes.h"
#include "base/rng.h"
#include "leasing.h"
#include "tests/unit/lib/rounds.h"

#define SCOPES 3
#define OLD_RECORDS (2ul * USAGE_STEP_RECORDS)

TestSuite(quotas, .init = leasing_init, .fini = caching_fini, .timeout = 120);

/* The first two compete for one account in memory. */
static const struct scope scopes[SCOPES] = {{{7}}, {{7 + USAGE_ACCOUNTS}}, {{200}}};
static const char filler[3000];
static struct rng rng;

static void run(enum command_operation operation)
{
    cr_assert_eq(apply(&(struct command){.operation = operation, .level = 2}), 0);
}

static int limit(const struct scope *of, uint64_t bytes)
{
    uint8_t limits[COMMAND_LIMITS_BYTES];
    for (size_t at = 0; at < sizeof(limits); at += 8)
        bytes_put_u64(limits + at, bytes);
    return apply(&(struct command){
        .operation = COMMAND_QUOTA_SET, .scope = *of, .limits = slice_of(limits, sizeof(limits))});
}

/* ---- the recount ---- */

static uint64_t recount(MDB_txn *txn, enum map_database database, const void *prefix, size_t len)
{
    MDB_val key = {len, (void *)prefix}, stored;
    MDB_cursor *cursor;
    uint64_t bytes = 0;
    cr_assert_eq(mdb_cursor_open(txn, map_database(applier.map, database), &cursor), 0);
    for (int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
         found == 0 && memcmp(key.mv_data, prefix, len) == 0;
         found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT))
        bytes += usage_record_cost(database, key.mv_size, &stored);
    mdb_cursor_close(cursor);
    return bytes;
}

struct sum {
    MDB_txn *txn;
    uint64_t bytes;
};

static bool recount_items(struct slice, const struct queue_view *queue, void *arg)
{
    struct sum *sum = arg;
    uint8_t id[8];
    bytes_put_key_u64(id, queue->id);
    sum->bytes += recount(sum->txn, MAP_ITEMS, id, 8) + recount(sum->txn, MAP_LEASED, id, 8) +
                  recount(sum->txn, MAP_QUEUE_TIMERS, id, 8);
    return true;
}

static void expect_recount(void)
{
    const struct slice all = slice_of(NULL, 0);
    struct quota quota;
    MDB_txn *txn;
    while (cacheq.deleted_count > 0)
        cr_assert_eq(purge_queues(), 0);
    caching_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    for (const struct scope *of = scopes; of < scopes + SCOPES; of++) {
        struct sum sum = {txn, recount(txn, MAP_QUEUES, of, SCOPE_BYTES)};
        cr_assert_eq(queue_scan(txn, cacheq.queues, of, all, all, recount_items, &sum), 0);
        cr_assert_eq(quota_get(applier.map, txn, of, &quota), 0);
        cr_assert_eq(quota.used[QUOTA_QUEUES], sum.bytes);
        cr_assert_eq(quota.used[QUOTA_CACHE], recount(txn, MAP_CACHE, of, SCOPE_BYTES));
    }
    map_write_abort(applier.map);
}

/* ---- random commands ---- */

static int apply_random(enum command_operation operation, uint64_t keys)
{
    char key[24];
    snprintf(key, sizeof(key), "%u", (unsigned)rng_below(&rng, keys));
    struct command command = {.operation = operation,
                              .key = slice_text(key),
                              .count = 2,
                              .limit_bytes = LIMIT_NONE,
                              .max_attempts = 2,
                              .dead = slice_text("0")};
    command.scope = scopes[rng_below(&rng, SCOPES)];
    command.value =
        slice_of(filler, rng_below(&rng, rng_below(&rng, 50) == 0 ? sizeof(filler) : 9));
    command.ttl_ms = command.delay_ms = rng_between(&rng, 1, 20000);
    command.lease_ms = rng_below(&rng, 3) * 200;
    return apply(&command);
}

/* Returns how many commands a limit has refused. */
static unsigned churn(unsigned commands)
{
    static const enum command_operation of_queues[] = {
        COMMAND_QUEUE_NEW,   COMMAND_QUEUE_SET, COMMAND_QUEUE_PUSH, COMMAND_QUEUE_PUSH,
        COMMAND_QUEUE_DELAY, COMMAND_QUEUE_POP, COMMAND_QUEUE_TAKE};
    unsigned refused = 0;
    for (unsigned i = 0; i < commands; i++, now_ms++) {
        const size_t choice = rng_below(&rng, sizeof(of_queues) / sizeof(of_queues[0]));
        refused += apply_random(of_queues[choice], 8) == E_QUOTA_EXCEEDED;
        apply_random(i % 2 == 0 ? COMMAND_CACHE_SET : COMMAND_CACHE_DELETE, OLD_RECORDS);
        if (i % 300 == 0)
            apply_random(COMMAND_QUEUE_DELETE, 8);
    }
    return refused;
}

static void disturb(void)
{
    run(COMMAND_QUEUE_WAKE);
    caching_commit();
    churn(20);
    cr_assert_eq(applier_roll_back(&applier), 0);
    churn(20);
    caching_commit();
    if (rng_below(&rng, 2) == 0)
        caching_move();
}

static void store_at_level_1(void)
{
    churn(500);
    for (unsigned i = 0; i < OLD_RECORDS; i++) {
        apply_random(COMMAND_CACHE_SET, OLD_RECORDS);
        apply_random(COMMAND_QUEUE_NEW, OLD_RECORDS);
        apply_random(COMMAND_QUEUE_PUSH, 8);
        apply_random(COMMAND_QUEUE_DELAY, 8);
    }
    caching_commit();
    cr_assert_eq(count(map_database(applier.map, MAP_QUOTAS)), 0);
    cr_assert_eq(count(map_database(applier.map, MAP_OWNERS)), 0);
}

Test(quotas, the_use_equals_a_recount_and_deleted_scopes_leave_nothing)
{
    unsigned steps = 0, refused = 0;
    rng_init(&rng, 17);
    cr_assert_eq(queue_delete("q"), 0);
    store_at_level_1();
    run(COMMAND_LEVEL_RAISE);
    for (; limit(&scopes[0], 900000) == E_QUOTA_COUNTING; steps++) {
        churn(500);
        disturb();
        run(COMMAND_QUOTA_COUNT);
    }
    cr_assert_geq(steps, 4);
    for (unsigned round = 0; round < rounds(2 * SCOPES, 20); round++) {
        expect_recount();
        cr_assert_eq(limit(&scopes[round % SCOPES], rng_below(&rng, 900000)), 0);
        refused += churn(500);
        disturb();
    }
    cr_assert_gt(refused, 0);
    for (const struct scope *of = scopes; of < scopes + SCOPES; of++) {
        for (uint64_t step = 0; step == 0 || cacheq.deleted_scopes.pending_count > 0; step++)
            cr_assert_eq(purge_scope(of, step), 0);
    }
    expect_recount();
    cr_assert_eq(count(map_database(applier.map, MAP_QUOTAS)), 0);
    cr_assert_eq(count(map_database(applier.map, MAP_OWNERS)), 0);
}

Test(quotas, expired_entries_free_quota_however_many_of_other_scopes_come_first)
{
    run(COMMAND_LEVEL_RAISE);
    for (unsigned i = 0; i < OLD_RECORDS; i++)
        apply_random(COMMAND_CACHE_SET, OLD_RECORDS);
    cr_assert_eq(limit(&scope, 2ull * (CACHE_ENTRY_BYTES + 2)), 0);
    cr_assert_eq(set("a", "1", 90000), 0);
    cr_assert_eq(set("b", "1", 30000), 0);
    cr_assert_eq(set("c", "1", 30000), E_QUOTA_EXCEEDED);
    now_ms += 30000;
    cr_assert_eq(set("c", "1", 30000), 0);
    cr_assert_eq(set("d", "1", 30000), E_QUOTA_EXCEEDED);
    cr_assert_str_eq(list("", "", 0), "a,c");
}

Test(quotas, a_waiting_pop_does_not_let_an_item_pass_the_limit)
{
    run(COMMAND_LEVEL_RAISE);
    cr_assert_eq(limit(&scope, 0), 0);
    wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
    cr_assert_eq(push("q", "item"), E_QUOTA_EXCEEDED);
    cr_assert_str_eq(lengths("q"), "0 0 0");
}

/* Below level 1, commands have the same results as in release 0.1.0, and leave the same records.
 * Otherwise nodes that were upgraded at different times would differ: the numbers of items become a
 * part of the ids of leases, for example. The expected checksums come from this file, built in a
 * tree of that release. The same holds for level 2 and 0.3.0, and for level 10 and 1.0.0. */
#include <stdio.h>

#include "base/hash.h"
#include "base/rng.h"
#include "steering.h"

#define COMMANDS 12000
#define QUEUES 6
#define VALUE_BYTES 300

TestSuite(released, .init = caching_init, .fini = caching_fini, .timeout = 60);

static struct rng rng;
static uint32_t results, records;
static bool has_leases;
static struct {
    uint8_t id[LEASE_ID_BYTES];
    struct slice key;
} last_pops[8];

static enum command_operation some_operation(void)
{
    static const enum command_operation operations[] = {
        COMMAND_CACHE_SET,        COMMAND_CACHE_SET,    COMMAND_CACHE_DELETE,
        COMMAND_CACHE_SETNX,      COMMAND_CACHE_CAS,    COMMAND_CACHE_EXPIRE,
        COMMAND_QUEUE_NEW,        COMMAND_QUEUE_PUSH,   COMMAND_QUEUE_PUSH,
        COMMAND_QUEUE_PUSH,       COMMAND_QUEUE_PUSH,   COMMAND_QUEUE_POP,
        COMMAND_QUEUE_POP,        COMMAND_QUEUE_POP,    COMMAND_QUEUE_POP_CANCEL,
        COMMAND_QUEUE_WAIT_RENEW, COMMAND_QUEUE_DELETE, COMMAND_QUEUE_SWEEP,
    };
    enum command_operation operation =
        operations[rng_below(&rng, sizeof(operations) / sizeof(operations[0]))];
    bool is_seldom = operation == COMMAND_QUEUE_DELETE && rng_below(&rng, 20) > 0;
    return is_seldom ? COMMAND_QUEUE_PUSH : operation;
}

static enum command_operation some_operation_of_jobs(void)
{
    static const enum command_operation operations[] = {COMMAND_QUEUE_SET,
                                                        COMMAND_QUEUE_DELAY,
                                                        COMMAND_QUEUE_TAKE,
                                                        COMMAND_QUEUE_TAKE,
                                                        COMMAND_QUEUE_TAKE_IDEMPOTENT,
                                                        COMMAND_QUEUE_ACK,
                                                        COMMAND_QUEUE_NACK,
                                                        COMMAND_QUEUE_NACK,
                                                        COMMAND_QUEUE_EXTEND,
                                                        COMMAND_QUEUE_WAKE,
                                                        COMMAND_QUEUE_LENGTH,
                                                        COMMAND_QUEUE_PEEK};
    return operations[rng_below(&rng, sizeof(operations) / sizeof(operations[0]))];
}

static void add_operands_of_jobs(struct command *command, struct slice dead)
{
    const enum command_operation operation = command->operation;
    const uint64_t pop = rng_below(&rng, sizeof(last_pops) / sizeof(last_pops[0]));
    command->lease_ms = rng_below(&rng, 4) * 20;
    command->count = 1 + rng_below(&rng, 3);
    command->delay_ms = rng_below(&rng, 3) * 30;
    command->max_attempts = rng_below(&rng, 4);
    command->uncounted = rng_below(&rng, 4) == 0;
    command->dead = dead;
    command->idempotency_hash = slice_text("key of 16 bytes.");
    command->leases = slice_of(last_pops[pop].id, LEASE_ID_BYTES);
    if (last_pops[pop].key.len > 0 &&
        (operation == COMMAND_QUEUE_ACK || operation == COMMAND_QUEUE_NACK ||
         operation == COMMAND_QUEUE_EXTEND))
        command->key = last_pops[pop].key;
}

static void note_pop(const struct command *command)
{
    static unsigned pops;
    const unsigned pop = pops++ % (sizeof(last_pops) / sizeof(last_pops[0]));
    memcpy(last_pops[pop].id, last_detail, LEASE_ID_BYTES);
    last_pops[pop].key = command->key;
}

static bool names_no_scope(enum command_operation operation)
{
    return operation == COMMAND_CACHE_EXPIRE || operation == COMMAND_QUEUE_POP_CANCEL ||
           operation == COMMAND_QUEUE_WAIT_RENEW || operation == COMMAND_QUEUE_SWEEP ||
           operation == COMMAND_QUEUE_WAKE;
}

static void note_result(uint64_t session, uint64_t sequence, int error, struct slice detail)
{
    const uint64_t head[] = {session, sequence, (uint64_t)error, detail.len};
    results = hash_crc32c(results, head, sizeof(head));
    results = hash_crc32c(results, detail.data, detail.len);
}

static void apply_one(unsigned number)
{
    static const char *const keys[QUEUES] = {"a", "b", "c", "d", "e", "f"};
    char value[VALUE_BYTES + 16];
    const enum command_operation operation =
        has_leases && rng_below(&rng, 2) > 0 ? some_operation_of_jobs() : some_operation();
    const uint64_t session = rng_below(&rng, 2) > 0 ? SESSION_A : SESSION_B;
    const uint64_t sequence = last_sequence(session) + 1;
    struct command command = {.operation = operation,
                              .key = slice_text(keys[rng_below(&rng, QUEUES)]),
                              .expected = slice_text("none"),
                              .ttl_ms = 1 + rng_below(&rng, 3000),
                              .limit_bytes = 30000,
                              .wait_ms = rng_below(&rng, 3) * 700,
                              .sequence = sequence > 6 ? sequence - 1 - rng_below(&rng, 5) : 1};
    if (has_leases)
        add_operands_of_jobs(&command, slice_text(keys[number % QUEUES]));
    if (!names_no_scope(operation))
        command.scope = rng_below(&rng, 8) > 0 ? scope : other_scope;
    memset(value, 'v', VALUE_BYTES);
    snprintf(value + rng_below(&rng, VALUE_BYTES), 16, "%u", number);
    command.value = slice_text(value);
    now_ms += rng_below(&rng, 40) > 0 ? rng_below(&rng, 3) : rng_below(&rng, 3000);
    if (sequence > 4000)
        answered(session, sequence - 4000);
    int error = apply_as(session, &command);
    note_result(session, sequence, error, slice_text(last_detail));
    if (error == 0 && operation == COMMAND_QUEUE_TAKE)
        note_pop(&command);
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t fed, by;
        applier_deferred(&applier, i, &fed, &by, &result);
        note_result(fed, by, result.error, result.detail);
    }
}

static void note_records(enum map_database database)
{
    MDB_cursor *cursor;
    MDB_val key, stored;
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(mdb_cursor_open(txn, map_database(applier.map, database), &cursor), 0);
    while (mdb_cursor_get(cursor, &key, &stored, MDB_NEXT) == 0) {
        if (slice_equal(slice_of(key.mv_data, key.mv_size), slice_text(MAP_META_CHECKSUM)))
            continue; /* not a part of the state */
        records = hash_crc32c(records, key.mv_data, key.mv_size);
        records = hash_crc32c(records, stored.mv_data, stored.mv_size);
    }
    mdb_cursor_close(cursor);
    map_write_abort(applier.map);
}

static void apply_all(void)
{
    static const enum map_database databases[] = {
        MAP_CACHE,   MAP_DEADLINES, MAP_QUEUES,         MAP_ITEMS,  MAP_DELETED,
        MAP_WAITERS, MAP_WAITING,   MAP_DELETED_SCOPES, MAP_LEASED, MAP_QUEUE_TIMERS,
        MAP_WAKES,   MAP_ACKED,     MAP_TAKEN,          MAP_QUOTAS, MAP_OWNERS,
    };
    rng_init(&rng, 41567);
    for (unsigned i = 0; i < COMMANDS; i++) {
        apply_one(i);
        if (i % 100 > 0)
            continue;
        caching_commit();
        for (unsigned j = 0; j < sizeof(databases) / sizeof(databases[0]); j++)
            note_records(databases[j]);
    }
}

Test(released, the_same_log_leaves_the_same_results_and_records)
{
    apply_all();
    cr_assert_eq(results, 0xd8359eef, "%08x", results);
    cr_assert_eq(records, 0xbf7a8ae4, "%08x", records);
}

Test(released, so_does_a_log_with_leases_at_level_2)
{
    has_leases = true;
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = 2}), 0);
    apply_all();
    caching_commit();
    note_records(MAP_META); /* its state hash covers the long results, too */
    cr_assert_eq(results, 0x8e737a18, "%08x", results);
    cr_assert_eq(records, 0x6cd954cc, "%08x", records);
}

static struct command some_call_of_batches(const struct scope *tenant)
{
    static const enum command_operation operations[] = {
        COMMAND_BATCH_NEW,    COMMAND_BATCH_SEAL,         COMMAND_BATCH_CANCEL,
        COMMAND_BATCH_DELETE, COMMAND_QUEUE_PUSH_OPTIONS, COMMAND_QUEUE_PUSH_OPTIONS};
    struct command call =
        command_for(operations[rng_below(&rng, sizeof(operations) / sizeof(operations[0]))], "q");
    call.scope = *tenant;
    call.batch = call.value = slice_text("b");
    call.then = call.key; /* which creates the queue */
    call.seal_ms = 60000;
    return call;
}

Test(released, so_does_a_log_that_cancels_deletes_and_begins_batches_at_level_10)
{
    static const enum map_database databases[] = {
        MAP_BATCHES, MAP_BATCH_NAMES, MAP_PARTS,  MAP_FAILURES, MAP_QUEUES, MAP_ITEMS,
        MAP_WAKES,   MAP_DELETED,     MAP_QUOTAS, MAP_OWNERS,   MAP_META};
    raise_to(10);
    rng_init(&rng, 41567);
    for (unsigned i = 1; i <= 2000; i++) {
        const struct scope *tenant = rng_below(&rng, 2) > 0 ? &scope : &other_scope;
        const unsigned count = (unsigned)rng_between(&rng, 1, 3);
        struct command calls[3];
        for (unsigned j = 0; j < count; j++)
            calls[j] = some_call_of_batches(tenant);
        const int error = count > 1 ? apply_together(calls, count) : apply(calls);
        note_result(0, i, error, slice_text(last_detail));
        if (i % 10 > 0)
            continue;
        (void)wake();
        (void)purge_queues();
        caching_commit();
        for (unsigned j = 0; j < sizeof(databases) / sizeof(databases[0]); j++)
            note_records(databases[j]);
    }
    cr_assert_eq(results, 0xed1ee517, "%08x", results);
    cr_assert_eq(records, 0x3339d22c, "%08x", records);
}

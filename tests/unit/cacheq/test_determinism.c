/* The same log, applied in transactions of different lengths and with kills between any two of
 * them, comes to the same state, and every item to exactly one pop. */
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "leasing.h"
#include "procs/cacheq/queues/queue_timers.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/worker/rewriting.h"

#define COMMANDS 4000
#define KEYS 12
#define LEASES 64 /* that may be acked, or were: the newest */
#define IDEMPOTENCY_KEYS 50

static void begin(void)
{
    caching_init();
    raise_level();
    caching_commit(); /* a kill must not lose this */
}

TestSuite(determinism, .init = begin, .fini = caching_fini, .timeout = 300);

static const char *const keys[KEYS] = {"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"};

#define KEYED 4
static const char *const keyed[KEYED] = {"key of 16 bytes0", "key of 16 bytes1", "key of 16 bytes2",
                                         "key of 16 bytes3"};

struct step {                      /* one entry of the log */
    struct command command, keyed; /* keyed.operation 0: it has no idempotency key */
    uint8_t hash[IDEMPOTENCY_HASH_BYTES];
    uint64_t session, sequence, stamp_ms;
    char value[16];
    uint8_t leases[3 * LEASE_ID_BYTES]; /* chosen when the step is applied for the first time */
};
static struct step log_steps[COMMANDS];
static uint64_t log_sequences[2]; /* one each for sessions A and B */

static enum command_operation some_operation(void)
{
    static const enum command_operation operations[] = {
        COMMAND_CACHE_SET,    COMMAND_CACHE_SET,        COMMAND_CACHE_DELETE,
        COMMAND_CACHE_SETNX,  COMMAND_CACHE_CAS,        COMMAND_CACHE_EXPIRE,
        COMMAND_QUEUE_NEW,    COMMAND_QUEUE_PUSH,       COMMAND_QUEUE_PUSH,
        COMMAND_QUEUE_PUSH,   COMMAND_QUEUE_POP,        COMMAND_QUEUE_POP,
        COMMAND_QUEUE_POP,    COMMAND_QUEUE_POP_CANCEL, COMMAND_QUEUE_WAIT_RENEW,
        COMMAND_QUEUE_DELETE, COMMAND_QUEUE_SWEEP,
    };
    static const enum command_operation jobs[] = {
        COMMAND_QUEUE_DELAY, COMMAND_QUEUE_TAKE, COMMAND_QUEUE_TAKE_IDEMPOTENT,
        COMMAND_QUEUE_ACK,   COMMAND_QUEUE_NACK, COMMAND_QUEUE_EXTEND,
        COMMAND_QUEUE_WAKE,  COMMAND_QUEUE_SET,
    };
    if (rand() % 3 == 0)
        return jobs[rand() % (sizeof(jobs) / sizeof(jobs[0]))];
    unsigned chosen = (unsigned)rand() % (sizeof(operations) / sizeof(operations[0]) * 4);
    /* queues are deleted seldom */
    if (chosen % 17 == 15 && chosen != 15)
        return COMMAND_QUEUE_POP;
    return operations[chosen % 17];
}

static bool names_no_scope(enum command_operation operation)
{
    return operation == COMMAND_CACHE_EXPIRE || operation == COMMAND_QUEUE_POP_CANCEL ||
           operation == COMMAND_QUEUE_WAIT_RENEW || operation == COMMAND_QUEUE_SWEEP ||
           operation == COMMAND_QUEUE_WAKE;
}

static bool takes(const struct command *command)
{
    return command->operation == COMMAND_QUEUE_TAKE ||
           command->operation == COMMAND_QUEUE_TAKE_IDEMPOTENT;
}

/* Pops and commands that no client sends never come in an idempotent wrapper. */
static void give_key(struct step *step)
{
    const enum command_operation operation = step->command.operation;
    memset(&step->keyed, 0, sizeof(step->keyed));
    if (names_no_scope(operation) || operation == COMMAND_QUEUE_POP || takes(&step->command) ||
        rand() % 3 != 0)
        return;
    memset(step->hash, 0, sizeof(step->hash));
    step->hash[0] = (uint8_t)(rand() % IDEMPOTENCY_KEYS);
    step->keyed =
        (struct command){.operation = COMMAND_IDEMPOTENT,
                         .idempotency_hash = slice_of(step->hash, sizeof(step->hash)),
                         .body_hash = (uint64_t)(rand() % 2),
                         .max_idempotency_keys = IDEMPOTENCY_KEYS - (uint64_t)(rand() % 9)};
}

static void make_log(unsigned seed)
{
    uint64_t stamp_ms = now_ms;
    srand(seed);
    log_sequences[0] = last_sequence(SESSION_A);
    log_sequences[1] = last_sequence(SESSION_B);
    for (unsigned i = 0; i < COMMANDS; i++) {
        struct step *step = &log_steps[i];
        enum command_operation operation = some_operation();
        unsigned which = (unsigned)rand() % 2;
        stamp_ms += rand() % 20 == 0 ? (uint64_t)(rand() % 900) : (uint64_t)(rand() % 3);
        if (rand() % 100 == 0) /* now and then, acks and idempotency keys are forgotten */
            stamp_ms += (uint64_t)(rand() % (IDEMPOTENCY_MS / 4));
        snprintf(step->value, sizeof(step->value), "item %u", i);
        step->stamp_ms = stamp_ms;
        step->session = which == 0 ? SESSION_A : SESSION_B;
        step->sequence = ++log_sequences[which];
        step->command = (struct command){
            .operation = operation,
            .key = slice_text(keys[(unsigned)rand() % KEYS]),
            .value = slice_text(step->value),
            .expected = slice_text("none"),
            .ttl_ms = 1 + (uint64_t)(rand() % 3000),
            .limit_bytes = 60UL * (CACHE_ENTRY_BYTES + 10),
            .wait_ms = (uint64_t)(rand() % 1500),
            .sequence = step->sequence > 5 ? step->sequence - 1 - (uint64_t)(rand() % 5) : 1,
            .lease_ms = (uint64_t)(rand() % 4) * 100,
            .count = 1 + (uint64_t)(rand() % 3),
            .delay_ms = (uint64_t)(rand() % 300),
            .max_attempts = (uint64_t)(rand() % 4),
            .dead = slice_text(keys[(unsigned)rand() % KEYS]),
            .uncounted = rand() % 4 == 0,
            .idempotency_hash = slice_text(keyed[(unsigned)rand() % KEYED]),
            .body_hash = 1,
        };
        memset(step->leases, 0, sizeof(step->leases));
        if (operation == COMMAND_QUEUE_EXTEND)
            step->command.lease_ms += 1;
        if (!names_no_scope(operation))
            step->command.scope = scope;
        give_key(step);
    }
}

/* Every item that a pop was given, by the number in it. */
static unsigned consumed[COMMANDS];
static bool pushed[COMMANDS], acked[COMMANDS];

static unsigned number_of(const char *item, size_t len)
{
    char text[16] = "";
    snprintf(text, sizeof(text), "%.*s", (int)len, item);
    cr_assert_eq(strncmp(text, "item ", 5), 0);
    return (unsigned)strtoul(text + 5, NULL, 10);
}

static void note_consumed(const char *item, size_t len)
{
    consumed[number_of(item, len)]++;
}

static const struct step *find_step(uint64_t session, uint64_t sequence)
{
    unsigned i = 0;
    while (i < COMMANDS && (log_steps[i].session != session || log_steps[i].sequence != sequence))
        i++;
    cr_assert_lt(i, COMMANDS);
    return &log_steps[i];
}

static struct { /* the newest leases */
    struct lease_id id;
    struct slice key; /* the queue's key */
    char item[16];
} newest[LEASES];
static unsigned newest_count;

static bool is_known(struct lease_id id)
{
    for (unsigned i = 0; i < LEASES; i++)
        if (is_same_lease(newest[i].id, id))
            return true;
    return false;
}

static void note_popped(struct slice result, struct slice key)
{
    struct popped popped;
    while (popped_next(&result, &popped)) {
        if (is_known(popped.id))
            continue; /* the pop was a repeated one */
        unsigned place = newest_count++ % LEASES;
        newest[place].id = popped.id;
        newest[place].key = key;
        snprintf(newest[place].item, sizeof(newest[place].item), "%.*s", (int)popped.value.len,
                 (const char *)popped.value.data);
        if (popped.lease_ms == 0)
            note_consumed(popped.value.data, popped.value.len);
    }
    cr_assert_eq(result.len, 0);
}

/* Some that are of this queue, and some that are not. */
static void choose_leases(struct step *step)
{
    unsigned chosen = newest_count == 0 ? 0 : (unsigned)rand() % LEASES % newest_count;
    if (newest_count > 0 && rand() % 10 != 0)
        step->command.key = newest[chosen].key;
    for (unsigned i = 0; i < 3; i++)
        lease_id_put(step->leases + (size_t)i * LEASE_ID_BYTES, &newest[(chosen + i) % LEASES].id);
}

static void note_acked(const struct step *step)
{
    const uint8_t *lost = applier.result.detail.data + 8,
                  *end = applier.result.detail.data + applier.result.detail.len;
    /* Otherwise one of them was acked before, and the result does not show which. */
    bool is_first = bytes_get_u64(applier.result.detail.data) == last_index;
    for (unsigned i = 0; i < 3; i++) {
        const uint8_t *id = step->leases + (size_t)i * LEASE_ID_BYTES;
        if (lost < end && memcmp(lost, id, LEASE_ID_BYTES) == 0) {
            lost += LEASE_ID_BYTES;
            continue;
        }
        for (unsigned at = 0; at < LEASES; at++) {
            uint8_t known[LEASE_ID_BYTES];
            lease_id_put(known, &newest[at].id);
            if (memcmp(known, id, LEASE_ID_BYTES) != 0)
                continue;
            acked[number_of(newest[at].item, strlen(newest[at].item))] = true;
            if (is_first)
                note_consumed(newest[at].item, strlen(newest[at].item));
        }
    }
}

static bool names_leases(enum command_operation operation)
{
    return operation == COMMAND_QUEUE_ACK || operation == COMMAND_QUEUE_NACK ||
           operation == COMMAND_QUEUE_EXTEND;
}

static bool is_push(enum command_operation operation)
{
    return operation == COMMAND_QUEUE_PUSH || operation == COMMAND_QUEUE_DELAY;
}

static unsigned outcomes[UINT8_MAX + 1]; /* by error */

static void apply_step(struct step *step, bool notes)
{
    now_ms = step->stamp_ms;
    if (names_leases(step->command.operation) && step->command.leases.len == 0) {
        choose_leases(step);
        step->command.leases = slice_of(step->leases, sizeof(step->leases));
    }
    int error = apply_keyed(step->session, step->sequence,
                            step->keyed.operation != 0 ? &step->keyed : NULL, &step->command);
    outcomes[error]++;
    if (is_push(step->command.operation) && error == 0)
        pushed[number_of(step->value, strlen(step->value))] = true;
    if (takes(&step->command) && (error == 0 || error == E_REPLAYED) && notes)
        note_popped(last_items(), step->command.key);
    if (step->command.operation == COMMAND_QUEUE_ACK && error == 0 && notes)
        note_acked(step);
    if (!notes)
        return;
    if (step->command.operation == COMMAND_QUEUE_POP && error == 0)
        note_consumed(last_detail, strlen(last_detail));
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t session, sequence;
        applier_deferred(&applier, i, &session, &sequence, &result);
        const struct step *waiter = find_step(session, sequence);
        if (result.error != 0)
            continue;
        if (takes(&waiter->command))
            note_popped(result.detail, waiter->command.key);
        else
            note_consumed(result.detail.data, result.detail.len);
    }
}

/* Applies the log; commits after some steps, and is killed after others: what was not committed
 * comes again. */
static uint64_t run(unsigned every, bool is_killed)
{
    unsigned committed = 0, farthest = 0;
    for (unsigned i = 0; i < COMMANDS; i++) {
        apply_step(&log_steps[i], i >= farthest);
        farthest = i + 1 > farthest ? i + 1 : farthest;
        if (i % every == every - 1) {
            caching_commit();
            committed = i + 1;
        }
        rewriting_step(applier.map);
        if (is_killed && rand() % 200 == 0) {
            caching_restart();
            i = committed - 1;
        }
    }
    caching_commit();
    return applier.state_hash;
}

static void recovery(void)
{
    caching_fini();
    begin();
    newest_count = 0;
    memset(newest, 0, sizeof(newest));
}

Test(determinism, nothing_depends_on_where_transactions_end_or_on_kills)
{
    for (unsigned seed = 1; seed <= rounds(1, 3); seed++) {
        recovery();
        make_log(seed);
        uint64_t expected = run(1, false);
        uint64_t used_bytes = cacheq.used_bytes, items = count(cacheq.items);
        static const unsigned batches[] = {7, 100, COMMANDS};
        for (unsigned i = 0; i < 3; i++) {
            recovery();
            cr_assert_eq(run(batches[i], false), expected, "batches of %u", batches[i]);
        }
        recovery();
        cr_assert_eq(run(5, true), expected, "killed");
        cr_assert_eq(cacheq.used_bytes, used_bytes);
        cr_assert_eq(count(cacheq.items), items);
        caching_restart();
        cr_assert_eq(cacheq.used_bytes, used_bytes);
    }
    cr_assert_gt(outcomes[E_REPLAYED], 0);
    cr_assert_gt(outcomes[E_KEY_REUSED], 0);
    cr_assert_gt(outcomes[E_KEYS_FULL], 0);
}

Test(determinism, a_node_that_continues_from_a_snapshot_reaches_the_same_state)
{
    make_log(30);
    uint64_t expected = run(50, false);
    uint64_t used_bytes = cacheq.used_bytes, earliest_ms = cacheq.earliest_ms;
    recovery();
    for (unsigned i = 0; i < COMMANDS; i++) {
        apply_step(&log_steps[i], false);
        if (i % 777 == 500)
            caching_move();
    }
    caching_move();
    cr_assert_eq(applier.state_hash, expected);
    cr_assert_eq(cacheq.used_bytes, used_bytes);
    cr_assert_geq(cacheq.earliest_ms, earliest_ms);
}

Test(determinism, a_map_that_is_copied_and_compacted_meanwhile_ends_up_the_same)
{
    struct buf plain, rewritten;
    buf_init(&plain, REWRITING_STATE_BYTES);
    buf_init(&rewritten, REWRITING_STATE_BYTES);
    for (unsigned seed = 40; seed < 40 + rounds(2, 6); seed++) {
        unsigned every = 1 + seed % 5;
        recovery();
        make_log(seed);
        (void)run(every, false);
        rewriting_read(applier.map, &plain);
        recovery();
        rewriting_begin(seed);
        (void)run(every, seed % 2 == 0);
        cr_assert_gt(rewriting_copies, 5);
        cr_assert_gt(rewriting_compactions, 5);
        rewriting_end();
        rewriting_read(applier.map, &rewritten);
        cr_assert(slice_equal(buf_slice(&plain), buf_slice(&rewritten)), "seed %u", seed);
    }
    buf_fini(&plain);
    buf_fini(&rewritten);
}

Test(determinism, every_item_goes_to_one_pop_at_most)
{
    unsigned pops = 0, handed_over = 0;
    for (unsigned seed = 10; seed < 13; seed++) {
        recovery();
        make_log(seed);
        memset(consumed, 0, sizeof(consumed));
        (void)run(9, true);
        for (unsigned i = 0; i < COMMANDS; i++) {
            cr_assert_leq(consumed[i], 1, "item %u of seed %u", i, seed);
            pops += consumed[i];
        }
        for (unsigned i = 0; i < COMMANDS; i++)
            handed_over += log_steps[i].command.operation == COMMAND_QUEUE_PUSH;
    }
    cr_assert_gt(pops, 200, "%u of %u", pops, handed_over);
}

/* What is left in the queues when all leases and delays are over. */
static void drain(bool found[COMMANDS])
{
    now_ms += LIMIT_LEASE_MS;
    while (cacheq.wake_ms <= now_ms)
        (void)wake();
    for (unsigned i = 0; i < KEYS; i++) {
        struct command command = {.operation = COMMAND_QUEUE_TAKE,
                                  .scope = scope,
                                  .key = slice_text(keys[i]),
                                  .count = LIMIT_BATCH_ITEMS};
        while (apply(&command) == 0) {
            struct slice result = last_items();
            struct popped popped;
            while (popped_next(&result, &popped)) {
                unsigned number = number_of(popped.value.data, popped.value.len);
                cr_assert(!found[number]);
                found[number] = true;
            }
        }
    }
}

Test(determinism, no_item_is_lost)
{
    for (unsigned seed = 50; seed < 50 + rounds(2, 5); seed++) {
        bool found[COMMANDS] = {false};
        recovery();
        make_log(seed);
        for (unsigned i = 0; i < COMMANDS; i++) {
            if (log_steps[i].command.operation == COMMAND_QUEUE_DELETE)
                log_steps[i].command.operation = COMMAND_QUEUE_NEW;
        }
        memset(consumed, 0, sizeof(consumed));
        memset(pushed, 0, sizeof(pushed));
        memset(acked, 0, sizeof(acked));
        (void)run(9, false);
        drain(found);
        for (unsigned i = 0; i < COMMANDS; i++) {
            bool is_done = consumed[i] > 0 || acked[i];
            cr_assert_eq(pushed[i], is_done || found[i], "item %u of seed %u", i, seed);
            cr_assert(!is_done || !found[i], "item %u of seed %u", i, seed);
        }
    }
}

/* What a record counts for, by docs/internals/cacheq.md. */
static uint64_t size_of(MDB_dbi database, const MDB_val *key, const MDB_val *stored)
{
    const uint8_t *record = stored->mv_data;
    if (database == cacheq.cache)
        return key->mv_size - SCOPE_BYTES + stored->mv_size - 8 + CACHE_ENTRY_BYTES;
    if (database == cacheq.queues) /* with the name of the queue for dead items */
        return key->mv_size - SCOPE_BYTES + QUEUE_BYTES +
               (stored->mv_size > 80 ? stored->mv_size - 80 : 0);
    if (database == cacheq.items)
        return stored->mv_size - 8 + QUEUE_ITEM_BYTES;
    if (database == cacheq.leased)
        return stored->mv_size - 25 + QUEUE_ITEM_BYTES + QUEUE_LEASED_BYTES +
               (record[16] == 2 ? QUEUE_TAKEN_BYTES - IDEMPOTENCY_HASH_BYTES : 0);
    if (database == cacheq.timers)
        return record[0] == QUEUE_TIMER_ITEM ? stored->mv_size - 9 + QUEUE_ITEM_BYTES : 0;
    return stored->mv_size + QUEUE_ACKED_BYTES;
}

static uint64_t recount_used(void)
{
    const MDB_dbi databases[] = {cacheq.cache,  cacheq.queues, cacheq.items,
                                 cacheq.leased, cacheq.timers, cacheq.acked};
    uint64_t size = 0;
    MDB_txn *txn;
    caching_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    for (unsigned i = 0; i < sizeof(databases) / sizeof(databases[0]); i++) {
        MDB_cursor *cursor;
        MDB_val key, stored;
        cr_assert_eq(mdb_cursor_open(txn, databases[i], &cursor), 0);
        while (mdb_cursor_get(cursor, &key, &stored, MDB_NEXT) == 0)
            size += size_of(databases[i], &key, &stored);
        mdb_cursor_close(cursor);
    }
    map_write_abort(applier.map);
    return size;
}

/* The databases must be consistent with each other. */
Test(determinism, the_records_agree_at_every_step)
{
    make_log(20);
    for (unsigned i = 0; i < COMMANDS; i++) {
        apply_step(&log_steps[i], false);
        if (i % 16 != 0)
            continue;
        uint64_t waiting = 0, items = 0, later = 0, wakes = 0, leased = 0;
        cr_assert_eq(count(cacheq.cache), count(cacheq.deadlines));
        cr_assert_eq(count(cacheq.waiting.waiting),
                     count(cacheq.waiting.waiters) + cacheq.waiting.session_count);
        for (unsigned k = 0; k < KEYS; k++) {
            struct queue_view queue = {0};
            MDB_txn *txn;
            cr_assert_eq(map_write_begin(applier.map, &txn), 0);
            int error = queue_get(txn, cacheq.queues, &scope, slice_text(keys[k]), &queue);
            map_write_abort(applier.map);
            cr_assert(error == 0 || error == E_QUEUE_NOT_FOUND);
            cr_assert(queue.waiters == 0 || queue.head == queue.tail);
            waiting += queue.waiters;
            items += queue.tail - queue.head;
            leased += queue.leased;
            later += queue.leased + queue.delayed;
            wakes += queue.wake_ms != 0;
        }
        cr_assert_eq(count(cacheq.waiting.waiters), waiting);
        cr_assert_eq(count(cacheq.items), items);
        cr_assert_eq(count(cacheq.timers), later + count(cacheq.acked));
        cr_assert_eq(count(cacheq.wakes), wakes);
        cr_assert_eq(cacheq.leased_count, leased);
        cr_assert_eq(cacheq.used_bytes, recount_used(), "after %u steps", i);
    }
}

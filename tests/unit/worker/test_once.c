/* Slots, and the shares that scopes have of keys, slots and large results. */
#include <string.h>

#include "applying.h"
#include "base/bytes.h"
#include "base/model/share.h"
#include "base/rng.h"
#include "procs/worker/apply/slots.h"

#define SESSION 7
#define KEY 0 /* in place of a slot's number */

struct attempt {
    uint8_t scope;
    uint64_t name, number;
    int64_t delta; /* a bump's delta, which is also the body */
};

static uint64_t next_sequence, places, limit_bytes;
static struct replay replay; /* the last result, if it was a replay */

static struct session_result apply(const struct command *command, struct slice inner)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    cr_assert_eq(command_encode(&bytes, command), 0);
    cr_assert_eq(buf_append(&bytes, inner.data, inner.len), 0);
    next_sequence++;
    struct session_result result =
        apply_bytes(SESSION, next_sequence, next_sequence, buf_slice(&bytes));
    buf_fini(&bytes);
    if (result.error == E_REPLAYED)
        cr_assert_eq(replay_decode(&replay, result.detail), 0);
    return result;
}

static int apply_plain(struct command command)
{
    return apply(&command, slice_of(NULL, 0)).error;
}

static int send_as(enum command_operation operation, struct attempt attempt)
{
    uint8_t hash[IDEMPOTENCY_HASH_BYTES] = {0};
    bytes_put_u64(hash, table_hash_number(attempt.name << 8 | attempt.scope));
    const struct command wrapper = {.operation = operation,
                                    .scope = {{attempt.scope}},
                                    .idempotency_hash = slice_of(hash, sizeof(hash)),
                                    .slot_number = attempt.number,
                                    .body_hash = (uint64_t)attempt.delta,
                                    .max_idempotency_keys = places,
                                    .limit_bytes = limit_bytes};
    return apply(&wrapper, command_bump(attempt.delta)).error;
}

static int send(uint8_t scope, uint64_t name, uint64_t number, int64_t delta)
{
    return send_as(number == KEY ? COMMAND_IDEMPOTENT_KEY : COMMAND_IDEMPOTENT_SLOT,
                   (struct attempt){scope, name, number, delta});
}

static void begin_at(uint32_t level)
{
    applying_init();
    places = 1000000;
    limit_bytes = 64000;
    next_sequence = 1;
    open_session(SESSION, next_sequence);
    cr_assert_eq(apply_plain((struct command){COMMAND_LEVEL_RAISE, .level = level}), 0);
}

static void begin(void)
{
    begin_at(4);
}

/* As the sweeper does. */
static void expire(void)
{
    for (commit(); applier.slots_due_ms <= next_stamp_ms; commit())
        cr_assert_eq(apply_plain((struct command){.operation = COMMAND_SLOTS_EXPIRE}), 0);
}

static uint64_t records(enum map_database database)
{
    MDB_stat stat;
    MDB_txn *txn;
    commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(mdb_stat(txn, map_database(applier.map, database), &stat), 0);
    map_write_abort(applier.map);
    return stat.ms_entries;
}

TestSuite(once, .init = begin, .fini = applying_fini, .timeout = 60);

Test(once, a_slot_remembers_its_last_write)
{
    cr_assert_eq(send(1, 1, 5, 3), 0);
    cr_assert_eq(send(1, 1, 7, -4), E_CONFLICT);
    const uint64_t index = next_index - 1;
    commit();
    restart();
    next_stamp_ms += 9;
    cr_assert_eq(send(1, 1, 7, -4), E_REPLAYED);
    cr_assert(replay.index == index && replay.error == E_CONFLICT && replay.detail.len == 4 &&
              replay.age_ms == 9);
    cr_assert_eq(send(1, 1, 7, 4), E_KEY_REUSED);
    cr_assert_eq(send(1, 1, 6, -4), E_KEY_REUSED);
    cr_assert_eq(send(1, 1, 5, 3), E_KEY_REUSED);
    cr_assert_eq(applied_count, 2);
    cr_assert_eq(records(MAP_SLOTS), 1);
    cr_assert_eq(records(MAP_IDEMPOTENCY), 0);
}

Test(once, a_slot_is_forgotten_ten_minutes_after_its_last_write)
{
    cr_assert_eq(send(1, 1, 1, 1), 0);
    next_stamp_ms += IDEMPOTENCY_MS - 1;
    cr_assert_eq(send(1, 1, 2, 1), 0);
    next_stamp_ms += IDEMPOTENCY_MS - 1;
    expire();
    cr_assert_eq(send(1, 1, 2, 1), E_REPLAYED);
    next_stamp_ms++;
    cr_assert_eq(send(1, 1, 1, 1), 0); /* although its record is not removed yet */
    for (uint64_t name = 2; name <= 2ull * SLOTS_STEP; name++)
        cr_assert_eq(send(name % 3, name, 1, name % 100 == 0 ? -300 : -1), E_CONFLICT);
    next_stamp_ms += IDEMPOTENCY_MS + SLOTS_DUE_UNIT_MS;
    expire();
    cr_assert_eq(records(MAP_SLOTS) + records(MAP_SLOT_DUES) + records(MAP_SLOT_USES), 0);
    cr_assert_eq(applier.slots_due_ms, UINT64_MAX);
}

Test(once, keys_of_level_3_stay_known_and_count_for_no_scope)
{
    applying_fini();
    begin_at(3);
    places = 8;
    cr_assert_eq(send(0, 0, KEY, 1), E_BAD_COMMAND);
    cr_assert_eq(send(0, 0, 1, 1), E_BAD_COMMAND);
    for (uint64_t name = 0; name <= places; name++)
        cr_assert_eq(send_as(COMMAND_IDEMPOTENT, (struct attempt){0, name, KEY, 1}),
                     name < places ? 0 : E_KEYS_FULL);
    cr_assert_eq(apply_plain((struct command){COMMAND_LEVEL_RAISE, .level = 4}), 0);
    cr_assert_eq(send(0, 0, KEY, 1), E_REPLAYED);
    cr_assert_eq(send(0, 8, KEY, 1), 0);
    cr_assert_eq(send(0, 9, KEY, 1), E_KEYS_FULL);
    cr_assert_eq(send_as(COMMAND_IDEMPOTENT, (struct attempt){0, 8, KEY, 1}), E_REPLAYED);
}

Test(once, a_large_result_that_does_not_fit_leaves_its_slot_as_it_was)
{
    cr_assert_eq(send(1, 1, KEY, -40000), E_CONFLICT);
    for (uint64_t number = 1; number <= 3; number++)
        cr_assert_eq(send(1, 1, number, -24000), E_CONFLICT);
    cr_assert_eq(send(2, 1, 1, -1000), E_CONFLICT); /* from the spare part */
    cr_assert_eq(send(2, 2, 1, -257), E_KEYS_FULL);
    cr_assert_eq(send(1, 1, 4, -24001), E_KEYS_FULL);
    cr_assert_eq(send(1, 1, 3, -24000), E_REPLAYED);
    cr_assert_eq(send(1, 1, 4, -24000), E_CONFLICT); /* it takes no more than before */
    cr_assert_eq(send(1, 2, 1, -256), E_CONFLICT);
}

Test(once, a_rollback_restores_what_scopes_hold)
{
    places = 1;
    cr_assert_eq(send(1, 1, KEY, 1), 0);
    commit();
    const uint64_t stamp_ms = next_stamp_ms, index = next_index, sequence = next_sequence;
    next_stamp_ms += IDEMPOTENCY_MS;
    cr_assert_eq(send(2, 1, KEY, 1), 0);
    cr_assert_eq(send(2, 1, 1, 1), 0);
    cr_assert_eq(applier_roll_back(&applier), 0);
    next_stamp_ms = stamp_ms;
    next_index = index;
    next_sequence = sequence;
    cr_assert_eq(send(1, 2, KEY, 1), E_KEYS_FULL);
    cr_assert_eq(send(2, 2, KEY, 1), 0);
    cr_assert_eq(send(2, 2, 1, 1), 0);
}

/* ---- a model that counts everything again for each write ---- */

enum { SCOPES = 12, NAMES = 150 };

static struct known {
    uint64_t number, stamp_ms;
    int64_t delta;         /* 0: it is unknown */
} known[2][SCOPES][NAMES]; /* keys, and slots */

static uint64_t model_large_bytes(int64_t delta)
{
    return -delta > IDEMPOTENCY_SMALL_BYTES ? (uint64_t)-delta : 0;
}

static int model_admit(struct attempt attempt, const struct known *last)
{
    const uint64_t bytes = model_large_bytes(attempt.delta), old = model_large_bytes(last->delta);
    /* Each pair has the total, and then the scope's part. */
    uint64_t count[2] = {1, 1}, large[2] = {bytes - old, bytes - old};
    for (unsigned i = 0; i < 2 * SCOPES * NAMES; i++) {
        const unsigned table = i / (SCOPES * NAMES), scope = i / NAMES % SCOPES;
        const int64_t delta = known[table][scope][i % NAMES].delta;
        for (unsigned own = 0; delta != 0 && own <= (scope == attempt.scope); own++) {
            count[own] += table == (attempt.number != KEY);
            large[own] += model_large_bytes(delta);
        }
    }
    const bool fits = (last->delta != 0 || share_admits(share_of(places), count[0], count[1])) &&
                      (bytes <= old || share_admits(share_of(limit_bytes), large[0], large[1]));
    return fits ? E_CONFLICT : E_KEYS_FULL;
}

/* Time passes in units of due times, so the sweeper removes a slot just when it is forgotten. */
static void model_pass_time(uint64_t units)
{
    next_stamp_ms += units * SLOTS_DUE_UNIT_MS;
    for (unsigned i = 0; i < 2 * SCOPES * NAMES; i++) {
        struct known *each = &known[i / (SCOPES * NAMES)][i / NAMES % SCOPES][i % NAMES];
        if (each->stamp_ms + IDEMPOTENCY_MS <= next_stamp_ms)
            *each = (struct known){0};
    }
    expire();
}

Test(once, keys_and_slots_follow_the_rules_in_any_mix)
{
    unsigned seen[UINT8_MAX] = {0};
    struct rng rng;
    rng_init(&rng, 20261226);
    places = 128;
    limit_bytes = 32000;
    next_stamp_ms = SLOTS_DUE_UNIT_MS;
    for (unsigned step = 0; step < 10000; step++) {
        const bool has_slot = rng_below(&rng, 2) == 0;
        struct attempt attempt = {.scope = rng_below(&rng, 5) > 0 ? 0 : rng_below(&rng, SCOPES),
                                  .name = rng_below(&rng, 1 + rng_below(&rng, NAMES)),
                                  .delta = -1 - 299 * (int64_t)rng_below(&rng, 3)};
        struct known *last = &known[has_slot][attempt.scope][attempt.name];
        if (has_slot)
            attempt.number = (last->number > 1 ? last->number - 1 : 1) + rng_below(&rng, 3);
        int expected = attempt.number == last->number && attempt.delta == last->delta
                           ? E_REPLAYED
                           : E_KEY_REUSED;
        if (last->delta == 0 || attempt.number > last->number)
            expected = model_admit(attempt, last);
        cr_assert_eq(send(attempt.scope, attempt.name, attempt.number, attempt.delta), expected,
                     "step %u", step);
        seen[expected]++;
        if (expected == E_CONFLICT)
            *last = (struct known){attempt.number, next_stamp_ms, attempt.delta};
        if (rng_below(&rng, 10) == 0)
            model_pass_time(rng_below(&rng, 15));
        if (rng_below(&rng, 500) == 0) {
            commit();
            restart();
        }
    }
    cr_assert(seen[E_CONFLICT] > 500 && seen[E_KEYS_FULL] > 500 && seen[E_REPLAYED] > 500 &&
              seen[E_KEY_REUSED] > 500);
}

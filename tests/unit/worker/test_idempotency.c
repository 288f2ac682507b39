/* Keyed writes: applied once whatever session they come through, for ten minutes, within bounds. */
#include <stdlib.h>
#include <string.h>

#include "applying.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/limits.h"
#include "base/rng.h"
#include "tests/unit/lib/rounds.h"

TestSuite(keyed, .init = applying_init, .fini = applying_fini, .timeout = 60);

#define SESSION 7
#define MANY 1000000

static uint64_t next_sequence;
static struct replay replay; /* the last result, if it was a replay */

static void begin(void)
{
    next_sequence = 1;
    open_session(SESSION, next_sequence++);
    const struct command raise = {.operation = COMMAND_LEVEL_RAISE, .level = 1};
    struct buf bytes;
    buf_init(&bytes, 1024);
    cr_assert_eq(command_encode(&bytes, &raise), 0);
    expect_here(apply_bytes(SESSION, next_sequence++, 0, buf_slice(&bytes)), 0);
    buf_fini(&bytes);
}

static void encode(struct buf *out, unsigned key, uint64_t body, uint64_t most, struct slice inner)
{
    uint8_t hash[SHA256_BYTES];
    hash_sha256(slice_of(&key, sizeof(key)), hash);
    buf_clear(out);
    const struct command command = {.operation = COMMAND_IDEMPOTENT,
                                    .idempotency_hash = slice_of(hash, IDEMPOTENCY_HASH_BYTES),
                                    .body_hash = body,
                                    .max_idempotency_keys = most};
    cr_assert_eq(command_encode(out, &command), 0);
    cr_assert_eq(buf_append(out, inner.data, inner.len), 0);
}

static struct session_result ask(unsigned key, uint64_t body, uint64_t most, struct slice inner)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    encode(&bytes, key, body, most, inner);
    uint64_t floor = next_sequence > 100 ? next_sequence - 100 : 0;
    struct session_result result = apply_bytes(SESSION, next_sequence++, floor, buf_slice(&bytes));
    buf_fini(&bytes);
    replay = (struct replay){0};
    if (result.error == E_REPLAYED)
        cr_assert_eq(replay_decode(&replay, result.detail), 0);
    return result;
}

static struct session_result bump_with(unsigned key, int64_t delta)
{
    return ask(key, (uint64_t)delta, MANY, command_bump(delta));
}

static void expect_replay(struct session_result result, uint64_t index, int error, size_t len)
{
    expect_here(result, E_REPLAYED);
    cr_assert_eq(replay.index, index, "%llu, not %llu", (unsigned long long)replay.index,
                 (unsigned long long)index);
    cr_assert_eq(replay.error, error);
    cr_assert_eq(replay.detail.len, len);
    for (size_t i = 0; i < len; i++)
        cr_assert_eq(((const char *)replay.detail.data)[i], (char)('a' + index % 26));
}

Test(keyed, are_applied_once_and_answered_again)
{
    begin();
    expect_here(bump_with(1, 5), 0);
    uint64_t index = next_index - 1;
    expect_replay(bump_with(1, 5), index, 0, 5);
    commit();
    expect_replay(bump_with(1, 5), index, 0, 5);
    restart();
    expect_replay(bump_with(1, 5), index, 0, 5);
    expect_here(bump_with(2, -7), E_CONFLICT); /* a refusal is remembered, too */
    index = next_index - 1;
    expect_replay(bump_with(2, -7), index, E_CONFLICT, 7);
    expect_here(ask(3, 1, MANY, command_set()), 0);
    index = next_index - 1;
    expect_replay(ask(3, 1, MANY, command_set()), index, 0, 0);
    cr_assert_eq(applied_count, 3);
}

Test(keyed, are_refused_with_another_body)
{
    begin();
    expect_here(bump_with(1, 5), 0);
    uint64_t index = next_index - 1;
    expect_here(bump_with(1, 6), E_KEY_REUSED);
    expect_replay(bump_with(1, 5), index, 0, 5);
    cr_assert_eq(applied_count, 1);
}

Test(keyed, do_not_exist_below_their_level)
{
    next_sequence = 1;
    open_session(SESSION, next_sequence++);
    expect_here(bump_with(1, 5), E_BAD_COMMAND);
    cr_assert_eq(applied_count, 0);
}

Test(keyed, have_no_other_commands_in_them)
{
    struct buf inner;
    buf_init(&inner, 1024);
    begin();
    encode(&inner, 2, 1, MANY, command_set());
    expect_here(ask(1, 1, MANY, buf_slice(&inner)), E_BAD_COMMAND);
    expect_here(ask(1, 1, MANY, slice_text("")), E_BAD_COMMAND);
    buf_clear(&inner);
    const struct command open = {.operation = COMMAND_SESSION_OPEN};
    cr_assert_eq(command_encode(&inner, &open), 0);
    expect_here(ask(1, 1, MANY, buf_slice(&inner)), E_BAD_COMMAND);
    buf_fini(&inner);
    cr_assert_eq(applied_count, 0);
    expect_here(bump_with(1, 5), 0); /* none of these was remembered */
}

Test(keyed, are_forgotten_after_ten_minutes_and_not_before)
{
    begin();
    expect_here(bump_with(1, 5), 0);
    uint64_t index = next_index - 1;
    next_stamp_ms += IDEMPOTENCY_MS - 1;
    expect_replay(bump_with(1, 5), index, 0, 5);
    cr_assert_eq(replay.age_ms, IDEMPOTENCY_MS - 1);
    next_stamp_ms++;
    expect_here(bump_with(1, 6), 0); /* although the first record may still be there */
    index = next_index - 1;
    expect_replay(bump_with(1, 6), index, 0, 6);
    commit();
    restart();
    expect_replay(bump_with(1, 6), index, 0, 6);
    cr_assert_eq(applied_count, 2);
}

Test(keyed, are_bounded)
{
    begin();
    uint64_t first_index = next_index;
    for (unsigned key = 0; key < 10; key++) {
        expect_here(ask(key, 1, 10, command_set()), 0);
        next_stamp_ms += 1000;
    }
    expect_here(ask(10, 1, 10, command_set()), E_KEYS_FULL);
    expect_here(ask(10, 1, 5, command_set()), E_KEYS_FULL);
    expect_replay(ask(0, 1, 10, command_set()), first_index, 0, 0);
    expect_here(ask(10, 1, 11, command_set()), 0); /* each command brings its bound */
    next_stamp_ms += IDEMPOTENCY_MS - 10000;
    expect_here(ask(11, 1, 11, command_set()), 0); /* one has been forgotten */
    expect_here(ask(12, 1, 11, command_set()), E_KEYS_FULL);
    cr_assert_eq(applied_count, 12);
}

/* Also with transactions of any length, restarts, and so many keys that records are removed. */
Test(keyed, follow_the_rules_in_any_mix)
{
    enum { KEYS = 3000 };
    static struct {
        uint64_t index, stamp_ms;
        size_t len;
    } known[KEYS];
    struct rng rng;
    rng_init(&rng, 20250101);
    begin();
    for (unsigned step = 0; step < rounds(20000, 60000); step++) {
        unsigned key = (unsigned)rng_below(&rng, KEYS);
        bool is_known =
            known[key].index != 0 && next_stamp_ms < known[key].stamp_ms + IDEMPOTENCY_MS;
        size_t len = is_known ? known[key].len : rng_below(&rng, 20);
        struct session_result result = ask(key, 1, MANY, command_bump((int64_t)len));
        if (is_known) {
            expect_replay(result, known[key].index, 0, len);
        } else {
            expect_here(result, 0);
            known[key].index = next_index - 1;
            known[key].stamp_ms = next_stamp_ms;
            known[key].len = len;
        }
        next_stamp_ms += rng_below(&rng, 2 * IDEMPOTENCY_MS / 4000);
        if (rng_below(&rng, 5) == 0)
            commit();
        if (rng_below(&rng, 2000) == 0) {
            commit();
            restart();
        }
    }
    next_stamp_ms += IDEMPOTENCY_MS + IDEMPOTENCY_LATE_MS;
    for (unsigned i = 0; i < 100 && applier.idempotency.first < applier.idempotency.next; i++) {
        set(SESSION, next_sequence++, 0); /* any entry removes old records */
        commit();
    }
    cr_assert_eq(applier.idempotency.first, applier.idempotency.next);
    cr_assert_leq(applier.idempotency.capacity, 4096);
}

/* The state hash covers the answers. So it shows whether restarts and commits change an outcome. */
static uint64_t state_after(unsigned every)
{
    begin();
    for (unsigned i = 1; i < 5000; i++) {
        ask(i % 700, i % 3, 400, command_bump(i % 5));
        next_stamp_ms += 2000;
        if (i % every == 0)
            commit();
        if (i % (11 * every) == 0)
            restart();
    }
    commit();
    return applier.state_hash;
}

Test(keyed, depend_on_the_log_alone)
{
    uint64_t first = state_after(7);
    applying_fini();
    applying_init();
    cr_assert_eq(state_after(1), first);
    applying_fini();
    applying_init();
    cr_assert_eq(state_after(450), first);
}

Test(keyed, come_in_pieces)
{
    struct buf whole, bytes;
    buf_init(&whole, 4 * COMMAND_PIECE_BYTES);
    buf_init(&bytes, 4 * COMMAND_PIECE_BYTES);
    begin();
    char *value = mem_alloc(2 * COMMAND_PIECE_BYTES);
    const struct command inner = {.operation = COMMAND_VALUE_SET,
                                  .key = slice_text("large"),
                                  .value = slice_of(value, 2 * COMMAND_PIECE_BYTES)};
    cr_assert_eq(command_encode(&bytes, &inner), 0);
    encode(&whole, 1, 1, MANY, buf_slice(&bytes));
    for (uint64_t id = 1; id <= 2; id++) { /* the second time it comes from another gateway */
        for (uint64_t at = 0; at < whole.len; at += COMMAND_PIECE_BYTES) {
            size_t rest = whole.len - at;
            buf_clear(&bytes);
            const struct command put = {
                .operation = COMMAND_PIECE_PUT,
                .pieces = id,
                .total_bytes = whole.len,
                .offset = at,
                .value = slice_of(whole.data + at,
                                  rest < COMMAND_PIECE_BYTES ? rest : COMMAND_PIECE_BYTES)};
            cr_assert_eq(command_encode(&bytes, &put), 0);
            expect_here(apply_bytes(SESSION, next_sequence++, 0, buf_slice(&bytes)), 0);
        }
        buf_clear(&bytes);
        const struct command run = {
            .operation = COMMAND_PIECE_RUN, .pieces = id, .total_bytes = whole.len};
        cr_assert_eq(command_encode(&bytes, &run), 0);
        expect_here(apply_bytes(SESSION, next_sequence++, 0, buf_slice(&bytes)),
                    id == 1 ? 0 : E_REPLAYED);
    }
    cr_assert_eq(applied_count, 1);
    cr_assert_eq(applier.pieces.count, 0);
    free(value);
    buf_fini(&whole);
    buf_fini(&bytes);
}

/* Large commands in pieces: whole in any order, across restarts, within bounds. */
#include <stdlib.h>
#include <sys/param.h>

#include "applying.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/limits.h"
#include "base/rng.h"
#include "tests/unit/lib/rounds.h"

TestSuite(pieces, .init = applying_init, .fini = applying_fini, .timeout = 60);

#define SESSION 7
#define PIECE ((uint64_t)COMMAND_PIECE_BYTES)

static uint64_t next_sequence = 1;

static struct session_result submit(const struct command *command)
{
    static struct buf bytes = {.max = 2 * COMMAND_PIECE_BYTES};
    buf_clear(&bytes);
    cr_assert_eq(command_encode(&bytes, command), 0);
    return apply_bytes(SESSION, next_sequence++, 0, buf_slice(&bytes));
}

static struct session_result put(uint64_t id, struct slice whole, uint64_t offset)
{
    uint64_t rest = whole.len - offset;
    const uint8_t *data = whole.data;
    return submit(&(struct command){.operation = COMMAND_PIECE_PUT,
                                    .pieces = id,
                                    .total_bytes = whole.len,
                                    .offset = offset,
                                    .value = slice_of(data + offset, rest < PIECE ? rest : PIECE)});
}

static struct session_result run(uint64_t id, struct slice whole)
{
    return submit(
        &(struct command){.operation = COMMAND_PIECE_RUN, .pieces = id, .total_bytes = whole.len});
}

static struct session_result drop(uint64_t id)
{
    return submit(&(struct command){.operation = COMMAND_PIECE_DROP, .pieces = id});
}

static void put_all(uint64_t id, struct slice whole)
{
    for (uint64_t offset = 0; offset < whole.len; offset += PIECE)
        expect_here(put(id, whole, offset), 0);
}

/* A SET whose value has value_bytes bytes of this kind; the caller frees it. */
static struct buf large_set(size_t value_bytes, uint8_t kind, uint32_t *crc)
{
    struct buf bytes;
    struct command command = {.operation = COMMAND_VALUE_SET, .key = slice_text("large")};
    uint8_t *value = mem_alloc(value_bytes);
    const size_t period = (size_t)251 * 256; /* the pattern repeats after this many bytes */
    for (size_t i = 0; i < MIN(value_bytes, period); i++)
        value[i] = (uint8_t)(kind + i * i / 251);
    for (size_t i = period; i < value_bytes; i += period)
        memcpy(value + i, value, MIN(value_bytes - i, period));
    command.value = slice_of(value, value_bytes);
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    cr_assert_eq(command_encode(&bytes, &command), 0);
    *crc = hash_crc32c(hash_crc32c(0, "large", 5), value, value_bytes);
    free(value);
    return bytes;
}

static void begin(void)
{
    next_sequence = 1;
    open_session(SESSION, next_sequence++);
    expect_here(submit(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = 1}), 0);
}

Test(pieces, make_the_command_that_they_were)
{
    uint32_t crc;
    struct buf bytes = large_set(3 * PIECE + 17, 1, &crc);
    begin();
    put_all(5, buf_slice(&bytes));
    cr_assert_eq(applied_count, 0);
    expect_here(run(5, buf_slice(&bytes)), 0);
    cr_assert_eq(applied_count, 1);
    cr_assert_eq(applied_crc, crc);
    expect_here(run(5, buf_slice(&bytes)), E_PIECES_LOST); /* they are gone with it */
    cr_assert_eq(applier.pieces.count, 0);
    cr_assert_eq(applier.pieces.reserved_bytes, 0);
    buf_fini(&bytes);
}

Test(pieces, do_not_exist_below_their_level)
{
    next_sequence = 1;
    open_session(SESSION, next_sequence++);
    expect_here(put(5, slice_text("bytes"), 0), E_BAD_COMMAND);
    cr_assert_eq(applier.pieces.count, 0);
}

/* ---- any mix of sizes, in any order ---- */

#define MIX 8

struct upload {
    struct buf bytes;
    uint32_t crc;
    uint64_t id, missing[40]; /* offsets */
    unsigned missing_count;
};

static void make_upload(struct upload *upload, uint64_t id, struct rng *rng)
{
    size_t sizes[] = {1, PIECE, PIECE + rng_below(rng, 100), rng_below(rng, 9 * PIECE) + 1};
    upload->bytes = large_set(sizes[rng_below(rng, 4)], (uint8_t)id, &upload->crc);
    upload->id = id;
    upload->missing_count = 0;
    for (uint64_t offset = 0; offset < upload->bytes.len; offset += PIECE)
        upload->missing[upload->missing_count++] = offset;
}

static void continue_upload(struct upload *upload, struct rng *rng)
{
    if (upload->missing_count == 0) {
        expect_here(run(upload->id, buf_slice(&upload->bytes)), 0);
        cr_assert_eq(applied_crc, upload->crc);
        buf_fini(&upload->bytes);
        make_upload(upload, upload->id + MIX, rng);
        return;
    }
    uint64_t *offset = &upload->missing[rng_below(rng, upload->missing_count)];
    expect_here(put(upload->id, buf_slice(&upload->bytes), *offset), 0);
    *offset = upload->missing[--upload->missing_count];
    if (rng_below(rng, 4) == 0) { /* a repeated proposal is not applied again */
        next_sequence--;
        struct session_result again = put(upload->id, buf_slice(&upload->bytes), 0);
        expect_result(again, next_index - 2, 0);
    }
}

Test(pieces, any_mix_arrives_whole_across_restarts)
{
    struct upload uploads[MIX];
    struct rng rng;
    rng_init(&rng, 20240601);
    begin();
    for (unsigned i = 0; i < MIX; i++)
        make_upload(&uploads[i], 1 + i, &rng);
    for (unsigned step = 0; step < rounds(500, 1500); step++) {
        continue_upload(&uploads[rng_below(&rng, MIX)], &rng);
        if (rng_below(&rng, 3) == 0)
            commit();
        if (rng_below(&rng, 50) == 0) {
            commit();
            restart();
        }
    }
    cr_assert_gt(applied_count, rounds(34, 100));
    for (unsigned i = 0; i < MIX; i++)
        buf_fini(&uploads[i].bytes);
}

/* ---- what does not fit ---- */

Test(pieces, a_command_that_lacks_one_is_not_applied)
{
    uint32_t crc;
    struct buf bytes = large_set(2 * PIECE, 1, &crc);
    begin();
    expect_here(run(5, buf_slice(&bytes)), E_PIECES_LOST);
    expect_here(put(5, buf_slice(&bytes), PIECE), 0);
    expect_here(put(5, buf_slice(&bytes), 0), 0);
    expect_here(run(5, buf_slice(&bytes)), E_PIECES_LOST);
    expect_here(put(5, buf_slice(&bytes), 2 * PIECE), 0);
    expect_here(run(5, buf_slice(&bytes)), 0);
    cr_assert_eq(applied_count, 1);
    buf_fini(&bytes);
}

Test(pieces, those_that_do_not_fit_together_are_refused)
{
    uint32_t crc;
    struct buf bytes = large_set(2 * PIECE, 1, &crc);
    struct slice whole = buf_slice(&bytes), longer = slice_of(whole.data, whole.len - 1);
    struct command command = {.operation = COMMAND_PIECE_PUT,
                              .pieces = 5,
                              .total_bytes = whole.len,
                              .offset = 0,
                              .value = slice_of(whole.data, PIECE - 1)};
    begin();
    expect_here(submit(&command), E_BAD_COMMAND); /* too short */
    command.value.len = PIECE;
    command.offset = 1;
    expect_here(submit(&command), E_BAD_COMMAND); /* would overlap */
    command.offset = 0;
    command.pieces = 0;
    expect_here(submit(&command), E_BAD_COMMAND); /* the piece belongs to no command */
    expect_here(put(5, whole, 0), 0);
    expect_here(put(5, whole, 0), E_BAD_COMMAND); /* there already */
    expect_here(put(5, longer, PIECE), E_BAD_COMMAND);
    cr_assert_eq(applier.pieces.count, 1);
    buf_fini(&bytes);
}

Test(pieces, what_is_no_command_for_a_worker_comes_to_that)
{
    struct buf bytes;
    buf_init(&bytes, 100);
    const struct command nested = {.operation = COMMAND_PIECE_RUN, .pieces = 6, .total_bytes = 1};
    begin();
    put_all(5, slice_text("nonsense"));
    expect_here(run(5, slice_text("other nonsense")), E_PIECES_LOST);
    expect_here(run(5, slice_text("nonsense")), E_BAD_COMMAND);
    cr_assert_eq(command_encode(&bytes, &nested), 0);
    put_all(6, buf_slice(&bytes));
    expect_here(run(6, buf_slice(&bytes)), E_BAD_COMMAND);
    cr_assert_eq(applied_count, 0);
    cr_assert_eq(applier.pieces.count, 0);
    buf_fini(&bytes);
}

/* ---- bounds ---- */

/* Puts the first piece of a command of this size. */
static struct session_result begin_large(uint64_t id, uint64_t total_bytes)
{
    static const uint8_t zeros[COMMAND_PIECE_BYTES];
    return submit(&(struct command){.operation = COMMAND_PIECE_PUT,
                                    .pieces = id,
                                    .total_bytes = total_bytes,
                                    .value = slice_of(zeros, PIECE)});
}

Test(pieces, space_is_reserved_for_whole_commands)
{
    begin();
    expect_here(begin_large(1, PIECES_BYTES / 2), 0);
    expect_here(begin_large(2, PIECES_BYTES / 2 - PIECE), 0);
    expect_here(begin_large(3, 2 * PIECE), E_BUSY);
    expect_here(begin_large(4, PIECE), 0);
    expect_here(drop(2), 0);
    commit();
    restart();
    cr_assert_eq(applier.pieces.count, 2);
    expect_here(begin_large(3, PIECES_BYTES / 2 - 2 * PIECE), 0);
    expect_here(begin_large(5, 2 * PIECE), E_BUSY);
}

Test(pieces, need_space_to_be_completed_and_applied)
{
    const uint64_t first = 80 * PIECE, second = 40 * PIECE;
    begin();
    cr_assert_eq(pieces_needed_bytes(&applier.pieces), 0);
    expect_here(begin_large(1, first), 0);
    cr_assert_geq(2 * pieces_needed_bytes(&applier.pieces), 2 * first + first - PIECE);
    expect_here(begin_large(2, second), 0);
    cr_assert_geq(2 * pieces_needed_bytes(&applier.pieces), 2 * first + first + second - 2 * PIECE);
    expect_here(drop(1), 0);
    cr_assert_lt(pieces_needed_bytes(&applier.pieces), 2 * second);
    expect_here(drop(2), 0);
    cr_assert_eq(pieces_needed_bytes(&applier.pieces), 0);
}

Test(pieces, the_number_of_commands_is_bounded)
{
    begin();
    for (unsigned i = 0; i < PIECES_COMMANDS; i++)
        expect_here(begin_large(1 + i, 2 * PIECE), 0);
    expect_here(begin_large(1000, 2 * PIECE), E_BUSY);
    next_stamp_ms += PIECES_IDLE_MS - 1;
    expect_here(begin_large(1000, 2 * PIECE), E_BUSY);
}

Test(pieces, of_a_gateway_that_died_are_forgotten_in_time)
{
    begin();
    expect_here(begin_large(1, PIECES_BYTES / 2), 0);
    next_stamp_ms += PIECES_IDLE_MS - 1;
    expect_here(begin_large(2, PIECES_BYTES / 2), 0);
    expect_here(drop(0), 0);
    cr_assert_eq(applier.pieces.count, 2); /* not yet idle */
    next_stamp_ms++;
    expect_here(begin_large(3, PIECES_BYTES / 2), 0); /* in the place of the first */
    next_stamp_ms += PIECES_IDLE_MS;
    expect_here(drop(0), 0);
    cr_assert_eq(applier.pieces.count, 0);
    cr_assert_eq(applier.pieces.reserved_bytes, 0);
}

/* Blobs: what system tests cannot arrange, such as the order of pieces and the passing of minutes.
 * The stamps of storing.h grow by 1 ms with each index. */
#include "storing.h"

#include "procs/storage/blobs_loose.h"

TestSuite(blobs, .init = storing_init, .fini = storing_fini, .timeout = 60);

#define TTL_MS 1000
#define PIECE COMMAND_PIECE_BYTES

static int run(enum command_operation operation, uint64_t content, uint64_t end)
{
    static const char piece[PIECE];
    return apply(&(struct command){.operation = operation,
                                   .scope = scope,
                                   .key = slice_text("k"),
                                   .content_type = slice_text("a/b"),
                                   .pieces = content,
                                   .blob_bytes = end,
                                   .value = slice_of(piece, PIECE),
                                   .ttl_ms = TTL_MS});
}

static uint64_t begin(void)
{
    cr_assert_eq(run(COMMAND_BLOB_BEGIN, 0, 0), 0);
    return next_index - 1;
}

/* Returns how many pieces are left. */
static size_t sweep_after(uint64_t ms)
{
    MDB_stat stat;
    storing_commit();
    storing_restart();
    next_index += ms;
    cr_assert_eq(run(COMMAND_BLOB_SWEEP, 0, 0), 0);
    cr_assert_eq(mdb_stat(applier.txn, map_database(applier.map, MAP_BLOB_PIECES), &stat), 0);
    return stat.ms_entries;
}

Test(blobs, pieces_come_in_any_order_but_none_may_be_missing)
{
    uint64_t content = begin();
    cr_assert_eq(run(COMMAND_BLOB_PIECE, content, 2 * PIECE), 0);
    cr_assert_eq(run(COMMAND_BLOB_PUT, content, 3 * PIECE), E_PIECES_LOST);
    cr_assert_eq(run(COMMAND_BLOB_PIECE, content, PIECE), 0);
    cr_assert_eq(run(COMMAND_BLOB_PUT, content, 3 * PIECE), 0);
    cr_assert_eq(run(COMMAND_BLOB_DROP, content, 0), E_PIECES_LOST, "a late drop does no harm");
    cr_assert_eq(sweep_after(LOOSE_KEPT_MS), 3);
}

Test(blobs, an_idle_upload_is_removed_in_steps_and_cannot_be_completed)
{
    uint64_t content = begin();
    for (uint64_t i = 1; i <= 14; i++) {
        cr_assert_eq(run(COMMAND_BLOB_PIECE, content, i * PIECE), 0);
        cr_assert_eq(sweep_after(TTL_MS / 2), i);
    }
    cr_assert_eq(sweep_after(TTL_MS), 10);
    cr_assert_eq(run(COMMAND_BLOB_PIECE, content, 15 * PIECE), E_PIECES_LOST);
    cr_assert_eq(run(COMMAND_BLOB_PUT, content, 15 * PIECE), E_PIECES_LOST);
    cr_assert_eq(sweep_after(0), 0);
    cr_assert_eq(storage.blob_due_ms, UINT64_MAX);
}

Test(blobs, replaced_contents_stay_for_a_minute_while_there_is_space)
{
    for (unsigned round = 0; round < 2; round++) {
        cr_assert_eq(run(COMMAND_BLOB_DELETE, 0, 0), 0);
        const struct apply_context context = {.txn = applier.txn,
                                              .stamp_ms = applier.last_stamp_ms};
        const struct blob_content huge = {scope, 1};
        cr_assert_eq(loose_adopt(&storage, &context, &huge, LOOSE_KEPT_BYTES - 2 * PIECE, true), 0);
        for (unsigned i = 0; i < 5; i++)
            cr_assert_eq(run(COMMAND_BLOB_PUT, 0, PIECE), 0);
        cr_assert_eq(sweep_after(LOOSE_KEPT_MS - 100), 3);
        cr_assert_eq(sweep_after(100), 1);
    }
}

Test(blobs, from_level_4_on_a_scope_with_few_replaced_contents_keeps_them_beyond_the_bound)
{
    cr_assert_eq(run(COMMAND_BLOB_DELETE, 0, 0), 0); /* begins a transaction */
    const struct apply_context context = {.txn = applier.txn, .stamp_ms = 1, .level = 4};
    const struct {
        struct blob_content content;
        uint64_t bytes;
        enum loose_state state;
    } cases[] = {{{other_scope, 1}, LOOSE_KEPT_BYTES, LOOSE_KEPT},
                 {{other_scope, 2}, PIECE, LOOSE_GARBAGE},
                 {{scope, 3}, LOOSE_KEPT_BYTES / 64 - PIECE, LOOSE_KEPT},
                 {{scope, 4}, PIECE, LOOSE_KEPT},
                 {{scope, 5}, PIECE, LOOSE_GARBAGE}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct loose loose = {.content = cases[i].content};
        cr_assert_eq(loose_adopt(&storage, &context, &loose.content, cases[i].bytes, true), 0);
        cr_assert_eq(loose_get(&storage, context.txn, &loose), 0);
        cr_assert_eq(loose.state, cases[i].state, "case %zu", i);
    }
}

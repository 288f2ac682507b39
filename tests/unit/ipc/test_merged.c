/* The entry of a merged pipeline: its fillers, its growth, its cuts and its results. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "ipc/entry.h"
#include "ipc/growth.h"
#include "ipc/merged.h"

#define INDEX 1000

static struct buf whole, cut, wanted;

static void merged_open(void)
{
    buf_init(&whole, LIMIT_ENTRY_BYTES);
    buf_init(&cut, LIMIT_ENTRY_BYTES);
    buf_init(&wanted, LIMIT_ENTRY_BYTES);
}

static void merged_close(void)
{
    buf_fini(&whole);
    buf_fini(&cut);
    buf_fini(&wanted);
}

TestSuite(merged, .init = merged_open, .fini = merged_close);

/* The calls are deletes, except the one at the place 2, which is a set. */
static struct slice make_entry(struct buf *out, unsigned count)
{
    const struct command wrapper = {.operation = COMMAND_IDEMPOTENT_SLOT,
                                    .idempotency_hash = slice_text("key of 16 bytes!"),
                                    .slot_number = 300,
                                    .body_hash = UINT64_MAX,
                                    .limit_bytes = 1u << 20};
    uint8_t places[MERGED_CALLS];
    struct buf calls, bytes;
    struct pack pack;
    buf_init(&calls, LIMIT_ENTRY_BYTES);
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    pack_init(&pack, &calls);
    for (unsigned i = 0; i < count; i++) {
        places[i] = (uint8_t)i;
        const struct command call = {i == 2 ? COMMAND_VALUE_SET : COMMAND_VALUE_DELETE,
                                     .key = slice_of(&places[i], 1)};
        cr_assert_eq(command_encode(&bytes, &call), 0);
        pack_bytes(&pack, buf_slice(&bytes));
        buf_clear(&bytes);
    }
    const struct command each = {COMMAND_EACH, .places = slice_of(places, count),
                                 .calls = buf_slice(&calls)};
    cr_assert_eq(command_encode(&bytes, &wrapper), 0);
    cr_assert_eq(command_encode(&bytes, &each), 0);
    const struct entry entry = {.stamp_ms = 5,
                                .session = 6,
                                .sequence = 7,
                                .part_count = 1,
                                .parts = {{PROC_STORAGE, buf_slice(&bytes)}}};
    buf_clear(out);
    cr_assert_eq(entry_encode(out, &entry), 0);
    buf_fini(&calls);
    buf_fini(&bytes);
    return buf_slice(out);
}

Test(merged, each_call_but_the_last_needs_a_filler)
{
    cr_assert_eq(merged_fillers(make_entry(&whole, 0)), 0);
    cr_assert_eq(merged_fillers(make_entry(&whole, 1)), 0);
    cr_assert_eq(merged_fillers(make_entry(&whole, MERGED_CALLS)), MERGED_CALLS - 1);
    entry_encode_raise(&cut, 1);
    cr_assert_eq(merged_fillers(buf_slice(&cut)), 0);
    cr_assert_eq(merged_fillers(slice_text("")), 0);
}

Test(merged, it_grows_if_any_call_does)
{
    cr_assert_eq(growth_of_entry(make_entry(&whole, 0)), 0);
    cr_assert_eq(growth_of_entry(make_entry(&whole, 2)), 0);
    cr_assert_eq(growth_of_entry(make_entry(&whole, 5)), GROWTH_OF(PROC_STORAGE));
}

Test(merged, a_cut_is_the_entry_of_the_calls_below_the_point)
{
    const uint64_t first = INDEX - MERGED_CALLS + 1;
    const struct slice entry = make_entry(&whole, MERGED_CALLS);
    for (unsigned count = 1; count < MERGED_CALLS; count++) {
        cr_assert(merged_cut(&cut, entry, INDEX, first + count));
        cr_assert(slice_equal(buf_slice(&cut), make_entry(&wanted, count)), "%u calls", count);
    }
    cr_assert_not(merged_cut(&cut, entry, INDEX, first));
    cr_assert_not(merged_cut(&cut, entry, INDEX, 1));
    cr_assert_not(merged_cut(&cut, make_entry(&whole, 1), INDEX, INDEX));
}

Test(merged, results_count_their_indexes_from_the_first_filler)
{
    struct merged_reader reader;
    struct merged_result result;
    struct pack pack;
    pack_init(&pack, &whole);
    pack_u64(&pack, 3); /* the worker has stopped before the third call */
    merged_pack_result(&pack, &(struct merged_result){.place = 255, .detail = slice_text("7")});
    merged_pack_result(&pack, &(struct merged_result){.place = 4, .error = E_CONFLICT});

    merged_read(&reader, buf_slice(&whole), INDEX);
    cr_assert(merged_next(&reader, &result));
    cr_assert(result.place == 255 && result.index == INDEX - 2 && result.error == 0);
    cr_assert(slice_equal(result.detail, slice_text("7")));
    cr_assert(merged_next(&reader, &result));
    cr_assert(result.place == 4 && result.index == INDEX - 1 && result.error == E_CONFLICT);
    cr_assert_not(merged_next(&reader, &result));
    cr_assert_eq(unpack_end(&reader.unpack), 0);
}

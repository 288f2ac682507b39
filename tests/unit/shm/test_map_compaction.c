/* Compactions of a map: whatever is written while one is under way, both maps end up the same. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/os/path.h"
#include "random_map.h"
#include "shm/map/map_compaction.h"
#include "shm/map/map_copy.h"
#include "shm/map/map_write.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/lib/small_disk.h"

#define SEEDS rounds(7, 20)

static struct map *new_map;
static char new_folder[96];

static void open_new(void)
{
    snprintf(new_folder, sizeof(new_folder), "%s/new", random_folder);
    path_remove_tree(new_folder);
    cr_assert_eq(map_open_writer(&new_map, new_folder, map_kind(random_map)), 0);
}

static void fini(void)
{
    map_close(&new_map);
    random_map_fini();
}

TestSuite(map_compaction, .init = random_map_init, .fini = fini, .timeout = 300);

static bool step(struct map_compaction *compaction)
{
    bool is_over;
    uint64_t limit_ns = 1 + random_below(random_below(2) ? 10000 : 200000);
    cr_assert_eq(map_compaction_step(compaction, limit_ns, &is_over), 0);
    return is_over;
}

static void expect_same(struct map *a, struct map *b)
{
    struct buf one, other;
    buf_init(&one, RANDOM_STATE_BYTES);
    buf_init(&other, RANDOM_STATE_BYTES);
    random_map_read(a, &one);
    random_map_read(b, &other);
    cr_assert(slice_equal(buf_slice(&one), buf_slice(&other)));
    buf_fini(&one);
    buf_fini(&other);
}

static void write_or_give_up(unsigned most)
{
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (unsigned i = random_below(most + 1); i > 0; i--)
        random_write(txn);
    if (random_below(10) == 0)
        map_write_abort(random_map);
    else
        cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
}

/* Large values that were written last still have to follow. */
static void finish(struct map_compaction *compaction)
{
    while (!map_compaction_is_over(compaction))
        step(compaction);
    cr_assert_eq(map_compaction_missing_bytes(compaction), 0);
}

static void take_place(void)
{
    cr_assert_eq(map_move(new_map, random_folder), 0);
    map_exchange(random_map, new_map);
}

/* Some have a copy under way. */
static void compact_under_writes(void)
{
    struct map_compaction *compaction;
    struct map_copy *copy = NULL;
    unsigned writes = random_below(60);

    open_new();
    map_compaction_begin(&compaction, random_map, new_map);
    if (random_below(3) == 0)
        cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    while (!step(compaction))
        write_or_give_up(writes);
    for (unsigned i = random_below(5); i > 0; i--)
        write_or_give_up(writes);
    finish(compaction);
    map_copy_end(&copy);
    map_compaction_end(&compaction);
    expect_same(random_map, new_map);
    take_place();
    expect_same(random_map, new_map);
    cr_assert(random_map_is_intact());
    map_close(&new_map);
}

static void test_kind(enum map_kind kind)
{
    cr_assert_eq(map_open_writer(&random_map, random_folder, kind), 0);
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        random_seed(seed);
        random_write_some(random_below(500));
        compact_under_writes();
    }
}

Test(map_compaction, whatever_is_written_to_values_the_new_map_is_the_same)
{
    test_kind(MAP_VALUES);
}

Test(map_compaction, whatever_is_written_to_cache_and_queues_the_new_map_is_the_same)
{
    test_kind(MAP_VOLATILE);
}

Test(map_compaction, whatever_is_written_to_events_the_new_map_is_the_same)
{
    test_kind(MAP_EVENTS);
}

/* ---- errors ---- */

static void read_copy(struct buf *state)
{
    struct map_copy *copy;
    bool is_over = false;
    buf_clear(state);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    while (!is_over)
        cr_assert_eq(map_copy_read(copy, UINT64_MAX, random_map_note, state, &is_over), 0);
    map_copy_end(&copy);
}

static int put_large(void)
{
    static uint8_t value[4u << 20];
    MDB_val key = {5, (char[]){"large"}}, data = {sizeof(value), value};
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(map_put(txn, map_database(random_map, MAP_VALUES_DB), &key, &data, 0), 0);
    return map_write_commit(random_map, map_applied_index(random_map) + 1);
}

/* The transaction that removes a copy's old records fails, because the new map has no space. */
Test(map_compaction, a_failed_commit_leaves_nothing_that_a_later_copy_takes_for_its_own)
{
    struct map_compaction *compaction;
    struct map_copy *copy;
    struct buf plain, copied;
    buf_init(&plain, RANDOM_STATE_BYTES);
    buf_init(&copied, RANDOM_STATE_BYTES);
    random_seed(1);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    random_write_some(500);
    setenv("INSI_TEST_MAP_BYTES", "2097152", 1);
    open_new();
    unsetenv("INSI_TEST_MAP_BYTES");
    map_compaction_begin(&compaction, random_map, new_map);
    while (!step(compaction))
        continue;
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    random_seed(2); /* the number of steps has depended on the time */
    random_write_some(100);
    map_copy_end(&copy);
    cr_assert_eq(put_large(), E_IO);
    map_compaction_end(&compaction);
    random_map_read(random_map, &plain);
    read_copy(&copied);
    cr_assert(slice_equal(buf_slice(&plain), buf_slice(&copied)));
    buf_fini(&plain);
    buf_fini(&copied);
}

Test(map_compaction, every_step_moves_on_even_without_time)
{
    struct map_compaction *compaction;
    bool is_over = false;
    random_seed(1);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    random_write_some(100);
    map_compaction_begin(&compaction, random_map, NULL);
    for (unsigned steps = 0; !is_over; steps++) {
        cr_assert_lt(steps, 200);
        cr_assert_eq(map_compaction_step(compaction, 0, &is_over), 0);
    }
    map_compaction_end(&compaction);
}

/* ---- large values ---- */

#define LARGE_BYTES (24ul << 20)
#define STEP_BYTES (1ul << 20) /* far more than a step writes, and far less than a large value */

static unsigned count_short_steps(struct map_compaction *compaction)
{
    unsigned steps = 0;
    for (; !map_compaction_is_over(compaction); steps++) {
        step(compaction);
        cr_assert_lt(random_growth(new_map), STEP_BYTES);
    }
    return steps;
}

/* The worker's loop waits for both. */
Test(map_compaction, neither_a_step_nor_a_commit_copies_a_whole_large_value)
{
    struct map_compaction *compaction;
    random_seed(1);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    random_put_large("a", LARGE_BYTES, 'a');
    random_put_large("b", LARGE_BYTES, 'b');
    open_new();
    random_growth(new_map);
    map_compaction_begin(&compaction, random_map, new_map);
    cr_assert_gt(count_short_steps(compaction), 2 * LARGE_BYTES / STEP_BYTES);
    random_put_large("a", LARGE_BYTES, 'c');
    random_put_large("c", LARGE_BYTES, 'd');
    cr_assert_lt(random_growth(new_map), STEP_BYTES);
    cr_assert_eq(map_compaction_missing_bytes(compaction), 2 * LARGE_BYTES);
    cr_assert_gt(count_short_steps(compaction), LARGE_BYTES / STEP_BYTES);
    map_compaction_end(&compaction);
    expect_same(random_map, new_map);
}

/* Each step of a job rewrites the whole job. A busy worker commits far more of them in a turn than
 * one step of a compaction copies. */
Test(map_compaction, ends_while_large_values_change_again_and_again)
{
    enum { VALUES = 4, BYTES = 1000000 };
    static const char *const names[VALUES] = {"a", "b", "c", "d"};
    struct map_compaction *compaction;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    for (unsigned i = 0; i < VALUES; i++)
        random_put_large(names[i], BYTES, 'a');
    open_new();
    map_compaction_begin(&compaction, random_map, new_map);
    for (unsigned turn = 0; !step(compaction); turn++) {
        cr_assert_lt(turn, 200);
        random_put_large(names[turn % VALUES], BYTES + turn, 'b');
    }
    map_compaction_end(&compaction);
    expect_same(random_map, new_map);
}

Test(map_compaction, each_commit_brings_only_its_first_large_values_at_once)
{
    enum { BYTES = 9 << 20 };
    static char names[] = "ab";
    struct map_compaction *compaction;
    MDB_txn *txn;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    open_new();
    map_compaction_begin(&compaction, random_map, new_map);
    finish(compaction);
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (char *name = names; *name; name++) {
        MDB_val key = {1, name}, data = {BYTES, NULL};
        cr_assert_eq(
            map_put(txn, map_database(random_map, MAP_VALUES_DB), &key, &data, MDB_RESERVE), 0);
        memset(data.mv_data, *name, BYTES);
    }
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
    cr_assert_eq(map_compaction_missing_bytes(compaction), BYTES);
    random_put_large("b", BYTES, 'c');
    cr_assert_eq(map_compaction_missing_bytes(compaction), 0);
    map_compaction_end(&compaction);
    expect_same(random_map, new_map);
}

/* A write to a map without space would end the process. Its owner gives the compaction up. */
Test(map_compaction, a_commit_brings_no_large_value_that_has_no_space)
{
    enum { BYTES = 4 << 20 };
    struct map_compaction *compaction;
    small_disk_open(16);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    cr_assert_eq(map_open_writer(&new_map, small_disk, MAP_VALUES), 0);
    map_compaction_begin(&compaction, random_map, new_map);
    finish(compaction);
    small_disk_fill(BYTES / 2);
    random_put_large("a", BYTES, 'a');
    cr_assert_eq(map_compaction_missing_bytes(compaction), BYTES);
    map_compaction_end(&compaction);
    map_close(&new_map);
    small_disk_close();
}

/* ---- sizes ---- */

static void put(MDB_txn *txn, unsigned number, size_t bytes)
{
    static uint8_t value[4000];
    char text[24];
    int len = snprintf(text, sizeof(text), "%08x", number * 2654435761u); /* in no order */
    MDB_val key = {(size_t)len, text}, data = {bytes, value};
    MDB_dbi database = map_database(random_map, MAP_VALUES_DB);
    if (bytes > 0)
        cr_assert_eq(map_put(txn, database, &key, &data, 0), 0);
    else
        cr_assert_eq(map_delete(txn, database, &key), 0);
}

/* bytes: 0 removes the records. */
static void put_all(unsigned first, unsigned end, unsigned stride, size_t bytes)
{
    for (unsigned i = first; i < end;) {
        MDB_txn *txn;
        cr_assert_eq(map_write_begin(random_map, &txn), 0);
        for (unsigned left = 1000; i < end && left > 0; left--, i += stride)
            put(txn, i, bytes);
        cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
    }
}

static uint64_t measure(void)
{
    struct map_compaction *compaction;
    bool is_over = false;
    map_compaction_begin(&compaction, random_map, NULL);
    while (!is_over)
        cr_assert_eq(map_compaction_step(compaction, NS_PER_MS, &is_over), 0);
    uint64_t bytes = map_compaction_data_bytes(compaction);
    map_compaction_end(&compaction);
    return bytes;
}

static struct map_usage compact(void)
{
    struct map_compaction *compaction;
    struct map_usage usage;
    bool is_over = false;
    open_new();
    map_compaction_begin(&compaction, random_map, new_map);
    while (!is_over)
        cr_assert_eq(map_compaction_step(compaction, NS_PER_MS, &is_over), 0);
    map_compaction_end(&compaction);
    take_place();
    map_close(&new_map);
    cr_assert_eq(map_usage(random_map, &usage), 0);
    return usage;
}

Test(map_compaction, pages_that_deletions_have_emptied_are_given_back)
{
    const unsigned records = rounds(50000, 200000);
    struct map_usage usage;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    put_all(0, records, 1, 100);
    for (unsigned i = 0; i < 9; i++)
        put_all(i, records, 10, 0);
    cr_assert_eq(map_usage(random_map, &usage), 0);
    uint64_t data_bytes = measure();
    cr_assert_geq(usage.page_bytes, 2 * data_bytes);
    cr_assert_geq(usage.file_bytes, 5 * data_bytes);
    cr_assert_eq(usage.records, records / 10 + 4);
    usage = compact();
    cr_assert_eq(measure(), data_bytes);
    cr_assert_leq(usage.file_bytes, data_bytes * 3 / 2);
}

Test(map_compaction, a_new_map_has_space_for_more_in_its_pages)
{
    struct map_usage usage;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    put_all(0, 100000, 1, 100);
    compact();
    put_all(100000, 110000, 1, 100);
    cr_assert_eq(map_usage(random_map, &usage), 0);
    cr_assert_leq(usage.page_bytes, measure() * 3 / 2);
}

Test(map_compaction, records_of_any_size_are_measured_as_lmdb_packs_them)
{
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    for (size_t bytes = 30; bytes < 4000; bytes += bytes / 4)
        put_all((unsigned)bytes * 1000, (unsigned)bytes * 1000 + 1000, 1, bytes);
    uint64_t data_bytes = measure();
    struct map_usage usage = compact();
    cr_assert_geq(usage.page_bytes, data_bytes);
    cr_assert_leq(usage.page_bytes, data_bytes * 3 / 2);
}

/* Copies of a map: whatever is written while one is read, it is the state of its beginning. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/error.h"
#include "random_map.h"
#include "shm/map/map_copy.h"
#include "shm/map/map_write.h"
#include "tests/unit/lib/filled.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/lib/small_disk.h"

#define SEEDS rounds(15, 60)

TestSuite(map_copy, .init = random_map_init, .fini = random_map_fini, .timeout = 300);

static size_t kept_records(void)
{
    MDB_txn *txn;
    MDB_stat stat;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(mdb_stat(txn, map_database(random_map, MAP_BEFORE), &stat), 0);
    map_write_abort(random_map);
    return stat.ms_entries;
}

static bool read_step(struct map_copy *copy, struct buf *state)
{
    bool is_over;
    cr_assert_eq(map_copy_read(copy, 1 + random_below(random_below(2) ? 300 : 50000),
                               random_map_note, state, &is_over),
                 0);
    return is_over;
}

/* Steps fall between transactions and into them. */
static void copy_under_writes(struct buf *state)
{
    struct map_copy *copy;
    bool is_over = false;
    unsigned writes = random_below(60);

    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    map_copy_set_at_once(copy, random_below(3) == 0 ? 1u << 20 : 0);
    while (!is_over) {
        MDB_txn *txn;
        cr_assert_eq(map_write_begin(random_map, &txn), 0);
        for (unsigned i = random_below(writes + 1); i > 0; i--) {
            random_write(txn);
            if (random_below(20) == 0 && !is_over)
                is_over = read_step(copy, state);
        }
        if (random_below(10) == 0)
            map_write_abort(random_map);
        else
            cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
        for (unsigned i = random_below(6); i > 0; i--)
            map_copy_continue(copy);
        if (!is_over)
            is_over = read_step(copy, state);
    }
    cr_assert_not(map_copy_differs(copy));
    map_copy_end(&copy);
}

static void test_kind(enum map_kind kind)
{
    struct buf plain, copied;
    buf_init(&plain, RANDOM_STATE_BYTES);
    buf_init(&copied, RANDOM_STATE_BYTES);
    cr_assert_eq(map_open_writer(&random_map, random_folder, kind), 0);
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        random_seed(seed);
        random_write_some(random_below(500));
        random_map_read(random_map, &plain);
        buf_clear(&copied);
        copy_under_writes(&copied);
        cr_assert(slice_equal(buf_slice(&plain), buf_slice(&copied)), "seed %u", seed);
    }
    random_write_some(1);
    cr_assert_eq(kept_records(), 0);
    buf_fini(&plain);
    buf_fini(&copied);
}

Test(map_copy, whatever_is_written_to_values_the_copy_is_the_state_of_its_beginning)
{
    test_kind(MAP_VALUES);
}

Test(map_copy, whatever_is_written_to_cache_and_queues_the_copy_is_the_state_of_its_beginning)
{
    test_kind(MAP_VOLATILE);
}

Test(map_copy, whatever_is_written_to_events_the_copy_is_the_state_of_its_beginning)
{
    test_kind(MAP_EVENTS);
}

/* Deletes the records if bytes is 0. */
static void change_some(unsigned first, unsigned count, size_t bytes)
{
    static uint8_t value[1u << 20];
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (unsigned i = first; i < first + count; i++) {
        char text[24];
        int len = snprintf(text, sizeof(text), "%u", i);
        MDB_val key = {(size_t)len, text}, data = {bytes, value};
        MDB_dbi database = map_database(random_map, MAP_VALUES_DB);
        cr_assert_eq(bytes > 0 ? map_put(txn, database, &key, &data, 0)
                               : map_delete(txn, database, &key),
                     0);
    }
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
}

static void change_all(unsigned count, size_t bytes)
{
    change_some(0, count, bytes);
}

static int skip_record(enum map_database, const MDB_val *, const MDB_val *data, void *arg)
{
    unsigned *sum = arg; /* reads every page */
    for (size_t at = 0; at < data->mv_size; at += 4096)
        *sum += ((const uint8_t *)data->mv_data)[at];
    return 0;
}

Test(map_copy, does_not_wait_for_the_disk_at_each_page)
{
    struct map_copy *copy;
    struct rusage before, after;
    unsigned sum = 0;
    bool is_over;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    change_all(2000, 16u << 10);
    random_map_forget();
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    getrusage(RUSAGE_THREAD, &before);
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, skip_record, &sum, &is_over), 0);
    getrusage(RUSAGE_THREAD, &after);
    cr_assert(is_over);
    cr_assert_lt(after.ru_majflt - before.ru_majflt, 2000, "of 8000 pages and more");
    map_copy_end(&copy);
}

/* Each commit must be short, because writers wait for it. */
Test(map_copy, removes_what_was_kept_in_short_steps_when_it_has_been_read)
{
    enum { RECORDS = 30000, BYTES = 3000 /* a page of its own */ };
    struct map_copy *copy;
    unsigned sum = 0, steps = 0;
    size_t left = RECORDS;
    bool is_over;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    change_all(RECORDS, BYTES);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    change_all(RECORDS, BYTES);
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, skip_record, &sum, &is_over), 0);
    cr_assert(is_over);
    map_copy_release(copy);
    for (; map_copy_has_kept(copy); steps++) {
        change_all(1, 30); /* nothing is kept any more */
        cr_assert(kept_records() < left || left == 0);
        left = kept_records();
    }
    cr_assert_eq(kept_records(), 0);
    cr_assert_gt(steps, 2);
    map_copy_end(&copy);
}

/* ---- large records ---- */

#define LARGE_BYTES (24ul << 20)
#define STEP_BYTES (1ul << 20) /* far more than a step writes, and far less than a large value */

/* The commit and each later step must be short, because writers wait for them. */
Test(map_copy, a_large_record_that_changes_is_kept_in_short_steps)
{
    struct map_copy *copy;
    struct buf plain, copied;
    bool is_over;
    buf_init(&plain, RANDOM_STATE_BYTES);
    buf_init(&copied, RANDOM_STATE_BYTES);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    random_put_large("a", LARGE_BYTES, 'x');
    random_put_large("b", LARGE_BYTES, 'x');
    random_map_read(random_map, &plain);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    random_growth(random_map);
    random_put_large("a", 10, 'x');
    random_put_large("b", 10, 'x');
    cr_assert_lt(random_growth(random_map), STEP_BYTES);
    cr_assert_gt(map_copy_missing_bytes(copy), 2 * LARGE_BYTES - STEP_BYTES);
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, random_map_note, &copied, &is_over), 0);
    cr_assert_not(is_over, "it is not complete yet");
    while (map_copy_missing_bytes(copy) > 0) {
        map_copy_continue(copy);
        cr_assert_lt(random_growth(random_map), STEP_BYTES);
    }
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, random_map_note, &copied, &is_over), 0);
    cr_assert(is_over);
    cr_assert(slice_equal(buf_slice(&plain), buf_slice(&copied)));
    map_copy_end(&copy);
    buf_fini(&plain);
    buf_fini(&copied);
}

static void finish_copy(struct map_copy **copy)
{
    bool is_over;
    cr_assert_eq(map_copy_read(*copy, UINT64_MAX, NULL, NULL, &is_over), 0);
    cr_assert(is_over);
    cr_assert_not(map_copy_differs(*copy));
    map_copy_end(copy);
}

/* A step of a job rewrites the whole job, and an append the whole value. A busy worker commits far
 * more of them in a turn than one call of map_copy_continue saves. */
Test(map_copy, large_records_that_change_again_and_again_do_not_inflate_the_map)
{
    enum { RECORDS = 32, BYTES = 300000, EACH_TURN = 4 };
    struct map_copy *copy;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    change_all(RECORDS, BYTES);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    map_copy_set_at_once(copy, 0);
    for (unsigned turn = 0; turn < 2 * RECORDS; turn++) {
        change_some(turn * EACH_TURN % RECORDS, EACH_TURN, BYTES + turn);
        map_copy_continue(copy);
    }
    cr_assert_lt(map_end(random_map), 3ul * RECORDS * BYTES, "records, old records, free pages");
    finish_copy(&copy);
}

/* A purge deletes in many small steps. */
Test(map_copy, old_records_take_the_pages_of_those_that_were_deleted_before)
{
    enum { RECORDS = 32, BYTES = 500000, EACH_TURN = 2 };
    struct map_copy *copy;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    change_all(RECORDS, BYTES);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    for (unsigned first = 0; first < RECORDS; first += EACH_TURN) {
        change_some(first, EACH_TURN, 0);
        map_copy_continue(copy);
    }
    cr_assert_lt(map_end(random_map), 3ul * RECORDS * BYTES / 2);
    finish_copy(&copy);
}

/* One ack may delete a thousand large jobs. */
Test(map_copy, a_transaction_saves_only_its_first_old_records_at_once)
{
    enum { RECORDS = 24, BYTES = 1 << 20 };
    struct map_copy *copy;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    change_all(RECORDS, BYTES);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    change_all(RECORDS, 0);
    cr_assert_gt(map_copy_missing_bytes(copy), 7ul * BYTES);
    while (map_copy_missing_bytes(copy) > 0)
        map_copy_continue(copy);
    finish_copy(&copy);
}

/* A few bytes for each record free a whole page. */
Test(map_copy, small_writes_after_the_change_of_a_large_record_do_not_inflate_the_map)
{
    enum { RECORDS = 10000, BYTES = 100 };
    struct map_copy *copy;
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    random_put_large("a", LARGE_BYTES, 'x');
    change_all(RECORDS, BYTES);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    random_put_large("a", 10, 'x');
    while (map_copy_missing_bytes(copy) > 0) {
        change_all(RECORDS, BYTES);
        map_copy_continue(copy);
    }
    cr_assert_lt(map_end(random_map), 3 * LARGE_BYTES);
    finish_copy(&copy);
}

static void expect_large(const char *name, size_t bytes, char content)
{
    MDB_val key = {strlen(name), (void *)name}, data;
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(mdb_get(txn, map_database(random_map, MAP_VALUES_DB), &key, &data), 0);
    cr_assert_eq(data.mv_size, bytes);
    cr_assert(filled_with(data.mv_data, bytes, content), "%s", name);
    map_write_abort(random_map);
}

/* The reader passes the record after the writer has begun to keep it, and before the commit. Then
 * the commit removes what was kept, and the next transactions use its pages. */
Test(map_copy, does_not_write_to_the_pages_of_a_record_that_it_needs_no_more)
{
    struct map_copy *copy;
    unsigned sum = 0;
    bool is_over;
    MDB_txn *txn;
    MDB_val key = {1, (void *)"a"}, data = {1, (void *)"b"};
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    random_put_large("a", STEP_BYTES, 'a');
    random_put_large("free", 4 * STEP_BYTES, 'f');
    random_put_large("free", 1, 'f');
    for (unsigned i = 0; i < 3; i++)
        random_put_large("free", 1, 'f'); /* LMDB reuses pages after two commits */
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    map_copy_set_at_once(copy, 0);
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(map_put(txn, map_database(random_map, MAP_VALUES_DB), &key, &data, 0), 0);
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, skip_record, &sum, &is_over), 0);
    cr_assert(is_over);
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
    random_put_large("new", 4 * STEP_BYTES, 'n');
    while (map_copy_missing_bytes(copy) > 0)
        map_copy_continue(copy);
    expect_large("new", 4 * STEP_BYTES, 'n');
    map_copy_end(&copy);
}

/* Deletes may take some MiB. What they delete would have to be kept. */
Test(map_copy, is_given_up_where_the_writer_has_no_space_to_keep_old_records)
{
    struct map_copy *copy;
    struct buf state;
    bool is_over;
    small_disk_open(64);
    cr_assert_eq(map_open_writer(&random_map, small_disk, MAP_VALUES), 0);
    change_all(20, 1u << 20);
    buf_init(&state, RANDOM_STATE_BYTES);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    map_copy_set_at_once(copy, 0);
    cr_assert_eq(map_copy_read(copy, 1, random_map_note, &state, &is_over), 0);
    small_disk_fill(10u << 20);
    change_all(20, 0);
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, random_map_note, &state, &is_over), E_BUSY);
    map_copy_end(&copy);
    change_all(1, 1);
    cr_assert_eq(kept_records(), 0);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    cr_assert_eq(map_copy_read(copy, UINT64_MAX, random_map_note, &state, &is_over), 0);
    cr_assert(is_over);
    map_copy_end(&copy);
    buf_fini(&state);
    map_close(&random_map);
    small_disk_close();
}

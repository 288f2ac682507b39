/* Prefetching the pages of many keys from a real LMDB file that is not in memory. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/clock.h"
#include "random_map.h"
#include "shm/map/map_write.h"
#include "shm/records/keys.h"
#include "shm/records/map_prefetch.h"
#include "tests/unit/lib/filled.h"

#define KEYS 6000
#define DRAWN 100
#define PAGE_BYTES 4096

TestSuite(map_prefetch, .init = random_map_init, .fini = random_map_fini, .timeout = 120);

static const struct scope scope;
static unsigned drawn[DRAWN];

static struct rusage usage(void)
{
    struct rusage found;
    cr_assert_eq(getrusage(RUSAGE_THREAD, &found), 0);
    return found;
}

/* Long names make a deep tree. */
static struct slice name_of(unsigned number)
{
    static char name[LIMIT_KEY_BYTES + 1];
    return slice_of(name,
                    (size_t)snprintf(name, sizeof(name), "%05u%*s", number, number % 400, ""));
}

static enum map_database database_of(unsigned number)
{
    return number % 3 == 0 ? MAP_ATOMICS : MAP_VALUES_DB;
}

/* Some values have pages of their own. */
static size_t len_of(unsigned number)
{
    return number % 20 == 1 ? 3 * PAGE_BYTES : 600;
}

static void put(const unsigned *numbers, unsigned count)
{
    static uint8_t value[3 * PAGE_BYTES];
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (unsigned i = 0; i < count; i++) {
        const unsigned number = numbers != NULL ? numbers[i] : i;
        MDB_val key = {key_scoped(bytes, &scope, name_of(number)), bytes};
        MDB_val data = {len_of(number), memset(value, 'v', len_of(number))};
        cr_assert_eq(map_put(txn, map_database(random_map, database_of(number)), &key, &data, 0),
                     0);
    }
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
}

/* Returns the major faults that it takes. */
static long get_drawn(void)
{
    const long before = usage().ru_majflt;
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (unsigned i = 0; i < DRAWN; i++) {
        MDB_val key = {key_scoped(bytes, &scope, name_of(drawn[i])), bytes}, data;
        int found = mdb_get(txn, map_database(random_map, database_of(drawn[i])), &key, &data);
        cr_assert_eq(found, drawn[i] < KEYS ? 0 : MDB_NOTFOUND);
        cr_assert(found != 0 || filled_with(data.mv_data, len_of(drawn[i]), 'v'));
    }
    map_write_abort(random_map);
    return usage().ru_majflt - before;
}

static void draw(unsigned limit)
{
    for (unsigned i = 0; i < DRAWN; i++)
        drawn[i] = random_below(limit);
}

/* Returns the number of rounds. */
static unsigned prefetch_drawn(bool is_for_writes)
{
    struct map_prefetch prefetch = {0};
    unsigned rounds = 0;
    do {
        map_prefetch_begin(&prefetch, random_map, prefetch.missing_level);
        for (unsigned i = 0; i < DRAWN; i++)
            map_prefetch_key(&prefetch, database_of(drawn[i]), &scope, name_of(drawn[i]));
        if (is_for_writes && rounds == 0)
            map_prefetch_free_pages(&prefetch);
        cr_assert_leq(++rounds, MAP_PAGES_DEPTH_MAX + 2);
    } while (prefetch.missing_level != 0);
    return rounds;
}

static bool knows_nowait(void)
{
    char byte;
    const struct iovec first = {&byte, 1};
    return preadv2(map_fd(random_map), &first, 1, 0, RWF_NOWAIT) >= 0 || errno != EOPNOTSUPP;
}

static void fill(void)
{
    random_seed(1);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    if (!knows_nowait())
        cr_skip_test("nothing is prefetched on the file system of /tmp");
    put(NULL, KEYS);
    random_map_forget();
    draw(KEYS);
    if (get_drawn() == 0)
        cr_skip_test("/tmp is not on a disk");
}

Test(map_prefetch, it_reads_the_pages_that_lookups_need_and_no_others)
{
    fill();
    for (unsigned turn = 0; turn < 3; turn++) {
        draw(KEYS + KEYS / 10);
        random_map_forget();
        long before = usage().ru_inblock;
        cr_assert_gt(get_drawn(), DRAWN / 2);
        const long needed = usage().ru_inblock - before;
        random_map_forget();
        before = usage().ru_inblock;
        cr_assert_leq(prefetch_drawn(false), 6, "one for each level");
        cr_assert_lt(usage().ru_inblock - before, needed + needed / 4);
        cr_assert_lt(get_drawn(), DRAWN / 20);
        cr_assert_eq(prefetch_drawn(false), 1, "all of them are cached");
    }
}

static void expect_free_pages_prefetched(void)
{
    random_map_forget();
    for (unsigned i = 0; i < DRAWN; i++)
        drawn[i] = 2 * random_below(KEYS / 2); /* small values */
    prefetch_drawn(true);
    const uint64_t end = map_end(random_map);
    const long before = usage().ru_majflt;
    put(drawn, DRAWN);
    cr_assert_eq(map_end(random_map), end, "it has reused pages");
    cr_assert_lt(usage().ru_majflt - before, DRAWN / 4);
}

Test(map_prefetch, it_reads_the_free_pages_of_one_long_list)
{
    fill();
    put(NULL, KEYS);
    put(drawn, 1);
    put(drawn, 1);
    expect_free_pages_prefetched();
}

Test(map_prefetch, it_reads_the_free_pages_of_many_short_lists)
{
    MDB_txn *reader;
    fill();
    cr_assert_eq(map_write_begin(random_map, &reader), 0);
    MDB_env *env = mdb_txn_env(reader);
    map_write_abort(random_map);
    cr_assert_eq(mdb_txn_begin(env, NULL, MDB_RDONLY, &reader), 0); /* the lists pile up */
    for (unsigned i = 0; i < DRAWN; i++)
        put(&drawn[i], 1);
    mdb_txn_abort(reader);
    expect_free_pages_prefetched();
}

Test(map_prefetch, it_is_due_only_for_a_while_after_reads_from_the_disk)
{
    fill();
    put(drawn, DRAWN);
    cr_assert(map_prefetch_is_due(random_map));
    for (unsigned prefetches = 0; map_prefetch_is_due(random_map); prefetches++) {
        cr_assert_lt(prefetches, 1000);
        prefetch_drawn(false);
    }
    put(drawn, DRAWN); /* the new pages cause faults, but no reads */
    for (const uint64_t end_ns = clock_boot_ns() + 3 * NS_PER_MS; clock_boot_ns() < end_ns;)
        cr_assert(!map_prefetch_is_due(random_map));
}

/* Through the mapping, the missing part would be a SIGBUS, as a read error is. */
Test(map_prefetch, a_damaged_or_truncated_file_only_ends_it)
{
    fill();
    const unsigned pages = (unsigned)(map_end(random_map) / PAGE_BYTES);
    for (unsigned turn = 1; turn <= 20; turn++) {
        for (unsigned i = 0; i < 500; i++) {
            const uint16_t noise = (uint16_t)random_below(1 << 16);
            const off_t at = (2 + (off_t)random_below(pages - 2)) * PAGE_BYTES +
                             random_below(i % 2 ? 32 : PAGE_BYTES);
            cr_assert_eq(pwrite(map_fd(random_map), &noise, sizeof(noise), at), sizeof(noise));
        }
        if (turn > 10)
            cr_assert_eq(
                ftruncate(map_fd(random_map), (off_t)(pages - (turn - 10) * 4) * PAGE_BYTES), 0);
        draw(KEYS);
        prefetch_drawn(true);
    }
}

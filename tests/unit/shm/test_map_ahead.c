/* Large values whose pages are no longer in memory: nobody waits for the disk at each page. */
#include <criterion/criterion.h>
#include <string.h>
#include <sys/resource.h>

#include "random_map.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_write.h"
#include "tests/unit/lib/filled.h"

#define PAGES 4096ul
#define VALUE_BYTES (PAGES * 4096)
#define FAULTS ((long)PAGES / 8)

TestSuite(map_ahead, .init = random_map_init, .fini = random_map_fini, .timeout = 60);

static long faults(void)
{
    struct rusage usage;
    cr_assert_eq(getrusage(RUSAGE_THREAD, &usage), 0);
    return usage.ru_majflt;
}

static void put(const char *name, size_t bytes)
{
    static uint8_t value[2 * VALUE_BYTES];
    MDB_val key = {strlen(name), (void *)name}, data = {bytes, value};
    MDB_txn *txn;
    memset(value, name[0], bytes);
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(map_put(txn, map_database(random_map, MAP_VALUES_DB), &key, &data, 0), 0);
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map) + 1), 0);
}

static void expect_value(const char *name)
{
    MDB_val key = {strlen(name), (void *)name}, data;
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(mdb_get(txn, map_database(random_map, MAP_VALUES_DB), &key, &data), 0);
    cr_assert_eq(data.mv_size, VALUE_BYTES);
    map_ahead_value(data.mv_data, data.mv_size);
    cr_assert(filled_with(data.mv_data, data.mv_size, name[0]));
    map_write_abort(random_map);
}

Test(map_ahead, a_large_value_is_read_in_large_pieces)
{
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    put("a", VALUE_BYTES);
    random_map_forget();
    long before = faults();
    expect_value("a");
    cr_assert_lt(faults() - before, FAULTS);
}

Test(map_ahead, a_large_value_is_written_to_free_pages_in_large_pieces)
{
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    put("a", 2 * VALUE_BYTES);
    for (unsigned i = 0; i < 4; i++)
        put("a", 1); /* the pages are free now, and no earlier state needs them */
    uint64_t end = map_end(random_map);
    random_map_forget();
    long before = faults();
    put("b", VALUE_BYTES);
    cr_assert_lt(faults() - before, FAULTS);
    cr_assert_eq(map_end(random_map), end, "it has reused them");
    expect_value("b");
}

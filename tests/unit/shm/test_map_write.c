/* Long values, which get their pages first and their bytes afterwards. */
#include <criterion/criterion.h>
#include <string.h>

#include "random_map.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_write.h"

#define KEYS 8
#define VALUE_MAX (1u << 20)

TestSuite(map_write, .init = random_map_init, .fini = random_map_fini, .timeout = 60);

static uint8_t source[2 * VALUE_MAX];
static MDB_val stored[KEYS]; /* what each key must have: a part of the source */

static void open_map(void)
{
    random_seed(1);
    for (size_t i = 0; i < sizeof(source); i++)
        source[i] = (uint8_t)random_below(256);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
}

static MDB_val put(MDB_txn *txn, uint8_t name, size_t bytes)
{
    MDB_val key = {1, &name}, data = {bytes, source + random_below(VALUE_MAX)};
    const MDB_dbi database = map_database(random_map, MAP_BLOB_PIECES);
    cr_assert_eq(map_put(txn, database, &key, &data, 0), 0);
    return data;
}

static void expect_stored(void)
{
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    for (uint8_t name = 0; name < KEYS && stored[name].mv_data != NULL; name++) {
        MDB_val key = {1, &name}, data;
        cr_assert_eq(mdb_get(txn, map_database(random_map, MAP_BLOB_PIECES), &key, &data), 0);
        cr_assert_eq(data.mv_size, stored[name].mv_size);
        cr_assert_eq(memcmp(data.mv_data, stored[name].mv_data, data.mv_size), 0);
    }
    map_write_abort(random_map);
}

/* Later rounds get pages that earlier values and aborted transactions have used. */
static void put_in_rounds(void)
{
    for (unsigned round = 0; round < 20; round++) {
        MDB_txn *txn;
        cr_assert_eq(map_write_begin(random_map, &txn), 0);
        for (uint8_t name = 0; name < KEYS; name++) {
            put(txn, name, random_below(4 * MAP_AHEAD_SHORT_BYTES));
            stored[name] = put(txn, name, random_below(4 * MAP_AHEAD_SHORT_BYTES));
        }
        cr_assert_eq(map_write_commit(random_map, round + 1), 0);
        cr_assert_eq(map_write_begin(random_map, &txn), 0);
        put(txn, 0, VALUE_MAX);
        map_write_abort(random_map);
        expect_stored();
    }
}

Test(map_write, long_values_are_in_the_mapping_and_in_the_file)
{
    open_map();
    put_in_rounds();
    random_map_forget();
    expect_stored();
}

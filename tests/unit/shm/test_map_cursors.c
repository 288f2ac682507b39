/* The cursors that writes keep stay right while others split, merge and drop their pages. */
#include <criterion/criterion.h>
#include <string.h>

#include "base/bytes.h"
#include "random_map.h"
#include "shm/map/map_write.h"

#define KEYS 1000
#define KEY_BYTES 480 /* so that the tree has four levels */

TestSuite(map_cursors, .init = random_map_init, .fini = random_map_fini, .timeout = 120);

static struct {
    unsigned len[KEYS]; /* of the value; 0: the key is missing */
} model, committed;
static MDB_txn *txn;
static MDB_dbi database;

static MDB_val key_of(unsigned number)
{
    static uint8_t bytes[KEY_BYTES];

    bytes_put_key_u64(bytes, number);
    return (MDB_val){KEY_BYTES - number % 7 * 20, bytes};
}

static void put(unsigned number, bool by_kept_cursor)
{
    static uint8_t value[5000];
    MDB_val key = key_of(number);
    MDB_val data = {1 + random_below(random_below(20) == 0 ? sizeof(value) : 300), value};

    model.len[number] = (unsigned)data.mv_size;
    if ((by_kept_cursor ? map_put : mdb_put)(txn, database, &key, &data, 0) != 0)
        cr_assert_fail("cannot put %u", number);
}

static void drop(unsigned number, bool by_kept_cursor)
{
    MDB_val key = key_of(number);
    bool existed = !by_kept_cursor && mdb_del(txn, database, &key, NULL) == 0;

    if ((by_kept_cursor && map_delete_found(txn, database, &key, &existed) != 0) ||
        existed != (model.len[number] != 0))
        cr_assert_fail("wrong outcome of deleting %u", number);
    model.len[number] = 0;
}

/* Writes neighbouring keys in either direction, as queues and sweeps do. */
static void write_range(void)
{
    const unsigned step = random_below(2) == 0 ? 1 : KEYS - 1, kept_share = random_below(9);
    const unsigned count = random_below(random_below(4) == 0 ? 2 * KEYS : 40);
    const bool puts = random_below(2) == 0;

    for (unsigned i = 0, at = random_below(KEYS); i < count; i++, at = (at + step) % KEYS)
        (puts ? put : drop)(at, random_below(8) < kept_share);
}

static void expect_model(unsigned seed)
{
    size_t count = 0;
    MDB_stat stat;

    for (unsigned number = 0; number < KEYS; number++) {
        MDB_val key = key_of(number), data = {0};
        count += mdb_get(txn, database, &key, &data) == 0;
        if (data.mv_size != model.len[number])
            cr_assert_fail("seed %u, key %u", seed, number);
    }
    cr_assert(mdb_stat(txn, database, &stat) == 0 && stat.ms_entries == count, "seed %u", seed);
}

Test(map_cursors, drawn_writes_drops_and_aborts_agree_with_a_model)
{
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    database = map_database(random_map, MAP_VALUES_DB);
    for (unsigned seed = 1; seed <= 200; seed++) {
        random_seed(seed);
        cr_assert_eq(map_write_begin(random_map, &txn), 0);
        for (unsigned ranges = random_below(20); ranges > 0; ranges--) {
            write_range();
            if (random_below(30) == 0) {
                cr_assert_eq(mdb_drop(txn, database, 0), 0);
                memset(&model, 0, sizeof(model));
            }
        }
        expect_model(seed);
        if (random_below(3) == 0) {
            map_write_abort(random_map);
            model = committed;
        } else {
            cr_assert_eq(map_write_commit(random_map, seed), 0);
            committed = model;
        }
    }
}

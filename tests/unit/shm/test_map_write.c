/* test_map_write.c - the cursors that a transaction keeps, while trees grow and vanish. */
#include <criterion/criterion.h>
#include <string.h>

#include "base/bytes.h"
#include "base/error.h"
#include "random_map.h"
#include "shm/map/map_write.h"
#include "tests/unit/lib/rounds.h"

constexpr unsigned KEYS = 600;
constexpr size_t KEY_LEN = 400; /* so that few keys make a deep tree */

static size_t lens[KEYS]; /* of each value; 0: there is none */
static uint8_t key_bytes[KEY_LEN];

TestSuite(map_write, .init = random_map_init, .fini = random_map_fini, .timeout = 120);

static MDB_val key_of(unsigned number)
{
    bytes_put_key_u64(key_bytes, number);
    return (MDB_val){KEY_LEN, key_bytes};
}

static bool put(MDB_txn *txn, MDB_dbi database, unsigned number)
{
    MDB_val key = key_of(number),
            data = {.mv_size = 1 + random_below(random_below(20) == 0 ? 5000 : 500)};
    unsigned last = KEYS;
    while (last > 0 && lens[last - 1] == 0)
        last--;
    const unsigned flags = number >= last && random_below(2) == 0 ? MDB_APPEND : 0;
    lens[number] = data.mv_size;
    return map_put(txn, database, &key, &data, MDB_RESERVE | flags) == 0;
}

/* Another cursor moves the kept one, or frees its page. */
static bool erase_at_another_cursor(MDB_txn *txn, MDB_dbi database, unsigned number)
{
    MDB_val key = key_of(number), data;
    MDB_cursor *cursor;
    if (mdb_cursor_open(txn, database, &cursor) != 0)
        return false;
    const bool exists = mdb_cursor_get(cursor, &key, &data, MDB_SET) == 0;
    const bool is_right = exists == (lens[number] > 0) && (!exists || map_delete_at(cursor) == 0);
    mdb_cursor_close(cursor);
    return is_right;
}

static bool erase(MDB_txn *txn, MDB_dbi database, unsigned number, bool is_at_another_cursor)
{
    MDB_val key = key_of(number);
    bool existed;
    const bool is_right =
        is_at_another_cursor
            ? erase_at_another_cursor(txn, database, number)
            : map_delete_found(txn, database, &key, &existed) == 0 && existed == (lens[number] > 0);
    lens[number] = 0;
    return is_right;
}

static bool get(MDB_txn *txn, MDB_dbi database, unsigned number)
{
    MDB_val data = {};
    const int error = map_get(txn, database, key_of(number), &data);
    return error == (lens[number] > 0 ? 0 : E_NOT_FOUND) && data.mv_size == lens[number];
}

/* Changes a run of keys in one way, up or down, as queues do. */
static bool change_run(MDB_txn *txn, MDB_dbi database)
{
    const unsigned way = random_below(5), step = random_below(2) == 0 ? 1 : KEYS - 1;
    unsigned number = random_below(KEYS);
    bool is_right = get(txn, database, random_below(KEYS));
    for (unsigned left = 1 + random_below(1u << random_below(11)); left > 0 && is_right; left--) {
        is_right = way < 2   ? put(txn, database, number)
                   : way < 4 ? erase(txn, database, number, way == 3)
                             : get(txn, database, number);
        number = (number + step) % KEYS;
    }
    return is_right;
}

Test(map_write, records_are_found_wherever_earlier_writes_have_left_the_cursor)
{
    random_seed(1);
    cr_assert_eq(map_open_writer(&random_map, random_folder, MAP_VALUES), 0);
    const MDB_dbi database = map_database(random_map, MAP_VALUES_DB);
    for (unsigned round = 1; round <= rounds(100, 4000); round++) {
        size_t before[KEYS];
        MDB_txn *txn;
        memcpy(before, lens, sizeof(lens));
        cr_assert_eq(map_write_begin(random_map, &txn), 0);
        for (unsigned i = 0; i < 30; i++)
            cr_assert(change_run(txn, database), "round %u", round);
        for (unsigned number = 0; number < KEYS; number++) {
            MDB_val key = key_of(number), data = {};
            (void)mdb_get(txn, database, &key, &data);
            if (data.mv_size != lens[number])
                cr_assert_fail("round %u, key %u", round, number);
        }
        if (random_below(4) > 0) {
            cr_assert_eq(map_write_commit(random_map, round), 0);
        } else {
            map_write_abort(random_map);
            memcpy(lens, before, sizeof(lens));
        }
    }
    cr_assert(random_map_is_intact());
}

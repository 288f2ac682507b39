/* The checksum of a map: it shows damage, and is absent after the writes of an older release. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/error.h"
#include "random_map.h"
#include "shm/map/map_compaction.h"
#include "shm/map/map_copy.h"
#include "shm/map/map_private.h"

#define FLAGS_AT 10 /* in a page of LMDB */
#define BRANCH 1
#define LEAF 2

static int reopen(void)
{
    map_close(&random_map);
    return map_open_writer(&random_map, random_folder, MAP_VALUES);
}

static void fill(void)
{
    char name[16];
    random_map_init();
    cr_assert_eq(reopen(), 0);
    for (unsigned i = 0; i < 1000; i++) {
        snprintf(name, sizeof(name), "key:%03u", i);
        random_put_large(name, 100, i == 500 ? 'b' : 'a');
    }
}

TestSuite(map_checksum, .init = fill, .fini = random_map_fini, .timeout = 60);

/* Flips a bit of the text's last byte, wherever it is in pages of this kind. */
static void damage(uint8_t kind, const char *text)
{
    static uint8_t page[64u << 10];
    const ssize_t size = sysconf(_SC_PAGESIZE);
    for (off_t at = 0; (uint64_t)at < map_end(random_map); at += size) {
        cr_assert_eq(pread(map_fd(random_map), page, (size_t)size, at), size);
        uint8_t *found;
        while (page[FLAGS_AT] == kind && (found = memmem(page, (size_t)size, text, strlen(text))))
            found[strlen(text) - 1] ^= 1;
        cr_assert_eq(pwrite(map_fd(random_map), page, (size_t)size, at), size);
    }
}

/* Commits at the same index, without a new checksum. */
static void write_as_an_older_release(void)
{
    MDB_val key = {7, (void *)"key:007"};
    MDB_txn *txn;
    cr_assert_eq(mdb_txn_begin(random_map->env, NULL, 0, &txn), 0);
    cr_assert_eq(mdb_del(txn, map_database(random_map, MAP_VALUES_DB), &key, NULL), 0);
    cr_assert_eq(mdb_txn_commit(txn), 0);
}

Test(map_checksum, damage_shows_after_a_write_a_compaction_and_a_restart)
{
    struct map_compaction *compaction;
    struct map *compact;
    char folder[96];
    cr_assert(random_map_is_intact());
    damage(LEAF, "bbbb");
    random_put_large("key:500", 100, 'c');
    snprintf(folder, sizeof(folder), "%s/new", random_folder);
    cr_assert_eq(map_open_writer(&compact, folder, MAP_VALUES), 0);
    map_compaction_begin(&compaction, random_map, compact);
    for (bool is_over = false; !is_over;)
        cr_assert_eq(map_compaction_step(compaction, 100000, &is_over), 0);
    map_compaction_end(&compaction);
    cr_assert_eq(map_move(compact, random_folder), 0);
    map_close(&compact);
    cr_assert_eq(reopen(), 0);
    cr_assert_not(random_map_is_intact());
}

Test(map_checksum, a_damaged_branch_shows_although_all_records_are_intact)
{
    damage(BRANCH, "key:");
    cr_assert_not(random_map_is_intact());
}

Test(map_checksum, a_map_of_an_older_release_gets_one_while_it_changes)
{
    struct map_copy *copy;
    write_as_an_older_release();
    cr_assert_eq(reopen(), 0);
    random_seed(1);
    random_write_some(50);
    cr_assert_eq(reopen(), 0);
    cr_assert_not(map_has_checksum(random_map));
    random_write_some(50);
    cr_assert_eq(map_copy_begin(&copy, random_map), 0);
    for (bool is_over = false; !is_over; map_copy_continue(copy)) {
        random_write_some(5);
        cr_assert_eq(map_copy_read(copy, 10000, NULL, NULL, &is_over), 0);
    }
    cr_assert_not(map_copy_differs(copy));
    map_copy_adopt(copy);
    map_copy_end(&copy);
    random_write_some(50);
    cr_assert_eq(reopen(), 0);
    cr_assert(random_map_is_intact());
}

Test(map_checksum, a_stale_one_is_damage_at_a_level_that_older_releases_do_not_know)
{
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(random_map, &txn), 0);
    cr_assert_eq(map_meta_put(random_map, txn, MAP_META_LEVEL, 6), 0);
    cr_assert_eq(map_write_commit(random_map, map_applied_index(random_map)), 0);
    write_as_an_older_release();
    cr_assert_eq(reopen(), E_CORRUPT);
}

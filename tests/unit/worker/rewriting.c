#include "rewriting.h"

#include <criterion/criterion.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/os/path.h"
#include "base/rng.h"
#include "shm/map/map_compaction.h"
#include "shm/map/map_copy.h"
#include "shm/map/map_private.h"

unsigned rewriting_copies, rewriting_compactions;

static bool is_on;
static struct rng rng;

static struct map_copy *copy;
static bool is_copied;
static struct buf expected, copied;

static struct map_compaction *compaction;
static struct map *compact;

static bool happens(unsigned one_in)
{
    return rng_below(&rng, one_in) == 0;
}

static int note(enum map_database database, const MDB_val *key, const MDB_val *data, void *arg)
{
    const uint64_t head[] = {database, key->mv_size, data->mv_size};
    cr_assert_eq(buf_append(arg, head, sizeof(head)), 0);
    cr_assert_eq(buf_append(arg, key->mv_data, key->mv_size), 0);
    cr_assert_eq(buf_append(arg, data->mv_data, data->mv_size), 0);
    return 0;
}

static void read_all(struct map *map, bool has_changes, struct buf *state)
{
    MDB_txn *txn;
    buf_clear(state);
    cr_assert_eq(map_write_begin(map, &txn), 0);
    for (unsigned i = 0; i < MAP_DATABASE_COUNT; i++) {
        MDB_cursor *cursor;
        MDB_val key, data;
        if (!(has_changes ? map_persists(map_kind(map), i) : map_is_state(map_kind(map), i)))
            continue;
        cr_assert_eq(mdb_cursor_open(txn, map_database(map, i), &cursor), 0);
        while (mdb_cursor_get(cursor, &key, &data, MDB_NEXT) == 0) {
            if (i != MAP_META || map_meta_is_state(&key) ||
                (has_changes && map_key_is(&key, MAP_META_CHANGES)))
                note(i, &key, &data, state);
        }
        mdb_cursor_close(cursor);
    }
    map_write_abort(map);
}

void rewriting_read(struct map *map, struct buf *state)
{
    read_all(map, true, state);
}

/* ---- copies ---- */

static void copy_begin(struct map *map)
{
    read_all(map, false, &expected);
    buf_clear(&copied);
    is_copied = false;
    cr_assert_eq(map_copy_begin(&copy, map), 0);
}

static void copy_read(void)
{
    uint64_t bytes = 1 + rng_below(&rng, happens(2) ? 300 : 50000);
    cr_assert_eq(map_copy_read(copy, bytes, note, &copied, &is_copied), 0);
    if (!is_copied)
        return;
    cr_assert(slice_equal(buf_slice(&expected), buf_slice(&copied)));
    cr_assert_not(map_copy_differs(copy));
    rewriting_copies++;
}

static void copy_continue(const struct map *map)
{
    if (!is_copied)
        copy_read();
    if (!map->in_use && (is_copied || happens(500)))
        map_copy_end(&copy);
}

/* ---- compactions ---- */

static void compaction_begin(struct map *map)
{
    char folder[PATH_BYTES + 8];
    snprintf(folder, sizeof(folder), "%s/compact", map_folder(map));
    path_remove_tree(folder);
    cr_assert_eq(map_open_writer(&compact, folder, map_kind(map)), 0);
    map_compaction_begin(&compaction, map, compact);
}

static void compaction_leave(void)
{
    map_compaction_end(&compaction);
    map_close(&compact);
}

static void compaction_continue(struct map *map)
{
    if (!map_compaction_is_over(compaction)) {
        bool is_over;
        uint64_t limit_ns = rng_below(&rng, happens(2) ? 1000 : 100000);
        if (happens(50)) /* a whole step, so that compactions also end on a slow machine */
            limit_ns = 60 * NS_PER_S;
        cr_assert_eq(map_compaction_step(compaction, limit_ns, &is_over), 0);
    } else if (copy == NULL && happens(3)) {
        map_compaction_end(&compaction);
        cr_assert_eq(map_move(compact, map_folder(map)), 0);
        map_exchange(map, compact);
        map_close(&compact);
        rewriting_compactions++;
    } else if (happens(500)) {
        compaction_leave();
    }
}

/* ---- both ---- */

void rewriting_begin(uint64_t seed)
{
    rng_init(&rng, seed);
    is_on = true;
    rewriting_copies = rewriting_compactions = 0;
    buf_init(&expected, REWRITING_STATE_BYTES);
    buf_init(&copied, REWRITING_STATE_BYTES);
}

void rewriting_step(struct map *map)
{
    if (!is_on)
        return;
    if (copy != NULL)
        copy_continue(map);
    else if (!map->in_use && happens(10))
        copy_begin(map);
    if (map->in_use)
        return;
    if (compaction != NULL)
        compaction_continue(map);
    else if (happens(10))
        compaction_begin(map);
}

void rewriting_stop(void)
{
    map_copy_end(&copy);
    if (compaction != NULL)
        compaction_leave();
}

void rewriting_end(void)
{
    rewriting_stop();
    is_on = false;
    buf_fini(&expected);
    buf_fini(&copied);
}

void rewriting_compare(rewriting_run_fn *run, uint64_t seeds)
{
    struct buf plain, rewritten;
    buf_init(&plain, REWRITING_STATE_BYTES);
    buf_init(&rewritten, REWRITING_STATE_BYTES);
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        run(seed, &plain);
        rewriting_begin(seed);
        run(seed, &rewritten);
        cr_assert_gt(rewriting_copies, 3);
        cr_assert_gt(rewriting_compactions, 3);
        rewriting_end();
        cr_assert(slice_equal(buf_slice(&plain), buf_slice(&rewritten)), "seed %u", (unsigned)seed);
    }
    buf_fini(&plain);
    buf_fini(&rewritten);
}

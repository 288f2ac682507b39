/* Scans of random ranges find what a filter finds in a sorted list. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/os/path.h"
#include "base/rng.h"
#include "shm/map/map.h"
#include "shm/records/keys.h"

#define SEEDS 60
#define KEYS_MAX 80
#define RANGES 150 /* for each seed */

struct text {
    size_t len;
    uint8_t bytes[LIMIT_KEY_BYTES + 3];
};

static char folder[] = "/tmp/insi-ranges-XXXXXX";
static struct map *map;
static struct rng rng;
static struct text keys[KEYS_MAX]; /* sorted; a key may be there twice */
static unsigned key_count;

static void start(void)
{
    cr_assert_not_null(mkdtemp(folder));
    cr_assert_eq(map_open_writer(&map, folder, MAP_VALUES), 0);
}

static void stop(void)
{
    map_close(&map);
    cr_assert_eq(path_remove_tree(folder), 0);
}

TestSuite(key_ranges, .init = start, .fini = stop, .timeout = 60);

static struct slice slice_in(const struct text *text)
{
    return slice_of(text->bytes, text->len);
}

static int order(struct slice a, struct slice b)
{
    int bytes = memcmp(a.data, b.data, a.len < b.len ? a.len : b.len);
    return bytes != 0 ? bytes : (int)a.len - (int)b.len;
}

static int order_texts(const void *a, const void *b)
{
    return order(slice_in(a), slice_in(b));
}

/* Few letters, so that texts often meet. Some have about the length of the longest key. */
static struct slice make_text(struct text *text, size_t most)
{
    static const uint8_t letters[] = {0, 'a', 0xfe, 0xff};
    size_t same = rng_below(&rng, 4) == 0 ? most - 3 : 0;
    memset(text->bytes, rng_below(&rng, 2) ? 0xff : 'a', same);
    text->len = same + rng_between(&rng, 1, 3);
    for (size_t i = same; i < text->len; i++)
        text->bytes[i] = letters[rng_below(&rng, sizeof(letters))];
    return slice_in(text);
}

static struct slice make_bound(struct text *text)
{
    if (rng_below(&rng, 2) == 0)
        return slice_of("", 0);
    if (key_count > 0 && rng_below(&rng, 3) == 0)
        return slice_in(&keys[rng_below(&rng, key_count)]);
    return make_text(text, LIMIT_KEY_BYTES + rng_below(&rng, 4));
}

static bool is_in(const struct key_range *range, struct slice key)
{
    const int direction = range->is_reverse ? -1 : 1;
    return slice_begins_with(key, range->prefix) && order(key, range->from) >= 0 &&
           (range->to.len == 0 || order(key, range->to) < 0) &&
           (range->after.len == 0 || direction * order(key, range->after) > 0);
}

struct expected {
    struct slice keys[KEYS_MAX];
    unsigned count, visited;
    bool differs;
};

static bool compare_one(struct slice key, const struct value_view *value, void *arg)
{
    struct expected *expected = arg;
    expected->differs = value->index != 1 || expected->visited == expected->count ||
                        !slice_equal(key, expected->keys[expected->visited++]);
    return !expected->differs;
}

/* Returns how many keys the range has. */
static unsigned try_range(MDB_txn *txn, const struct scope *scope, uint64_t seed)
{
    struct text texts[4];
    struct expected expected = {0};
    struct key_range range = {.is_reverse = rng_below(&rng, 2)};
    range.prefix = make_bound(&texts[0]);
    range.from = make_bound(&texts[1]);
    range.to = make_bound(&texts[2]);
    range.after = make_bound(&texts[3]);
    for (unsigned i = 0; i < key_count; i++) {
        const struct slice key = slice_in(&keys[range.is_reverse ? key_count - 1 - i : i]);
        if (is_in(&range, key) &&
            (expected.count == 0 || !slice_equal(key, expected.keys[expected.count - 1])))
            expected.keys[expected.count++] = key;
    }
    int error =
        value_scan(txn, map_database(map, MAP_VALUES_DB), scope, &range, compare_one, &expected);
    cr_assert(error == 0 && !expected.differs && expected.visited == expected.count, "seed %lu",
              seed);
    return expected.count;
}

/* The keys of the scope that is scanned have the index 1. */
static void put_keys(MDB_txn *txn, const struct scope *scope, uint64_t index)
{
    const struct value_view value = {slice_text("v"), index};
    const MDB_dbi values = map_database(map, MAP_VALUES_DB);
    key_count = rng_below(&rng, 3) == 0 ? 0 : (unsigned)rng_below(&rng, KEYS_MAX);
    for (unsigned i = 0; i < key_count; i++) {
        const struct slice key = make_text(&keys[i], LIMIT_KEY_BYTES);
        cr_assert_eq(value_put(txn, values, scope, key, &value, false), 0);
    }
    qsort(keys, key_count, sizeof(keys[0]), order_texts);
}

Test(key_ranges, a_scan_finds_the_keys_of_its_range_and_scope_in_order)
{
    /* Neighbours in the map, with a carry between them, and the lowest and highest scope. */
    struct scope scopes[5] = {[1] = {.id = {7}}, [2] = {.id = {7, 1}}};
    memset(scopes[1].id + 2, 0xff, SCOPE_BYTES - 2);
    memset(&scopes[3], 0xff, sizeof(scopes[3]));
    memset(&scopes[4], 0xff, sizeof(scopes[4]));
    scopes[3].id[SCOPE_BYTES - 1]--;
    unsigned found = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        MDB_txn *txn;
        rng_init(&rng, seed);
        cr_assert_eq(map_write_begin(map, &txn), 0);
        for (unsigned i = 1; i <= 5; i++)
            put_keys(txn, &scopes[(seed + i) % 5], i == 5 ? 1 : 2);
        for (unsigned i = 0; i < RANGES; i++)
            found += try_range(txn, &scopes[seed % 5], seed);
        map_write_abort(map);
    }
    cr_assert_gt(found, SEEDS * RANGES, "most ranges were empty");
}

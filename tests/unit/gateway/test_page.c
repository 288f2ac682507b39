/* test_page.c - pages after an offset that is walked in steps, while keys come and go between them:
 * what is promised holds, whatever the order of events. */
#include <criterion/criterion.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/os/path.h"
#include "base/rng.h"
#include "procs/gateway/api/page.h"

#define KEYS 1000 /* "p/000" to "p/999", among neighbours that do not count */
#define SEEDS 300
#define CHANGES_MAX 60 /* between two steps */

static char folder[] = "/tmp/insi-page-XXXXXX";
static struct map *map;
static const struct scope scope = {.id = {7}};
static uint64_t applied;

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

TestSuite(page, .init = start, .fini = stop, .timeout = 120);

/* What the map holds, and held since the request began. */
static struct {
    bool now, always, ever;
} model[KEYS];

static void put(MDB_txn *txn, const char *key)
{
    const struct value_view value = {.data = slice_text("v")};
    cr_assert_eq(
        value_put(txn, map_database(map, MAP_VALUES_DB), &scope, slice_text(key), &value, false),
        0);
}

static void change(MDB_txn *txn, unsigned number, bool is_there)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    char key[16];
    snprintf(key, sizeof(key), "p/%03u", number);
    MDB_val where = {key_scoped(bytes, &scope, slice_text(key)), bytes};
    if (is_there)
        put(txn, key);
    else if (model[number].now)
        cr_assert_eq(mdb_del(txn, map_database(map, MAP_VALUES_DB), &where, NULL), 0);
    model[number].now = is_there;
    model[number].always = model[number].always && is_there;
    model[number].ever = model[number].ever || is_there;
}

static void fill(MDB_txn *txn, struct rng *rng)
{
    unsigned share = (unsigned)rng_below(rng, 101);
    put(txn, "p.");
    put(txn, "p0");
    for (unsigned i = 0; i < KEYS; i++)
        change(txn, i, rng_below(rng, 100) < share);
    for (unsigned i = 0; i < KEYS; i++)
        model[i].always = model[i].ever = model[i].now;
}

/* Often among the keys that were passed over a moment ago. */
static void change_some(MDB_txn *txn, struct rng *rng, const struct page_place *place)
{
    unsigned count = (unsigned)rng_below(rng, CHANGES_MAX);
    unsigned near =
        place->last_len > 2 ? (unsigned)strtoul((const char *)place->last + 2, NULL, 10) : 0;
    for (unsigned i = 0; i < count; i++) {
        unsigned number = (unsigned)rng_below(rng, KEYS);
        if (rng_below(rng, 2) == 0)
            number = (near + (unsigned)rng_below(rng, 9) + KEYS - 4) % KEYS;
        change(txn, number, rng_below(rng, 2) == 0);
    }
}

/* One request; the steps that it took. The last one's transaction is left open. */
static unsigned walk(struct page *page, struct rng *rng, MDB_txn **txn)
{
    struct page_place place = {0};
    struct page next = *page;
    for (unsigned steps = 1;; steps++) {
        *page = next;
        if (steps > 1)
            page_resume(page, &place);
        cr_assert_eq(value_scan(*txn, map_database(map, MAP_VALUES_DB), &scope, &page->range,
                                page_on_key, page),
                     0);
        cr_assert_eq(page->error, 0);
        if (!page->is_unfinished)
            return steps;
        place = page->place;
        place.last[place.last_len] = '\0';
        change_some(*txn, rng, &place);
        cr_assert_eq(map_write_commit(map, ++applied), 0);
        cr_assert_eq(map_write_begin(map, txn), 0);
    }
}

/* The page is what the map holds now, from its first key on, up to the limit. */
static void check_page(const struct page *page, const unsigned *found, uint64_t seed)
{
    unsigned at = page->count > 0 ? found[0] : KEYS, count = 0;
    for (; at < KEYS && count < page->limit; at++) {
        if (model[at].now)
            cr_assert_eq(found[count++], at, "seed %lu", seed);
    }
    cr_assert_eq(count, page->count, "seed %lu", seed);
    bool more = false;
    for (; at < KEYS; at++)
        more = more || model[at].now;
    cr_assert_eq(page->has_more, more, "seed %lu", seed);
}

/* So many keys were passed over, each of which was there at some moment, and none that was there
 * all the time is left out. */
static void check_offset(const struct page *page, const unsigned *found, uint64_t seed)
{
    unsigned always = 0, ever = 0, end = page->count > 0 ? found[0] : KEYS;
    for (unsigned i = 0; i < end; i++) {
        always += model[i].always;
        ever += model[i].ever;
    }
    cr_assert_leq(always, page->offset, "seed %lu", seed);
    if (page->count > 0)
        cr_assert_geq(ever, page->offset, "seed %lu", seed);
}

static void take_keys(struct buf *out, unsigned found[KEYS])
{
    size_t i;
    json_t *key;
    cr_assert_eq(buf_append_text(out, "]"), 0);
    json_t *keys = json_loadb((const char *)out->data, out->len, 0, NULL);
    cr_assert_not_null(keys);
    json_array_foreach(keys, i, key) found[i] =
        (unsigned)strtoul(json_string_value(key) + 2, NULL, 10);
    json_decref(keys);
}

static unsigned try_seed(uint64_t seed)
{
    struct rng rng;
    struct buf out;
    MDB_txn *txn;
    unsigned found[KEYS];
    rng_init(&rng, seed);
    buf_init(&out, 1 << 20);
    cr_assert_eq(buf_append_text(&out, "["), 0);
    cr_assert_eq(map_write_begin(map, &txn), 0);
    fill(txn, &rng);
    struct page page = {.out = &out,
                        .range = {.prefix = slice_text("p/")},
                        .offset = rng_below(&rng, KEYS),
                        .limit =
                            1 + rng_below(&rng, 100)}; /* until_ns: each step is over at once */
    unsigned steps = walk(&page, &rng, &txn);
    take_keys(&out, found);
    check_page(&page, found, seed);
    check_offset(&page, found, seed);
    cr_assert_eq(map_write_commit(map, ++applied), 0);
    buf_fini(&out);
    return steps;
}

Test(page, an_offset_in_steps_passes_over_as_many_keys_as_it_names)
{
    unsigned most = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        unsigned steps = try_seed(seed);
        most = steps > most ? steps : most;
    }
    cr_assert_gt(most, 10, "the steps were not small enough to try anything");
}

/* Plays a disk from which each key takes so many reads. Returns the number of items. */
static uint64_t fill_page(long reads)
{
    struct buf out;
    buf_init(&out, 1 << 20);
    cr_assert_eq(buf_append_text(&out, "["), 0);
    struct page page = {.out = &out, .limit = LIMIT_RANGE_ITEMS};
    while (page_add(&page, slice_text("k"), 0, NULL, NULL))
        page.faults -= reads;
    cr_assert(page.has_more);
    buf_fini(&out);
    return page.count;
}

Test(page, only_a_large_page_ends_when_its_keys_come_from_the_disk)
{
    cr_assert_eq(fill_page(0), LIMIT_RANGE_ITEMS);
    cr_assert_eq(fill_page(PAGE_DISK_READS_MAX), LIMIT_SCAN_ITEMS + PAGE_BATCH_KEYS);
}

/* Changes that a map retains: what readers see, what is removed, and what older releases leave. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "base/error.h"
#include "base/os/path.h"
#include "base/rng.h"
#include "shm/map/map_write.h"
#include "shm/records/changes.h"

#define PLENTY (64u << 20)

static char folder[64];
static struct map *map, *reader;
static struct changes changes;
static MDB_txn *txn;

static void load(void)
{
    cr_assert_eq(map_write_begin(map, &txn), 0);
    cr_assert_eq(changes_load(&changes, map, txn), 0);
    map_write_abort(map);
}

static void open_map(enum map_kind kind)
{
    cr_assert_eq(map_open_writer(&map, folder, kind), 0);
    changes.retention_bytes = PLENTY;
    load();
    cr_assert_eq(map_open_reader(&reader, folder, kind), 0);
}

static void init(void)
{
    strcpy(folder, "/tmp/insi-changes-XXXXXX");
    cr_assert_not_null(mkdtemp(folder));
    open_map(MAP_VALUES);
}

static void fini(void)
{
    changes_free(&changes);
    map_close(&reader);
    map_close(&map);
    path_remove_tree(folder);
}

TestSuite(changes, .init = init, .fini = fini, .timeout = 60);

static void begin(void)
{
    cr_assert_eq(map_write_begin(map, &txn), 0);
}

static void commit(uint64_t index)
{
    cr_assert_eq(changes_store(&changes, txn, index), 0);
    cr_assert_eq(map_write_commit(map, index), 0);
}

static void add(const struct change *change)
{
    cr_assert_eq(changes_add(&changes, txn, change), 0);
}

static void add_set(uint64_t index, const char *key, size_t value_len)
{
    static char value[2 * CHANGE_VALUE_BYTES];
    memset(value, (int)('a' + index % 26), value_len);
    add(&(struct change){
        .index = index, .key = slice_text(key), .value = slice_of(value, value_len)});
}

static void expect_retained(uint64_t from, uint64_t to)
{
    uint64_t seen_from, seen_to;
    MDB_txn *read;
    cr_assert_eq(map_read_begin(reader, &read), 0);
    cr_assert_eq(changes_retained(reader, read, &seen_from, &seen_to), 0);
    map_read_end(reader);
    cr_assert_eq(seen_from, from, "from %lu, not %lu", seen_from, from);
    cr_assert_eq(seen_to, to, "to %lu, not %lu", seen_to, to);
}

struct seen {
    unsigned count, most;
    uint64_t first, last;
    struct change list[64];
    char text[64][32];
};

static int see(const struct change *change, void *arg)
{
    struct seen *seen = arg;
    cr_assert_geq(change->index, seen->last);
    seen->first = seen->count == 0 ? change->index : seen->first;
    seen->last = change->index;
    if (seen->count < 64) {
        seen->list[seen->count] = *change;
        memcpy(seen->text[seen->count], change->key.data, change->key.len % 32);
    }
    return ++seen->count == seen->most ? E_CLOSED : 0;
}

static struct seen visit(uint64_t after, unsigned most)
{
    struct seen seen = {.most = most};
    MDB_txn *read;
    cr_assert_eq(map_read_begin(reader, &read), 0);
    cr_assert_eq(changes_visit(reader, read, after, see, &seen), 0);
    map_read_end(reader);
    return seen;
}

Test(changes, are_read_as_they_were_added)
{
    struct scope scopes[] = {{.id = {1}}, {.id = {2}}};
    const struct change all[] = {
        {.index = 3, .scope = scopes[0], .key = slice_text("a"), .value = slice_text("1")},
        {.index = 3, .scope = scopes[0], .key = slice_text("b"), .kind = CHANGE_DELETED},
        {.of = CHANGE_OF_ATOMICS,
         .index = 5,
         .scope = scopes[1],
         .key = slice_text("a"),
         .value = slice_text("12345678")},
        {.of = CHANGE_OF_CACHE,
         .index = 1ull << 41,
         .scope = scopes[1],
         .key = slice_text("c"),
         .value = slice_text(""),
         .deadline_ms = 1234567890123},
        {.of = CHANGE_OF_CACHE,
         .kind = CHANGE_EXPIRED,
         .index = 1ull << 41,
         .scope = scopes[0],
         .key = slice_text("c"),
         .deadline_ms = 77},
    };
    const unsigned count = sizeof(all) / sizeof(all[0]);
    begin();
    for (unsigned i = 0; i < count; i++)
        add(&all[i]);
    commit(1ull << 41);
    expect_retained(0, 1ull << 41);
    struct seen seen = visit(0, 0);
    cr_assert_eq(seen.count, count);
    for (unsigned i = 0; i < count; i++) {
        const struct change *change = &seen.list[i];
        cr_assert_eq(change->of, all[i].of);
        cr_assert_eq(change->kind, all[i].kind);
        cr_assert_eq(change->index, all[i].index);
        cr_assert_eq(change->deadline_ms, all[i].deadline_ms);
        cr_assert_eq(change->value.len, all[i].value.len);
        cr_assert_eq(memcmp(&change->scope, &all[i].scope, SCOPE_BYTES), 0);
        cr_assert_eq(memcmp(seen.text[i], all[i].key.data, all[i].key.len), 0);
    }
    cr_assert_eq(visit(3, 0).count, 3);
    cr_assert_eq(visit(4, 0).count, 3);
    cr_assert_eq(visit(5, 1).count, 1);
    cr_assert_eq(visit(1ull << 41, 0).count, 0);
}

Test(changes, with_a_large_value_refer_to_the_map)
{
    begin();
    add_set(1, "small", CHANGE_VALUE_BYTES);
    add_set(2, "large", CHANGE_VALUE_BYTES + 1);
    commit(2);
    struct seen seen = visit(0, 0);
    cr_assert_eq(seen.count, 2);
    cr_assert_eq(seen.list[0].kind, CHANGE_SET);
    cr_assert_eq(seen.list[0].value.len, CHANGE_VALUE_BYTES);
    cr_assert_eq(seen.list[1].kind, CHANGE_VALUE_IN_MAP);
    cr_assert_eq(seen.list[1].value.len, 0);
}

Test(changes, of_a_large_entry_refer_to_the_map_and_push_out_no_others)
{
    changes.retention_bytes = 2u << 20;
    begin();
    add_set(1, "quiet", 1);
    for (unsigned i = 0; i < 1000; i++)
        add_set(2, "page", CHANGE_VALUE_BYTES);
    add_set(3, "page", CHANGE_VALUE_BYTES);
    commit(3);
    expect_retained(0, 3);
    cr_assert_eq(visit(2, 0).list[0].kind, CHANGE_SET);
}

/* Entries with any number of changes of any size, in transactions of any length. */
Test(changes, are_found_after_any_index)
{
    struct rng rng;
    unsigned counts[500] = {0};
    rng_init(&rng, 4711);
    for (uint64_t index = 1; index < 500;) {
        begin();
        for (uint64_t end = index + 1 + rng_below(&rng, 20); index < end && index < 500; index++) {
            counts[index] = (unsigned)rng_below(&rng, rng_below(&rng, 20) == 0 ? 100 : 3);
            for (unsigned i = 0; i < counts[index]; i++)
                add_set(index, "key", rng_below(&rng, rng_below(&rng, 9) == 0 ? 5000 : 60));
        }
        commit(index - 1);
    }
    expect_retained(0, 499);
    unsigned after = 0;
    for (uint64_t index = 500; index-- > 0;) {
        cr_assert_eq(visit(index, 0).count, after, "after %lu", index);
        after += counts[index];
    }
}

static uint64_t size(void)
{
    MDB_stat stat;
    begin();
    cr_assert_eq(mdb_stat(txn, map_database(map, MAP_CHANGES), &stat), 0);
    map_write_abort(map);
    return stat.ms_psize * (stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages);
}

Test(changes, are_retained_within_the_retention)
{
    changes.retention_bytes = 256 << 10;
    for (uint64_t index = 1; index <= 20000; index++) {
        begin();
        add_set(index, "key", index % 7 == 0 ? 3000 : 10);
        commit(index);
    }
    cr_assert_leq(size(), 256 << 10);
    cr_assert_geq(size(), 240 << 10);
    struct seen seen = visit(0, 0);
    cr_assert_eq(seen.last, 20000);
    cr_assert_eq(seen.count, 20000 - seen.first + 1);
    expect_retained(seen.first - 1, 20000);
    load();
    expect_retained(seen.first - 1, 20000);
}

Test(changes, of_too_many_keys_at_once_are_not_retained)
{
    changes.retention_bytes = 256 << 10;
    begin();
    add_set(1, "before", 10);
    commit(1);
    begin();
    add_set(2, "before", 10);
    for (unsigned i = 0; i < 3000; i++)
        add_set(3, "key", 100);
    add_set(4, "after", 10);
    commit(5);
    expect_retained(3, 5);
    cr_assert_eq(visit(3, 0).count, 1);
    for (uint64_t index = 6; index < 20; index++) {
        begin();
        commit(index);
    }
    cr_assert_eq(visit(0, 0).count, 1); /* the others have been removed */
    expect_retained(3, 19);
}

Test(changes, are_removed_in_steps_after_a_change_of_the_setting)
{
    begin();
    for (uint64_t index = 1; index <= 10000; index++)
        add_set(index, "key", 100);
    commit(10000);
    uint64_t before = size();
    changes.retention_bytes = 64 << 10;
    begin();
    commit(10001);
    cr_assert_lt(size(), before);
    cr_assert_gt(size(), before - 3ul * CHANGES_STEP_BYTES);
    for (uint64_t index = 10002; index < 10050; index++) {
        begin();
        commit(index);
    }
    cr_assert_leq(size(), 64 << 10);
}

/* An older release writes entries and knows nothing of changes. */
Test(changes, end_where_somebody_else_wrote)
{
    begin();
    add_set(1, "a", 10);
    commit(1);
    begin();
    cr_assert_eq(map_write_commit(map, 2), 0);
    expect_retained(2, 2);
    load();
    begin();
    add_set(3, "b", 10);
    commit(3);
    expect_retained(2, 3);
    struct seen seen = visit(0, 0);
    cr_assert_eq(seen.count, 1);
    cr_assert_eq(seen.first, 3);
}

/* Its compaction leaves out a database that it does not know, but keeps all of "meta". */
Test(changes, end_where_somebody_else_removed_them)
{
    begin();
    for (unsigned i = 0; i < 100; i++)
        add_set(1, "a", 100);
    commit(1);
    begin();
    cr_assert_eq(mdb_drop(txn, map_database(map, MAP_CHANGES), 0), 0);
    cr_assert_eq(map_write_commit(map, 1), 0);
    expect_retained(1, 1);
    load();
    begin();
    add_set(2, "b", 10);
    commit(2);
    expect_retained(1, 2);
}

Test(changes, are_missing_until_the_worker_has_opened_an_older_map)
{
    begin();
    cr_assert_eq(mdb_drop(txn, map_database(map, MAP_CHANGES), 1), 0);
    cr_assert_eq(map_write_commit(map, 7), 0);
    map_close(&reader); /* not earlier: LMDB 0.9.31 then destroys this process's lock for writing */
    map_close(&map);
    cr_assert_eq(map_open_reader(&reader, folder, MAP_VALUES), E_NOT_FOUND);
    open_map(MAP_VALUES);
    expect_retained(7, 7);
    cr_assert_eq(visit(0, 0).count, 0);
}

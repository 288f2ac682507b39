/* The changes that storage reports to watchers of values and atomics. */
#include <stdio.h>
#include <string.h>

#include "base/rng.h"
#include "storing.h"
#include "tests/unit/worker/changed.h"
#include "tests/unit/worker/rewriting.h"

TestSuite(changes, .init = storing_init, .fini = storing_fini, .timeout = 60);

static void expect(const char *changes)
{
    storing_commit();
    changed_expect(applier.map, changes);
}

Test(changes, of_values_come_with_their_index)
{
    cr_assert_eq(set("a", "1"), 0);
    cr_assert_eq(setnx("b", "2"), 0);
    cr_assert_eq(cas("a", "1", "3"), 0);
    cr_assert_eq(bump("a", 4), 0);
    cr_assert_eq(delete("b"), 0);
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_VALUE_APPEND,
                                         .scope = scope,
                                         .key = slice_text("a"),
                                         .value = slice_text("!"),
                                         .limit_bytes = 100}),
                 0);
    expect("1 a=1, 2 b=2, 3 a=3, 4 a=7, 5 b deleted, 6 a=7!");
}

Test(changes, are_only_what_a_command_has_changed)
{
    cr_assert_eq(set("a", "x"), 0);
    cr_assert_eq(delete("b"), 0);
    cr_assert_eq(setnx("a", "2"), E_CONFLICT);
    cr_assert_eq(cas("a", "1", "3"), E_CONFLICT);
    cr_assert_eq(bump("a", 4), E_NOT_A_NUMBER);
    expect("1 a=x");
    storing_restart();
    cr_assert_eq(changed_from(applier.map), 0);
    expect("1 a=x");
}

Test(changes, of_atomics_have_their_number)
{
    struct command command = {
        .operation = COMMAND_ATOMIC_NEW, .scope = scope, .key = slice_text("n")};
    cr_assert_eq(apply(&command), 0);
    cr_assert_eq(apply(&command), E_CONFLICT);
    command.operation = COMMAND_ATOMIC_ADD;
    command.delta = 300;
    cr_assert_eq(apply(&command), 0);
    command.operation = COMMAND_ATOMIC_ADD_EXACT;
    command.delta = -301;
    cr_assert_eq(apply(&command), E_CONFLICT);
    command.operation = COMMAND_ATOMIC_DELETE;
    command.delta = 0;
    cr_assert_eq(apply(&command), 0);
    cr_assert_eq(apply(&command), 0);
    expect("1 atomic n=0, 3 atomic n=300, 5 atomic n deleted");
}

/* ---- whatever happens to the map ---- */

#define STEPS 6000

static struct {
    uint64_t index;
    char text[64];
} made[2 * STEPS]; /* every change of the log */
static unsigned made_count;
static uint64_t found_count;

static void expect_all_retained(void)
{
    static char expected[64 << 10];
    uint64_t from = changed_from(applier.map);
    size_t len = 0;
    expected[0] = '\0';
    for (unsigned i = 0; i < made_count; i++) {
        if (made[i].index <= from)
            continue;
        len += (size_t)snprintf(expected + len, sizeof(expected) - len, "%s%s", len > 0 ? ", " : "",
                                made[i].text);
        cr_assert_lt(len, sizeof(expected));
        found_count++;
    }
    const char *seen = changed_after(applier.map, from);
    cr_assert_str_eq(seen, expected, "after %lu:\n%s\nnot\n%s", from, seen, expected);
}

static void note_set(const char *key, const char *value)
{
    made[made_count].index = next_index;
    snprintf(made[made_count++].text, sizeof(made[0].text), "%lu %s=%s", next_index, key, value);
}

static void set_some(struct rng *rng)
{
    char key[8], value[32];
    snprintf(key, sizeof(key), "key%u", (unsigned)rng_below(rng, 50));
    memset(value, 'v', sizeof(value));
    value[rng_below(rng, sizeof(value))] = '\0';
    value[sizeof(value) - 1] = '\0';
    note_set(key, value);
    cr_assert_eq(set(key, value), 0);
}

/* A release that does not know changes. */
static void write_as_before(void)
{
    const struct value_view view = {.data = slice_text("old"), .index = next_index};
    MDB_txn *txn;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(value_put(txn, storage.values, &scope, slice_text("key0"), &view, false), 0);
    note_set("key0", "old");
    cr_assert_eq(map_write_commit(applier.map, next_index), 0);
    storing_restart();
}

static void compact_as_before(void)
{
    MDB_txn *txn;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(mdb_drop(txn, map_database(applier.map, MAP_CHANGES), 0), 0);
    cr_assert_eq(map_write_commit(applier.map, next_index - 1), 0);
    storing_restart();
}

static void be_killed(void)
{
    storing_restart();
    while (made_count > 0 && made[made_count - 1].index >= next_index)
        made_count--;
}

Test(changes, are_all_there_or_known_to_be_missing)
{
    struct rng rng;
    rng_init(&rng, 12);
    rewriting_begin(12);
    for (unsigned i = 0; i < STEPS; i++) {
        applier.changes.retention_bytes = i % 1000 < 500 ? 1 << 20 : 24 << 10;
        set_some(&rng);
        if (rng_below(&rng, 5) == 0)
            storing_commit();
        rewriting_step(applier.map);
        uint64_t chance = rng_below(&rng, 400);
        if (chance == 0)
            write_as_before();
        else if (chance == 1)
            compact_as_before();
        else if (chance < 10)
            be_killed();
        if (applier.txn == NULL)
            expect_all_retained();
    }
    cr_assert_gt(rewriting_compactions, 3);
    cr_assert_gt(found_count, 10ul * STEPS);
    storing_commit(); /* a compaction that is under way ends only between transactions */
    rewriting_end();
}

/* The changes that cacheq reports to watchers of the cache. */
#include <stdio.h>
#include <string.h>

#include "caching.h"
#include "leasing.h"
#include "tests/unit/worker/changed.h"

TestSuite(changes, .init = caching_init, .fini = caching_fini, .timeout = 60);

static void expect(const char *changes)
{
    caching_commit();
    changed_expect(applier.map, changes);
}

/* caching_init has opened two sessions, at 100000 ms. */
Test(changes, of_entries_have_their_deadlines)
{
    raise_level();
    cr_assert_eq(set("a", "1", 1000), 0);
    cr_assert_eq(setnx("a", "2", 1000), E_CONFLICT);
    cr_assert_eq(cas("a", "1", "3", 2000), 0);
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_CACHE_BUMP,
                                         .scope = scope,
                                         .key = slice_text("a"),
                                         .delta = 2,
                                         .ttl_ms = 77,
                                         .limit_bytes = LIMIT_NONE}),
                 0);
    cr_assert_eq(cache_del("a"), 0);
    cr_assert_eq(cache_del("a"), 0);
    expect("4 cache a=1 until 101000, 6 cache a=3 until 102000, 7 cache a=5 until 102000, "
           "8 cache a deleted");
}

Test(changes, report_expired_entries_when_they_are_removed)
{
    cr_assert_eq(set("a", "1", 1000), 0);
    cr_assert_eq(set("b", "2", 2000), 0);
    now_ms += 1500;
    cr_assert_eq(expire(), 0);
    now_ms += 1000;
    cr_assert_eq(cache_del("b"), 0);
    expect("3 cache a=1 until 101000, 4 cache b=2 until 102000, 5 cache a expired at 101000, "
           "6 cache b expired at 102000");
}

Test(changes, of_queues_do_not_exist)
{
    cr_assert_eq(queue_new("q"), 0);
    cr_assert_eq(push("q", "item"), 0);
    cr_assert_eq(pop("q"), 0);
    expect("");
    cr_assert_eq(changed_from(applier.map), 0);
}

Test(changes, are_not_in_snapshots)
{
    cr_assert_eq(set("a", "1", 1000), 0);
    caching_move();
    expect("");
    cr_assert_eq(changed_from(applier.map), 3);
    cr_assert_eq(set("a", "2", 1000), 0);
    expect("4 cache a=2 until 101000");
    cr_assert_eq(changed_from(applier.map), 3);
}

static int apply_at_level_3(struct command command)
{
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = 3}), 0);
    command.scope = scope;
    return apply(&command);
}

Test(changes, of_a_touch_have_the_value_and_the_new_deadline)
{
    const struct command touch = {
        .operation = COMMAND_CACHE_TOUCH, .key = slice_text("a"), .ttl_ms = 5000};
    cr_assert_eq(set("a", "1", 1000), 0);
    const uint64_t used_bytes = cacheq.used_bytes;
    cr_assert_eq(apply_at_level_3(touch), 0);
    expect("3 cache a=1 until 101000, 5 cache a=1 until 105000");
    cr_assert_eq(cacheq.used_bytes, used_bytes);
    cr_assert_eq(count(cacheq.deadlines), 1);
    now_ms += 5000;
    cr_assert_eq(apply_at_level_3(touch), E_NOT_FOUND);
}

Test(changes, of_a_deleted_prefix_distinguish_expired_entries)
{
    cr_assert_eq(set("p1", "1", 1000), 0);
    cr_assert_eq(set("p2", "2", 2000), 0);
    now_ms += 1000;
    cr_assert_eq(apply_at_level_3((struct command){.operation = COMMAND_CACHE_DELETE_PREFIX,
                                                   .prefix = slice_text("p")}),
                 0);
    cr_assert_eq(last_detail[0], 1, "only the live entry counts");
    expect("3 cache p1=1 until 101000, 4 cache p2=2 until 102000, "
           "6 cache p1 expired at 101000, 6 cache p2 deleted");
    cr_assert_eq(cacheq.used_bytes, 0);
    cr_assert_eq(count(cacheq.deadlines), 0);
}

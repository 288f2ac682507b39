/* The date that people are shown follows the members' wall clocks, and no single one. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "procs/raft/clock/wall_clocks.h"

static struct wall_clocks clocks;
static uint64_t now_ns = 100 * NS_PER_S;

static void hear(uint64_t id, int64_t ahead_ms)
{
    wall_clocks_note(&clocks, id, ahead_ms, now_ns);
}

Test(wall_clocks, a_node_alone_goes_by_its_own)
{
    hear(1, 7200000);
    cr_assert(wall_clocks_settle(&clocks, 1, now_ns));
    cr_assert_eq(clocks.shift_ms, 7200000);
    hear(1, 0); /* it was put right */
    cr_assert(wall_clocks_settle(&clocks, 1, now_ns));
    cr_assert_eq(clocks.shift_ms, 0);
}

Test(wall_clocks, the_median_counts)
{
    hear(1, 7200000);
    cr_assert_not(wall_clocks_settle(&clocks, 3, now_ns), "one of three");
    cr_assert_not(clocks.has_shift);
    hear(2, 3);
    hear(3, -100);
    cr_assert(wall_clocks_settle(&clocks, 3, now_ns));
    cr_assert_eq(clocks.shift_ms, 3);
}

Test(wall_clocks, two_that_disagree_move_nothing)
{
    hear(1, 5);
    cr_assert(wall_clocks_settle(&clocks, 1, now_ns));
    hear(2, 7200000);
    cr_assert_not(wall_clocks_settle(&clocks, 2, now_ns));
    cr_assert_eq(clocks.shift_ms, 5);
    hear(1, 3600000);
    cr_assert(wall_clocks_settle(&clocks, 2, now_ns), "both say that it is later");
    cr_assert_eq(clocks.shift_ms, 3600000);
}

Test(wall_clocks, small_differences_are_left_alone)
{
    hear(1, 100);
    wall_clocks_settle(&clocks, 1, now_ns);
    hear(1, 100 + WALL_CLOCKS_TOLERANCE_MS);
    cr_assert_not(wall_clocks_settle(&clocks, 1, now_ns));
    hear(1, 100 + WALL_CLOCKS_TOLERANCE_MS + 1);
    cr_assert(wall_clocks_settle(&clocks, 1, now_ns));
    cr_assert_eq(clocks.shift_ms, 100 + WALL_CLOCKS_TOLERANCE_MS + 1);
}

Test(wall_clocks, reports_of_long_ago_and_of_others_do_not_count)
{
    const uint64_t voters[] = {1, 2, 3};
    hear(1, 0);
    hear(2, 0);
    hear(9, 5000); /* a learner */
    wall_clocks_keep(&clocks, voters, 3);
    cr_assert_eq(clocks.count, 2);
    cr_assert(wall_clocks_settle(&clocks, 3, now_ns));
    now_ns += WALL_CLOCKS_KEEP_NS + 1;
    hear(1, 9000);
    cr_assert_not(wall_clocks_settle(&clocks, 3, now_ns));
    cr_assert_eq(clocks.shift_ms, 0);
}

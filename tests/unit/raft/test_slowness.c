/* When a slow leader hands over, and to whom. */
#include <criterion/criterion.h>

#include "procs/raft/members/slowness.h"

#define SILENT 0
#define QUEUED 100000

static struct slowness slowness;
static uint64_t now_ns = NS_PER_S, done;

/* A second in which members 1 and 2 report, and the leader works on a long queue. Returns the
 * member that should lead. */
static uint64_t second(uint64_t step_ms, uint64_t first_ms, uint64_t second_ms)
{
    for (uint64_t ms = 0; ms < 1000; ms += step_ms) {
        slowness_note(&slowness.workers, done, done + QUEUED, now_ns);
        now_ns += step_ms * NS_PER_MS;
        done++;
    }
    slowness_note(&slowness.workers, done, done, now_ns);
    if (first_ms != SILENT)
        slowness_note_report(&slowness, 1, first_ms * NS_PER_MS, now_ns);
    slowness_note_report(&slowness, 2, second_ms * NS_PER_MS, now_ns);
    slowness_tick(&slowness, now_ns);
    const struct slowness_member *chosen = slowness_choose(&slowness);
    return chosen ? chosen->id : RAFT_NONE;
}

static void expect_handover_after(unsigned seconds)
{
    for (unsigned i = 1; i < seconds; i++)
        cr_assert_eq(second(250, 20, 5), RAFT_NONE);
    cr_assert_eq(second(250, 20, 5), 2);
    slowness_note_attempt(&slowness, now_ns);
}

Test(slowness, the_fastest_member_leads_and_repeated_attempts_back_off)
{
    expect_handover_after(5);
    expect_handover_after(10);
    expect_handover_after(20);
    now_ns += SLOWNESS_FORGET_NS;
    expect_handover_after(5);
}

Test(slowness, a_cluster_that_is_slow_everywhere_keeps_its_leader)
{
    for (unsigned i = 0; i < 60; i++)
        cr_assert_eq(second(500, 500, 200), RAFT_NONE);
}

Test(slowness, a_long_queue_and_single_stalls_are_no_reason)
{
    for (unsigned i = 0; i < 60; i++)
        cr_assert_eq(second(i % 3 == 0 ? 500 : 50, 1, 1), RAFT_NONE);
}

Test(slowness, a_member_that_no_longer_reports_is_not_chosen)
{
    for (unsigned i = 0; i < 60; i++)
        cr_assert_eq(second(500, i == 0 ? 1 : SILENT, 500), RAFT_NONE);
}

Test(slowness, idle_seconds_do_not_count)
{
    cr_assert_eq(second(500, 1, 1), RAFT_NONE);
    for (unsigned i = 0; i < 60; i++) {
        now_ns += NS_PER_S;
        slowness_note_report(&slowness, 1, NS_PER_MS, now_ns);
        slowness_tick(&slowness, now_ns);
        cr_assert_null(slowness_choose(&slowness));
    }
}

Test(slowness, a_disk_that_hangs_is_slow_before_it_answers)
{
    slowness_note(&slowness.disk, 0, 1, now_ns);
    slowness_tick(&slowness, now_ns + NS_PER_S);
    cr_assert_eq(slowness.delay_ns, NS_PER_S);
}

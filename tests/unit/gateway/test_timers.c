/* test_timers.c - timers and waits: what fires when, and what a holder sees of its wait. */
#include <criterion/criterion.h>

#include "procs/gateway/loop/wait.h"
#include "tests/unit/gateway/fake_time.h"

struct named {
    struct timer timer;
    char name;
    struct timer *clears, *sets; /* when it fires */
};

static struct named a, b, c;
static char fired[16];
static unsigned fired_count;

static void on_fire(void *arg)
{
    struct named *named = arg;
    cr_assert_not(timer_is_set(&named->timer));
    fired[fired_count++] = named->name;
    if (named->clears != NULL)
        timer_clear(named->clears);
    if (named->sets != NULL)
        timer_set_by(named->sets, 0);
}

static void start(void)
{
    struct named *all[] = {&a, &b, &c};
    fake_time_start();
    for (unsigned i = 0; i < 3; i++) {
        all[i]->name = (char)('a' + i);
        timer_init(&all[i]->timer, &fake_timers, on_fire, all[i]);
    }
}

TestSuite(timers, .init = start);

Test(timers, each_fires_once_at_its_time_and_the_earliest_first)
{
    timer_set(&a.timer, fake_now_ns + 30);
    timer_set(&b.timer, fake_now_ns + 10);
    timer_set(&c.timer, fake_now_ns + 20);
    fake_time_pass(9);
    cr_assert_str_eq(fired, "");
    fake_time_pass(1);
    cr_assert_str_eq(fired, "b");
    fake_time_pass(100);
    cr_assert_str_eq(fired, "bca");
    cr_assert_eq(fake_time_next_ns(), TIMER_NEVER);
}

Test(timers, set_moves_a_timer_both_ways_and_set_by_only_forward)
{
    timer_set(&a.timer, fake_now_ns + 10);
    timer_set_by(&a.timer, fake_now_ns + 20);
    cr_assert_eq(fake_time_next_ns(), fake_now_ns + 10);
    timer_set(&a.timer, fake_now_ns + 20);
    cr_assert_eq(fake_time_next_ns(), fake_now_ns + 20);
    timer_set_by(&a.timer, fake_now_ns + 5);
    cr_assert_eq(fake_time_next_ns(), fake_now_ns + 5);
    timer_set(&a.timer, TIMER_NEVER);
    cr_assert_eq(fake_time_next_ns(), TIMER_NEVER);
}

Test(timers, a_timer_that_is_cleared_during_the_run_does_not_fire)
{
    a.clears = &b.timer;
    timer_set(&a.timer, 1);
    timer_set(&b.timer, 2);
    timer_set(&c.timer, 3);
    timers_run(&fake_timers);
    cr_assert_str_eq(fired, "ac");
}

Test(timers, a_timer_that_sets_itself_waits_for_the_next_run_and_starves_nobody)
{
    a.sets = &a.timer;
    b.sets = &c.timer; /* which is due already, and stays in this run */
    timer_set(&a.timer, 0);
    timer_set(&b.timer, fake_now_ns - 1);
    timer_set(&c.timer, fake_now_ns);
    timers_run(&fake_timers);
    cr_assert_str_eq(fired, "abc");
    timers_run(&fake_timers);
    cr_assert_str_eq(fired, "abca");
}

/* ---- waits ---- */

static unsigned cancelled, expired;

static void on_cancel(void *arg)
{
    (void)arg; /* the work continues */
    cancelled++;
}

static void on_expire(void *arg)
{
    expired++;
    wait_end(arg);
}

static const struct wait_kind kind = {.cancel = on_cancel, .expire = on_expire};

Test(timers, a_wait_that_has_ended_is_neither_held_nor_cancelled_nor_expired)
{
    struct wait wait, *held;
    wait_begin(&wait, &kind, &wait, &fake_timers, fake_now_ns + 10);
    wait_hold(&wait, &held);
    cr_assert_eq(held, &wait);
    wait_end(&wait);
    cr_assert_null(held);
    wait_cancel(held);
    wait_cancel(&wait);
    fake_time_pass(10);
    cr_assert_eq(cancelled + expired, 0);
}

Test(timers, a_cancelled_wait_forgets_its_holder_and_keeps_its_deadline)
{
    struct wait wait, other, *held;
    wait_begin(&wait, &kind, &wait, &fake_timers, fake_now_ns + 10);
    wait_hold(&wait, &held);
    wait_cancel(held);
    cr_assert_eq(cancelled, 1);
    cr_assert_null(held);
    held = &other;
    fake_time_pass(10);
    cr_assert_eq(expired, 1);
    cr_assert_eq(held, &other);
}

Test(timers, deadlines_that_are_cut_fire_early_and_other_timers_do_not)
{
    const uint64_t now_ns = timers_now(&fake_timers);
    a.timer.is_deadline = c.timer.is_deadline = true;
    timer_set(&a.timer, now_ns + 100);
    timer_set(&b.timer, now_ns + 50);
    timers_cut_deadlines(&fake_timers, now_ns + 10);
    timer_set(&c.timer, now_ns + 100);
    fake_time_pass(9);
    cr_assert_eq(fired_count, 0);
    fake_time_pass(1);
    cr_assert_eq(fired_count, 2);
    cr_assert(timer_is_set(&b.timer));
}

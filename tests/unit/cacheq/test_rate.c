/* Rate limits and pause_for. */
#include "base/version.h"
#include "steering.h"

#define MINUTE_MS 60000UL

static void start(void)
{
    steering_init();
    raise_to(RATE_LIMIT_LEVEL);
}

TestSuite(rate_below_its_level, .init = steering_init, .fini = caching_fini, .timeout = 60);
TestSuite(rate, .init = start, .fini = caching_fini, .timeout = 60);

static int set_rate(const char *key, uint64_t limit, uint64_t per_ms)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, key);
    command.rate_limit = limit;
    command.rate_ms = per_ms;
    return apply(&command);
}

static int pause_for(uint64_t ms, enum command_pause pause)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    command.pause_ms = ms;
    command.pause = pause;
    return apply(&command);
}

static void push_letters(const char *letters)
{
    for (; *letters != '\0'; letters++)
        cr_assert_eq(push("q", (char[]){*letters, '\0'}), 0);
}

static void expect_lack(enum queue_lack lack)
{
    cr_assert_eq(pop("q"), E_QUEUE_EMPTY);
    cr_assert_eq(last_detail[0], (char)lack);
}

Test(rate_below_its_level, the_settings_are_refused)
{
    raise_to(RATE_LIMIT_LEVEL - 1);
    cr_assert_eq(set_rate("q", 1, 1000), E_BAD_COMMAND);
    cr_assert_eq(pause_for(1000, COMMAND_PAUSE_KEPT), E_BAD_COMMAND);
}

Test(rate, a_limit_and_its_window_come_together)
{
    cr_assert_eq(set_rate("q", 1, 0), E_BAD_COMMAND);
    cr_assert_eq(set_rate("q", 0, 1), E_BAD_COMMAND);
}

Test(rate, every_kind_of_delivery_counts_until_it_has_left_the_window)
{
    cr_assert_eq(set_rate("q", 5, MINUTE_MS), 0);
    (void)begin_to_wait(SESSION_A, "q", 1000);
    (void)wait_to_take(SESSION_B, "q", 1000, 2 * MINUTE_MS);
    push_letters("abcdefg");
    cr_assert_eq(pop("q"), 0);
    cr_assert_str_eq(take("q", 0, 1), "d/1");
    cr_assert_str_eq(take("q", 2 * MINUTE_MS, 10), "e/1");
    cr_assert_eq(give_back("q", leases[0]), 0);
    caching_commit();
    caching_restart();
    elapse(MINUTE_MS - 1);
    expect_lack(QUEUE_LACK_RATE_LIMIT);
    cr_assert_str_eq(peek("q"), "e");
    elapse(1);
    cr_assert_str_eq(take("q", LEASE_MS, 10), "e/1,f/1,g/1");
}

Test(rate, a_repeated_pop_and_an_extend_do_not_count)
{
    cr_assert_eq(set_rate("q", 2, MINUTE_MS), 0);
    push_letters("abc");
    cr_assert_str_eq(take_once("once", 1, "q", 1000, 1), "a/1");
    cr_assert_str_eq(take_once("once", 1, "q", 1000, 1), "a/1");
    elapse(1000);
    cr_assert_eq(extend("q", leases[0], LEASE_MS), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 10), "b/1");
}

Test(rate, only_a_waiter_with_a_ready_item_makes_the_queue_due)
{
    cr_assert_eq(set_rate("q", 1, 1000), 0);
    push_letters("ab");
    cr_assert_eq(pop("q"), 0);
    cr_assert_eq(count(cacheq.wakes), 0);
    (void)begin_to_wait(SESSION_A, "q", 5000);
    cr_assert_eq(cacheq.wake_ms, now_ms + 1000);
    elapse(1000);
    cr_assert_str_eq(finals(), "a:2=b");
    (void)begin_to_wait(SESSION_A, "q", 5000);
    cr_assert_eq(count(cacheq.wakes), 0);
    push_letters("c");
    elapse(1000);
    cr_assert_str_eq(finals(), "a:3=c");
    cr_assert_eq(cacheq.wakings, 2);
}

Test(rate, a_job_from_another_queue_reaches_a_waiter_in_its_time)
{
    cr_assert(set_rate("q", 1, 1000) == 0 && queue_new("other") == 0);
    push_letters("a");
    cr_assert_eq(pop("q"), 0);
    (void)begin_to_wait(SESSION_A, "q", 5000);
    cr_assert_eq(push("other", "moved"), 0);
    cr_assert_eq(move_jobs("other", "q", NULL, 0), 1);
    cr_assert_str_eq(finals(), "");
    elapse(1000);
    cr_assert_str_eq(finals(), "a:2=moved");
}

Test(rate, a_longer_window_keeps_its_precision)
{
    cr_assert_eq(set_rate("q", 17, 15), 0);
    push_letters("abcdefghijklmnopqrstuvwxyz0123456789");
    for (unsigned i = 0; i < 15; i++, now_ms++)
        cr_assert_eq(pop("q"), 0);
    cr_assert_eq(set_rate("q", 17, MINUTE_MS), 0);
    for (unsigned i = 0; i < 2; i++) {
        elapse(MINUTE_MS / 3);
        cr_assert_eq(pop("q"), 0);
    }
    expect_lack(QUEUE_LACK_RATE_LIMIT);
    elapse(MINUTE_MS / 3);
    (void)take("q", 0, 100);
    cr_assert_eq(length("q"), 4);
}

Test(rate, a_limit_counts_for_memory_and_its_removal_forgets_the_past)
{
    const uint64_t used = cacheq.used_bytes, quota = quota_used();
    set_quota(quota);
    cr_assert_eq(set_rate("q", 1, MINUTE_MS), E_QUOTA_EXCEEDED);
    set_quota(QUOTA_NONE);
    cr_assert_eq(set_rate("q", 1, MINUTE_MS), 0);
    cr_assert_eq(cacheq.used_bytes, used + QUEUE_RATE_BYTES);
    cr_assert_eq(quota_used(), quota + QUEUE_RATE_BYTES);
    push_letters("ab");
    cr_assert_eq(pop("q"), 0);
    cr_assert(set_rate("q", QUEUE_RATE_ANY, 0) == 0 && set_rate("q", 1, MINUTE_MS) == 0);
    cr_assert_eq(pop("q"), 0);
    cr_assert_eq(set_rate("q", QUEUE_RATE_ANY, 0), 0);
    cr_assert(cacheq.used_bytes == used && quota_used() == quota);
}

Test(rate, the_later_end_of_a_pause_wins_even_beyond_the_quota)
{
    push_letters("ab");
    set_quota(1);
    cr_assert(pause_for(1500, COMMAND_PAUSE_KEPT) == 0 && pause_for(500, COMMAND_PAUSE_KEPT) == 0);
    (void)begin_to_wait(SESSION_A, "q", 5000);
    elapse(1499);
    expect_lack(QUEUE_LACK_PAUSED);
    elapse(1);
    cr_assert_str_eq(finals(), "a:2=a");
}

Test(rate, a_resume_ends_a_timed_pause_but_its_end_resumes_nothing_else)
{
    push_letters("ab");
    cr_assert_eq(pause_for(MINUTE_MS, COMMAND_PAUSE_KEPT), 0);
    (void)begin_to_wait(SESSION_A, "q", 5000);
    cr_assert_eq(pause_for(100, COMMAND_RESUME), 0);
    cr_assert_str_eq(finals(), "");
    elapse(100);
    cr_assert_str_eq(finals(), "a:2=a");
    cr_assert_eq(pause_for(100, COMMAND_PAUSE), 0);
    elapse(100);
    expect_lack(QUEUE_LACK_PAUSED);
}

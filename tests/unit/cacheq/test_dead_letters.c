/* The default dead-letter queue, when a job goes there unasked, and that a nack is final. */
#include "base/version.h"
#include "steering.h"

static void dead_letters_init(void)
{
    leasing_init();
    raise_to(DEFAULT_DEAD_LEVEL - 1);
}

TestSuite(dead_letters, .init = dead_letters_init, .fini = caching_fini, .timeout = 60);

static void fail_times(const char *key, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        cr_assert_str_not_empty(take(key, LEASE_MS, 1), "attempt %u", i + 1);
        cr_assert_eq(fail(key, leases[0], "no"), 0);
    }
}

static int bury(const char *key)
{
    cr_assert_str_not_empty(take(key, LEASE_MS, 1));
    const struct command command = settle_command(COMMAND_QUEUE_NACK_DEAD, key, leases, 1);
    return apply(&command);
}

Test(dead_letters, a_job_dies_once_it_is_both_old_and_has_failed_often)
{
    raise_to(DEFAULT_DEAD_LEVEL);
    push_job("q", "young", 0);
    fail_times("q", 2 * LIMIT_QUEUE_DEFAULT_ATTEMPTS);
    cr_assert_eq(length("q~dead"), -1);
    elapse(LIMIT_QUEUE_DEFAULT_AGE_MS + 1);
    fail_times("q", 1);
    cr_assert_str_eq(items("q~dead", QUEUE_READY), "young/51!no<q");

    cr_assert_eq(move_jobs("q~dead", "", nullptr, 0), 1);
    fail_times("q", LIMIT_QUEUE_DEFAULT_ATTEMPTS - 1);
    cr_assert_eq(length("q"), 1);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "young/25");
    elapse(LEASE_MS);
    cr_assert(length("q") == 0 && length("q~dead") == 1);
}

Test(dead_letters, a_job_stays_below_the_level_and_with_an_order_key)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push_job("q", "plain", 0);
    elapse(LIMIT_QUEUE_DEFAULT_AGE_MS + 1);
    fail_times("q", LIMIT_QUEUE_DEFAULT_ATTEMPTS + 1);
    cr_assert_eq(bury("q"), E_CONFLICT);
    purge("q");

    raise_to(DEFAULT_DEAD_LEVEL);
    push.order_key = slice_text("o");
    cr_assert_eq(apply(&push), 0);
    elapse(LIMIT_QUEUE_DEFAULT_AGE_MS + 1);
    fail_times("q", LIMIT_QUEUE_DEFAULT_ATTEMPTS + 1);
    cr_assert_eq(length("q~dead"), -1);
    cr_assert_eq(bury("q"), 0);
    cr_assert_eq(length("q~dead"), 1);
}

Test(dead_letters, only_a_name_that_leaves_no_space_for_the_suffix_has_no_default)
{
    raise_to(DEFAULT_DEAD_LEVEL);
    for (size_t len = 475; len <= 476; len++) {
        char key[LIMIT_KEY_BYTES] = "";
        memset(key, 'k', len);
        cr_assert_eq(queue_new(key), 0);
        push_job(key, "job", 0);
        cr_assert_eq(bury(key), len == 475 ? 0 : E_CONFLICT);
    }
}

Test(dead_letters, the_check_of_a_prefix_follows_the_default_queue)
{
    struct command move = move_command("q", "q.in", nullptr, 0);
    move.prefix = slice_text("q");
    cr_assert_eq(queue_new("q.in"), 0);
    cr_assert_eq(queue_set("q.in~dead", -1, -1, "outside"), 0);
    cr_assert_eq(apply(&move), 0);
    raise_to(DEFAULT_DEAD_LEVEL);
    cr_assert_eq(apply(&move), E_OUTSIDE_PREFIX);
}

Test(dead_letters, nothing_but_a_nack_follows_a_nack_of_the_same_attempt)
{
    push_job("q", "old", 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "old/1");
    cr_assert_eq(nack("q", leases[0], 0), 0);
    cr_assert_eq(ack("q", leases[0]), 0);

    raise_to(FINAL_NACK_LEVEL);
    for (unsigned form = 0; form < 8; form++) {
        const uint64_t delay_ms = form & 1 ? 1000 : 0;
        push_job("q", "new", 0);
        cr_assert_str_eq(take("q", LEASE_MS, 1), "new/1");
        if (form & 2)
            elapse(LEASE_MS);
        cr_assert_eq((form & 4 ? refund : nack)("q", leases[0], delay_ms), 0);
        for (unsigned round = 0; round < 2; round++) {
            cr_assert_eq(ack("q", leases[0]), E_NOT_FOUND, "form %u", form);
            cr_assert_eq(extend("q", leases[0], LEASE_MS), E_NOT_FOUND, "form %u", form);
            elapse(delay_ms);
        }
        cr_assert_eq(nack("q", leases[0], 0), 0);
        cr_assert_str_not_empty(take("q", LEASE_MS, 1));
        elapse(LEASE_MS);
        cr_assert_eq(ack("q", leases[0]), 0, "form %u", form);
    }
}

Test(dead_letters, the_delay_of_a_push_is_no_part_of_the_age)
{
    raise_to(DEFAULT_DEAD_LEVEL);
    push_job("q", "planned", 2 * LIMIT_QUEUE_DEFAULT_AGE_MS);
    elapse(2 * LIMIT_QUEUE_DEFAULT_AGE_MS);
    fail_times("q", 2 * LIMIT_QUEUE_DEFAULT_ATTEMPTS);
    elapse(LIMIT_QUEUE_DEFAULT_AGE_MS + 1);
    fail_times("q", 1);
    cr_assert_eq(length("q~dead"), 1);
}

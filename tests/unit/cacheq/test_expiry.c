/* The edges and the costs of expiry, and the origins of dead letters. test_workloads.c
 * tests when jobs expire. */
#include "base/version.h"
#include "ipc/transaction.h"
#include "procs/cacheq/queues/expiries.h"
#include "steering.h"

static void expiry_init(void)
{
    leasing_init();
    raise_to(QUEUE_BOUNDS_LEVEL);
}

TestSuite(expiry, .init = expiry_init, .fini = caching_fini, .timeout = 60);

static void set_expiry(const char *key, uint64_t expire_ms, const char *dead)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, key);
    command.expire_ms = expire_ms;
    command.dead = slice_text(dead);
    cr_assert_eq(apply(&command), 0);
}

static void push_many(const char *key, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (push(key, "old") != 0)
            cr_assert_fail("a push was refused");
    }
}

static void expect_all_freed(void)
{
    cr_assert_eq(purge_scope(&scope, 0), 0);
    sweep_all();
    cr_assert_eq(cacheq.used_bytes + quota_used(), 0);
    cr_assert_eq(count(cacheq.expiry_times) + count(cacheq.origins), 0);
}

Test(expiry, a_pop_expires_a_bounded_number_and_gets_no_job_that_is_a_second_overdue)
{
    const struct command pop = command_for(COMMAND_QUEUE_TAKE, "q");
    raise_to(EXPIRY_LEVEL);
    set_expiry("q", 5000, "dead");
    push_many("q", 5 * WAKE_STEP_PARTS);
    now_ms += 4000;
    cr_assert_eq(push("q", "young"), 0);
    now_ms += 1999;
    cr_assert_str_eq(take("q", 0, 1), "old/1");
    cr_assert_eq(length("dead"), WAKE_STEP_PARTS);
    now_ms++;
    cr_assert(apply(&pop) == E_QUEUE_EMPTY && last_detail[0] == QUEUE_LACK_EXPIRING);
    cr_assert_eq(length("dead"), 2L * WAKE_STEP_PARTS);
    const uint64_t waiter = wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
    elapse(0);
    cr_assert_str_eq(recalled(SESSION_A, waiter), "young/1");
}

/* They have returned before the raise, or while the queue had no expire_after. */
Test(expiry, returned_jobs_without_a_record_delay_no_other_job_and_expire_too)
{
    enum { RETURNED = 2 * WAKE_STEP_PARTS };
    for (unsigned round = 0; round < 2; round++) {
        push_many("q", RETURNED + 1);
        for (unsigned i = 0; i < RETURNED; i += 64)
            (void)take("q", 400, 64);
        elapse(400);
        if (round == 0)
            raise_to(EXPIRY_LEVEL);
        set_expiry("q", 1000, "");
        elapse(599);
        cr_assert_eq(length("q"), RETURNED + 1);
        elapse(1);
        cr_assert_eq(length("q"), RETURNED);
        elapse(399);
        cr_assert_eq(length("q"), RETURNED);
        elapse(1);
        cr_assert(length("q") == 0 && count(cacheq.expiry_times) == 0);
        set_expiry("q", QUEUE_EXPIRE_NEVER, "");
    }
    struct queue_view queue;
    (void)begin_reading("q", &queue);
    end_reading();
    cr_assert_eq(queue.discarded, 2UL * (RETURNED + 1));
    expect_all_freed();
}

Test(expiry, a_merged_push_counts_for_an_expire_after_that_is_set_later)
{
    struct command named = command_for(COMMAND_QUEUE_PUSH_JOB, "q");
    named.unique = named.value = slice_text("u");
    raise_to(EXPIRY_LEVEL);
    cr_assert_eq(apply(&named), 0);
    const uint64_t pushed_ms = now_ms;
    elapse(5000);
    cr_assert_eq(apply(&named), 0);
    set_expiry("q", 1000, "");
    elapse(999);
    cr_assert_eq(ready_since("q"), pushed_ms);
    cr_assert_eq(count(cacheq.expiry_times), 1);
    expect_all_freed();
}

/* The jobs are ready, delayed or blocked, and larger together than a transaction may rewrite. */
Test(expiry, a_merged_push_renews_a_job_without_copying_it)
{
    enum { JOBS = 5, DELAY_MS = 600 };
    static const char value[TRANSACTION_TOUCHED_BYTES / (JOBS - 1)], names[JOBS] = "abcde";
    struct command pushes[JOBS];
    raise_to(EXPIRY_LEVEL);
    set_expiry("q", 1000, "");
    for (unsigned round = 0; round < 3; round++) {
        const uint64_t delay_ms = round == 1 ? DELAY_MS : 0;
        for (unsigned i = 0; i < JOBS; i++) {
            pushes[i] = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
            pushes[i].limit_bytes = 2ull * TRANSACTION_TOUCHED_BYTES;
            pushes[i].unique = slice_of(&names[i], 1);
            pushes[i].order_key = slice_text(round == 2 ? "k" : "");
            pushes[i].delay_ms = delay_ms;
            pushes[i].value = slice_of(value, sizeof(value));
            cr_assert_eq(apply(&pushes[i]), 0);
            pushes[i].value = slice_text("small");
        }
        elapse(500);
        const uint64_t used_bytes = cacheq.used_bytes, quota_bytes = quota_used();
        cr_assert_eq(apply_together(pushes, JOBS), 0);
        cr_assert(cacheq.used_bytes == used_bytes && quota_used() == quota_bytes);
        elapse(100);
        elapse(delay_ms + 899);
        cr_assert_eq(count(cacheq.unique), JOBS);
        elapse(1);
        cr_assert_eq(count(cacheq.unique), 0);
    }
    expect_all_freed();
}

Test(expiry, a_renewal_outlasts_other_changes_of_its_job)
{
    static const struct {
        uint64_t delay_ms;
        int priority;
    } pushes[] = {{300, 0}, {200, 0}, {5000, 0}, {100, 1}, {6000, 0}, {0, 0}, {7000, 0}, {0, 2}};
    struct command named = command_for(COMMAND_QUEUE_PUSH_JOB, "q");
    named.unique = named.value = slice_text("u");
    raise_to(EXPIRY_LEVEL);
    set_expiry("q", 1000, "");
    for (unsigned end = 4; end <= 8; end += 2) {
        for (unsigned i = 0; i < end; i++) {
            named.delay_ms = pushes[i].delay_ms;
            named.priority = pushes[i].priority;
            cr_assert_eq(apply(&named), 0);
        }
        elapse(100);
        elapse(pushes[end - 2].delay_ms + 899);
        cr_assert_eq(length("q"), 1);
        elapse(1);
        cr_assert_eq(length("q"), 0);
    }
}

static void push_keyed(const char *name, uint64_t delay_ms)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    command.unique = command.value = slice_text(name);
    command.order_key = slice_text("k");
    command.delay_ms = delay_ms;
    cr_assert_eq(apply(&command), 0);
}

Test(expiry, the_backlog_of_a_stuck_key_stays_only_for_a_dead_letter_queue)
{
    static const char *const left[] = {"plain,renewed,delayed", "renewed,delayed", "delayed", ""};
    struct command no_dead = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    no_dead.no_dead = true;
    raise_to(EXPIRY_LEVEL);
    set_expiry("q", 1000, "dead");
    push_keyed("stuck", LIMIT_QUEUE_DELAY_MS);
    push_keyed("old", 0);
    elapse(5000);
    cr_assert_str_eq(items("q", QUEUE_BLOCKED), "old");
    cr_assert_eq(apply(&no_dead), 0);
    elapse(0);
    cr_assert_str_eq(items("q", QUEUE_BLOCKED), "");

    push_keyed("plain", 0);
    push_keyed("renewed", 0);
    push_keyed("delayed", 1000);
    elapse(500);
    push_keyed("renewed", 0);
    for (unsigned i = 0; i < 3; i++) {
        elapse(499);
        cr_assert_str_eq(items("q", QUEUE_BLOCKED), left[i]);
        elapse(1);
        cr_assert_str_eq(items("q", QUEUE_BLOCKED), left[i + 1]);
    }
    cr_assert_str_eq(items("q", QUEUE_DELAYED), "stuck");
    expect_all_freed();
}

Test(expiry, from_level_9_on_it_passes_a_bounded_number_of_blocked_jobs_that_last_longer)
{
    static const struct {
        unsigned level, lasting, left;
    } rounds[] = {{EXPIRY_LEVEL, 1, 2},
                  {EXPIRY_DELAY_LEVEL, EXPIRIES_PASSES, EXPIRIES_PASSES},
                  {EXPIRY_DELAY_LEVEL, EXPIRIES_PASSES + 1, EXPIRIES_PASSES + 2}};
    set_expiry("q", 1000, "");
    for (unsigned i = 0; i < 3; i++) {
        raise_to(rounds[i].level);
        push_keyed("stuck", LIMIT_QUEUE_DELAY_MS);
        for (unsigned j = 0; j < rounds[i].lasting; j++)
            push_keyed("", 5000);
        push_keyed("plain", 0);
        elapse(1000);
        cr_assert_eq(count(cacheq.blocked), rounds[i].left);
        elapse(5000);
        cr_assert_eq(count(cacheq.blocked), 0);
    }
    expect_all_freed();
}

Test(expiry, expiry_delay_needs_its_level_and_survives_a_pop_and_a_later_setting)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    command.value = slice_text("eta");
    command.expiry_delay_ms = 5000;
    raise_to(EXPIRY_LEVEL);
    cr_assert_eq(apply(&command), E_BAD_COMMAND);
    raise_to(EXPIRY_DELAY_LEVEL);
    cr_assert(apply(&command) == 0 && apply(&command) == 0);
    push_many("q", 1);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "eta/1");
    cr_assert_eq(give_back("q", leases[0]), 0);
    set_expiry("q", 1000, "");
    elapse(5999);
    cr_assert_str_eq(items("q", QUEUE_READY), "eta,eta");
    elapse(1);
    cr_assert_eq(length("q"), 0);
    expect_all_freed();
}

static void push_with_eta(const char *value, const char *order_key, uint64_t expiry_delay_ms)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    command.value = slice_text(value);
    command.order_key = slice_text(order_key);
    command.delay_ms = 500;
    command.expiry_delay_ms = expiry_delay_ms;
    cr_assert_eq(apply(&command), 0);
}

Test(expiry, a_delayed_job_with_an_expiry_delay_keeps_its_place_and_stops_no_expiry)
{
    raise_to(EXPIRY_DELAY_LEVEL);
    set_expiry("q", 1000, "");
    push_keyed("holder", 0);
    push_with_eta("plain", "", 0);
    push_with_eta("short", "", 1);
    push_with_eta("blocked", "k", 500);
    push_with_eta("long", "", 700);
    cr_assert_str_eq(take("q", 0, 1), "holder/1");
    push_many("q", 1);
    elapse(500);
    cr_assert_str_eq(items("q", QUEUE_READY), "short,blocked,long,old,plain");
    elapse(999);
    cr_assert_str_eq(items("q", QUEUE_READY), "short,blocked,long,plain");
    elapse(1);
    cr_assert_str_eq(items("q", QUEUE_READY), "long");
    elapse(200);
    cr_assert_eq(length("q"), 0);
    expect_all_freed();
}

Test(expiry, an_expiry_delay_without_a_delay_passes_no_job_while_many_delays_end)
{
    struct command second = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    second.value = slice_text("second");
    second.expiry_delay_ms = 1000;
    raise_to(EXPIRY_DELAY_LEVEL);
    for (unsigned i = 0; i < 3 * QUEUE_DUE_PARTS; i++)
        push_with_eta("x", "", 0);
    now_ms += 500;
    cr_assert_eq(push("q", "first"), 0);
    cr_assert_eq(apply(&second), 0);
    elapse(0);
    cr_assert_str_eq(strstr(items("q", QUEUE_READY), "first"), "first,second");
    expect_all_freed();
}

Test(expiry, a_merge_that_ends_a_delay_keeps_the_expiry_delay_and_no_more)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    command.unique = command.value = command.order_key = slice_text("k");
    command.delay_ms = 9000;
    command.expiry_delay_ms = 5000;
    raise_to(EXPIRY_DELAY_LEVEL);
    set_expiry("q", 1000, "");
    push_keyed("stuck", LIMIT_QUEUE_DELAY_MS);
    cr_assert_eq(apply(&command), 0);
    elapse(2000);
    push_keyed("k", 0);
    elapse(3999);
    cr_assert_str_eq(items("q", QUEUE_BLOCKED), "k");
    elapse(1);
    cr_assert_str_eq(items("q", QUEUE_BLOCKED), "");
}

Test(expiry, at_level_8_a_pop_ends_a_renewal)
{
    raise_to(EXPIRY_LEVEL);
    set_expiry("q", 1000, "");
    push_keyed("u", 0);
    push_keyed("u", 5000);
    (void)take("q", LEASE_MS, 1);
    cr_assert_eq(nack("q", leases[0], 0), 0);
    elapse(1000);
    cr_assert_eq(length("q"), 0);
}

Test(expiry, a_ring_comes_to_rest_until_the_job_is_handed_out)
{
    raise_to(EXPIRY_LEVEL);
    set_expiry("q", 1000, "r");
    set_expiry("r", 1000, "q");
    push_many("q", 1);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < EXPIRIES_MOVES; i++) {
            cr_assert_eq(length(i % 2 == 0 ? "q" : "r"), 1);
            elapse(1000);
        }
        elapse(LEASE_MS);
        cr_assert(length("q") == 1 && cacheq.wake_ms == UINT64_MAX);
        cr_assert_str_eq(take("q", LEASE_MS, 1), "old/1");
        cr_assert_eq(nack("q", leases[0], 0), 0);
    }
}

Test(expiry, no_dead_needs_its_level_and_removes_both_settings)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    struct queue_view queue;
    command.no_dead = true;
    cr_assert_eq(queue_set("q", 5, 3, "dead"), 0);
    cr_assert_eq(apply(&command), E_BAD_COMMAND);
    raise_to(EXPIRY_LEVEL);
    cr_assert_eq(apply(&command), 0);
    (void)begin_reading("q", &queue);
    end_reading();
    cr_assert(queue.dead_len == 0 && queue.max_attempts == 0 && queue.lease_ms == 5);
    expect_all_freed();
}

Test(expiry, dead_letters_share_a_long_origin_until_the_last_one_leaves)
{
    char names[2][LIMIT_KEY_BYTES + 1] = {0};
    raise_to(ORIGINS_LEVEL);
    for (unsigned i = 0; i < 2; i++) {
        memset(names[i], 'a' + (int)i, LIMIT_KEY_BYTES);
        set_expiry(names[i], 1000, "dead");
        push_many(names[i], 100);
    }
    const uint64_t pushed_bytes = quota_used();
    elapse(1000);
    cr_assert(length("dead") == 200 && quota_used() < 2 * pushed_bytes);
    cr_assert_eq(count(cacheq.origins), 2);

    cr_assert_eq(pop("dead"), 0);
    (void)take("dead", LEASE_MS, 2);
    cr_assert_eq(ack("dead", leases[0]), 0);
    cr_assert_eq(nack("dead", leases[1], 0), 0);
    cr_assert_eq(move_jobs("dead", "", NULL, 0), 198);
    cr_assert(length(names[0]) + length(names[1]) == 198 && length(names[1]) >= 98);
    cr_assert_eq(count(cacheq.origins), 0);
    elapse(1000);
    expect_all_freed();
}

/* Priorities and names where test_job_model.c does not go: many delays that are due at once, a full
 * cache, made-up ids, and a restore. */
#include "base/version.h"
#include "steering.h"

static void priorities_init(void)
{
    leasing_init();
    raise_to(PRIORITIES_LEVEL);
}

TestSuite(priorities, .init = priorities_init, .fini = caching_fini);
TestSuite(priorities_at_level_3, .init = steering_init, .fini = caching_fini);

static struct command push_command(const char *value, int priority, uint64_t delay_ms)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_JOB, "q");
    command.value = slice_text(value);
    command.priority = priority;
    command.delay_ms = delay_ms;
    return command;
}

static void push_at(const char *value, int priority, uint64_t delay_ms)
{
    const struct command command = push_command(value, priority, delay_ms);
    cr_assert_eq(apply(&command), 0);
}

Test(priorities, a_push_follows_due_delays_unless_it_is_higher_than_all)
{
    for (unsigned i = 0; i < 10 * QUEUE_DUE_PARTS; i++)
        push_at("bulk", -2, 10);
    push_at("early", -1, 20);
    now_ms += 20;
    push_at("late", -1, 0);
    cr_assert_eq(push("q", "plain"), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 2), "plain/1,bulk/1");
    (void)wake();
    cr_assert_str_eq(take("q", LEASE_MS, 3), "early/1,late/1,bulk/1");
}

Test(priorities, a_full_cache_refuses_a_name_only_if_it_is_new)
{
    struct command command = push_command("first", 0, 1000);
    command.unique = slice_text("name");
    cr_assert_eq(apply(&command), 0);
    command.limit_bytes = 1;
    command.delay_ms = 10;
    cr_assert_eq(apply(&command), 0);
    command.unique = slice_text("other");
    cr_assert_eq(apply(&command), E_STORAGE_FULL);
    cr_assert_eq(count(cacheq.unique), 1);
    now_ms += 10;
    cr_assert_str_eq(take("q", LEASE_MS, 2), "first/1");
}

Test(priorities, acks_of_all_priorities_share_their_blocks)
{
    for (int priority = -LIMIT_QUEUE_PRIORITY; priority <= LIMIT_QUEUE_PRIORITY; priority++) {
        push_at("job", priority, 0);
        cr_assert_str_eq(take("q", LEASE_MS, 1), "job/1");
        cr_assert_eq(ack("q", leases[0]), 0);
        const uint64_t index = last_done;
        cr_assert(ack("q", leases[0]) == 0 && last_done == index);
    }
    cr_assert_eq(count(cacheq.acked), 1);
}

/* Release 0.4.0 takes the whole number, so the nodes would disagree. */
Test(priorities_at_level_3, an_id_has_none)
{
    cr_assert_eq(push("q", "job"), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "job/1");
    cr_assert_eq(ack("q", leases[0]), 0);
    leases[0].number += QUEUE_LANE;
    cr_assert_eq(ack("q", leases[0]), E_NOT_FOUND);
}

Test(priorities, ids_work_after_a_restore)
{
    push_at("high", 1, 0); /* which has the highest number */
    push_at("low", -9, 0);
    cr_assert_eq(eras_begin(applier.map, begin_reading(NULL, NULL), next_index, 1ull << 52), 0);
    cr_assert_eq(map_write_commit(applier.map, last_index), 0);
    caching_restart();
    cr_assert_str_eq(take("q", LEASE_MS, 2), "high/1,low/1");
    cr_assert(leases[0].number > 1ull << 62 && leases[0].number <= INT64_MAX);
    cr_assert_eq(nack("q", leases[1], 0), 0);
    for (unsigned i = 0; i < 4; i++)
        cr_assert_eq(ack("q", leases[i % 2]), 0);
    cr_assert_str_eq(lengths("q"), "0 0 0");
}

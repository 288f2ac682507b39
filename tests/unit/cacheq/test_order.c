/* The bounds of order keys and max_leased. test_order_model.c has their rules. */
#include <stdio.h>

#include "base/version.h"
#include "ipc/transaction.h"
#include "steering.h"

static char large[TRANSACTION_TOUCHED_BYTES + 1];

static void order_init(void)
{
    leasing_init();
    raise_to(ORDER_KEYS_LEVEL);
}

TestSuite(order, .init = order_init, .fini = caching_fini, .timeout = 60);

static struct command keyed(const char *order_key, size_t len)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    command.order_key = slice_text(order_key);
    command.value = slice_of(large, len);
    return command;
}

static void push_keyed(unsigned key, size_t len)
{
    char text[16];
    snprintf(text, sizeof(text), "%u", key);
    const struct command command = keyed(text, len);
    if (apply(&command) != 0)
        cr_assert_fail("a push was refused");
}

static void limit_leases(uint64_t most)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    command.max_leased = most;
    cr_assert_eq(apply(&command), 0);
}

/* Acks the holders of 1000 keys, each with two jobs behind it, in one entry. */
static void free_many_keys(void)
{
    static struct command acks[LIMIT_BATCH_ITEMS];
    for (unsigned i = 0; i < 3 * LIMIT_BATCH_ITEMS; i++)
        push_keyed(i % LIMIT_BATCH_ITEMS, 0);
    (void)take("q", LEASE_MS, LIMIT_BATCH_ITEMS);
    struct command all = settle_command(COMMAND_QUEUE_ACK, "q", leases, LIMIT_BATCH_ITEMS);
    for (unsigned i = 0; i < LIMIT_BATCH_ITEMS; i++) {
        acks[i] = all;
        acks[i].leases = slice_cut(&all.leases, LEASE_ID_BYTES);
    }
    cr_assert_eq(apply_together(acks, LIMIT_BATCH_ITEMS), 0);
    cr_assert_eq(length("q"), WAKE_STEP_PARTS);
}

Test(order, an_entry_unblocks_a_part_and_wakes_do_the_rest)
{
    free_many_keys();
    caching_move();
    (void)items("q", QUEUE_BLOCKED);
    cr_assert_eq(remove_jobs("q", listed, 10), 10); /* successors, which pass their keys on */
    while (cacheq.wake_ms <= now_ms)
        cr_assert_leq(wake(), WAKE_STEP_PARTS);
    cr_assert_eq(length("q"), LIMIT_BATCH_ITEMS);
    cr_assert_eq(count(cacheq.blocked), LIMIT_BATCH_ITEMS - 10);
}

Test(order, a_purge_frees_all_keys_at_once_and_their_records_in_steps)
{
    free_many_keys();
    purge("q");
    push_keyed(LIMIT_BATCH_ITEMS - 1, 0);
    cr_assert(pop("q") == 0 && count(cacheq.blocked) > 0);
    sweep_all();
    cr_assert_eq(count(cacheq.blocked) + count(cacheq.order_keys), 0);
    cr_assert_eq(cacheq.used_bytes, strlen("q") + QUEUE_BYTES);
}

Test(order, a_move_takes_a_whole_step_from_one_key)
{
    cr_assert_eq(queue_new("to"), 0);
    for (unsigned i = 0; i < LIMIT_BATCH_ITEMS + 5; i++)
        push_keyed(0, 1);
    cr_assert(move_jobs("q", "to", NULL, 0) == LIMIT_BATCH_ITEMS && last_more());
    cr_assert(move_jobs("q", "to", NULL, 0) == 5 && !last_more());
    cr_assert(length("q") == 0 && length("to") == 1);
}

Test(order, a_large_job_for_a_waiter_does_not_count_for_the_transaction_that_frees_it)
{
    limit_leases(1);
    for (unsigned key = 0; key < 2; key++) { /* it waits for the key, or only for the place */
        push_keyed(0, 1);
        push_keyed(key, sizeof(large));
        (void)take("q", LEASE_MS, 1);
        (void)wait_to_take(SESSION_A, "q", LEASE_MS, LEASE_MS);
        const struct command calls[] = {settle_command(COMMAND_QUEUE_ACK, "q", leases, 1),
                                        keyed("other", 1)};
        cr_assert_eq(apply_together(calls, 2), 0);
        cr_assert_gt(applier.effects.deferred_details.len, sizeof(large));
        purge("q");
    }
}

Test(order, an_ack_pays_for_pushing_its_job_again_but_not_for_more)
{
    push_keyed(0, 10);
    push_keyed(0, 10);
    (void)take("q", LEASE_MS, 1);
    set_quota(1);
    struct command calls[] = {settle_command(COMMAND_QUEUE_ACK, "q", leases, 1), keyed("0", 11)};
    calls[1].limit_bytes = 1;
    cr_assert_eq(apply_together(calls, 2), E_QUOTA_EXCEEDED);
    calls[1].value.len--;
    cr_assert_eq(apply_together(calls, 2), 0);
    cr_assert(length("q") == 1 && count(cacheq.blocked) == 1);
}

Test(order, at_the_limit_a_waiter_without_a_lease_is_served_once_it_is_first)
{
    limit_leases(1);
    cr_assert_eq(push("q", "a"), 0);
    (void)take("q", LEASE_MS, 1);
    const uint64_t first = wait_to_take(SESSION_A, "q", LEASE_MS, LEASE_MS);
    (void)wait_to_take(SESSION_B, "q", LEASE_MS, 0);
    cr_assert(push("q", "b") == 0 && cancel(SESSION_A, first) == 0);
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(given(), "b/1");
}

/* Old items, which fill this many steps of the backfill exactly, together with their queue. */
static void fill_at_level_1(unsigned steps)
{
    caching_fini();
    leasing_init();
    for (unsigned i = 1; i < steps * USAGE_STEP_RECORDS; i++)
        cr_assert_eq(push_later("q", "old", LEASE_MS), 0);
}

Test(order, the_backfill_ends_at_the_same_step_as_in_older_releases)
{
    fill_at_level_1(1);
    raise_to(ADMISSION_LEVEL);
    cr_assert_eq(applier.usage.backfill.stage, QUOTA_BACKFILL_DONE);
}

Test(order, the_backfill_counts_jobs_that_were_blocked_meanwhile)
{
    fill_at_level_1(2);
    raise_to(ORDER_KEYS_LEVEL);
    push_keyed(0, 1);
    push_keyed(0, 1);
    while (applier.usage.backfill.stage != QUOTA_BACKFILL_DONE)
        cr_assert_eq(apply(&(struct command){.operation = COMMAND_QUOTA_COUNT}), 0);
    cr_assert_eq(queue_delete("q"), 0);
    sweep_all();
    cr_assert_eq(quota_used(), 0);
}

Test(order, a_recalled_pop_has_its_key)
{
    struct popped popped;
    const uint64_t sequence = wait_to_take(SESSION_A, "q", LEASE_MS, LEASE_MS);
    push_keyed(7, 1);
    cr_assert_eq(remembered(SESSION_A, sequence), 0);
    struct slice detail = last_items();
    cr_assert(popped_next(&detail, &popped) && slice_equal(popped.order_key, slice_text("7")));
}

/* What scopes share in cacheq: the line of sweeps, and the places of waiters that are carried. */
#include "steering.h"

static const struct scope neighbour = {{1}};

static void start(void)
{
    steering_init();
    raise_to(4);
}

TestSuite(turns_after_the_raise, .init = steering_init, .fini = caching_fini, .timeout = 60);
TestSuite(turns, .init = start, .fini = caching_fini, .timeout = 60);

/* Leaves a deleted queue with this many items to the sweeps. */
static void abandon(const struct scope *owner, unsigned items)
{
    struct command command = {.operation = COMMAND_QUEUE_NEW,
                              .scope = *owner,
                              .key = slice_text("gone"),
                              .value = slice_text("item"),
                              .limit_bytes = LIMIT_NONE};
    cr_assert_eq(apply(&command), 0);
    command.operation = COMMAND_QUEUE_PUSH;
    for (unsigned i = 0; i < items; i++)
        cr_assert_eq(apply(&command), 0);
    command.operation = COMMAND_QUEUE_DELETE;
    cr_assert_eq(apply_together(&command, 1), 0);
}

Test(turns, a_scope_does_not_wait_for_all_the_queues_of_another)
{
    abandon(&scope, 3 * SWEEP_STEP_PARTS);
    abandon(&neighbour, 3 * SWEEP_STEP_PARTS);
    for (unsigned step = 0; step < 6; step++) {
        cr_assert_eq(cacheq.deleted_count, 2, "neither is done before the other had its steps");
        cr_assert_eq(purge_queues(), 0);
        caching_commit();
        caching_restart();
    }
    cr_assert_eq(count(cacheq.items), 0);
    sweep_all();
    cr_assert_eq(queue_delete("q"), 0);
    expect_nothing_left();
}

Test(turns, a_step_takes_many_small_queues_and_an_empty_one_needs_none)
{
    cr_assert_eq(queue_delete("q"), 0);
    abandon(&scope, 0);
    expect_nothing_left();
    for (unsigned i = 0; i < 100; i++)
        abandon(i % 2 == 0 ? &scope : &neighbour, 1);
    cr_assert_eq(purge_queues(), 0);
    expect_nothing_left();
}

Test(turns_after_the_raise, queues_that_were_deleted_before_have_one_turn_together)
{
    for (unsigned i = 0; i < 3; i++)
        abandon(&scope, SWEEP_STEP_PARTS);
    raise_to(4);
    abandon(&neighbour, 1);
    cr_assert_eq(purge_queues(), 0);
    cr_assert_eq(purge_queues(), 0);
    cr_assert_eq(cacheq.deleted_count, 2, "the first of the old ones and the new one are done");
    sweep_all();
    cr_assert_eq(queue_delete("q"), 0);
    expect_nothing_left();
}

static int carry(uint64_t sequence)
{
    return apply_as(SESSION_A,
                    &(struct command){.operation = COMMAND_QUEUE_WAIT_CARRY, .sequence = sequence});
}

Test(turns, a_waiter_that_is_carried_keeps_its_place)
{
    const uint64_t first = begin_to_wait(SESSION_A, "q", 1000);
    const uint64_t second = begin_to_wait(SESSION_B, "q", 1000);
    cr_assert_eq(carry(first), E_WAITING);
    const uint64_t carried = last_sequence(SESSION_A);
    cr_assert_eq(carry(first), E_NOT_FOUND);
    answered(SESSION_A, first);
    caching_commit();
    caching_restart();
    cr_assert_eq(push("q", "one"), 0);
    cr_assert_eq(remembered(SESSION_A, carried), 0);
    cr_assert_str_eq(last_detail, "one");
    cr_assert_eq(remembered(SESSION_B, second), E_WAITING);
    cr_assert_eq(carry(carried), E_NOT_FOUND);
}

Test(turns, a_repeated_pop_replaces_a_waiter_that_was_carried)
{
    const struct command pop = {.operation = COMMAND_QUEUE_TAKE_IDEMPOTENT,
                                .scope = scope,
                                .key = slice_text("q"),
                                .idempotency_hash = slice_text("0123456789abcdef"),
                                .count = 1,
                                .lease_ms = 1000,
                                .wait_ms = 1000};
    cr_assert_eq(apply_as(SESSION_A, &pop), E_WAITING);
    cr_assert_eq(carry(last_sequence(SESSION_A)), E_WAITING);
    cr_assert_eq(apply_as(SESSION_B, &pop), E_WAITING);
    cr_assert_eq(remembered(SESSION_A, last_sequence(SESSION_A)), E_CONFLICT);
    cr_assert_eq(count(cacheq.waiting.waiters), 1);
}

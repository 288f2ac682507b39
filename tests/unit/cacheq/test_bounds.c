/* One entry does a bounded amount of work, and its results fit their buffers, however much is due,
 * and however large the items are. */
#include <stdio.h>
#include <stdlib.h>

#include "base/version.h"
#include "steering.h"

TestSuite(bounds, .init = leasing_init, .fini = caching_fini, .timeout = 120);

static char *largest; /* item */

static void make_largest(void)
{
    largest = malloc(LIMIT_BODY_MAX + 1);
    cr_assert_not_null(largest);
    memset(largest, 'x', LIMIT_BODY_MAX);
    largest[LIMIT_BODY_MAX] = '\0';
}

/* The item that was delayed goes to the first one who waits, and the pushed one to the second. */
Test(bounds, a_push_may_give_the_two_largest_items_to_one_session)
{
    make_largest();
    cr_assert_eq(push_later("q", largest, 1000), 0);
    (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    now_ms += 1000;
    cr_assert_eq(push("q", largest), 0);
    cr_assert_eq(applier.effects.deferred_count, 2);
    caching_commit();
    caching_restart();
    cr_assert_str_eq(lengths("q"), "0 2 0");
    free(largest);
}

/* The dead item goes to a waiter of the queue for dead items, and the other one to this pop. */
Test(bounds, a_pop_may_bury_the_largest_item_and_get_another)
{
    const struct command take_one = {.operation = COMMAND_QUEUE_TAKE,
                                     .scope = scope,
                                     .key = slice_text("q"),
                                     .lease_ms = LEASE_MS,
                                     .count = 1};
    make_largest();
    cr_assert_eq(queue_set("q", LEASE_MS, 1, "dead"), 0);
    cr_assert_eq(push("q", largest), 0);
    cr_assert_eq(apply(&take_one), 0);
    cr_assert_eq(push("q", largest), 0);
    now_ms += LEASE_MS;
    (void)wait_to_take(SESSION_A, "dead", 5000, LEASE_MS);
    cr_assert_eq(apply_as(SESSION_A, &take_one), 0);
    cr_assert_eq(applier.effects.deferred_count, 1);
    caching_commit();
    cr_assert_str_eq(lengths("q"), "0 1 0");
    cr_assert_str_eq(lengths("dead"), "0 1 0");
    free(largest);
}

/* A transaction is not charged for the first two, and is judged only after the third. */
Test(bounds, a_handover_a_timer_and_a_push_may_each_give_out_a_large_item)
{
    const char *const keys[] = {"paused", "delayed", "empty"};
    struct command calls[] = {pause_command(keys[0], false),
                              command_for(COMMAND_QUEUE_LENGTH, keys[1]),
                              command_for(COMMAND_QUEUE_PUSH, keys[2])};
    raise_to(TIMERS_LEVEL);
    make_largest();
    largest[LIMIT_BODY_MAX - 1024] = '\0'; /* the transaction must fit a body */
    calls[2].value = slice_text(largest);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(queue_new(keys[i]), 0);
    set_paused(keys[0], true);
    cr_assert_eq(push(keys[0], largest), 0);
    cr_assert_eq(push_later(keys[1], largest, 1000), 0);
    for (unsigned i = 0; i < 3; i++)
        (void)wait_to_take(SESSION_A, keys[i], 5000, LEASE_MS);
    now_ms += 1000;
    cr_assert_eq(apply_together(calls, 3), E_TRANSACTION_TOO_LARGE);
    cr_assert_eq(apply_together(calls, 2), 0);
    cr_assert_eq(applier.effects.deferred_count, 2);
    free(largest);
}

/* These commands are short, but move large items. */
Test(bounds, a_transaction_ends_after_the_items_that_it_moved)
{
    unsigned done = 0;
    make_largest();
    largest[1 << 20] = '\0';
    cr_assert_eq(push("q", largest), 0);
    const struct command take_one = {.operation = COMMAND_QUEUE_TAKE,
                                     .scope = scope,
                                     .key = slice_text("q"),
                                     .lease_ms = LEASE_MS,
                                     .count = 1};
    cr_assert_eq(apply(&take_one), 0);
    struct slice rest = last_items();
    struct popped popped;
    cr_assert(popped_next(&rest, &popped));
    caching_commit();
    for (; !applier_is_full(&applier, 0); done++)
        cr_assert_eq(extend("q", popped.id, LEASE_MS + done), 0);
    cr_assert_leq(done, 4);
    caching_commit();
    free(largest);
}

/* The items of the earliest leases were acked, so there is nothing to do but to find the next time
 * of each queue. */
Test(bounds, a_wake_visits_a_bounded_number_of_queues)
{
    char key[16];
    for (unsigned i = 0; i < 3 * WAKE_STEP_PARTS; i++) {
        snprintf(key, sizeof(key), "queue %u", i);
        cr_assert_eq(queue_new(key), 0);
        cr_assert_eq(push(key, "item"), 0);
        cr_assert_str_eq(take(key, LEASE_MS, 1), "item/1");
        cr_assert_eq(ack(key, leases[0]), 0);
    }
    now_ms += LEASE_MS;
    unsigned steps = 0;
    while (cacheq.wake_ms <= now_ms) {
        cr_assert_eq(wake(), 0);
        steps++;
    }
    cr_assert_geq(steps, 3);
    cr_assert_leq(steps, 4);
}

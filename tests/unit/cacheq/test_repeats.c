/* Pops with an idempotency key: a repeated one gets the items of the first. */
#include "leasing.h"

static void start(void)
{
    leasing_init();
    for (unsigned i = 0; i < 4; i++)
        cr_assert_eq(push("q", (const char *[]){"a", "b", "c", "d"}[i]), 0);
}

TestSuite(repeats, .init = start, .fini = caching_fini, .timeout = 60);

Test(repeats, a_repeated_pop_gets_the_items_of_the_first_while_they_are_leased)
{
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 2), "a/1,b/1");
    cr_assert_eq(last_error, 0);
    struct lease_id a = leases[0], b = leases[1];
    caching_commit();
    caching_restart();
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 2), "a/1,b/1");
    cr_assert_eq(last_error, E_REPLAYED);
    cr_assert(is_same_lease(leases[0], a));
    cr_assert_eq(extend("q", a, 2 * LEASE_MS), 0);
    cr_assert_eq(ack("q", b), 0);
    now_ms += LEASE_MS;
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 2), "a/1");
    cr_assert_eq(nack("q", a, 0), 0);
    cr_assert_eq(count(cacheq.taken), 0);
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 2), "a/2,c/1", "a new pop");
    cr_assert_eq(last_error, 0);
}

/* Its gateway returns the items of a client that has left, maybe after the client has asked again
 * elsewhere. */
Test(repeats, a_first_pop_cannot_return_what_the_repeated_one_got)
{
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 1), "a/1");
    struct lease_id first = leases[0];
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 1), "a/1");
    cr_assert_eq(last_error, E_REPLAYED);
    cr_assert(is_same_lease(leases[0], first));
    cr_assert_eq(give_back("q", first), 0);
    cr_assert_str_eq(lengths("q"), "3 1 0");
    cr_assert_eq(nack("q", first, 0), 0);
    cr_assert_str_eq(lengths("q"), "4 0 0");
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 2), "a/2,b/1", "a new pop");
    cr_assert_eq(give_back("q", leases[0]), 0);
    cr_assert_str_eq(lengths("q"), "3 1 0");
}

Test(repeats, a_key_stands_for_one_body_and_needs_a_lease)
{
    take_once("k", 1, "q", LEASE_MS, 1);
    take_once("k", 2, "q", LEASE_MS, 1);
    cr_assert_eq(last_error, E_KEY_REUSED);
    take_once("l", 1, "q", 0, 1);
    cr_assert_eq(last_error, E_LEASE_MISSING);
    take_once("l", 1, "q", QUEUE_LEASE_KEPT, 1);
    cr_assert_eq(last_error, E_LEASE_MISSING);
    cr_assert_str_eq(lengths("q"), "3 1 0");
}

Test(repeats, a_key_stands_for_one_queue)
{
    cr_assert_eq(queue_new("r"), 0);
    cr_assert_eq(push("r", "one"), 0);
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 1), "a/1");
    take_once("k", 2, "r", LEASE_MS, 1);
    cr_assert_eq(last_error, E_KEY_REUSED);
    cr_assert_str_eq(lengths("r"), "1 0 0");
}

/* Its items are removed in steps. */
Test(repeats, a_queue_that_was_created_again_has_no_repeated_pops)
{
    for (unsigned i = 0; i < SWEEP_STEP_PARTS; i++)
        cr_assert_eq(push("q", "more"), 0);
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 1), "a/1");
    cr_assert_eq(queue_delete("q"), 0);
    cr_assert_eq(count(cacheq.taken), 1);
    cr_assert_eq(queue_new("q"), 0);
    cr_assert_eq(push("q", "new"), 0);
    cr_assert_str_eq(take_once("k", 1, "q", LEASE_MS, 1), "new/1");
    cr_assert_eq(last_error, 0);
}

Test(repeats, a_repeated_pop_takes_the_place_of_the_one_that_waits)
{
    cr_assert_eq(queue_new("r"), 0);
    uint64_t first = wait_once(SESSION_A, "k", "r", LEASE_MS);
    uint64_t other = wait_once(SESSION_A, "l", "r", LEASE_MS);
    uint64_t again = wait_once(SESSION_B, "k", "r", LEASE_MS);
    cr_assert_eq(remembered(SESSION_A, first), E_CONFLICT);
    cr_assert_eq(push("r", "one"), 0);
    cr_assert_str_eq(given(), "one/1");
    cr_assert_eq(remembered(SESSION_B, again), 0);
    cr_assert_eq(cancel(SESSION_A, other), 0);
    cr_assert_eq(count(cacheq.taken), 1, "the item");
    cr_assert_str_eq(take_once("k", 1, "r", LEASE_MS, 1), "one/1");
}

Test(repeats, nothing_is_left_of_a_deleted_queue)
{
    take_once("k", 1, "q", LEASE_MS, 3);
    cr_assert_eq(queue_new("r"), 0);
    wait_once(SESSION_A, "k", "r", LEASE_MS);
    cr_assert_eq(queue_delete("r"), 0);
    cr_assert_eq(count(cacheq.taken), 3);
    cr_assert_eq(queue_delete("q"), 0);
    cr_assert_eq(count(cacheq.taken), 0);
    cr_assert_eq(cacheq.used_bytes, 0);
    expect_nothing_left();
}

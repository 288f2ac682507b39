/* Leases: an item is gone only when it was acked, or moved to the queue for dead ones. */
#include <stdio.h>

#include "leasing.h"

TestSuite(leases, .init = leasing_init, .fini = caching_fini, .timeout = 60);

static void push_all(const char *items) /* a letter each */
{
    for (const char *at = items; *at != '\0'; at++)
        cr_assert_eq(push("q", (char[]){*at, '\0'}), 0);
}

static void expect_all_returned(void) /* after all queues were deleted */
{
    while (cacheq.deleted_count > 0)
        cr_assert_eq(purge_queues(), 0);
    expect_nothing_left();
    const MDB_dbi databases[] = {cacheq.leased, cacheq.taken, cacheq.timers, cacheq.wakes,
                                 cacheq.acked};
    for (unsigned i = 0; i < 5; i++)
        cr_assert_eq(count(databases[i]), 0, "%u", i);
    cr_assert_eq(cacheq.used_bytes, 0);
    cr_assert_eq(cacheq.leased_count, 0);
}

Test(leases, an_acked_item_is_gone_and_the_others_are_not)
{
    push_all("abc");
    cr_assert_str_eq(take("q", LEASE_MS, 2), "a/1,b/1");
    cr_assert_str_eq(lengths("q"), "1 2 0");
    cr_assert_eq(ack("q", leases[0]), 0);
    cr_assert_str_eq(lengths("q"), "1 1 0");
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(lengths("q"), "2 0 0");
    cr_assert_str_eq(take("q", 0, 9), "b/2,c/1");
    cr_assert_str_eq(lengths("q"), "0 0 0");
    cr_assert_eq(queue_delete("q"), 0);
    expect_all_returned();
}

Test(leases, an_item_keeps_its_place_whichever_way_it_comes_back)
{
    push_all("abcdef");
    cr_assert_str_eq(take("q", LEASE_MS, 5), "a/1,b/1,c/1,d/1,e/1");
    struct lease_id a = leases[0], b = leases[1], d = leases[3], e = leases[4];
    cr_assert_eq(nack("q", e, 0), 0);
    cr_assert_eq(nack("q", b, 0), 0);
    cr_assert_eq(give_back("q", a), 0);
    cr_assert_eq(nack("q", d, 500), 0);
    cr_assert_str_eq(lengths("q"), "4 1 1");
    now_ms += 500;
    cr_assert_str_eq(take("q", LEASE_MS, 4), "a/1,b/2,d/2,e/2");
    now_ms += LEASE_MS;
    cr_assert_str_eq(take("q", LEASE_MS, 9), "a/2,b/3,c/2,d/3,e/3,f/1");
}

/* Nobody needs a QUEUE_WAKE to find what is due. */
Test(leases, a_lease_ends_at_its_stamp_and_not_before)
{
    push_all("a");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    now_ms += LEASE_MS - 1;
    cr_assert_eq(wake(), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "");
    now_ms++;
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/2");
}

Test(leases, an_ack_counts_until_the_item_was_handed_out_again)
{
    push_all("ab");
    cr_assert_str_eq(take("q", LEASE_MS, 2), "a/1,b/1");
    struct lease_id a = leases[0], b = leases[1];
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 2);
    cr_assert_eq(ack("q", b), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 2), "a/2");
    cr_assert_eq(ack("q", a), E_NOT_FOUND);
    cr_assert_eq(nack("q", a, 0), E_NOT_FOUND);
    cr_assert_eq(extend("q", a, 1), E_NOT_FOUND);
    cr_assert_str_eq(lengths("q"), "0 1 0");
    cr_assert_eq(ack("q", leases[0]), 0);
    cr_assert_eq(ack("q", a), E_NOT_FOUND);
    cr_assert_eq(queue_delete("q"), 0);
    expect_all_returned();
}

Test(leases, an_ack_can_be_repeated_for_ten_minutes)
{
    char items[] = "abcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyz";
    struct lease_id first;
    uint64_t index;
    push_all(items);
    take("q", LEASE_MS, sizeof(items));
    first = leases[0];
    cr_assert_eq(ack("q", first), 0);
    index = last_done;
    cr_assert_eq(index, last_index);
    for (unsigned i = 1; i < sizeof(items) - 1; i++)
        cr_assert_eq(ack("q", leases[i]), 0);
    now_ms += QUEUE_ACKED_MS - 1;
    caching_commit();
    caching_restart();
    cr_assert_eq(ack("q", first), 0);
    cr_assert_eq(last_done, index);
    cr_assert_eq(count(cacheq.acked), 2);
    now_ms += 20000;
    wake();
    cr_assert_eq(ack("q", first), E_NOT_FOUND);
    cr_assert_eq(count(cacheq.acked), 0);
    cr_assert_eq(count(cacheq.timers), 0);
    cr_assert_eq(count(cacheq.wakes), 0);
    cr_assert_eq(queue_delete("q"), 0);
    expect_all_returned();
}

Test(leases, an_extended_lease_ends_later_or_earlier_than_it_would)
{
    push_all("ab");
    cr_assert_str_eq(take("q", LEASE_MS, 2), "a/1,b/1");
    cr_assert_eq(extend("q", leases[0], 2 * LEASE_MS), 0);
    cr_assert_eq(extend("q", leases[1], 10), 0);
    now_ms += 10;
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(lengths("q"), "1 1 0");
    cr_assert_eq(extend("q", leases[1], 20), 0, "nobody else has it");
    cr_assert_str_eq(lengths("q"), "0 2 0");
    now_ms += 2 * LEASE_MS - 11;
    cr_assert_str_eq(take("q", LEASE_MS, 2), "b/2");
    now_ms++;
    cr_assert_str_eq(take("q", LEASE_MS, 2), "a/2");
}

Test(leases, an_item_that_failed_too_often_moves_to_the_dead)
{
    cr_assert_eq(queue_set("q", LEASE_MS, 2, "dead"), 0);
    cr_assert_str_eq(lengths("dead"), "0 0 0");
    push_all("abc");
    cr_assert_str_eq(take("q", QUEUE_LEASE_KEPT, 3), "a/1,b/1,c/1");
    struct lease_id a = leases[0];
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(nack("q", leases[i], 0), 0);
    cr_assert_str_eq(take("q", QUEUE_LEASE_KEPT, 2), "a/2,b/2");
    cr_assert_eq(nack("q", leases[0], 5000), 0, "it is dead, so it is not delayed");
    cr_assert_str_eq(lengths("q"), "1 1 0");
    cr_assert_str_eq(take("q", QUEUE_LEASE_KEPT, 1), "c/2");
    cr_assert_eq(give_back("q", leases[0]), 0, "this attempt does not count");
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(lengths("q"), "1 0 0");
    cr_assert_str_eq(take("dead", 0, 3), "a/1,b/1");
    cr_assert_eq(ack("q", a), E_NOT_FOUND);
    cr_assert_str_eq(take("q", QUEUE_LEASE_KEPT, 3), "c/2");
}

/* Dead items may come from any number of queues in one entry, and the cache may be full. */
Test(leases, queues_for_the_dead_are_created_again_when_missing)
{
    char name[8], dead[8];
    for (unsigned i = 0; i < 5; i++) {
        snprintf(name, sizeof(name), "q%u", i);
        snprintf(dead, sizeof(dead), "dead%u", i);
        cr_assert_eq(queue_set(name, LEASE_MS, 1, dead), 0);
        cr_assert_eq(push(name, name), 0);
        take(name, QUEUE_LEASE_KEPT, 1);
        cr_assert_eq(queue_delete(dead), 0);
    }
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 5);
    caching_commit();
    caching_restart();
    cr_assert_eq(queue_new("other"), 0);
    cr_assert_eq(push("other", "other"), 0);
    for (unsigned i = 0; i < 5; i++) {
        snprintf(name, sizeof(name), "q%u", i);
        snprintf(dead, sizeof(dead), "dead%u", i);
        cr_assert_eq(pop(dead), 0);
        cr_assert_str_eq(last_detail, name);
        cr_assert_eq(pop(dead), E_QUEUE_EMPTY);
    }
    cr_assert_eq(pop("other"), 0);
    cr_assert_str_eq(last_detail, "other");
}

Test(leases, two_queues_that_bury_in_each_other_end_when_nobody_takes_items)
{
    cr_assert_eq(queue_set("q", 10, 1, "r"), 0);
    cr_assert_eq(queue_set("r", 10, 1, "q"), 0);
    push_all("a");
    cr_assert_str_eq(take("q", QUEUE_LEASE_KEPT, 1), "a/1");
    uint64_t waiter = wait_to_take(SESSION_A, "r", 1000, QUEUE_LEASE_KEPT);
    now_ms += 10;
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(given(), "a/1");
    cr_assert_eq(remembered(SESSION_A, waiter), 0);
    now_ms += 10;
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(lengths("q"), "1 0 0");
    cr_assert_str_eq(lengths("r"), "0 0 0");
    cr_assert_eq(queue_set("q", 10, 1, "q"), E_BAD_COMMAND);
}

Test(leases, settings_that_are_given_replace_the_old_ones_and_items_stay)
{
    push_all("a");
    cr_assert_eq(queue_set("q", 10, -1, NULL), 0);
    cr_assert_eq(queue_set("q", -1, 3, "dead"), 0);
    cr_assert_eq(queue_new("q"), 0);
    cr_assert_str_eq(take("q", QUEUE_LEASE_KEPT, 1), "a/1");
    now_ms += 10;
    cr_assert_eq(wake(), 1);
    cr_assert_eq(pop("q"), E_LEASES_ONLY, "a gateway that has just started may ask so");
    cr_assert_eq(queue_set("q", 0, 0, NULL), 0);
    cr_assert_eq(pop("q"), 0);
    cr_assert_str_eq(last_detail, "a");
    cr_assert_eq(queue_delete("dead"), 0);
    cr_assert_eq(queue_delete("q"), 0);
    expect_all_returned();
}

/* A service may create its queues whenever it starts. */
Test(leases, settings_that_make_nothing_larger_need_no_space)
{
    struct command command = {.operation = COMMAND_QUEUE_SET,
                              .scope = scope,
                              .key = slice_text("q"),
                              .lease_ms = 10,
                              .max_attempts = 3,
                              .dead = slice_text("dead")};
    command.limit_bytes = cacheq.used_bytes + 2 * strlen("dead") + QUEUE_BYTES - 1;
    cr_assert_eq(apply(&command), E_STORAGE_FULL);
    command.limit_bytes++;
    cr_assert_eq(apply(&command), 0);
    cr_assert_eq(cacheq.used_bytes, command.limit_bytes);
    command.limit_bytes = 0;
    cr_assert_eq(apply(&command), 0);
    command.dead = slice_text("others");
    cr_assert_eq(apply(&command), E_STORAGE_FULL);
}

/* Its gateway may return an item again after the client has extended the lease all the same. */
Test(leases, attempts_that_do_not_count_are_subtracted_once)
{
    push_all("a");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    struct lease_id a = leases[0];
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(give_back("q", a), 0);
        cr_assert_eq(extend("q", a, LEASE_MS), 0);
    }
    cr_assert_eq(nack("q", a, 0), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
}

/* Leases end between the steps, and move items to queues that may be gone already. */
Test(leases, nothing_is_left_of_a_deleted_scope)
{
    char key[16];
    for (unsigned i = 0; i < SCOPE_PURGE_KEYS + 10; i++) {
        snprintf(key, sizeof(key), "r%04u", i);
        cr_assert_eq(queue_set(key, LEASE_MS, 1, "dead"), 0);
        for (unsigned j = 0; j < 4; j++)
            cr_assert_eq(push(key, "item"), 0);
        cr_assert_eq(push_later(key, "item", LEASE_MS), 0);
        cr_assert_str_eq(take(key, LEASE_MS, 2), "item/1,item/1");
        cr_assert_eq(ack(key, leases[0]), 0);
        cr_assert_str_eq(take_once(key, 1, key, LEASE_MS, 1), "item/1");
    }
    (void)wait_to_take(SESSION_A, "q", 60000, LEASE_MS);
    for (uint64_t step = 0; step == 0 || cacheq.deleted_scopes.pending_count > 0; step++) {
        cr_assert_lt(step, 20);
        cr_assert_eq(purge_scope(&scope, step), 0);
        now_ms += LEASE_MS;
        (void)wake();
    }
    expect_all_returned();
}

Test(leases, waiting_pops_get_what_comes_back_and_what_is_pushed)
{
    push_all("a");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    struct lease_id a = leases[0];
    wait_to_take(SESSION_A, "q", 60000, LEASE_MS);
    cr_assert_eq(renew(SESSION_A), 0);
    cr_assert_eq(nack("q", a, 0), 0);
    cr_assert_str_eq(given(), "a/2");
    struct lease_id again = leases[0];
    cr_assert_eq(ack("q", a), E_NOT_FOUND);
    wait_to_take(SESSION_B, "q", 60000, 0);
    cr_assert_eq(push("q", "b"), 0);
    cr_assert_str_eq(last_detail, "0");
    cr_assert_str_eq(given(), "b/1");
    cr_assert_str_eq(lengths("q"), "0 1 0");
    wait_to_take(SESSION_A, "q", 60000, LEASE_MS);
    now_ms += 1000;
    cr_assert_eq(renew(SESSION_A), 0);
    cr_assert_eq(extend("q", again, 500), 0);
    now_ms += 500;
    cr_assert_eq(wake(), 1);
    cr_assert_str_eq(given(), "a/3");
    cr_assert_str_eq(lengths("q"), "0 1 0");
}

static uint64_t size_of_results(void)
{
    MDB_stat stat;
    MDB_txn *txn;
    caching_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(mdb_stat(txn, map_database(applier.map, MAP_SESSIONS), &stat), 0);
    map_write_abort(applier.map);
    return stat.ms_psize * (stat.ms_leaf_pages + stat.ms_overflow_pages);
}

/* With their items, the results of a few pops could fill a small tmpfs. */
Test(leases, results_are_remembered_without_the_items)
{
    static char large[1 << 20];
    struct command command = {.operation = COMMAND_QUEUE_TAKE,
                              .scope = scope,
                              .key = slice_text("q"),
                              .lease_ms = LEASE_MS,
                              .count = 4};
    push_all("abc");
    cr_assert_eq(apply_as(SESSION_A, &command), 0);
    uint64_t first = last_sequence(SESSION_A);
    memset(large, 'x', sizeof(large) - 1);
    uint64_t waiter = wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
    cr_assert_eq(push("q", large), 0);
    cr_assert_eq(push("q", large), 0);
    cr_assert_eq(apply_as(SESSION_A, &command), 0);
    cr_assert_lt(size_of_results(), 32768);
    caching_restart();
    cr_assert_str_eq(recalled(SESSION_A, first), "a/1,b/1,c/1");
    struct lease_id a = leases[0], b = leases[1];
    cr_assert_eq(remembered(SESSION_A, waiter), 0);
    cr_assert_eq(last_items().len, 36 + sizeof(large) - 1);
    cr_assert_eq(ack("q", a), 0);
    cr_assert_eq(nack("q", b, 1000), 0);
    cr_assert_str_eq(recalled(SESSION_A, first), "c/1");
    cr_assert_eq(apply_again(SESSION_A, first, &command), 0);
    now_ms += LEASE_MS;
    (void)wake();
    cr_assert_str_eq(recalled(SESSION_A, first), "");
}

Test(leases, a_plain_pop_that_waits_does_not_get_an_item_without_its_lease)
{
    uint64_t plain = begin_to_wait(SESSION_A, "q", 1000);
    cr_assert_eq(queue_set("q", LEASE_MS, -1, NULL), 0);
    cr_assert_eq(push("q", "a"), 0);
    cr_assert_eq(remembered(SESSION_A, plain), E_QUEUE_EMPTY);
    cr_assert_str_eq(lengths("q"), "1 0 0");
}

Test(leases, a_pop_of_many_ends_after_four_mebibytes)
{
    static char item[(1 << 20) + 1];
    memset(item, 'x', sizeof(item) - 1);
    for (unsigned i = 0; i < 6; i++)
        cr_assert_eq(push("q", item), 0);
    const struct command command = {.operation = COMMAND_QUEUE_TAKE,
                                    .scope = scope,
                                    .key = slice_text("q"),
                                    .lease_ms = LEASE_MS,
                                    .count = 1000};
    cr_assert_eq(apply(&command), 0);
    cr_assert_str_eq(lengths("q"), "2 4 0");
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 1, "so does a step of the wakes");
}

/* Returns the lease of the one item, which has come back from it. */
static struct lease_id let_a_lease_end(uint64_t level)
{
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = level}), 0);
    push_all("a");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 1);
    return leases[0];
}

Test(leases, the_delay_of_the_last_nack_counts_until_the_item_is_handed_out_again)
{
    const struct lease_id a = let_a_lease_end(3);
    cr_assert_eq(nack("q", a, 0), 0);
    cr_assert_str_eq(lengths("q"), "1 0 0");
    cr_assert_eq(nack("q", a, 500), 0);
    cr_assert_eq(nack("q", a, 2000), 0);
    cr_assert_eq(nack("q", a, 0), 0);
    cr_assert_str_eq(lengths("q"), "0 0 1");
    now_ms += 1999;
    cr_assert_str_eq(take("q", LEASE_MS, 1), "");
    now_ms++;
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/2");
    cr_assert_eq(nack("q", a, 500), E_NOT_FOUND);
}

Test(leases, below_level_3_a_late_nack_delays_nothing)
{
    cr_assert_eq(nack("q", let_a_lease_end(2), 500), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/2");
    cr_assert_eq(nack("q", leases[0], 500), 0);
    cr_assert_eq(nack("q", leases[0], 2000), 0);
    now_ms += 500;
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/3");
}

/* The item is leased for its second and last attempt. */
static struct lease_id lease_last_attempt(void)
{
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = 3}), 0);
    cr_assert_eq(queue_set("q", -1, 2, "dead"), 0);
    cr_assert_eq(push("q", "a"), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    cr_assert_eq(nack("q", leases[0], 0), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/2");
    return leases[0];
}

Test(leases, an_attempt_is_refunded_once_whatever_comes_between)
{
    const struct lease_id lease = lease_last_attempt();
    cr_assert_eq(refund("q", lease, 0), 0);
    cr_assert_eq(refund("q", lease, 0), 0);
    cr_assert_str_eq(lengths("q"), "1 0 0");
    cr_assert_eq(extend("q", lease, LEASE_MS), 0);
    caching_move();
    cr_assert_eq(refund("q", lease, 500), 0);
    cr_assert_eq(refund("q", lease, 0), 0);
    cr_assert_str_eq(lengths("q"), "0 0 1");
    now_ms += 500;
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/2");
    cr_assert(!is_same_lease(leases[0], lease));
    cr_assert_eq(refund("q", lease, 0), E_NOT_FOUND);
    cr_assert_eq(nack("q", leases[0], 0), 0);
    cr_assert_str_eq(lengths("dead"), "1 0 0");
}

Test(leases, a_late_refund_counts_unless_the_item_is_dead)
{
    const struct lease_id lease = lease_last_attempt();
    now_ms += LEASE_MS;
    wake();
    cr_assert_eq(refund("q", lease, 0), E_NOT_FOUND);
    cr_assert_eq(push("q", "b"), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "b/1");
    now_ms += LEASE_MS;
    wake();
    cr_assert_eq(refund("q", leases[0], 0), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "b/1");
}

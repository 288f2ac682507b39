/* The edges and the costs of suspects and expiry at level 7, and the lists of an order key.
 * test_suspect_model.c has their rules. */
#include "base/version.h"
#include "shm/records/queue_keyed.h"
#include "steering.h"

static void suspects_init(void)
{
    leasing_init();
    raise_to(ORDER_KEYS_LEVEL);
}

TestSuite(suspects, .init = suspects_init, .fini = caching_fini, .timeout = 60);

static void crash(const char *key, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        (void)take(key, 100, LIMIT_BATCH_ITEMS);
        elapse(100);
    }
}

static struct command pop_by(const char *consumer)
{
    struct command pop = command_for(COMMAND_QUEUE_TAKE_OPTIONS, "q");
    pop.consumer = slice_text(consumer);
    pop.lease_ms = LEASE_MS;
    return pop;
}

static struct popped last_popped(void)
{
    struct slice rest = last_items();
    struct popped popped;
    cr_assert(popped_next(&rest, &popped));
    return popped;
}

static void push_keyed_later(const char *order_key, const char *value, uint64_t delay_ms)
{
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    command.order_key = slice_text(order_key);
    command.value = slice_text(value);
    command.delay_ms = delay_ms;
    if (apply(&command) != 0)
        cr_assert_fail("a push was refused");
}

static void push_keyed(const char *order_key, const char *value)
{
    push_keyed_later(order_key, value, 0);
}

static int set_expiry(uint64_t expire_ms)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    command.expire_ms = expire_ms;
    return apply(&command);
}

Test(suspects, level_6_has_neither_suspects_nor_bounds_nor_reasons)
{
    const struct command named = pop_by("c"), plain = command_for(COMMAND_QUEUE_TAKE, "q");
    cr_assert_eq(apply(&plain), E_QUEUE_EMPTY);
    cr_assert_eq(applier.result.detail.len, 0);
    cr_assert_eq(apply(&named), E_BAD_COMMAND);
    cr_assert_eq(set_expiry(1000), E_BAD_COMMAND);
    push_keyed("", "a");
    crash("q", 5);
    cr_assert_eq(count(cacheq.suspects), 0);
    raise_to(SUSPECTS_LEVEL);
    crash("q", 1);
    cr_assert_eq(count(cacheq.suspects), 1);
}

Test(suspects, a_repeated_pop_gets_its_suspect_again_also_after_a_wait)
{
    struct command pop = pop_by("c");
    raise_to(SUSPECTS_LEVEL);
    push_keyed("", "a");
    push_keyed("", "b");
    crash("q", 3);
    pop.idempotency_hash = slice_text("the first of two");
    cr_assert_eq(apply(&pop), 0);
    const struct lease_id first = last_popped().id;
    cr_assert_eq(apply(&pop), E_REPLAYED);
    cr_assert(last_popped().is_suspect && is_same_lease(last_popped().id, first));

    pop.idempotency_hash = slice_text("the other of two");
    pop.wait_ms = 1000;
    cr_assert_eq(apply_as(SESSION_A, &pop), E_WAITING);
    cr_assert_eq(apply_as(SESSION_B, &pop), E_WAITING);
    cr_assert_eq(ack("q", first), 0);
    cr_assert_str_eq(given(), "b/4");
    cr_assert_str_eq(recalled(SESSION_B, last_sequence(SESSION_B)), "b/4");
    cr_assert(last_popped().is_suspect);
    cr_assert_eq(apply(&pop), E_REPLAYED);
}

/* Leaves the consumer "c" with the suspect "a", and with a pop that waits beside "b". */
static struct lease_id hold_and_wait(void)
{
    struct command pop = pop_by("c");
    raise_to(SUSPECTS_LEVEL);
    push_keyed("", "a");
    push_keyed("", "b");
    crash("q", 3);
    cr_assert_eq(queue_set("q", 100, 0, NULL), 0);
    pop.lease_ms = QUEUE_LEASE_KEPT;
    cr_assert_eq(apply(&pop), 0);
    const struct lease_id lease = last_popped().id;
    pop.wait_ms = 1000;
    cr_assert_eq(apply_as(SESSION_A, &pop), E_WAITING);
    return lease;
}

Test(suspects, the_extend_that_ends_a_hold_serves_the_waiting_pop)
{
    const struct lease_id lease = hold_and_wait();
    elapse(99);
    cr_assert_eq(extend("q", lease, 100), 0);
    cr_assert_str_eq(lengths("q"), "1 1 0");
    elapse(1);
    cr_assert_eq(extend("q", lease, 100), 0);
    cr_assert_str_eq(given(), "b/4");
}

Test(suspects, a_waiting_pop_gets_a_second_suspect_once_it_has_no_lease)
{
    (void)hold_and_wait();
    cr_assert_eq(queue_set("q", 0, 0, NULL), 0);
    cr_assert_str_eq(lengths("q"), "0 1 0");
}

Test(suspects, a_line_of_holders_is_walked_once_and_an_entry_bounds_its_walks)
{
    enum { LINE = QUEUE_WAITERS / 2 + 1, HOLDS = 4 };
    static const char *const names[HOLDS] = {"0", "1", "2", "3"};
    struct lease_id ids[HOLDS];
    struct command pop = pop_by("c"), acks[HOLDS];
    raise_to(SUSPECTS_LEVEL);
    for (unsigned i = 0; i < HOLDS + 2; i++)
        push_keyed("", "s");
    crash("q", 3);
    for (unsigned i = 0; i < HOLDS; i++) {
        const struct command other = pop_by(names[i]);
        cr_assert_eq(apply(&other), 0);
        ids[i] = last_popped().id;
    }
    cr_assert_eq(apply(&pop), 0);
    const struct lease_id own = last_popped().id;
    pop.wait_ms = 1000;
    for (unsigned i = 0; i < LINE; i++) {
        if (apply_as(SESSION_A, &pop) != E_WAITING || cacheq.applying.handover.passes != 1)
            cr_assert_fail("waiter %u", i);
    }
    struct command all = settle_command(COMMAND_QUEUE_ACK, "q", ids, HOLDS);
    for (unsigned i = 0; i < HOLDS; i++) {
        acks[i] = all;
        acks[i].leases = slice_cut(&all.leases, LEASE_ID_BYTES);
    }
    cr_assert_eq(apply_together(acks, HOLDS), 0);
    cr_assert_eq(cacheq.applying.handover.passes, 2 * LINE);
    elapse(0);
    cr_assert_eq(ack("q", own), 0);
    cr_assert_str_eq(given(), "s/4");
}

Test(suspects, dead_letters_of_a_key_return_in_their_order_although_one_is_a_suspect)
{
    raise_to(SUSPECTS_LEVEL);
    cr_assert_eq(queue_set("q", 0, 1, "dead"), 0);
    push_keyed("k", "a");
    push_keyed("k", "b");
    crash("q", 2);
    cr_assert_str_eq(take("dead", LEASE_MS, 1), "a/1");
    const struct lease_id first = leases[0];
    crash("dead", 3);
    cr_assert_eq(nack("dead", first, 0), 0);
    cr_assert_str_eq(peek("dead"), "b");
    cr_assert_eq(move_jobs("dead", "", NULL, 0), 2);
    cr_assert_str_eq(items("q", QUEUE_READY), "a");
}

/* ---- expiry ---- */

Test(suspects, jobs_expire_at_their_time_and_older_blocked_ones_count_from_the_raise)
{
    cr_assert_eq(queue_set("q", 0, 0, "dead"), 0);
    push_keyed("k", "holder");
    push_keyed("k", "blocked");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "holder/1");
    push_keyed("", "ready");
    elapse(400);
    raise_to(QUEUE_BOUNDS_LEVEL);
    cr_assert_eq(set_expiry(1000), 0);
    set_paused("q", true);
    elapse(599);
    cr_assert_eq(length("dead"), 0);
    elapse(1);
    cr_assert_str_eq(items("dead", QUEUE_READY), "ready!expired<q");
    elapse(399);
    cr_assert_eq(length("dead"), 1);
    elapse(1);
    cr_assert_str_eq(items("dead", QUEUE_READY), "ready!expired<q,blocked!expired<q");
    cr_assert_str_eq(lengths("q"), "0 1 0");
}

Test(suspects, a_blocked_job_counts_from_the_end_of_its_delay)
{
    raise_to(QUEUE_BOUNDS_LEVEL);
    cr_assert_eq(queue_set("q", 0, 0, "dead"), 0);
    cr_assert_eq(set_expiry(1000), 0);
    push_keyed_later("k", "holder", 9000);
    push_keyed_later("k", "later", 5000);
    elapse(5999);
    cr_assert_eq(length("dead"), 0);
    elapse(1);
    cr_assert_str_eq(items("dead", QUEUE_READY), "later!expired<q");
}

Test(suspects, a_delayed_job_holds_up_other_expiries_only_while_it_is_blocked)
{
    raise_to(QUEUE_BOUNDS_LEVEL);
    cr_assert_eq(queue_set("q", 0, 0, "dead"), 0);
    cr_assert_eq(set_expiry(1000), 0);
    push_keyed("k", "holder");
    cr_assert_eq(apply((struct command[]){pop_by("c")}), 0);
    const struct lease_id lease = last_popped().id;
    push_keyed_later("k", "next month", LIMIT_QUEUE_DELAY_MS);
    push_keyed("k", "blocked");
    elapse(1000);
    cr_assert_eq(apply((struct command[]){settle_command(COMMAND_QUEUE_ACK, "q", &lease, 1)}), 0);
    elapse(0);
    cr_assert_str_eq(items("dead", QUEUE_READY), "blocked!expired<q");
}

Test(suspects, a_backlog_expires_in_steps_and_makes_no_transaction_too_large)
{
    enum { BACKLOG = 20 * WAKE_STEP_PARTS };
    static char large[8192];
    static struct command pushes[LIMIT_BATCH_ITEMS];
    raise_to(QUEUE_BOUNDS_LEVEL);
    cr_assert_eq(queue_set("q", 0, 0, "dead"), 0);
    cr_assert_eq(set_expiry(1000), 0);
    memset(large, 'v', sizeof(large) - 1);
    for (unsigned i = 0; i < BACKLOG; i++)
        push_keyed("", i < BACKLOG / 2 ? large : "small");
    now_ms += 1000;
    for (unsigned i = 0; i < LIMIT_BATCH_ITEMS; i++)
        pushes[i] = command_for(COMMAND_QUEUE_PUSH, "q");
    cr_assert_eq(apply_together(pushes, LIMIT_BATCH_ITEMS), 0);
    for (int64_t before = 0; before < BACKLOG; (void)wake()) {
        const int64_t after = length("dead");
        cr_assert(after > before && after - before <= WAKE_STEP_PARTS);
        before = after;
    }
    cr_assert_eq(length("q"), LIMIT_BATCH_ITEMS);
}

/* ---- the jobs of one key ---- */

static char found[64];

static bool note_found(const struct queue_job *job, void *)
{
    strncat(found, job->item.data.data, job->item.data.len);
    return true;
}

/* The values of a key, with a bar between pages. */
static const char *list_key(const char *key, const char *order_key)
{
    struct queue_keyed keyed = {slice_text(order_key), .states = ~0u};
    struct queue_view queue;
    MDB_txn *txn = begin_reading(key, &queue);
    found[0] = '\0';
    for (bool has_more = true; has_more;) {
        cr_assert_eq(
            queue_keyed_scan(applier.map, txn, &queue, &keyed, note_found, NULL, &has_more), 0);
        strncat(found, "|", has_more);
    }
    end_reading();
    return found;
}

Test(suspects, only_older_holders_and_dead_letters_need_a_search)
{
    cr_assert_eq(queue_set("q", 0, 1, "dead"), 0);
    for (unsigned i = 0; i <= QUEUE_KEYED_SKIPS; i++)
        push_keyed("", "-");
    push_keyed("k", "a");
    push_keyed("k", "b");
    raise_to(QUEUE_INSIGHT_LEVEL);
    push_keyed("new", "c");
    push_keyed("new", "d");
    cr_assert_str_eq(list_key("q", "k"), "|ab|");
    cr_assert_str_eq(list_key("q", "new"), "cd|");

    purge("q");
    push_keyed("k", "e");
    push_keyed("k", "f");
    crash("q", 2);
    push_keyed("k", "g");
    for (unsigned i = 0; i <= QUEUE_KEYED_SKIPS; i++)
        push_keyed("", "-");
    cr_assert_str_eq(list_key("q", "k"), "g");
    cr_assert_str_eq(list_key("q", "none"), "");
    cr_assert_str_eq(list_key("dead", "k"), "ef");
}

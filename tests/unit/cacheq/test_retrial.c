/* The edges of the rule for poison jobs. test_workloads.c tests its promise. */
#include <stdio.h>

#include "base/version.h"
#include "steering.h"

#define LEASE 1000L

static void retrial_init(void)
{
    leasing_init();
    raise_to(SUSPECTS_LEVEL);
    cr_assert_eq(queue_set("q", LEASE, 3, "dead"), 0);
    cr_assert_eq(queue_set("r", LEASE, 3, "dead"), 0);
}

TestSuite(retrial, .init = retrial_init, .fini = caching_fini, .timeout = 60);

static struct command pop_by(const char *consumer, const char *key)
{
    struct command pop = command_for(COMMAND_QUEUE_TAKE_OPTIONS, key);
    pop.consumer = slice_text(consumer);
    return pop;
}

/* The value is '-' if there is no item. */
static struct popped popped;
static int take_by(const char *consumer, const char *key)
{
    const struct command pop = pop_by(consumer, key);
    const int error = apply(&pop);
    struct slice rest = last_items();
    cr_assert(error == E_QUEUE_EMPTY || (error == 0 && popped_next(&rest, &popped)));
    return error == 0 ? *(const uint8_t *)popped.value.data : '-';
}

static void crash_unnamed(const char *key, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        (void)take(key, LEASE, LIMIT_BATCH_ITEMS);
        elapse(LEASE);
    }
}

static void push_each(const char *key, const char *values)
{
    for (; *values != '\0'; values++)
        cr_assert_eq(push(key, (char[]){*values, '\0'}), 0);
}

static void keep_lease(struct lease_id lease, unsigned leases_long)
{
    for (unsigned i = 0; i < 2 * leases_long; i++) {
        elapse(LEASE / 2);
        cr_assert_eq(extend("q", lease, LEASE), 0);
    }
}

/* Returns how often the first job runs, if each run crashes after this many leases. */
static unsigned count_runs(const char *consumer, unsigned leases_long)
{
    unsigned runs = 0;
    push_each("q", "x");
    for (; take_by(consumer, "q") != '-'; runs++) {
        keep_lease(popped.id, leases_long);
        elapse(LEASE);
        elapse(64 * LEASE);
    }
    return runs;
}

Test(retrial, only_a_named_job_with_three_attempts_or_more_runs_again)
{
    cr_assert_eq(count_runs("c", 0), 3);
    raise_to(RETRIAL_LEVEL);
    cr_assert_eq(count_runs("c", 0), 4);
    cr_assert_eq(count_runs("c", 250), 4);
    cr_assert_eq(count_runs("c", 260), 7);
    cr_assert_eq(count_runs("", 0), 3);
    cr_assert_eq(queue_set("q", -1, 2, "dead"), 0);
    cr_assert_eq(count_runs("c", 0), 2);
    cr_assert_str_eq(items("dead", QUEUE_READY), "x/3!lease ended<q,x/3!lease ended<q,"
                                                 "x/3!lease ended<q,x/3!lease ended<q,"
                                                 "x/3!lease ended<q,x/2!lease ended<q");
}

Test(retrial, suspects_keep_their_places_and_only_last_attempts_run_apart)
{
    raise_to(RETRIAL_LEVEL);
    cr_assert_eq(queue_set("q", -1, 0, NULL), 0);
    push_each("q", "abc");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    const struct lease_id first = leases[0];
    crash_unnamed("q", 5);
    push_each("q", "d");
    cr_assert_eq(nack("q", first, 0), 0);
    cr_assert_str_eq(items("q", QUEUE_READY), "a/1,b/5!lease ended,c/5!lease ended,d");
    for (const char *value = "abcd"; *value != '\0'; value++)
        cr_assert(take_by("c", "q") == *value && popped.is_suspect == (strchr("bc", *value) != 0));
}

Test(retrial, a_hold_covers_the_scope_and_a_waiter_elsewhere_notices_its_end)
{
    raise_to(RETRIAL_LEVEL);
    push_each("r", "b");
    crash_unnamed("r", 2);
    push_each("q", "a");
    crash_unnamed("q", 2);
    struct command pop = pop_by("c", "q");
    pop.lease_ms = LEASE_MS;
    cr_assert_eq(apply(&pop), 0);
    cr_assert(popped_next((struct slice[]){last_items()}, &popped));
    pop = pop_by("c", "r");
    pop.wait_ms = LIMIT_QUEUE_WAIT_MS;
    cr_assert_eq(apply_as(SESSION_A, &pop), E_WAITING);
    elapse(1000);
    caching_commit();
    caching_restart();
    cr_assert_eq(renew(SESSION_A), 0);
    cr_assert_eq(ack("q", popped.id), 0);
    elapse(1000);
    cr_assert_str_eq(lengths("r"), "0 1 0");
}

Test(retrial, the_queues_with_waiters_that_hold_a_suspect_share_one_entry_each_second)
{
    const char *const keys[] = {"q", "r"};
    unsigned entries = 0;
    raise_to(RETRIAL_LEVEL);
    for (unsigned i = 0; i < 2; i++) {
        push_each(keys[i], "ab");
        crash_unnamed(keys[i], 2);
    }
    struct command pop = pop_by("c", "q");
    pop.lease_ms = LEASE_MS;
    cr_assert_eq(apply(&pop), 0);
    for (unsigned i = 0; i < 2; i++) {
        pop = pop_by("c", keys[i]);
        pop.wait_ms = LIMIT_QUEUE_WAIT_MS;
        cr_assert_eq(apply_as(SESSION_A, &pop), E_WAITING);
        elapse(300);
    }
    for (const uint64_t end_ms = now_ms + 3000; cacheq.wake_ms <= end_ms; entries++)
        elapse(cacheq.wake_ms - now_ms);
    cr_assert_eq(entries, 3);
}

Test(retrial, a_call_leaves_a_long_line_of_holders_to_the_next_wake)
{
    enum { CONSUMERS = 4 * QUEUE_CALL_PASSES };
    raise_to(RETRIAL_LEVEL);
    for (unsigned i = 0; i < CONSUMERS; i++)
        push_each("q", "a");
    push_each("q", "bc");
    crash_unnamed("q", 2);
    for (unsigned i = 0; i < CONSUMERS; i++) {
        char name[16];
        snprintf(name, sizeof(name), "%u", i);
        cr_assert_eq(take_by(name, "q"), 'a');
        struct command pop = pop_by(name, "q");
        pop.wait_ms = LIMIT_QUEUE_WAIT_MS;
        cr_assert_eq(apply_as(SESSION_A, &pop), E_WAITING);
    }
    cr_assert_eq(ack("q", popped.id), 0);
    cr_assert_eq(cacheq.applying.handover.passes, QUEUE_CALL_PASSES);
    cr_assert_leq(cacheq.wake_ms, now_ms);
    push_each("q", "d");
    cr_assert_str_eq(given(), "d/1");
    cr_assert_eq(cacheq.applying.handover.passes, QUEUE_CALL_PASSES);

    cr_assert_eq(apply(&(struct command){.operation = COMMAND_QUEUE_WAKE}), 0);
    cr_assert_str_eq(given(), "b/3");
    cr_assert_gt(cacheq.wake_ms, now_ms);
}

/* Nodes must agree on them, whatever their release. */
Test(retrial, the_delays_never_change_and_a_nack_starts_them_again)
{
    char delays[128] = "";
    raise_to(RETRIAL_LEVEL);
    cr_assert_eq(queue_set("q", -1, 0, NULL), 0);
    push_each("q", "x");
    for (unsigned attempt = 1; attempt <= 10; attempt++) {
        cr_assert_eq(take_by("c", "q"), 'x');
        if (attempt == 9)
            cr_assert_eq(nack("q", popped.id, 0), 0);
        elapse(LEASE);
        const uint64_t ended_ms = now_ms;
        while (length("q") == 0)
            elapse(cacheq.wake_ms - now_ms);
        sprintf(delays + strlen(delays), "%u ", (unsigned)(now_ms - ended_ms));
    }
    cr_assert_str_eq(delays, "0 0 636 3619 11104 46400 43429 27281 0 0 ");
}

Test(retrial, an_id_works_during_the_backoff)
{
    struct lease_id ids[4];
    raise_to(RETRIAL_LEVEL);
    cr_assert_eq(queue_set("q", -1, 0, NULL), 0);
    push_each("q", "abcd");
    crash_unnamed("q", 5);
    for (unsigned i = 0; i < 4; i++) {
        (void)take_by("c", "q");
        ids[i] = popped.id;
    }
    elapse(LEASE);
    cr_assert_str_eq(lengths("q"), "0 0 4");
    cr_assert_eq(ack("q", ids[0]), 0);
    cr_assert_eq(extend("q", ids[1], LEASE), 0);
    cr_assert_eq(nack("q", ids[2], 0), 0);
    cr_assert_eq(refund("q", ids[3], 0), 0);
    cr_assert_str_eq(lengths("q"), "2 1 0");
    cr_assert(take_by("c", "q") == 'c' && !popped.is_suspect);
    cr_assert(take_by("c", "q") == 'd' && popped.is_suspect && popped.attempt == 6);
}

Test(retrial, a_job_that_always_fails_after_its_lease_gets_one_retrial)
{
    unsigned runs = 0;
    raise_to(RETRIAL_LEVEL);
    push_each("q", "x");
    for (; take_by("c", "q") != '-'; runs++) {
        cr_assert_eq(popped.is_suspect, runs == 3);
        elapse(LEASE);
        (void)nack("q", popped.id, 0);
    }
    cr_assert(runs == 4 && length("dead") == 1);
}

Test(retrial, suspects_and_holds_of_level_7_last_until_their_leases_end)
{
    push_each("q", "abc");
    push_each("r", "d");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    const struct lease_id first = leases[0];
    crash_unnamed("q", 2);
    crash_unnamed("r", 2);
    cr_assert(take_by("c", "q") == 'b' && take_by("c", "r") == 'd');
    cr_assert_eq(nack("q", first, 0), 0);

    raise_to(RETRIAL_LEVEL);
    cr_assert_str_eq(items("q", QUEUE_READY), "c/2!lease ended,a/1");
    cr_assert_eq(take_by("c", "q"), 'a');
    cr_assert_eq(take_by("c", "q"), '-');
    elapse(LEASE);
    cr_assert_str_eq(items("q", QUEUE_READY), "c/2!lease ended,a/2!lease ended,b/2!lease ended");
    cr_assert(length("dead") == 0 && count(cacheq.holds) == 0);
    cr_assert(take_by("c", "r") == 'd' && take_by("c", "q") == '-');
    cr_assert_eq(purge_scope(&scope, 0), 0);
    sweep_all();
    cr_assert_eq(cacheq.used_bytes + count(cacheq.holds) + count(cacheq.suspects), 0);
}

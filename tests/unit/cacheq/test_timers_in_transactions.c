/* A transaction is not charged for the due timers that its calls run, and their work is bounded. */
#include "base/version.h"
#include "ipc/transaction.h"
#include "steering.h"

#define LARGE_BYTES (64u << 10)
#define DUE (TRANSACTION_TOUCHED_BYTES / LARGE_BYTES * 3 / 2)
#define CALLS 100

TestSuite(timers_in_transactions, .init = steering_init, .fini = caching_fini, .timeout = 60);

static void make_jobs_due(bool by_leases, unsigned waiters)
{
    for (unsigned i = 0; i < DUE; i++) {
        struct command pop_one = command_for(COMMAND_QUEUE_TAKE, "q");
        pop_one.lease_ms = LEASE_MS;
        push_job("q", long_text(LARGE_BYTES), by_leases ? 0 : LEASE_MS);
        cr_assert_eq(apply(&pop_one), by_leases ? 0 : E_QUEUE_EMPTY);
    }
    now_ms += LEASE_MS - 1;
    for (unsigned i = 0; i < waiters; i++)
        (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    now_ms++;
}

static int apply_many(enum command_operation operation, unsigned count)
{
    static struct command calls[TRANSACTION_CALLS];

    for (unsigned i = 0; i < count; i++) {
        calls[i] = command_for(operation, "q");
        calls[i].value = slice_text("x");
        calls[i].lease_ms = LEASE_MS;
    }
    return apply_together(calls, count);
}

Test(timers_in_transactions, an_old_log_keeps_its_refusal)
{
    raise_to(TIMERS_LEVEL - 1);
    make_jobs_due(false, 0);
    cr_assert_eq(apply_many(COMMAND_QUEUE_PUSH, CALLS), E_TRANSACTION_TOO_LARGE);
}

Test(timers_in_transactions, no_call_is_charged_for_delays_or_leases)
{
    const enum command_operation operations[] = {COMMAND_QUEUE_PUSH, COMMAND_QUEUE_LENGTH,
                                                 COMMAND_QUEUE_TAKE};
    raise_to(TIMERS_LEVEL);
    for (unsigned i = 0; i < 6; i++) {
        make_jobs_due(i % 2 != 0, 0);
        cr_assert_eq(apply_many(operations[i / 2], CALLS), 0, "case %u", i);
        cr_assert_gt(applier.effects.exempt_kept_bytes, TRANSACTION_TOUCHED_BYTES);
        cr_assert_lt(applier.effects.exempt_kept_bytes,
                     TRANSACTION_TOUCHED_BYTES + 2 * WAKE_STEP_BYTES);
        purge("q");
        sweep_all();
    }
}

Test(timers_in_transactions, jobs_for_waiting_consumers_are_not_charged)
{
    raise_to(TIMERS_LEVEL);
    make_jobs_due(false, DUE);
    cr_assert_eq(apply_many(COMMAND_QUEUE_PUSH, CALLS), 0);
    cr_assert_gt(applier.effects.deferred_details.len, TRANSACTION_TOUCHED_BYTES);
}

Test(timers_in_transactions, its_own_pops_still_count)
{
    raise_to(TIMERS_LEVEL);
    make_jobs_due(false, 0);
    cr_assert_eq(apply_many(COMMAND_QUEUE_TAKE, DUE), E_TRANSACTION_TOO_LARGE);
}

Test(timers_in_transactions, pushes_get_in_line_after_the_jobs_that_stay_due)
{
    raise_to(TIMERS_LEVEL);
    make_jobs_due(false, 0);
    cr_assert_eq(apply_many(COMMAND_QUEUE_PUSH, CALLS), 0);
    elapse(0);
    cr_assert_eq(length("q"), DUE + CALLS);
    for (unsigned i = 0; i < DUE + CALLS; i++) {
        cr_assert_eq(pop("q"), 0);
        cr_assert_eq(strlen(last_detail) == 1, i >= DUE, "job %u", i);
    }
}

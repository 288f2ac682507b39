/* The limits of journals, crowded pops, and what the workloads of test_promises.c are too short or
 * too small to meet. */
#include <stdio.h>

#include "base/version.h"
#include "steering.h"

#define SMALL_CACHE_BYTES (8u << 20)
#define SMALL_JOURNAL_BYTES (3u << 19)
#define SIGNAL "{\"signal\":\"go\",\"value\":\"1\"}\n"

static void journals_init(void)
{
    leasing_init();
    raise_to(STEPS_LEVEL);
    cr_assert_eq(queue_set("q", 0, 3, "dead"), 0);
}

TestSuite(journals, .init = journals_init, .fini = caching_fini, .timeout = 60);

/* A step of the first lease, under a new name. Its entry has `len` bytes, or a few for 0. */
static struct command step_command(size_t len)
{
    static char entry[LIMIT_JOURNAL_ENTRY_BYTES + 1];
    static unsigned steps;
    struct command command = settle_command(COMMAND_QUEUE_STEP, "q", leases, 1);
    const int head = snprintf(entry, sizeof(entry), "{\"step\":\"%u\",\"value\":\"1", steps++);
    const int blanks = len > 0 ? (int)len - head - (int)strlen("\"}\n") : 0;
    snprintf(entry + head, sizeof(entry) - (size_t)head, "%*s\"}\n", blanks, "");
    command.journal_entry = slice_text(entry);
    command.lease_ms = LEASE_MS;
    command.renews = true;
    return command;
}

static int step(void)
{
    const struct command command = step_command(0);
    return apply(&command);
}

static struct command signal_command(struct job_id job)
{
    struct command command = remove_command("q", &job, 1);
    command.operation = COMMAND_QUEUE_SIGNAL;
    command.journal_entry = slice_text(SIGNAL);
    return command;
}

static int send_signal(struct job_id job)
{
    const struct command command = signal_command(job);
    return apply(&command);
}

static struct popped first_popped(void)
{
    struct slice detail = last_items();
    struct popped popped;
    cr_assert(popped_next(&detail, &popped));
    return popped;
}

/* Pops as this consumer. */
static struct popped take_as(const char *consumer)
{
    struct command command = command_for(COMMAND_QUEUE_TAKE_OPTIONS, "q");
    command.lease_ms = LEASE_MS;
    command.consumer = slice_text(consumer);
    cr_assert_eq(apply(&command), 0);
    leases[0] = first_popped().id;
    return first_popped();
}

/* ---- limits ---- */

Test(journals, a_journal_is_filled_to_its_last_byte_and_a_refusal_changes_nothing)
{
    static const uint64_t limits[][2] = {{SMALL_CACHE_BYTES, SMALL_JOURNAL_BYTES},
                                         {32u << 20, 2u << 20},
                                         {LIMIT_NONE, LIMIT_JOURNAL_SIGNAL_BYTES}};
    for (size_t i = 0; i < sizeof(limits) / sizeof(limits[0]); i++) {
        struct command signal = signal_command(push_job("q", "a", 0));
        (void)take("q", LEASE_MS, 1);
        struct command command = step_command(limits[i][1] - strlen(SIGNAL));
        command.limit_bytes = signal.limit_bytes = limits[i][0];
        cr_assert_eq(apply(&command), 0);
        const uint64_t used_bytes = cacheq.used_bytes;
        command = step_command(strlen(SIGNAL) + 1);
        command.limit_bytes = limits[i][0];
        cr_assert_eq(apply(&command), E_VALUE_TOO_LARGE);
        cr_assert_eq(cacheq.used_bytes, used_bytes);
        cr_assert_eq(apply(&signal), 0);
        cr_assert_eq(apply(&signal), E_VALUE_TOO_LARGE);
        cr_assert_eq(cacheq.used_bytes, used_bytes + strlen(SIGNAL));
        cr_assert_eq(ack("q", leases[0]), 0);
    }
}

/* Repeats a call in one transaction, with the limit that a gateway sets for a small cache. */
static int apply_in_small_cache(const struct command *call, unsigned times)
{
    const struct command calls[] = {*call, *call, *call, *call};
    return apply_together_within(SMALL_JOURNAL_BYTES, calls, times);
}

Test(journals, a_transaction_may_copy_a_full_journal_beside_a_large_value_but_not_many)
{
    (void)push_job("q", long_text(1u << 20), 0);
    (void)take_as("a");
    struct command command = step_command(SMALL_JOURNAL_BYTES - 1000);
    cr_assert_eq(apply_in_small_cache(&command, 1), 0);
    command = step_command(0);
    cr_assert_eq(apply_in_small_cache(&command, 1), 0);
    cr_assert_eq(ack("q", leases[0]), 0);

    command = signal_command(push_job("q", "small", 0));
    (void)take_as("a");
    const struct command large = step_command(SMALL_JOURNAL_BYTES - 1000);
    cr_assert_eq(apply(&large), 0);
    cr_assert_eq(apply_in_small_cache(&command, 3), 0);
    cr_assert_eq(apply_in_small_cache(&command, 4), E_TRANSACTION_TOO_LARGE);
}

Test(journals, a_job_costs_the_bytes_of_its_entries_and_gives_them_back)
{
    const uint64_t empty_bytes = cacheq.used_bytes;
    const struct job_id job = push_job("q", "a", 1000);
    const uint64_t pushed_bytes = cacheq.used_bytes;
    cr_assert_eq(send_signal(job), 0);
    cr_assert_eq(cacheq.used_bytes, pushed_bytes + strlen(SIGNAL));
    cr_assert_eq(remove_jobs("q", &job, 1), 1);
    cr_assert_eq(cacheq.used_bytes, empty_bytes);
}

/* ---- crowded pops ---- */

/* Pops the first job, shows that a repeated and a recalled pop agree, and gives it back. */
static bool is_crowded(void)
{
    struct command command = command_for(COMMAND_QUEUE_TAKE_IDEMPOTENT, "q");
    command.lease_ms = LEASE_MS;
    command.idempotency_hash = slice_text("key of 16 bytes0");
    cr_assert_eq(apply_as(SESSION_A, &command), 0);
    const struct popped popped = first_popped();
    (void)recalled(SESSION_A, last_sequence(SESSION_A));
    cr_assert_eq(first_popped().is_crowded, popped.is_crowded);
    cr_assert_eq(apply_as(SESSION_A, &command), E_REPLAYED);
    cr_assert_eq(first_popped().is_crowded, popped.is_crowded);
    cr_assert_eq(refund("q", popped.id, 0), 0);
    return popped.is_crowded;
}

static void set_limit(uint64_t limit_bytes)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    command.limit_bytes = limit_bytes;
    cr_assert_eq(apply(&command), 0);
}

static struct job_id fill_with_a_delayed_job(void)
{
    (void)push_job("q", "a", 0);
    return push_job("q", long_text(100000), 1000);
}

Test(journals, a_pop_is_crowded_from_twice_the_limit_on_if_its_queue_has_delayed_jobs)
{
    const struct job_id delayed = fill_with_a_delayed_job();
    set_limit(51000);
    cr_assert_not(is_crowded());
    set_limit(50000);
    cr_assert(is_crowded());
    cr_assert_eq(move_jobs("q", "q", &delayed, 1), 1);
    cr_assert_not(is_crowded());
}

Test(journals, a_pop_is_crowded_from_a_sixteenth_above_the_quota_on)
{
    (void)fill_with_a_delayed_job();
    set_quota(quota_used() * 16 / 17 + 500);
    cr_assert_not(is_crowded());
    set_quota(quota_used() * 16 / 17 - 500);
    cr_assert(is_crowded());
}

Test(journals, a_small_scope_is_not_crowded_by_another_one)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "large");
    command.scope = other_scope;
    cr_assert_eq(apply(&command), 0);
    command.operation = COMMAND_QUEUE_PUSH;
    command.value = slice_text(long_text(2u << 20));
    cr_assert_eq(apply(&command), 0);
    while (applier.usage.backfill.stage != QUOTA_BACKFILL_DONE)
        cr_assert_eq(apply(&(struct command){.operation = COMMAND_QUOTA_COUNT}), 0);
    (void)push_job("q", "a", 0);
    (void)push_job("q", "b", 1000);
    set_limit(1u << 20);
    cr_assert_not(is_crowded());
    (void)push_job("q", long_text(20000), 1000);
    set_limit(1u << 20);
    cr_assert(is_crowded());
}

/* ---- attempts ---- */

Test(journals, each_step_gets_max_attempts_tries)
{
    (void)push_job("q", "a", 0);
    for (unsigned run = 0; run < 10; run++) {
        cr_assert_eq(take_as("a").attempt, run == 0 ? 1 : 3 - run % 2);
        if (run % 2 == 0)
            cr_assert_eq(step(), 0);
        cr_assert_eq(fail("q", leases[0], "no"), 0);
    }
    cr_assert_eq(take_as("a").attempt, 3);
    struct command unstable = step_command(0);
    unstable.renews = false;
    cr_assert_eq(apply(&unstable), 0);
    cr_assert_eq(fail("q", leases[0], "no"), 0);
    cr_assert_str_eq(lengths("dead"), "1 0 0");
}

Test(journals, a_job_that_crashes_after_each_step_becomes_a_suspect_and_then_a_dead_letter)
{
    (void)push_job("q", "a", 0);
    for (unsigned run = 0; run < 4; run++) { /* the last one is its retrial */
        cr_assert_eq(take_as("a").is_suspect, run >= 2);
        cr_assert_eq(step(), 0);
        elapse(LEASE_MS);
        elapse(LEASE_MS); /* its backoff */
    }
    cr_assert_str_eq(lengths("dead"), "1 0 0");
}

Test(journals, a_sleep_after_a_step_clears_the_streak_of_crashes)
{
    (void)push_job("q", "a", 0);
    for (unsigned run = 0; run < 2; run++) {
        (void)take_as("a");
        elapse(LEASE_MS);
    }
    cr_assert(take_as("a").is_suspect);
    cr_assert_eq(step(), 0);
    cr_assert_eq(count(cacheq.holds), 1);
    cr_assert_eq(refund("q", leases[0], 100), 0);
    cr_assert_eq(count(cacheq.holds), 0);
    elapse(100);
    const struct popped popped = take_as("a");
    cr_assert(!popped.is_suspect && popped.attempt == 1);
}

Test(journals, a_crash_after_more_than_256_leases_renews_the_attempts_if_it_follows_a_step)
{
    (void)push_job("q", "a", 0);
    (void)take_as("a");
    cr_assert_eq(fail("q", leases[0], "no"), 0);
    for (unsigned length = 256; length <= 257; length++) {
        cr_assert_eq(take_as("a").attempt, length == 256 ? 2 : 3);
        cr_assert_eq(step(), 0);
        for (unsigned lease = 1; lease < length; lease++) {
            now_ms += LEASE_MS;
            cr_assert_eq(extend("q", leases[0], LEASE_MS), 0);
        }
        elapse(LEASE_MS);
    }
    cr_assert_eq(take_as("a").attempt, 2); /* a pardon alone would give it the third again */
}

/* ---- signals ---- */

Test(journals, a_signal_keeps_the_hold_and_the_idempotency_key_of_a_lease)
{
    const struct job_id job = push_job("q", "a", 0);
    (void)take_once("once", 1, "q", LEASE_MS, 1);
    cr_assert_eq(send_signal(job), 0);
    (void)take_once("once", 1, "q", LEASE_MS, 1);
    cr_assert(last_error == E_REPLAYED && slice_equal(first_popped().journal, slice_text(SIGNAL)));
    elapse(LEASE_MS);
    (void)take_as("a");
    elapse(LEASE_MS);
    cr_assert(take_as("a").is_suspect);
    cr_assert_eq(send_signal(job), 0);
    cr_assert_eq(count(cacheq.holds), 1);
}

Test(journals, a_signal_after_the_end_of_a_lease_ends_its_late_postponement)
{
    const struct job_id job = push_job("q", "a", 0);
    (void)take_as("a");
    elapse(LEASE_MS);
    cr_assert_eq(send_signal(job), 0);
    cr_assert_eq(refund("q", leases[0], 100000), 0);
    cr_assert_str_eq(lengths("q"), "1 0 0");
}

Test(journals, a_signal_does_not_end_the_backoff_after_a_pardon)
{
    const struct job_id job = push_job("q", "a", 0);
    for (unsigned run = 0; run < 3; run++) {
        (void)take_as("a");
        elapse(LEASE_MS);
    }
    cr_assert_str_eq(lengths("q"), "0 0 1");
    cr_assert_eq(send_signal(job), 0);
    cr_assert_str_eq(lengths("q"), "0 0 1");
}

Test(journals, a_job_with_a_signal_gets_in_line_when_the_delay_of_its_push_ends)
{
    const struct job_id job = push_job("q", "late", 1000);
    cr_assert_eq(push("q", "early"), 0);
    cr_assert_eq(send_signal(job), 0);
    elapse(1000);
    cr_assert_str_eq(take("q", LEASE_MS, 2), "early/1,late/1");
}

Test(journals, a_woken_job_takes_a_turn_of_the_rate_limit_and_may_expire)
{
    struct command settings = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    settings.expire_ms = 1000;
    settings.rate_limit = 1;
    settings.rate_ms = 60000;
    cr_assert_eq(apply(&settings), 0);
    const struct job_id job = push_job("q", "a", 0);
    (void)take("q", LEASE_MS, 1);
    cr_assert_eq(refund("q", leases[0], 100000), 0);
    elapse(5000);
    cr_assert_eq(send_signal(job), 0);
    elapse(999);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "");
    cr_assert_str_eq(lengths("q"), "1 0 0");
    elapse(1);
    (void)take("dead", LEASE_MS, 1);
    cr_assert(slice_equal(first_popped().journal, slice_text(SIGNAL)));
}

Test(journals, a_command_with_several_ids_or_none_is_bad)
{
    const struct job_id jobs[] = {push_job("q", "a", 0), push_job("q", "b", 0)};
    (void)take("q", LEASE_MS, 2);
    struct command command = step_command(0);
    command.leases = settle_command(COMMAND_QUEUE_STEP, "q", leases, 2).leases;
    cr_assert_eq(apply(&command), E_BAD_COMMAND);
    command = signal_command(jobs[0]);
    for (unsigned count = 0; count <= 2; count += 2) {
        command.jobs = remove_command("q", jobs, count).jobs;
        cr_assert_eq(apply(&command), E_BAD_COMMAND);
    }
}

/* ---- below the level ---- */

TestSuite(journals_below, .init = leasing_init, .fini = caching_fini, .timeout = 60);

Test(journals_below, no_command_makes_a_journal_and_no_pop_is_crowded)
{
    raise_to(STEPS_LEVEL - 1);
    const struct job_id delayed = fill_with_a_delayed_job();
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push.value = slice_text(SIGNAL);
    push.journal_len = push.value.len;
    set_limit(1000);
    cr_assert_not(is_crowded());
    (void)take("q", LEASE_MS, 1);
    cr_assert(step() == E_BAD_COMMAND && send_signal(delayed) == E_BAD_COMMAND &&
              apply(&push) == E_BAD_COMMAND);

    raise_to(STEPS_LEVEL);
    cr_assert(step() == 0 && send_signal(delayed) == 0 && apply(&push) == 0);
    set_limit(1000);
    cr_assert(is_crowded());
}

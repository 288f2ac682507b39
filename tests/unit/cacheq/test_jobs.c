/* Ids, errors, moves, removals, purges and pauses: the corners that test_job_model.c leaves out. */
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/version.h"
#include "ipc/transaction.h"
#include "steering.h"

TestSuite(jobs, .init = steering_init, .fini = caching_fini, .timeout = 120);
TestSuite(old_jobs, .init = leasing_init, .fini = caching_fini, .timeout = 120);

#define MIB (1u << 20)

/* Pushes an item to `key`, which gives up after one attempt, and lets it die. */
static struct job_id bury(const char *key, const char *dead, const char *item)
{
    cr_assert_eq(queue_set(key, LEASE_MS, 1, dead), 0);
    const struct job_id job = push_job(key, item, 0);
    (void)take(key, LEASE_MS, 1);
    cr_assert_eq(nack(key, leases[0], 0), 0);
    return job;
}

/* ---- ids ---- */

Test(jobs, pushes_of_one_entry_get_different_ids_whatever_happens_to_their_queues)
{
    const struct command calls[] = {
        command_for(COMMAND_QUEUE_PUSH, "q"),   command_for(COMMAND_QUEUE_PUSH, "q"),
        command_for(COMMAND_QUEUE_PURGE, "q"),  command_for(COMMAND_QUEUE_PUSH, "q"),
        command_for(COMMAND_QUEUE_DELETE, "q"), command_for(COMMAND_QUEUE_NEW, "q"),
        command_for(COMMAND_QUEUE_PUSH, "q"),   command_for(COMMAND_QUEUE_NEW, "r"),
        command_for(COMMAND_QUEUE_PUSH, "r")};
    struct job_id jobs[5];
    unsigned found = 0;
    cr_assert_eq(apply_together(calls, sizeof(calls) / sizeof(calls[0])), 0);
    struct slice details = buf_slice(&applier.part.detail), detail;
    for (unsigned i = 0; transaction_next(&details, &detail); i++) {
        if (calls[i].operation == COMMAND_QUEUE_PUSH)
            (void)pushed_split(detail, &jobs[found++]);
    }
    cr_assert_eq(found, 5);
    for (unsigned i = 0; i < found; i++) {
        for (unsigned j = 0; j < i; j++)
            cr_assert_not(job_id_equal(&jobs[i], &jobs[j]), "%u %u", i, j);
        cr_assert_eq(has_job("q", jobs[i]), i == 3);
        cr_assert_eq(has_job("r", jobs[i]), i == 4);
    }
}

/* The lost cluster has put another item at the same place. */
Test(jobs, an_id_from_before_a_restore_finds_no_later_item)
{
    caching_commit();
    const struct job_id lost = push_job("q", "lost", 0);
    caching_restart();
    next_index += 1000;
    const struct job_id later = push_job("q", "later", 0);
    cr_assert(later.queue == lost.queue && later.number == lost.number);
    cr_assert_eq(remove_jobs("q", &lost, 1), 0);
    cr_assert_eq(remove_jobs("q", &later, 1), 1);
}

Test(jobs, an_id_finds_nothing_in_another_scope)
{
    const struct job_id jobs[] = {push_job("q", "a", 1000), bury("q", "dead", "b")};
    struct command create = command_for(COMMAND_QUEUE_NEW, "dead");
    struct command remove = remove_command("dead", jobs, 2);
    create.scope = remove.scope = other_scope;
    cr_assert_eq(apply(&create), 0);
    cr_assert_eq(apply(&remove), 0);
    cr_assert_eq(bytes_get_u64(last_detail), 0);
    cr_assert(has_job("q", jobs[0]) && has_job("dead", jobs[1]));
}

static void expect_popped_job(struct job_id job)
{
    struct slice rest = last_items();
    struct popped popped;
    cr_assert(popped_next(&rest, &popped));
    cr_assert(job_id_equal(&popped.job, &job));
}

Test(jobs, a_pop_that_is_recalled_or_repeated_has_the_job_of_the_push_that_fed_it)
{
    const uint64_t sequence = wait_once(SESSION_A, "once", "q", LEASE_MS);
    const struct job_id job = push_job("q", "item", 0);
    cr_assert_str_eq(recalled(SESSION_A, sequence), "item/1");
    expect_popped_job(job);
    cr_assert_str_eq(take_once("once", 1, "q", LEASE_MS, 1), "item/1");
    expect_popped_job(job);
    cr_assert_eq(remove_jobs("q", &job, 1), 1);
    cr_assert_str_eq(take_once("once", 1, "q", LEASE_MS, 1), "");
    cr_assert_eq(count(cacheq.taken), 0);
}

/* ---- errors ---- */

Test(jobs, a_late_nack_still_sets_its_error_and_leaves_a_delay_as_it_is)
{
    push_job("q", "item", 0);
    (void)take("q", LEASE_MS, 1);
    now_ms += LEASE_MS;
    (void)wake();
    cr_assert_eq(nack("q", leases[0], 0), 0);
    cr_assert_str_eq(items("q", QUEUE_READY), "item/1!lease ended");
    cr_assert_eq(fail("q", leases[0], "late"), 0);
    cr_assert_str_eq(items("q", QUEUE_READY), "item/1!late");
    cr_assert_eq(nack("q", leases[0], 1000), 0);
    cr_assert_str_eq(items("q", QUEUE_DELAYED), "item/1!late");
    cr_assert_eq(fail("q", leases[0], "later"), 0);
    cr_assert_str_eq(items("q", QUEUE_DELAYED), "item/1!later");
}

Test(jobs, what_exceeds_the_quota_is_left_out_and_the_error_goes_before_the_origin)
{
    cr_assert_eq(queue_set("q", LEASE_MS, 2, "dead"), 0);
    push_job("q", "a", 0);
    set_quota(quota_used() + 100);
    (void)take("q", LEASE_MS, 1);
    cr_assert_eq(fail("q", leases[0], long_text(101)), 0);
    cr_assert_str_eq(items("q", QUEUE_READY), "a/1");
    (void)take("q", LEASE_MS, 1);
    cr_assert_eq(fail("q", leases[0], long_text(90)), 0);
    cr_assert_str_eq(items("dead", QUEUE_READY), "a/2<q");

    push_job("q", "b", 0);
    set_quota(0);
    for (unsigned i = 0; i < 2; i++) {
        (void)take("q", LEASE_MS, 1);
        cr_assert_eq(fail("q", leases[0], "why"), 0);
    }
    cr_assert_str_eq(items("dead", QUEUE_READY), "a/2<q,b/2");
    cr_assert_eq(move_jobs("dead", "q", NULL, 0), 2, "a move needs no room");
    set_paused("q", true);
}

/* QUEUE_WAKE carries no limit. */
Test(jobs, a_lease_that_ends_keeps_to_the_last_limit_of_the_cache_even_after_a_restart)
{
    cr_assert_eq(queue_set("q", LEASE_MS, 1, "dead"), 0);
    cr_assert_eq(push_within("q", "a", cacheq.used_bytes + 1 + QUEUE_ITEM_BYTES), 0);
    (void)take("q", LEASE_MS, 1);
    caching_commit();
    caching_restart();
    now_ms += LEASE_MS;
    (void)wake();
    cr_assert_str_eq(items("dead", QUEUE_READY), "a/1!lease ended");
}

Test(jobs, an_error_that_exceeds_the_limit_of_the_cache_is_left_out)
{
    push_job("q", "a", 0);
    const uint64_t used_bytes = cacheq.used_bytes;
    for (unsigned spare = 2; spare <= 3; spare++) {
        (void)take("q", LEASE_MS, 1);
        struct command command = settle_command(COMMAND_QUEUE_NACK_ERROR, "q", leases, 1);
        command.error = slice_text("why");
        command.limit_bytes = used_bytes + spare;
        cr_assert_eq(apply(&command), 0);
        cr_assert_str_eq(items("q", QUEUE_READY), spare == 2 ? "a/1" : "a/2!why");
    }
}

Test(jobs, each_ack_of_a_list_is_remembered_in_any_order_and_with_repeats)
{
    enum { JOBS = 96, IDS = JOBS + 3 };
    struct lease_id ids[IDS];
    for (unsigned i = 0; i < JOBS; i++)
        push_job("q", "a", 0);
    (void)take("q", LEASE_MS, JOBS);
    ids[0] = ids[1] = leases[70];
    for (unsigned i = 2; i < IDS; i++)
        ids[i] = leases[i % JOBS];
    const struct command command = settle_command(COMMAND_QUEUE_ACK, "q", ids, IDS);
    cr_assert_eq(apply(&command), 0);
    cr_assert_eq(last_items().len, sizeof(uint64_t), "an index, and no lost id");
    const uint64_t index = last_index;
    for (unsigned i = 0; i < IDS; i++)
        cr_assert(ack("q", ids[i]) == 0 && last_done == index, "id %u", i);
    cr_assert_str_eq(lengths("q"), "0 0 0");
}

Test(jobs, a_nack_or_extend_of_too_many_bytes_is_refused_as_a_whole)
{
    struct command pop_one = command_for(COMMAND_QUEUE_TAKE, "q");
    struct lease_id ids[4];
    pop_one.lease_ms = LEASE_MS;
    for (unsigned i = 0; i < 4; i++) {
        push_job("q", long_text(QUEUE_SETTLE_BYTES / 2), 0);
        cr_assert_eq(apply(&pop_one), 0);
        ids[i] = lease_id_get(last_items().data);
    }
    struct command command = settle_command(COMMAND_QUEUE_EXTEND, "q", ids, 4);
    command.lease_ms = LEASE_MS;
    cr_assert_eq(apply(&command), E_TRANSACTION_TOO_LARGE);
    command.operation = COMMAND_QUEUE_NACK;
    cr_assert_eq(apply(&command), E_TRANSACTION_TOO_LARGE);
    cr_assert_str_eq(lengths("q"), "0 4 0");
    command.leases.len -= LEASE_ID_BYTES;
    cr_assert_eq(apply(&command), 0);
    cr_assert_str_eq(lengths("q"), "3 1 0");
}

/* Each of these ids becomes valid when the one before has given the item to the next waiter. */
Test(jobs, a_nack_counts_an_item_for_each_of_its_ids)
{
    struct lease_id ids[4];
    for (unsigned i = 0; i < 4; i++)
        (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    const struct job_id job = push_job("q", long_text(QUEUE_SETTLE_BYTES / 2), 0);
    for (unsigned i = 0; i < 4; i++)
        ids[i] = (struct lease_id){job.queue, job.number, .hand = 1 + i};
    const struct command command = settle_command(COMMAND_QUEUE_NACK, "q", ids, 4);
    cr_assert_eq(apply(&command), E_TRANSACTION_TOO_LARGE);
}

/* ---- moves ---- */

static int try_to_move(const char *key, const char *to, const char *prefix)
{
    struct command command = move_command(key, to, NULL, 0);
    command.prefix = slice_text(prefix);
    return apply(&command);
}

Test(old_jobs, a_purge_and_a_delete_report_their_jobs_from_level_9_on)
{
    const struct command calls[] = {command_for(COMMAND_QUEUE_PURGE, "dead"),
                                    command_for(COMMAND_QUEUE_DELETE, "dead")};
    for (unsigned level = 8; level <= 9; level++) {
        raise_to(level);
        for (unsigned i = 0; i < 2; i++) {
            struct command call = calls[i];
            bury("q", "dead", "one");
            cr_assert_eq(apply(&call), 0);
            cr_assert_eq(last_detail[0], level == 9 ? 1 : 0);
        }
    }
}

Test(old_jobs, a_retry_skips_items_without_an_origin_from_level_4_on)
{
    raise_to(JOB_ID_LEVEL);
    bury("q", "dead", "one");
    push_job("dead", "pushed", 0);
    bury("q", "dead", "two");
    cr_assert_eq(try_to_move("dead", "", ""), E_NO_ORIGIN);
    raise_to(4);
    cr_assert_eq(try_to_move("dead", "", ""), 0);
    cr_assert(last_more());
    cr_assert_str_eq(items("q", QUEUE_READY), "one,two");
    cr_assert_str_eq(items("dead", QUEUE_READY), "pushed");
    cr_assert_eq(try_to_move("dead", "", ""), E_NO_ORIGIN);
}

Test(jobs, a_move_that_is_refused_moves_nothing)
{
    bury("a/1", "a/dead", "one");
    const struct job_id two = bury("b/2", "a/dead", "two");
    cr_assert_eq(try_to_move("none", "q", ""), E_QUEUE_NOT_FOUND);
    cr_assert_str_eq(last_detail, "");
    cr_assert_eq(try_to_move("q", "none", ""), E_QUEUE_NOT_FOUND, "even without items");
    cr_assert_str_eq(last_detail, "none");
    cr_assert_eq(try_to_move("a/dead", "a/dead", ""), E_BAD_COMMAND);
    cr_assert_eq(try_to_move("a/dead", "none", "a/"), E_OUTSIDE_PREFIX);
    cr_assert_eq(try_to_move("a/dead", "", "a/"), E_OUTSIDE_PREFIX);
    cr_assert_str_eq(last_detail, "", "it does not name a queue of others");
    cr_assert_eq(queue_delete("b/2"), 0);
    cr_assert_eq(try_to_move("a/dead", "", ""), E_QUEUE_NOT_FOUND);
    cr_assert_str_eq(last_detail, "b/2");
    cr_assert_str_eq(items("a/dead", QUEUE_READY), "one/1<a/1,two/1<b/2");

    cr_assert_eq(remove_jobs("a/dead", &two, 1), 1);
    cr_assert_eq(queue_set("a/dead", -1, 1, "q"), 0);
    cr_assert_eq(try_to_move("a/dead", "", "a/"), E_OUTSIDE_PREFIX, "through two dead queues");
    cr_assert_eq(queue_set("a/dead", -1, 1, "a/1"), 0);
    cr_assert_eq(try_to_move("a/dead", "", "a/"), 0, "a ring");
    cr_assert_str_eq(items("a/1", QUEUE_READY), "one");
}

Test(jobs, a_move_ends_after_a_thousand_items_and_reports_whether_more_are_left)
{
    cr_assert_eq(queue_new("r"), 0);
    for (unsigned i = 0; i < 2 * LIMIT_BATCH_ITEMS; i++)
        push_job("q", "item", 0);
    for (unsigned left = 2; left-- > 0;) {
        cr_assert_eq(move_jobs("q", "r", NULL, 0), LIMIT_BATCH_ITEMS);
        cr_assert_eq(last_more(), left > 0);
    }
    cr_assert_eq(move_jobs("q", "r", NULL, 0), 0);
    cr_assert_not(last_more());
}

Test(jobs, a_move_of_large_items_takes_steps)
{
    struct job_id jobs[5];
    cr_assert_eq(queue_new("r"), 0);
    for (unsigned i = 0; i < 5; i++)
        jobs[i] = push_job("q", long_text(QUEUE_MOVE_BYTES / 2), 0);
    cr_assert(move_jobs("q", "r", NULL, 0) == 2 && last_more());
    cr_assert(move_jobs("q", "r", jobs, 5) == 2 && last_more());
    cr_assert(move_jobs("q", "r", jobs, 5) == 1 && !last_more());
}

/* Gateways refuse an id with hand 0, but no entry of the log may end the worker. */
Test(jobs, an_item_that_is_held_but_was_never_handed_out_can_be_removed)
{
    const struct job_id job = push_job("q", "item", 0);
    cr_assert_eq(extend("q", (struct lease_id){job.queue, job.number, .hand = 0}, LEASE_MS), 0);
    cr_assert_eq(remove_jobs("q", &job, 1), 1);
    cr_assert_str_eq(lengths("q"), "0 0 0");
}

Test(jobs, a_command_takes_only_whole_ids_and_at_most_a_thousand)
{
    static uint8_t bytes[(LIMIT_BATCH_ITEMS + 1) * 3];
    struct command command = command_for(COMMAND_QUEUE_REMOVE, "q");
    struct buf out;
    buf_init(&out, MIB);
    for (size_t at = 0; at < sizeof(bytes);)
        at += job_id_put(bytes + at, &(struct job_id){.queue = 1});
    for (size_t cut = 0; cut <= 4; cut++) {
        command.jobs = slice_of(bytes, sizeof(bytes) - cut);
        cr_assert_eq(command_encode(&out, &command), cut == 3 ? 0 : E_TOO_LARGE);
    }
    buf_fini(&out);
}

/* ---- purges ---- */

Test(jobs, a_purge_frees_all_in_steps_and_nothing_sees_what_is_left)
{
    cr_assert_eq(queue_set("q", LEASE_MS, 3, "dead"), 0);
    const uint64_t used_bytes = cacheq.used_bytes, quota = quota_used();
    const struct job_id delayed = push_job("q", "delayed", 1000);
    for (unsigned i = 0; i < 3 * SWEEP_STEP_PARTS; i++)
        push_job("q", "item", 0);
    cr_assert_str_eq(take_once("once", 1, "q", LEASE_MS, 1), "item/1");
    const struct lease_id lease = leases[0];
    purge("q");
    cr_assert_gt(count(cacheq.items), SWEEP_STEP_PARTS);
    cr_assert_str_eq(lengths("q"), "0 0 0");
    cr_assert_eq(ack("q", lease), E_NOT_FOUND);
    cr_assert_not(has_job("q", delayed));
    cr_assert_str_eq(take_once("once", 1, "q", LEASE_MS, 1), "");
    now_ms += LEASE_MS;
    cr_assert_eq(wake(), 0);
    const struct job_id fresh = push_job("q", "fresh", 0);
    caching_commit();
    caching_restart();
    sweep_all();
    cr_assert_str_eq(items("q", QUEUE_READY), "fresh");
    cr_assert_eq(remove_jobs("q", &fresh, 1), 1);
    cr_assert_eq(cacheq.used_bytes, used_bytes);
    cr_assert_eq(quota_used(), quota);
    cr_assert_eq(cacheq.leased_count + count(cacheq.taken) + count(cacheq.timers), 0);
}

Test(jobs, pops_that_wait_through_purges_can_be_repeated_cancelled_fed_and_turned_away)
{
    uint64_t waits[4];
    char expected[64];
    waits[0] = wait_once(SESSION_A, "once", "q", LEASE_MS);
    for (unsigned i = 1; i < 4; i++) {
        push_job("q", "delayed", 1000);
        purge("q");
        waits[i] = wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    }
    const uint64_t again = wait_once(SESSION_B, "once", "q", LEASE_MS);
    cr_assert_eq(remembered(SESSION_A, waits[0]), E_CONFLICT);
    cr_assert_eq(cancel(SESSION_A, waits[1]), 0);
    push_job("q", "a", 0);
    push_job("q", "b", 0);
    cr_assert_str_eq(recalled(SESSION_B, again), "a/1");
    cr_assert_str_eq(recalled(SESSION_A, waits[2]), "b/1");
    const struct command delete = command_for(COMMAND_QUEUE_DELETE, "q");
    cr_assert_eq(apply_together(&delete, 1), 0);
    cr_assert_eq(purge_queues(), 0);
    snprintf(expected, sizeof(expected), "a:%u!QUEUE_NOT_FOUND", (unsigned)waits[3]);
    cr_assert_str_eq(finals(), expected);
    expect_nothing_left();
    cr_assert_eq(cacheq.used_bytes + quota_used() + count(cacheq.taken), 0);
}

Test(jobs, a_deleted_scope_leaves_nothing_of_its_jobs)
{
    bury("q", "dead", "a");
    bury("q", "dead", "b");
    (void)take("dead", LEASE_MS, 1);
    push_job("q", "c", 1000);
    cr_assert_eq(count(cacheq.jobs), 2);
    cr_assert_eq(purge_scope(&scope, 0), 0);
    sweep_all();
    expect_nothing_left();
    cr_assert_eq(cacheq.used_bytes + quota_used() + count(cacheq.jobs), 0);
}

/* ---- pauses ---- */

Test(jobs, a_pause_creates_no_queue_that_must_exist)
{
    struct command command = pause_command("none", true);
    cr_assert_eq(apply(&command), E_QUEUE_NOT_FOUND);
    cr_assert_eq(length("none"), -1);
    command.must_exist = false;
    cr_assert_eq(apply(&command), 0);
    push_job("none", "item", 0);
    cr_assert_eq(queue_set("none", -1, 2, "dead"), 0);
    cr_assert_eq(pop("none"), E_QUEUE_EMPTY);
    cr_assert_null(peek("none"));
}

Test(jobs, a_transaction_reads_the_pause_and_how_long_the_first_item_has_been_ready)
{
    const struct command calls[] = {pause_command("q", true),
                                    command_for(COMMAND_QUEUE_LENGTH, "q")};
    struct slice detail;
    push_job("q", "item", 0);
    now_ms += 250;
    cr_assert_eq(apply_together(calls, 2), 0);
    struct slice details = buf_slice(&applier.part.detail);
    cr_assert(transaction_next(&details, &detail) && transaction_next(&details, &detail));
    cr_assert_eq(detail.len, 33);
    cr_assert_eq(bytes_get_u64((const uint8_t *)detail.data + 24), 250);
    cr_assert_eq(((const uint8_t *)detail.data)[32], 1);
}

#define WAITERS (WAKE_STEP_PARTS + 5 * QUEUE_DUE_PARTS)

/* Returns the sequence of the first waiter. A lease puts the next wake of the queue far off. */
static uint64_t resume_with_many_waiters(void)
{
    char item[16];
    push_job("q", "leased", 0);
    (void)take("q", LEASE_MS, 1);
    set_paused("q", true);
    const uint64_t first = last_sequence(SESSION_A) + 1;
    for (unsigned i = 0; i < WAITERS; i++) {
        snprintf(item, sizeof(item), "%u", i);
        (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
        push_job("q", item, 0);
    }
    (void)wait_once(SESSION_B, "once", "q", LEASE_MS);
    set_paused("q", false);
    cr_assert_eq(applier.effects.deferred_count, QUEUE_DUE_PARTS);
    return first;
}

Test(jobs, a_resumed_queue_serves_its_waiters_in_steps_and_in_order)
{
    char expected[16];
    const uint64_t first = resume_with_many_waiters();
    push_job("q", "last", 0);
    const uint64_t again = wait_once(SESSION_B, "once", "q", LEASE_MS);
    caching_commit();
    caching_restart();
    cr_assert_eq(wake(), WAKE_STEP_PARTS);
    while (cacheq.wake_ms <= now_ms)
        (void)wake();
    for (unsigned i = 0; i < WAITERS; i++) {
        snprintf(expected, sizeof(expected), "%u/1", i);
        cr_assert_str_eq(recalled(SESSION_A, first + i), expected);
    }
    cr_assert_eq(remembered(SESSION_B, again - 1), E_CONFLICT);
    cr_assert_str_eq(recalled(SESSION_B, again), "last/1");
}

Test(jobs, another_pause_stops_the_serving)
{
    (void)resume_with_many_waiters();
    set_paused("q", true);
    cr_assert_eq(wake(), 0);
    cr_assert_gt(cacheq.wake_ms, now_ms);
    cr_assert_eq(length("q"), WAITERS - QUEUE_DUE_PARTS);
}

Test(jobs, an_item_stays_as_it_was_if_all_waiters_are_dead_when_the_queue_resumes)
{
    set_paused("q", true);
    const uint64_t sequence = wait_to_take(SESSION_A, "q", 100, LEASE_MS), pushed_ms = now_ms;
    push_job("q", "item", 0);
    now_ms += 100;
    set_paused("q", false);
    cr_assert_eq(remembered(SESSION_A, sequence), E_QUEUE_EMPTY);
    cr_assert_eq(ready_since("q"), pushed_ms);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "item/1");
}

/* ---- lists ---- */

static void hold_many_and_delay_one(void)
{
    for (unsigned i = 0; i <= QUEUE_SCAN_SKIPS + 1; i++) {
        cr_assert_eq(push("q", "a"), 0);
        (void)take("q", LEASE_MS, 1);
    }
    cr_assert_eq(nack("q", leases[0], 2 * LEASE_MS), 0);
}

Test(jobs, a_list_passes_over_no_item_of_another_state)
{
    hold_many_and_delay_one();
    cr_assert_str_eq(items("q", QUEUE_DELAYED), "a/1");
}

static bool count_one(const struct queue_job *, void *arg)
{
    ++*(unsigned *)arg;
    return true;
}

Test(old_jobs, a_list_passes_over_a_bounded_number_of_them)
{
    struct queue_place place = {0};
    struct queue_view queue;
    unsigned found = 0, pages = 0;
    hold_many_and_delay_one();
    raise_to(JOB_ID_LEVEL);
    MDB_txn *txn = begin_reading("q", &queue);
    for (bool has_more = true; has_more; pages++)
        cr_assert_eq(queue_scan_items(applier.map, txn, &queue, QUEUE_DELAYED, &place, count_one,
                                      &found, &has_more),
                     0);
    end_reading();
    cr_assert(found == 1 && pages == 2);
}

/* test_released.c shows that these are the records of 0.3.0. */
Test(old_jobs, they_get_ids_from_the_raise_alone_and_count_as_before)
{
    raise_to(2);
    cr_assert_eq(bury("q", "dead", "dead").queue, 0);
    push_job("q", "leased", 0);
    (void)take("q", LEASE_MS, 1);
    expect_popped_job((struct job_id){0});
    push_job("q", "ready", 0);
    push_job("q", "delayed", 1000);
    cr_assert_str_eq(items("dead", QUEUE_READY), "dead");
    cr_assert(listed[0].queue == 0 && ready_since("q") == 0);
    const uint64_t used_bytes = cacheq.used_bytes, quota = quota_used();

    now_ms += 500;
    raise_to(JOB_ID_LEVEL);
    cr_assert_eq(ready_since("q"), now_ms);
    cr_assert_eq(extend("q", leases[0], LEASE_MS), 0);
    cr_assert(cacheq.used_bytes == used_bytes && quota_used() == quota);
    cr_assert_eq(try_to_move("dead", "", ""), E_NO_ORIGIN);
    for (enum queue_state state = QUEUE_READY; state <= QUEUE_DELAYED; state++) {
        (void)items("q", state);
        cr_assert_eq(move_jobs("q", "dead", listed, 1), 1);
        cr_assert(has_job("dead", listed[0]));
    }
    cr_assert_str_eq(items("dead", QUEUE_READY), "dead,ready,leased,delayed");
}

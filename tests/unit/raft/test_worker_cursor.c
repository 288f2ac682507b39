/* What one worker was sent and has applied. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/workers/worker_cursor.h"

static struct worker_cursor cursor;
static const uint8_t lineage[RAFT_LINEAGE_BYTES] = "this very log...";

static void cursor_setup(void)
{
    worker_cursor_init(&cursor, 100);
}

TestSuite(worker_cursor, .init = cursor_setup);

static bool cursor_resume(uint64_t applied, const uint8_t *of, uint64_t first)
{
    struct msg_resume resume = {.applied_index = applied};
    if (of)
        memcpy(resume.lineage, of, sizeof(resume.lineage));
    return worker_cursor_resume(&cursor, &resume, lineage, first, 5) == WORKER_FITS;
}

static void sent(uint64_t last_index, size_t bytes, uint64_t now_ns)
{
    const struct worker_batch batch = {.last_index = last_index, .bytes = bytes};
    worker_cursor_sent(&cursor, &batch, now_ns);
}

Test(worker_cursor, an_empty_worker_begins_at_the_beginning)
{
    cr_assert(cursor_resume(0, NULL, 1));
    cr_assert(cursor.is_flowing);
    cr_assert_eq(cursor.next_index, 1);
    cr_assert_eq(cursor.applied_index, 0);
}

Test(worker_cursor, a_worker_resumes_after_what_it_has)
{
    cr_assert(cursor_resume(60, lineage, 1));
    cr_assert_eq(cursor.next_index, 61);
    cr_assert_eq(cursor.applied_index, 60);
    cr_assert(cursor_resume(100, lineage, 1));
    cr_assert_eq(cursor.next_index, 101);
}

Test(worker_cursor, a_state_ahead_of_the_log_is_not_this_logs)
{
    cr_assert_not(cursor_resume(101, lineage, 1));
    cr_assert_not(cursor.is_flowing);
}

/* The log after --found-anew continues from a snapshot with the worker's state. */
Test(worker_cursor, a_state_of_the_replaced_cluster_is_loaded_again)
{
    uint8_t next[RAFT_LINEAGE_BYTES];
    recovery_id_make(next, lineage, 1000);
    struct msg_resume resume = {.applied_index = 60};
    memcpy(resume.lineage, lineage, sizeof(resume.lineage));
    cr_assert_eq(worker_cursor_resume(&cursor, &resume, next, 90, 5), WORKER_BEHIND);
    cr_assert_eq(worker_cursor_resume(&cursor, &resume, next, 1, 5), WORKER_FOREIGN);
}

/* The log grows, but a state that this process did not send stays foreign. */
Test(worker_cursor, what_may_be_had_grows_only_with_what_was_sent)
{
    cr_assert(cursor_resume(100, lineage, 1));
    sent(110, 50, 6);
    worker_cursor_down(&cursor);
    cr_assert_not(cursor_resume(111, lineage, 1));
    cr_assert(cursor_resume(110, lineage, 1));
}

Test(worker_cursor, a_state_of_another_log_or_of_none_is_refused)
{
    static const uint8_t other[RAFT_LINEAGE_BYTES] = "another log.....";
    cr_assert_not(cursor_resume(60, other, 1));
    cr_assert_not(cursor_resume(60, NULL, 1));
    cr_assert_not(cursor_resume(0, other, 1));
}

Test(worker_cursor, a_state_behind_the_logs_beginning_is_refused)
{
    cr_assert_not(cursor_resume(48, lineage, 50));
    cr_assert(cursor_resume(49, lineage, 50));
    cr_assert_not(cursor_resume(0, NULL, 2));
}

Test(worker_cursor, bytes_in_flight_are_bounded)
{
    cr_assert(cursor_resume(0, NULL, 1));
    cr_assert(worker_cursor_window_is_open(&cursor));
    sent(10, RAFT_WORKER_WINDOW_BYTES - 1, 6);
    cr_assert(worker_cursor_window_is_open(&cursor));
    sent(11, 1, 6);
    cr_assert_not(worker_cursor_window_is_open(&cursor));
    cr_assert(worker_cursor_applied(&cursor, 9, 7));
    cr_assert_not(worker_cursor_window_is_open(&cursor), "the batch up to 10 is still under way");
    cr_assert(worker_cursor_applied(&cursor, 10, 7));
    cr_assert(worker_cursor_window_is_open(&cursor));
    cr_assert_eq(cursor.flying_bytes, 1);
}

Test(worker_cursor, batches_in_flight_are_bounded)
{
    cr_assert(cursor_resume(0, NULL, 1));
    for (uint64_t i = 1; i <= WORKER_BATCHES_MAX; i++) {
        cr_assert(worker_cursor_window_is_open(&cursor));
        sent(i, 1, 6);
    }
    cr_assert_not(worker_cursor_window_is_open(&cursor));
    cr_assert(worker_cursor_applied(&cursor, 3, 7));
    cr_assert(worker_cursor_window_is_open(&cursor));
    cr_assert_eq(cursor.flying_bytes, WORKER_BATCHES_MAX - 3);
    for (uint64_t i = 1; i <= 3; i++)
        sent(WORKER_BATCHES_MAX + i, 1, 6);
    cr_assert(worker_cursor_applied(&cursor, WORKER_BATCHES_MAX + 3, 8));
    cr_assert_eq(cursor.flying_bytes, 0);
    cr_assert_eq(cursor.count, 0);
}

Test(worker_cursor, an_applied_index_that_cannot_be_changes_nothing)
{
    cr_assert_not(worker_cursor_applied(&cursor, 0, 7), "it has not resumed");
    cr_assert(cursor_resume(50, lineage, 1));
    sent(60, 10, 6);
    cr_assert_not(worker_cursor_applied(&cursor, 61, 7));
    cr_assert_not(worker_cursor_applied(&cursor, 49, 7));
    cr_assert_eq(cursor.applied_index, 50);
    cr_assert(worker_cursor_applied(&cursor, 55, 7));
    cr_assert_eq(cursor.applied_index, 55);
}

Test(worker_cursor, what_was_under_way_is_forgotten_with_the_connection)
{
    cr_assert(cursor_resume(50, lineage, 1));
    sent(60, 10, 6);
    cr_assert(worker_cursor_applied(&cursor, 55, 7));
    worker_cursor_down(&cursor);
    cr_assert_eq(cursor.applied_index, 55, "its map still shows so much");
    cr_assert_eq(cursor.flying_bytes, 0);
    cr_assert_not(worker_cursor_window_is_open(&cursor));
    cr_assert(cursor_resume(52, lineage, 1), "some of it was only in memory");
    cr_assert_eq(cursor.next_index, 53);
    cr_assert_eq(cursor.applied_index, 52);
}

/* A command of 60 MB gets more time before the worker counts as stalled; others do not. */
Test(worker_cursor, heavy_commands_have_more_time)
{
    const struct worker_batch heavy = {.last_index = 60, .bytes = 100, .heavy_bytes = 60000000};
    cr_assert(cursor_resume(50, lineage, 1));
    worker_cursor_sent(&cursor, &heavy, 1000);
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 500, 0), 1500 + 3 * NS_PER_S);
    sent(70, 10, 2000);
    cr_assert(worker_cursor_applied(&cursor, 60, 5000));
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 500, 0), 5500);
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 500, 40000000), 5500 + 2 * NS_PER_S,
                 "a pop, for example, is short, and its item may be long");
}

Test(worker_cursor, a_worker_with_work_stalls_without_progress)
{
    cr_assert(cursor_resume(50, lineage, 1));
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 1000, 0), 0);
    sent(60, 10, 2000);
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 1000, 0), 3000);
    sent(70, 10, 2500);
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 1000, 0), 3000);
    cr_assert(worker_cursor_applied(&cursor, 60, 2700));
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 1000, 0), 3700);
    cr_assert(worker_cursor_applied(&cursor, 70, 2800));
    cr_assert_eq(worker_cursor_stalls_ns(&cursor, 1000, 0), 0);
}

/* ---- entries that are not for this worker ---- */

Test(worker_cursor, a_skipped_entry_is_applied_as_soon_as_everything_before_it_is)
{
    cr_assert(cursor_resume(50, lineage, 1));
    worker_cursor_skipped(&cursor, 55);
    cr_assert_eq(cursor.applied_index, 55);
    cr_assert_eq(cursor.reported_index, 50);
    cr_assert_eq(cursor.notified_index, 50);
    sent(56, 10, 6);
    worker_cursor_skipped(&cursor, 60);
    sent(61, 10, 6);
    worker_cursor_skipped(&cursor, 70);
    cr_assert_eq(cursor.applied_index, 55);
    cr_assert(worker_cursor_applied(&cursor, 56, 7));
    cr_assert_eq(cursor.applied_index, 60);
    cr_assert(worker_cursor_applied(&cursor, 61, 7));
    cr_assert_eq(cursor.applied_index, 70);
    cr_assert_eq(cursor.reported_index, 61);
}

Test(worker_cursor, a_worker_cannot_report_more_than_it_was_sent)
{
    cr_assert(cursor_resume(50, lineage, 1));
    worker_cursor_skipped(&cursor, 60);
    cr_assert_not(worker_cursor_applied(&cursor, 51, 7));
    sent(60, 0, 7); /* no entry: it only tells the index */
    cr_assert_eq(cursor.next_index, 61);
    cr_assert_eq(cursor.applied_index, 60);
    cr_assert(worker_cursor_applied(&cursor, 60, 8));
    cr_assert_eq(cursor.reported_index, 60);
}

Test(worker_cursor, a_worker_that_returns_is_not_sent_through_entries_that_it_skipped)
{
    cr_assert(cursor_resume(50, lineage, 1));
    worker_cursor_skipped(&cursor, 60);
    cr_assert(cursor_resume(50, lineage, 58), "the log may begin later than its own index");
    cr_assert_eq(cursor.next_index, 61);
    cr_assert_eq(cursor.applied_index, 60);
    cr_assert_eq(cursor.notified_index, 50);
    cr_assert(cursor_resume(49, lineage, 1), "it has lost entry 50, which may be its own");
    cr_assert_eq(cursor.next_index, 50);
    cr_assert_eq(cursor.applied_index, 49);
}

Test(worker_cursor, skipped_entries_do_not_make_a_state_belong_to_this_log)
{
    cr_assert(cursor_resume(100, lineage, 1));
    worker_cursor_skipped(&cursor, 110);
    cr_assert_not(cursor_resume(105, lineage, 1), "nobody told it of entry 105");
}

/* test_inflight.c - open proposals: their outcomes, and when they are proposed again. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "tests/unit/gateway/writes.h"

TestSuite(inflight, .init = writes_start, .fini = writes_stop);

/* ---- the way of a write ---- */

Test(inflight, a_write_is_proposed_at_once_and_ends_with_its_result)
{
    struct report report;
    writes_serve();
    uint64_t ticket = writes_add(&report);
    cr_assert_eq(writes_last()->sequence, ticket);
    cr_assert_eq(writes_last()->session, SESSION);
    const struct inflight_outcome outcome = {0, 42, slice_text("7"), NULL};
    inflight_on_result(writes.inflight, PROC_STORAGE, SESSION, ticket, &outcome);
    writes_expect_report(&report, 0);
    cr_assert_eq(report.index, 42);
    cr_assert_str_eq(report.detail, "7");
    cr_assert_eq(inflight_open_count(writes.inflight), 0);
    cr_assert_eq(fake_time_next_ns(), UINT64_MAX);
}

Test(inflight, a_workers_refusal_is_the_outcome)
{
    struct report report;
    writes_serve();
    writes_result(PROC_STORAGE, writes_add(&report), 42, E_CONFLICT);
    writes_expect_report(&report, E_CONFLICT);
}

Test(inflight, a_result_that_comes_twice_or_of_nothing_is_ignored)
{
    struct report report;
    writes_serve();
    uint64_t ticket = writes_add(&report);
    writes_result(PROC_STORAGE, ticket + 1, 1, 0);
    writes_result(PROC_STORAGE, 0, 1, 0);
    writes_result(PROC_CACHEQ, ticket, 1, 0);
    cr_assert_eq(report.count, 0);
    writes_result(PROC_STORAGE, ticket, 5, 0);
    writes_result(PROC_STORAGE, ticket, 6, E_CONFLICT);
    writes_expect_report(&report, 0);
    cr_assert_eq(report.index, 5);
}

Test(inflight, a_client_that_left_is_not_called)
{
    struct report report;
    writes_serve();
    uint64_t ticket = writes_add(&report);
    wait_cancel(inflight_wait(writes.inflight, ticket));
    writes_result(PROC_STORAGE, ticket, 5, 0);
    cr_assert_eq(report.count, 0);
    cr_assert_eq(inflight_open_count(writes.inflight), 0);
    wait_cancel(inflight_wait(writes.inflight, ticket));
}

Test(inflight, a_client_that_left_leaves_a_proposal_that_still_ends_at_its_deadline)
{
    struct report report;
    wait_cancel(inflight_wait(writes.inflight, writes_add(&report)));
    fake_time_pass(TIMEOUT_NS);
    cr_assert_eq(inflight_open_count(writes.inflight), 0);
    cr_assert_eq(report.count, 0);
}

Test(inflight, only_what_was_taken_for_a_client_that_left_is_unclaimed)
{
    struct report report;
    uint64_t tickets[4];
    writes_serve();
    for (unsigned i = 0; i < 4; i++) {
        writes.gives_back = i > 0;
        tickets[i] = writes_add(&report);
        if (i < 3)
            wait_cancel(inflight_wait(writes.inflight, tickets[i]));
    }
    writes_result(PROC_STORAGE, tickets[0], 5, 0);
    writes_result(PROC_STORAGE, tickets[1], 6, E_CONFLICT);
    writes_result(PROC_STORAGE, tickets[3], 7, 0);
    cr_assert_eq(writes.unclaimed, 0);
    writes_result(PROC_STORAGE, tickets[2], 8, 0);
    cr_assert_eq(writes.unclaimed, 1);
}

Test(inflight, floor_is_the_smallest_open_sequence)
{
    struct report report[4];
    uint64_t tickets[3];
    writes_serve();
    for (unsigned i = 0; i < 3; i++)
        tickets[i] = writes_add(&report[i]);
    cr_assert_eq(writes_last()->floor, tickets[0]);
    writes_result(PROC_STORAGE, tickets[1], 5, 0);
    writes_result(PROC_STORAGE, tickets[0], 6, 0);
    writes_add(&report[3]);
    cr_assert_eq(writes_last()->floor, tickets[2]);
}

/* ---- the session ---- */

Test(inflight, nothing_is_proposed_before_the_session_is_confirmed)
{
    struct report report;
    uint64_t ticket = writes_add(&report);
    cr_assert_eq(writes.sent_count, 0);
    inflight_on_leader(writes.inflight, true);
    cr_assert_eq(writes.sent_count, 1);
    cr_assert_eq(writes_last()->operation, COMMAND_SESSION_OPEN);
    writes_result(PROC_CACHEQ, writes_last()->sequence, 1, 0);
    cr_assert_eq(writes.sent_count, 1);
    writes_result(PROC_STORAGE, writes.sent[0].sequence, 1,
                  0); /* events has not answered, and need not have */
    cr_assert_eq(writes.sent_count, 2);
    cr_assert_eq(writes_last()->sequence, ticket);
}

Test(inflight, a_worker_that_does_not_answer_is_asked_again_and_holds_up_nobody)
{
    struct report report;
    inflight_on_leader(writes.inflight, true);
    uint64_t opening = writes_last()->sequence;
    writes_result(PROC_STORAGE, opening, 1, 0);
    writes_result(PROC_EVENTS, opening, 1, 0);
    writes_result(PROC_STORAGE, writes_add(&report), 2, 0);
    writes_expect_report(&report, 0);
    for (uint64_t interval_ms = INFLIGHT_OPEN_MIN_MS; interval_ms < 60000;
         interval_ms = interval_ms * 2 < INFLIGHT_OPEN_MAX_MS ? interval_ms * 2
                                                              : INFLIGHT_OPEN_MAX_MS) {
        unsigned before = writes.sent_count;
        uint64_t due_ns = fake_now_ns + interval_ms * NS_PER_MS;
        while (fake_now_ns < due_ns) {
            cr_assert_eq(writes.sent_count, before);
            fake_time_pass(fake_time_next_ns() - fake_now_ns);
        }
        cr_assert_eq(fake_now_ns, due_ns);
        cr_assert_eq(writes.sent_count, before + 1);
        cr_assert_eq(writes_last()->operation, COMMAND_SESSION_OPEN);
        cr_assert_eq(writes_last()->parts, 1);
        cr_assert_eq(writes_last()->sequence, opening + 1); /* below all that is open */
        if (interval_ms == INFLIGHT_OPEN_MAX_MS)
            break;
    }
}

Test(inflight, an_opening_is_numbered_below_what_waits_for_it)
{
    struct report report[2];
    uint64_t first = writes_add(&report[0]); /* before there is a leader */
    writes_add(&report[1]);
    inflight_on_leader(writes.inflight, true);
    cr_assert_eq(writes_last()->operation, COMMAND_SESSION_OPEN);
    cr_assert_lt(writes_last()->sequence, first); /* a worker applies nothing below it */
    cr_assert_leq(writes_last()->floor, writes_last()->sequence);
}

Test(inflight, any_result_reports_that_the_worker_knows_the_session)
{
    struct report report;
    inflight_on_leader(writes.inflight, true);
    writes_result(PROC_STORAGE, writes_last()->sequence, 4,
                  E_OUTCOME_UNKNOWN); /* below its floor: it has one */
    uint64_t ticket = writes_add(&report);
    cr_assert_eq(writes_last()->sequence, ticket);
}

Test(inflight, a_worker_that_comes_late_is_asked_at_once)
{
    inflight_on_leader(writes.inflight, true);
    inflight_on_worker_up(writes.inflight,
                          PROC_STORAGE); /* it may have had no gateway to report to */
    cr_assert_eq(writes.sent_count, 2);
    cr_assert_eq(writes_last()->operation, COMMAND_SESSION_OPEN);
    writes_result(PROC_STORAGE, writes_last()->sequence, 3, 0);
    inflight_on_worker_up(writes.inflight, PROC_STORAGE);
    cr_assert_eq(writes.sent_count, 2); /* it knows us now */
}

Test(inflight, when_the_session_cannot_be_opened_for_lack_of_space_writes_get_the_reason)
{
    struct report report;
    writes_add(&report);
    inflight_on_leader(writes.inflight, true);
    inflight_on_refuse(writes.inflight, SESSION, writes_last()->sequence, E_STORAGE_FULL);
    writes_expect_report(&report, E_STORAGE_FULL);
    fake_time_pass(INFLIGHT_OPEN_MIN_MS * NS_PER_MS);
    cr_assert_eq(writes.sent_count, 2); /* and it is tried again */
}

Test(inflight, a_forgotten_session_is_followed_by_a_new_one_that_does_the_work)
{
    struct report first, second, never_sent;
    writes_serve();
    uint64_t tickets[2] = {writes_add(&first), writes_add(&second)};
    writes_result(PROC_STORAGE, tickets[0], 9, E_SESSION_EXPIRED);
    writes_add(&never_sent);
    cr_assert_eq(writes.sent_count, 3); /* nothing more under the old one */
    cr_assert_not(writes_renew());
    writes_result(PROC_STORAGE, tickets[1], 9, E_SESSION_EXPIRED);
    cr_assert(writes_renew());
    cr_assert_neq(writes.session, SESSION);
    cr_assert_not(writes_renew());
    cr_assert_eq(writes.sent_count, 4); /* the leader is still there */
    cr_assert_eq(writes_last()->session, writes.session);
    writes_confirm();
    cr_assert_eq(writes.sent_count, 7);
    for (unsigned i = 4; i < 7; i++) {
        cr_assert_eq(writes.sent[i].session, writes.session);
        writes_result(PROC_STORAGE, writes.sent[i].sequence, 20 + i, 0);
    }
    writes_expect_report(&first, 0);
    writes_expect_report(&second, 0);
    writes_expect_report(&never_sent, 0);
}

Test(inflight, a_forgotten_session_leaves_unknown_what_may_have_been_applied_before)
{
    struct report twice, recalled_one;
    writes_serve();
    uint64_t ticket = writes_add(&twice);
    inflight_on_leader(writes.inflight, true); /* a second copy */
    writes_result(PROC_STORAGE, ticket, 9, E_SESSION_EXPIRED);
    writes_expect_report(&twice, E_OUTCOME_UNKNOWN);
    cr_assert(writes_renew());
    writes_confirm();
    ticket = writes_add(&recalled_one);
    fake_time_pass(INFLIGHT_RECALL_MS * NS_PER_MS); /* its result may have been lost */
    cr_assert_eq(writes.recall_count, 1);
    writes_result(PROC_STORAGE, ticket, 9, E_SESSION_EXPIRED);
    writes_expect_report(&recalled_one, E_OUTCOME_UNKNOWN);
}

Test(inflight, a_result_of_an_earlier_session_is_ignored)
{
    struct report report;
    writes_serve();
    uint64_t ticket = writes_add(&report);
    writes_result(PROC_STORAGE, ticket, 9, E_SESSION_EXPIRED);
    cr_assert(writes_renew());
    writes.session = SESSION;
    writes_result(PROC_STORAGE, writes_last()->sequence, 10, 0); /* confirms nothing */
    cr_assert_eq(writes_last()->operation, COMMAND_SESSION_OPEN);
    writes_result(PROC_STORAGE, ticket, 10, E_CONFLICT);
    cr_assert_eq(report.count, 0);
    writes.session = inflight_session(writes.inflight);
    writes_confirm();
    cr_assert_eq(writes_last()->sequence, ticket);
    writes_result(PROC_STORAGE, ticket, 11, 0);
    writes_expect_report(&report, 0);
}

/* ---- a worker comes and goes ---- */

Test(inflight, a_worker_that_is_back_reports_by_itself)
{
    struct report report[2];
    writes_serve();
    uint64_t first = writes_add(&report[0]);
    writes_add(&report[1]);
    unsigned before = writes.sent_count;
    inflight_on_worker_up(writes.inflight, PROC_STORAGE); /* it knows our session */
    cr_assert_eq(writes.recall_count, 0);
    cr_assert_eq(writes.sent_count, before);
    writes_result(PROC_STORAGE, first, 4, 0);
    writes_expect_report(&report[0], 0);
}

Test(inflight, a_worker_that_owes_a_result_for_long_is_asked_for_it)
{
    struct report report[2];
    writes_serve();
    uint64_t ticket = writes_add(&report[0]);
    cr_assert_eq(fake_time_next_ns(), fake_now_ns + INFLIGHT_RECALL_MS * NS_PER_MS);
    fake_now_ns += INFLIGHT_RECALL_MS * NS_PER_MS - 1;
    writes_add(&report[1]); /* not for long yet */
    fake_time_pass(1);
    cr_assert_eq(writes.recall_count, 1);
    cr_assert_eq(writes.recalled[0], ticket);
    writes_result(PROC_STORAGE, ticket, 9, 0);
    writes_expect_report(&report[0], 0);
    writes_result(PROC_STORAGE, ticket + 1, 9, 0);
    cr_assert_eq(fake_time_next_ns(), UINT64_MAX); /* nothing open, nothing to do */
}

/* ---- bounds ---- */

Test(inflight, the_window_is_bounded)
{
    static struct report report;
    uint64_t ticket, origin = 1;
    writes_serve();
    unsigned taken = 0;
    while (taken < 2 * LIMIT_SESSION_WINDOW && writes_add_from(origin++, &report, &ticket) == 0)
        taken++;
    cr_assert_eq(taken, LIMIT_SESSION_WINDOW);
    cr_assert_eq(writes_add_from(origin, &report, &ticket), E_BUSY);
    writes_result(PROC_STORAGE, 2, 1, 0); /* the oldest: 1 opened the session */
    cr_assert_eq(writes_add_from(origin, &report, &ticket), 0);
}

static unsigned add_until_refused(const struct scope *scope)
{
    static struct report report;
    uint64_t ticket;
    unsigned taken = 0;
    writes.scope = scope;
    while (writes_add_from(taken, &report, &ticket) == 0)
        taken++;
    return taken;
}

Test(inflight, a_scope_with_few_writes_gets_spare_places)
{
    writes_serve();
    cr_assert_eq(add_until_refused(&(struct scope){{1}}), INFLIGHT_MAX);
    for (uint8_t id = 2; id < 10; id++)
        cr_assert_eq(add_until_refused(&(struct scope){{id}}), INFLIGHT_MAX / 64);
    cr_assert_eq(add_until_refused(&(struct scope){{10}}), 0);
}

Test(inflight, a_write_that_stays_open_holds_only_the_floor_of_its_worker)
{
    struct report publisher, other;
    uint64_t ticket;
    writes_serve();
    writes.is_for_events = true;
    const uint64_t open = writes_add(&publisher);
    writes.is_for_events = false;
    for (unsigned i = 0; i < 2 * LIMIT_SESSION_WIDE_WINDOW; i++) {
        ticket = writes_add(&other);
        cr_assert_eq(writes_last()->floor, ticket);
        writes_result(PROC_STORAGE, ticket, 1, 0);
        writes_expect_report(&other, 0);
    }
    writes.is_for_events = true;
    cr_assert_eq(writes_add_from(0, &other, &ticket), E_BUSY);
    writes_result(PROC_EVENTS, open, 2, 0);
    writes_expect_report(&publisher, 0);
    ticket = writes_add(&other);
    cr_assert_eq(writes_last()->floor, ticket);
}

Test(inflight, one_connection_cannot_fill_the_window)
{
    static struct report report;
    uint64_t ticket;
    writes_serve();
    unsigned taken = 0;
    while (taken < LIMIT_SESSION_WINDOW && writes_add_from(5, &report, &ticket) == 0)
        wait_cancel(inflight_wait(writes.inflight, ticket)), taken++;
    cr_assert_eq(taken, INFLIGHT_PER_ORIGIN);
    cr_assert_eq(writes_add_from(6, &report, &ticket), 0);
    writes_result(PROC_STORAGE, 2, 1, 0);
    cr_assert_eq(writes_add_from(5, &report, &ticket), 0);
}

Test(inflight, bytes_are_bounded_but_one_large_write_always_passes)
{
    static struct report report;
    size_t size = INFLIGHT_BYTES / 2 + 1;
    char *value = calloc(1, size);
    struct command command = {
        .operation = COMMAND_VALUE_SET, .key = slice_text("key"), .value = slice_of(value, size)};
    struct buf bytes;
    uint64_t ticket;
    writes_serve();
    buf_init(&bytes, 2 * size);
    cr_assert_eq(command_encode(&bytes, &command), 0);
    const struct entry_part part = {PROC_STORAGE, buf_slice(&bytes)};
    const struct inflight_write write = {.parts = &part,
                                         .part_count = 1,
                                         .deadline_ns = fake_now_ns + TIMEOUT_NS,
                                         .done = writes_on_done,
                                         .arg = &report};
    cr_assert_eq(inflight_add(writes.inflight, &write, &ticket), 0);
    uint64_t first = ticket;
    cr_assert_eq(inflight_add(writes.inflight, &write, &ticket), E_BUSY);
    writes_result(PROC_STORAGE, first, 1, 0);
    cr_assert_eq(inflight_add(writes.inflight, &write, &ticket), 0);
    buf_fini(&bytes);
    free(value);
}

/* ---- commands that are too new ---- */

Test(inflight, a_command_above_the_clusters_level_is_refused_and_not_sent)
{
    struct report report;
    uint64_t ticket = 0;
    writes_serve();
    unsigned sent = writes.sent_count;
    cr_assert_eq(writes_add_new(&report, &ticket), E_UPGRADE_PENDING);
    cr_assert_eq(writes.sent_count, sent);
    cr_assert_eq(inflight_open_count(writes.inflight), 0);
    cr_assert_eq(inflight_span(writes.inflight), 0, "its number holds up nothing");
    writes.level = 1;
    cr_assert_eq(writes_add_new(&report, &ticket), 0);
    cr_assert_eq(writes.sent_count, sent + 1);
}

/* A node that joins again keeps its gateways and their sessions. */
Test(inflight, a_command_waits_while_the_level_is_unknown)
{
    struct report report;
    uint64_t ticket;
    writes_serve();
    unsigned sent = writes.sent_count;
    writes.level = INFLIGHT_LEVEL_UNKNOWN;
    cr_assert_eq(writes_add_new(&report, &ticket), 0);
    inflight_on_leader(writes.inflight, true);
    cr_assert_eq(report.count, 0);
    cr_assert_eq(writes.sent_count, sent);
    writes.level = 1;
    fake_now_ns += INFLIGHT_RETRY_MS * NS_PER_MS;
    cr_assert_leq(fake_time_next_ns(), fake_now_ns);
    fake_time_pass(0);
    cr_assert_eq(writes_last()->sequence, ticket);
}

/* A node that has just started does not know the level before its session is open. */
Test(inflight, the_level_is_checked_when_a_command_would_be_sent)
{
    struct report early, late;
    uint64_t ticket;
    cr_assert_eq(writes_add_new(&early, &ticket), 0);
    writes_serve();
    writes_expect_report(&early, E_UPGRADE_PENDING);
    inflight_on_leader(writes.inflight, false);
    cr_assert_eq(writes_add_new(&late, &ticket), 0);
    writes.level = 1;
    inflight_on_leader(writes.inflight, true);
    cr_assert_eq(late.count, 0);
    cr_assert_eq(writes_last()->sequence, ticket);
}

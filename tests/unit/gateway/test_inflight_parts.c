/* test_inflight_parts.c - a proposal with parts for several workers gets the results of all. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "writes.h"

static struct report whole, parts[PROC_WORKER_COUNT];
static uint64_t ticket;

static void on_done(void *arg, const struct inflight_outcome *outcome)
{
    writes_on_done(arg, outcome);
    for (unsigned i = 0; outcome->parts != NULL && i < PROC_WORKER_COUNT; i++)
        writes_on_done(&parts[i], &outcome->parts[i]);
}

static void start(void)
{
    struct buf command;
    writes_start();
    writes.level = 2;
    writes_serve();
    buf_init(&command, LIMIT_KEY_BYTES);
    cr_assert_eq(command_encode(&command, &(struct command){.operation = COMMAND_TRANSACTION}), 0);
    const struct entry_part both[] = {{PROC_STORAGE, buf_slice(&command)},
                                      {PROC_CACHEQ, buf_slice(&command)}};
    const struct inflight_write write = {.parts = both,
                                         .part_count = 2,
                                         .deadline_ns = fake_now_ns + TIMEOUT_NS,
                                         .done = on_done,
                                         .arg = &whole};
    cr_assert_eq(inflight_add(writes.inflight, &write, &ticket), 0);
    buf_fini(&command);
}

TestSuite(inflight_parts, .init = start, .fini = writes_stop);

Test(inflight_parts, keeps_a_copy_of_the_first_result_until_the_last_one_arrives)
{
    char detail[] = "first";
    const struct inflight_outcome refusal = {E_CONFLICT, 9, slice_text(detail), NULL};
    inflight_on_result(writes.inflight, PROC_CACHEQ, SESSION, ticket, &refusal);
    detail[0] = '?';
    inflight_on_result(writes.inflight, PROC_CACHEQ, SESSION, ticket, &refusal);
    cr_assert_eq(whole.count, 0);
    writes_result(PROC_STORAGE, ticket, 9, E_ABORTED);
    writes_expect_report(&parts[PROC_WORKER_SLOT(PROC_STORAGE)], E_ABORTED);
    writes_expect_report(&parts[PROC_WORKER_SLOT(PROC_CACHEQ)], E_CONFLICT);
    cr_assert_str_eq(parts[PROC_WORKER_SLOT(PROC_CACHEQ)].detail, "first");
}

Test(inflight_parts, shows_no_parts_if_a_result_is_missing_at_the_deadline)
{
    writes_result(PROC_STORAGE, ticket, 9, 0);
    fake_time_pass(TIMEOUT_NS);
    writes_expect_report(&whole, E_OUTCOME_UNKNOWN);
    cr_assert_eq(parts[0].count, 0);
}

Test(inflight_parts, forgets_an_aborted_part_when_it_proposes_in_a_new_session)
{
    writes_result(PROC_STORAGE, ticket, 9, E_ABORTED);
    writes_result(PROC_CACHEQ, ticket, 9, E_SESSION_EXPIRED);
    cr_assert(writes_renew());
    writes_confirm();
    cr_assert_eq(writes_last()->operation, COMMAND_TRANSACTION);
    writes_result(PROC_CACHEQ, ticket, 12, 0);
    cr_assert_eq(whole.count, 0);
    writes_result(PROC_STORAGE, ticket, 12, 0);
    writes_expect_report(&whole, 0);
}

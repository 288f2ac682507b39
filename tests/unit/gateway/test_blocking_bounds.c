/* Pops that wait: what a long wait costs others, and the bounds. */
#include "tests/unit/gateway/popping.h"

TestSuite(blocking_bounds, .init = popping_start, .fini = popping_stop);

Test(blocking_bounds, a_long_wait_does_not_use_up_the_window_for_others)
{
    struct client patient, other;
    struct sent sent = begin_waiting(&patient, 60000);
    for (unsigned i = 0; i < LIMIT_SESSION_WINDOW + 100; i++) {
        cr_assert_eq(begin(&other, 1000), 0, "%u", i);
        result(find_last(COMMAND_QUEUE_POP), 0, "item");
        expect(&other, 0);
    }
    cr_assert_eq(patient.reports, 0);
    cr_assert_gt(rig.session_count, 1);
    result(&sent, 0, "mine");
    expect(&patient, 0);
    pass_ms(1);
    uint64_t sessions[BLOCKING_SESSIONS];
    cr_assert_leq(blocking_sessions(rig.blocking, sessions), 2); /* the first one has gone */
}

/* A worker keeps what was popped until the floor has passed it, which a pop that waits prevents. */
Test(blocking_bounds, a_long_wait_does_not_have_the_worker_keep_what_others_pop)
{
    static char item[1 << 20];
    const struct inflight_outcome large = {0, 1, slice_of(item, sizeof(item)), NULL};
    struct client patient, other;
    uint64_t waits_in = begin_waiting(&patient, 60000).session, there = 0;
    for (unsigned i = 0; i < 100; i++) {
        cr_assert_eq(begin(&other, 1000), 0);
        struct sent sent = *find_last(COMMAND_QUEUE_POP);
        there += sent.session == waits_in ? large.detail.len : 0;
        blocking_on_result(rig.blocking, PROC_CACHEQ, sent.session, sent.sequence, &large);
    }
    cr_assert_leq(there, BLOCKING_HEAVY_BYTES);
    cr_assert_eq(rig.session_count, 2, "one in which nothing waits does for all");
    cr_assert_eq(patient.reports, 0);
}

/* Cancels and renewals are nobody's: a connection that has all the pops it may does not hold up
 * those of others. */
Test(blocking_bounds, a_connection_that_is_full_keeps_no_other_from_its_end_nor_from_its_renewal)
{
    static struct client greedy[2 * INFLIGHT_PER_ORIGIN];
    struct client client;
    cr_assert_eq(begin_from(&client, 400, 1000), 0);
    struct sent sent = *find_last(COMMAND_QUEUE_POP);
    result(&sent, E_WAITING, "");
    for (unsigned i = 0; i < 2 * INFLIGHT_PER_ORIGIN; i++)
        cr_assert_eq(begin_from(&greedy[i], 60000, i % 2 == 0 ? 0 : sent.sequence), 0);
    cr_assert_eq(begin_from(&greedy[0], 60000, 0), E_BUSY);
    pass_ms(400);
    const struct sent *cancel = find_last(COMMAND_QUEUE_POP_CANCEL);
    cr_assert(cancel != NULL && cancel->cancelled == sent.sequence);
    result(cancel, 0, "");
    expect(&client, E_QUEUE_EMPTY);
    begin_waiting(&client, 60000);
    pass_ms(BLOCKING_RENEW_MS);
    cr_assert_eq(count_of(COMMAND_QUEUE_WAIT_RENEW), 1);
}

Test(blocking_bounds, so_many_wait_and_no_more)
{
    static struct client clients[BLOCKING_MAX + 1];
    for (unsigned i = 0; i < BLOCKING_MAX; i++)
        cr_assert_eq(begin(&clients[i], 60000), 0);
    cr_assert_eq(begin(&clients[BLOCKING_MAX], 60000), E_BUSY);
    cr_assert_eq(blocking_count(rig.blocking), BLOCKING_MAX);

    static struct client quiet[BLOCKING_MAX / 64];
    rig.scope.id[0] = 1;
    for (unsigned i = 0; i < BLOCKING_MAX / 64; i++)
        cr_assert_eq(begin(&quiet[i], 60000), 0);
    cr_assert_eq(begin(&clients[BLOCKING_MAX], 60000), E_BUSY);
}

/* ---- what the worker keeps, as it would count ---- */

#define KEEPERS 64

static char large_item[1 << 20];

static struct keeper {
    uint64_t session, sequences[SENT_MAX / KEEPERS], floor;
    unsigned count;
} keepers[KEEPERS];

static struct keeper *keeper_of(uint64_t session)
{
    unsigned i = 0;
    while (keepers[i].session != 0 && keepers[i].session != session)
        cr_assert_lt(++i, KEEPERS);
    keepers[i].session = session;
    return &keepers[i];
}

static unsigned checked; /* how many of the sent commands were checked */

/* What the floors that were sent leave there, in items of 1 MiB. */
static unsigned kept(void)
{
    unsigned count = 0;
    for (; checked < rig.sent_count; checked++) {
        struct keeper *keeper = keeper_of(rig.sent[checked].session);
        if (rig.sent[checked].floor > keeper->floor)
            keeper->floor = rig.sent[checked].floor;
    }
    for (unsigned i = 0; i < KEEPERS; i++) {
        for (unsigned j = 0; j < keepers[i].count; j++)
            count += keepers[i].sequences[j] >= keepers[i].floor;
    }
    return count;
}

static void feed_large(const struct sent *sent)
{
    const struct inflight_outcome large = {0, 1, slice_of(large_item, sizeof(large_item)), NULL};
    struct keeper *keeper = keeper_of(sent->session);
    keeper->sequences[keeper->count++] = sent->sequence;
    blocking_on_result(rig.blocking, PROC_CACHEQ, sent->session, sent->sequence, &large);
}

static unsigned answered; /* how many of the sent commands were answered */

/* The worker lets pops wait, carries, cancels and renews. */
static void answer_all(void)
{
    for (; answered < rig.sent_count; answered++) {
        const struct sent sent = rig.sent[answered];
        if (sent.operation == COMMAND_QUEUE_POP || sent.operation == COMMAND_QUEUE_WAIT_CARRY)
            result(&sent, E_WAITING, "");
        else if (sent.operation != COMMAND_SESSION_OPEN)
            result(&sent, 0, "");
    }
}

/* One that waits in each session, while so many large items are popped. How many were not taken. */
static unsigned pop_large(struct client patient[BLOCKING_SESSIONS], unsigned items,
                          bool is_answering)
{
    unsigned refused = 0, most = 0;
    for (unsigned i = 0; i < items; i++) {
        struct client other;
        if (i % (BLOCKING_HEAVY_BYTES >> 20) == 0 &&
            i / (BLOCKING_HEAVY_BYTES >> 20) < BLOCKING_SESSIONS &&
            begin(&patient[i / (BLOCKING_HEAVY_BYTES >> 20)], 60000) == 0)
            result(find_last(COMMAND_QUEUE_POP), E_WAITING, "");
        int error = begin(&other, 1000);
        refused += error == E_BUSY;
        if (error == 0) {
            feed_large(find_last(COMMAND_QUEUE_POP));
            expect(&other, 0);
        }
        pass_ms(1);
        answered = is_answering ? answered : rig.sent_count;
        answer_all();
        most = kept() > most ? kept() : most;
    }
    cr_assert_leq(most, BLOCKING_SESSIONS * ((BLOCKING_HEAVY_BYTES >> 20) + 1));
    return refused;
}

Test(blocking_bounds, before_the_last_session_is_used_up_the_waiters_of_one_are_carried)
{
    struct client patient[BLOCKING_SESSIONS] = {0};
    cr_assert_eq(pop_large(patient, 400, true), 0);
    cr_assert_eq(count_of(COMMAND_QUEUE_POP_CANCEL), 0);
    cr_assert_lt(count_of(COMMAND_QUEUE_WAIT_CARRY), 100);
    result(find_last(COMMAND_QUEUE_WAIT_CARRY), 0, "mine");
    unsigned reports = 0;
    for (unsigned i = 0; i < BLOCKING_SESSIONS; i++)
        reports += patient[i].reports;
    cr_assert_eq(reports, 1);
}

/* Uses up sessions until the carry of a waiter is under way. Returns that waiter, and its pop. */
static struct client *begin_carry(struct sent *pop, struct sent *carry)
{
    static struct client patient[BLOCKING_SESSIONS];
    struct sent pops[BLOCKING_SESSIONS];
    unsigned count = 0;
    while (count_of(COMMAND_QUEUE_WAIT_CARRY) == 0) {
        cr_assert_lt(count, BLOCKING_SESSIONS);
        pops[count] = begin_waiting(&patient[count], 60000);
        count++;
        for (unsigned i = 0; i < BLOCKING_HEAVY_BYTES >> 20; i++) {
            struct client other;
            cr_assert_eq(begin(&other, 1000), 0);
            feed_large(find_last(COMMAND_QUEUE_POP));
        }
        pass_ms(0);
    }
    *carry = *find_last(COMMAND_QUEUE_WAIT_CARRY);
    while (pops[--count].session != carry->session)
        cr_assert_gt(count, 0);
    *pop = pops[count];
    cr_assert_eq(carry->cancelled, pop->sequence);
    return &patient[count];
}

Test(blocking_bounds, a_carry_that_comes_too_late_leaves_the_item_to_the_pop)
{
    struct sent pop, carry;
    const struct client *client = begin_carry(&pop, &carry);
    result(&carry, E_NOT_FOUND, "");
    cr_assert_eq(client->reports, 0);
    result(&pop, 0, "mine");
    expect(client, 0);
}

Test(blocking_bounds, a_carry_whose_first_result_was_lost_brings_the_item)
{
    struct sent pop, carry;
    const struct client *client = begin_carry(&pop, &carry);
    result(&carry, 0, "mine");
    expect(client, 0);
    cr_assert_str_eq(client->item, "mine");
}

Test(blocking_bounds, a_wait_that_ends_during_its_carry_cancels_the_carry)
{
    struct sent pop, carry;
    const struct client *client = begin_carry(&pop, &carry);
    wait_interrupt(client->wait);
    cr_assert_eq(count_of(COMMAND_QUEUE_POP_CANCEL), 0);
    result(&carry, E_WAITING, "");
    cr_assert_eq(find_last(COMMAND_QUEUE_POP_CANCEL)->cancelled, carry.sequence);
    result(find_last(COMMAND_QUEUE_POP_CANCEL), 0, "");
    expect(client, E_QUEUE_EMPTY);
}

Test(blocking_bounds, when_none_can_be_emptied_pops_are_refused_and_the_worker_keeps_no_more)
{
    struct client patient[BLOCKING_SESSIONS] = {0};
    cr_assert_gt(pop_large(patient, 400, false), 200);
}

Test(blocking_bounds, one_that_waits_in_each_session_does_not_use_up_all_windows)
{
    struct client patient[10], other;
    for (unsigned i = 0; i < 10 * BLOCKING_SPAN; i++) {
        if (i % BLOCKING_SPAN == 0)
            begin_waiting(&patient[i / BLOCKING_SPAN], 60000);
        cr_assert_eq(begin(&other, 1000), 0, "%u", i);
        result(find_last(COMMAND_QUEUE_POP), 0, "item");
        expect(&other, 0);
        answered = answered == 0 ? rig.sent_count : answered;
        if (i % 100 == 1) {
            pass_ms(1);
            answer_all();
        }
    }
    for (unsigned i = 0; i < 10; i++)
        cr_assert_eq(patient[i].reports, 0);
}

Test(blocking_bounds, a_session_goes_when_a_cancel_that_came_too_late_has_its_result)
{
    struct client patient, other;
    uint64_t sessions[BLOCKING_SESSIONS];
    const struct sent sent = begin_waiting(&patient, 400);
    while (rig.session_count < 2) {
        cr_assert_eq(begin(&other, 1000), 0);
        result(find_last(COMMAND_QUEUE_POP), 0, "");
    }
    pass_ms(400);
    result(&sent, 0, "");
    pass_ms(0);
    cr_assert_eq(blocking_sessions(rig.blocking, sessions), 2);
    result(find_last(COMMAND_QUEUE_POP_CANCEL), E_NOT_FOUND, "");
    pass_ms(0);
    cr_assert_eq(blocking_sessions(rig.blocking, sessions), 1);
}

Test(blocking_bounds, the_last_word_of_a_session_lets_the_worker_forget_all_of_it)
{
    struct client patient;
    struct sent sent = begin_waiting(&patient, 60000);
    for (unsigned i = 0; i <= BLOCKING_HEAVY_BYTES >> 20; i++) {
        struct client other;
        cr_assert_eq(begin(&other, 1000), 0);
        feed_large(find_last(COMMAND_QUEUE_POP));
    }
    cr_assert_gt(kept(), 16 - 1);
    result(&sent, 0, "mine");
    cr_assert_eq(fake_time_next_ns(), 0);
    pass_ms(0);
    const struct sent *last = find_last(COMMAND_QUEUE_WAIT_RENEW);
    cr_assert(last != NULL && last->session == sent.session);
    cr_assert_leq(kept(), 1); /* an item of the other session */
    result(last, 0, "");
    pass_ms(0);
    uint64_t sessions[BLOCKING_SESSIONS];
    cr_assert_eq(blocking_sessions(rig.blocking, sessions), 1);
    cr_assert_neq(sessions[0], sent.session);
}

/* test_subscriber_turns.c - many subscribers at once: the gateway serves them in several turns. */
#include "tests/unit/gateway/subscribing.h"

TestSuite(subscriber_turns, .init = subscribing_start, .fini = subscribing_stop);

#define MANY 100
#define MANY_A_TURN 32 /* what BUDGET_TURN_NS has time for */

static struct client many[MANY];

static void open_many(const uint8_t *key)
{
    for (unsigned i = 0; i < MANY; i++)
        subscribing_open_with(&many[i], &subscribing_websocket, key);
    subscribing.write_ns = BUDGET_TURN_NS / MANY_A_TURN;
}

/* An event that all of them get. */
static void emit_to_many(uint64_t index)
{
    uint8_t numbers[MANY * EVENT_RECIPIENT_BYTES];
    static const char data[DATA_BYTES];
    for (unsigned i = 0; i < MANY; i++)
        bytes_put_u64(numbers + (size_t)i * EVENT_RECIPIENT_BYTES, many[i].subscriber->number);
    subscribers_on_event(subscribing.subscribers,
                         &(struct msg_event){.index = index,
                                             .topic = slice_text("t"),
                                             .data = slice_of(data, sizeof(data)),
                                             .recipients = slice_of(numbers, sizeof(numbers))});
    subscribers_on_batch_end(subscribing.subscribers);
}

static unsigned written_to(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < MANY; i++)
        count += many[i].writes;
    return count;
}

static unsigned reported(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < MANY; i++)
        count += many[i].code != 0;
    return count;
}

Test(subscriber_turns, an_event_for_many_is_written_in_several_turns)
{
    open_many(NULL);
    emit_to_many(11);
    cr_assert_eq(written_to(), MANY_A_TURN); /* without delay */
    emit_to_many(12); /* leaves with the first one where that has not left yet */
    cr_assert_eq(written_to(), MANY_A_TURN);
    for (unsigned turn = 2; turn <= 4; turn++) {
        cr_assert_leq(fake_time_next_ns(), fake_now_ns);
        timers_run(&fake_timers);
        cr_assert_eq(written_to(), turn < 4 ? turn * MANY_A_TURN : MANY);
    }
    cr_assert_eq(many[0].frames, 1);
    cr_assert_eq(many[MANY - 1].frames, 2);
    subscribing_wrote(&many[0]);
    cr_assert_eq(many[0].frames, 2);
}

/* Their sockets take more at once, but others wait for their first write. */
Test(subscriber_turns, under_load_events_leave_together_when_it_is_a_subscribers_turn)
{
    open_many(NULL);
    emit_to_many(11);
    for (unsigned turn = 2; turn <= 4; turn++) {
        emit_to_many(10 + turn);
        for (unsigned i = 0; i < MANY; i++) {
            if (many[i].is_writing)
                subscribing_wrote(&many[i]);
        }
        cr_assert_eq(written_to(), (turn - 1) * MANY_A_TURN);
        timers_run(&fake_timers);
    }
    cr_assert(many[MANY - 1].writes == 1 && many[MANY - 1].frames == 4);
    cr_assert(many[0].writes == 2 && many[0].frames == 4);
}

Test(subscriber_turns, the_worker_waits_when_a_full_write_waits_for_the_first_in_line)
{
    subscribing.config.sessions.send_buffer_bytes = UINT64_C(2) * SUBSCRIBER_WRITE_BYTES;
    open_many(NULL);
    for (unsigned i = 0; i < SUBSCRIBER_WRITE_FRAMES; i++) {
        cr_assert_not(subscribers_are_behind(subscribing.subscribers));
        emit_to_many(11 + i);
    }
    cr_assert(subscribers_are_behind(subscribing.subscribers));
    timers_run(&fake_timers);
    cr_assert(subscribers_are_behind(subscribing.subscribers)); /* the next in line has as much */
    for (unsigned i = 0; i < 2; i++)
        timers_run(&fake_timers);
    cr_assert_eq(written_to(), MANY);
    cr_assert_not(subscribers_are_behind(subscribing.subscribers));
}

Test(subscriber_turns, the_worker_waits_before_a_small_window_is_full)
{
    open_many(NULL);
    for (unsigned i = 0; i < (WINDOW / 4 + COST - 1) / COST; i++) {
        cr_assert_not(subscribers_are_behind(subscribing.subscribers));
        emit_to_many(11 + i);
    }
    cr_assert(subscribers_are_behind(subscribing.subscribers));
}

Test(subscriber_turns, the_worker_does_not_wait_for_subscribers_that_have_left)
{
    open_many(NULL);
    for (unsigned i = 0; i < WINDOW / COST; i++)
        emit_to_many(11 + i);
    cr_assert(subscribers_are_behind(subscribing.subscribers));
    for (unsigned i = 0; i < MANY; i++) {
        if (!many[i].is_writing)
            subscriber_lost(many[i].subscriber);
    }
    cr_assert_leq(fake_time_next_ns(), fake_now_ns);
    timers_run(&fake_timers);
    cr_assert_not(subscribers_are_behind(subscribing.subscribers));
    cr_assert_gt(fake_time_next_ns(), fake_now_ns);
}

Test(subscriber_turns, a_busy_loop_lets_those_behind_have_as_much_time_as_all_others)
{
    open_many(NULL);
    emit_to_many(11);
    fake_now_ns += 2 * BUDGET_TURN_NS; /* other things */
    timers_run(&fake_timers);
    cr_assert_eq(written_to(), 3 * MANY_A_TURN);
}

Test(subscriber_turns, many_of_a_deleted_key_end_in_several_turns)
{
    static const uint8_t key[SHA256_BYTES] = {1};
    open_many(key);
    subscribing.keys_are_gone = true;
    fake_now_ns += UINT64_C(2) * APIKEY_REFS_CHECK_MS * MS;
    for (unsigned turns = 0; reported() < MANY; turns++) {
        unsigned before = reported();
        cr_assert_leq(fake_time_next_ns(), fake_now_ns);
        timers_run(&fake_timers);
        cr_assert_leq(reported(), before + MANY_A_TURN + BUDGET_BATCH);
        cr_assert_lt(turns, 10);
    }
    for (unsigned i = 0; i < MANY; i++)
        cr_assert_eq(many[i].code, SUBSCRIBER_CODE_REVOKED);
}

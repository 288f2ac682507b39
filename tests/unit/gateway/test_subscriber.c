/* test_subscriber.c - the life of a subscriber: delivery, restarts of the worker, and its end. */
#include <string.h>

#include "base/error.h"
#include "shm/pages/metrics.h"
#include "tests/unit/gateway/subscribing.h"

#define LINK_CREDIT_EVENTS (EVENT_LINK_CREDIT_BYTES / (COST + EVENT_RECIPIENT_BYTES) + 1)

TestSuite(subscriber, .init = subscribing_start, .fini = subscribing_stop);

/* ---- delivery ---- */

Test(subscriber, a_batch_is_one_write_and_the_rest_follows_it)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, 5);
    cr_assert(client.writes == 1 && client.frames == 5);
    subscribing_emit(&client, 16, 2);
    cr_assert_eq(client.writes, 1);
    cr_assert_eq(subscribing.link_paid, 0); /* too little is due */
    cr_assert_eq(subscribing.paid, 0);
    subscribing_wrote(&client);
    cr_assert(client.writes == 2 && client.frames == 7);
    cr_assert_eq(subscribing.paid, 5 * COST);
    subscribing_wrote(&client);
    cr_assert_eq(subscribing.paid, 5 * COST); /* less than a quarter is due */
}

/* The worker may wait for this credit, so no further batch would bring another try. */
Test(subscriber, credit_that_the_link_did_not_accept_is_sent_again_soon)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing.credit_error = E_BUSY;
    subscribing_emit(&client, 11, LINK_CREDIT_EVENTS);
    subscribing_pass_ms(SUBSCRIBER_RETRY_MS);
    cr_assert_eq(subscribing.link_paid, 0);
    subscribing.credit_error = 0;
    subscribing_pass_ms(SUBSCRIBER_RETRY_MS);
    cr_assert_eq(subscribing.link_paid, LINK_CREDIT_EVENTS * (COST + EVENT_RECIPIENT_BYTES));
}

Test(subscriber, what_comes_while_the_answer_is_on_its_way_is_kept)
{
    static struct client client;
    subscribing_begin(&client, NULL, true, 0);
    subscribing_answer(10);
    subscribing_emit(&client, 11, 3);
    client.subscriber->transport = &subscribing_websocket;
    client.subscriber->carrier = &client;
    subscriber_open(client.subscriber);
    cr_assert(client.writes == 1 && client.frames == 3);
}

Test(subscriber, events_of_one_that_has_ended_are_passed_over_and_paid)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    struct client old = client;
    struct subscriber copy = *client.subscriber;
    subscriber_lost(client.subscriber);
    cr_assert(subscribing.unsubscribed == 1 && subscribers_count(subscribing.subscribers) == 0);
    old.subscriber = &copy;
    subscribing_emit(&old, 11, LINK_CREDIT_EVENTS);
    cr_assert_eq(subscribing.link_paid, LINK_CREDIT_EVENTS * (COST + EVENT_RECIPIENT_BYTES));
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    cr_assert_neq(client.subscriber->number, copy.number); /* the same place */
    subscribing_emit(&old, 12, 1);
    cr_assert_eq(client.writes, 0);
}

/* ---- the worker's restart ---- */

static void restart_worker(void)
{
    subscribers_on_down(subscribing.subscribers);
    subscribers_on_up(subscribing.subscribers);
}

Test(subscriber, who_is_live_continues_behind_what_was_reached)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribers_on_reached(subscribing.subscribers, &(struct msg_event_reached){50});
    subscribing_emit(&client, 51, 1);
    restart_worker();
    cr_assert(!subscribing.asked.from_now && subscribing.asked.after == 51);
    cr_assert_eq(subscribing.asked.unpaid, COST); /* it has not left yet */
    subscribers_on_reached(subscribing.subscribers,
                           &(struct msg_event_reached){90}); /* not live: behind that */
    restart_worker();
    cr_assert_eq(subscribing.asked.after, 51);
    subscribing_answer(51);
    subscribing_place(subscribers_on_caught_up, &client, 80);
    restart_worker();
    cr_assert_eq(subscribing.asked.after, 80);
    subscribing_answer(80);
    subscribing_place(subscribers_on_caught_up, &client, 81);
    subscribers_on_reached(subscribing.subscribers, &(struct msg_event_reached){95});
    subscribing_place(subscribers_on_behind, &client, 100);
    subscribers_on_reached(subscribing.subscribers, &(struct msg_event_reached){200});
    restart_worker();
    cr_assert_eq(subscribing.asked.after, 100);
    subscribers_on_gap(subscribing.subscribers,
                       &(struct msg_event_gap){subscribing.asked.subscriber, 101, 150});
    restart_worker();
    cr_assert_eq(subscribing.asked.after, 150);
}

Test(subscriber, who_was_not_answered_yet_asks_as_the_first_time)
{
    static struct client client;
    subscribing_begin(&client, NULL, true, 0);
    restart_worker();
    cr_assert(subscribing.asked.from_now && subscribing.subscribed == 2);
    subscribing_answer(77);
    cr_assert_eq(client.placed, 0);
    restart_worker();
    cr_assert(!subscribing.asked.from_now && subscribing.asked.after == 77);
}

Test(subscriber, what_the_link_does_not_take_is_asked_again)
{
    static struct client client;
    subscribing.subscribe_error = E_BUSY;
    subscribing_begin(&client, NULL, false, 5);
    subscribing_pass_ms(100);
    cr_assert_eq(subscribing.subscribed, 0);
    subscribing.subscribe_error = 0;
    subscribing_pass_ms(100);
    cr_assert(subscribing.subscribed == 1 && subscribing.asked.after == 5);
    subscribing.subscribe_error = E_PEER_DOWN;
    subscribers_on_down(subscribing.subscribers);
    subscribing_pass_ms(5000);
    cr_assert_eq(client.placed, E_TIMEOUT);
    cr_assert_eq(subscribers_count(subscribing.subscribers), 0);
}

/* ---- slow clients ---- */

Test(subscriber, a_full_window_that_does_not_move_for_a_second_is_4008)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, WINDOW / COST);
    for (unsigned i = 0; i < 10; i++) {
        subscribing_pass_ms(900);
        client.taken++; /* slow, but it takes something */
    }
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
    subscribing_pass_ms(1500);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_CLOSING);
    cr_assert_eq(subscribing.unsubscribed, 1);
    cr_assert_eq(client.code, 0); /* what is with the socket comes first */
    subscribing_wrote(&client);
    cr_assert_eq(client.code, SUBSCRIBER_CODE_SLOW);
    cr_assert_eq(metric_get(&metrics->subscribers_closed_slow_total.value), 1);
    subscriber_goodbye_sent(client.subscriber);
    subscribing_pass_ms(SUBSCRIBER_LINGER_MS + 100);
    cr_assert(client.is_aborted);
}

Test(subscriber, a_window_that_is_not_full_may_stand_still)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, WINDOW / COST - 1);
    subscribing_pass_ms(10000);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
}

/* The worker counts all bytes without credit: a window is full although a part of it has left. */
Test(subscriber, what_is_due_counts_for_the_window)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, 2);
    subscribing_wrote(&client);
    cr_assert_eq(subscribing.paid, 0);
    subscribing_emit(&client, 13, WINDOW / COST - 2);
    subscribing_pass_ms(2000);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_CLOSING);
}

/* What has left is owed to nobody while the worker is away. */
Test(subscriber, who_has_taken_everything_is_not_slow_while_the_worker_is_away)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, WINDOW / COST);
    subscribers_on_down(subscribing.subscribers);
    subscribing_wrote(&client);
    subscribing_pass_ms(UINT64_C(10) * SUBSCRIBER_STALL_MS);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
    subscribers_on_up(subscribing.subscribers);
    cr_assert(subscribing.asked.after == 10 + WINDOW / COST && subscribing.asked.unpaid == 0);
}

Test(subscriber, what_was_due_when_the_worker_went_away_does_not_count)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, 2);
    subscribing_wrote(&client);
    subscribing_emit(&client, 13, WINDOW / COST - 2);
    subscribers_on_down(subscribing.subscribers);
    subscribing_pass_ms(UINT64_C(10) * SUBSCRIBER_STALL_MS);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
}

Test(subscriber, a_slow_client_has_time_to_read_up_to_the_goodbye)
{
    static struct client client;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, 1);
    subscribing_place(subscribers_on_outrun, &client, 9);
    cr_assert_eq(subscribing.unsubscribed, 0); /* the worker has ended it */
    subscribing_pass_ms(SUBSCRIBER_GOODBYE_SLOW_MS - 1000);
    cr_assert(!client.is_aborted);
    subscribing_pass_ms(2000);
    cr_assert(client.is_aborted && client.code == 0);
}

/* ---- what cannot be taken back ---- */

static struct slice handed_over; /* the first piece of the last write */
static struct outbox kept;

static void stubborn_write(struct subscriber *subscriber, const struct slice *pieces,
                           unsigned count)
{
    handed_over = pieces[0];
    subscribing_write(subscriber, pieces, count);
}

static void stubborn_abort(struct subscriber *subscriber)
{
    subscriber_take_written(subscriber, &kept);
    subscribing_abort(subscriber);
}

/* Reading what is gone would be an error of the sanitizer's. */
Test(subscriber, what_a_transport_cannot_take_back_outlives_the_subscriber)
{
    static const struct subscriber_transport stubborn = {.ping = {"ping", 4},
                                                         .write = stubborn_write,
                                                         .close = subscribing_close,
                                                         .abort = stubborn_abort,
                                                         .taken = subscribing_taken};
    static struct client client;
    subscribing_open_with(&client, &stubborn, NULL);
    subscribing_emit(&client, 11, 1);
    subscribing_emit(&client, 12, 3);
    subscribing_place(subscribers_on_outrun, &client, 14);
    subscribing_pass_ms(SUBSCRIBER_GOODBYE_SLOW_MS + 1000);
    cr_assert(client.is_aborted && subscribers_count(subscribing.subscribers) == 0);
    cr_assert(kept.count == 1 && kept.gathered == 1);
    cr_assert_not_null(memmem(handed_over.data, handed_over.len, "\"index\":11", 10));
    outbox_fini(&kept);
}

/* ---- dead clients ---- */

Test(subscriber, who_answers_no_ping_is_dropped_before_the_third)
{
    static struct client quiet, lively;
    subscribing.config.sessions.ping_interval_ms = 1000;
    subscribing_open_with(&quiet, &subscribing_websocket, NULL);
    subscribing_open_with(&lively, &subscribing_websocket, NULL);
    subscribing_pass_ms(1100);
    cr_assert(quiet.pings == 1 && lively.pings == 1);
    subscribing_wrote(&quiet);
    subscribing_wrote(&lively);
    subscriber_on_input(lively.subscriber);
    subscribing_pass_ms(1000);
    cr_assert(quiet.is_aborted);
    cr_assert(!lively.is_aborted && lively.pings == 2);
}

Test(subscriber, a_client_that_never_answers_is_alive_while_its_machine_takes_pings)
{
    static struct client client;
    subscribing.config.sessions.ping_interval_ms = 1000;
    subscribing_open_with(&client, &subscribing_silent, NULL);
    for (unsigned i = 1; i <= 5; i++) {
        subscribing_pass_ms(1000);
        cr_assert_eq(client.pings, i);
        subscribing_wrote(&client);
        client.taken += 8;
    }
    subscribing_pass_ms(1000);
    subscribing_wrote(&client);
    subscribing_pass_ms(1000);
    cr_assert(client.is_aborted);
}

Test(subscriber, bytes_that_wait_are_the_question_and_no_ping_stands_in_line)
{
    static struct client client;
    subscribing.config.sessions.ping_interval_ms = 1000;
    subscribing_open_with(&client, &subscribing_websocket, NULL);
    subscribing_emit(&client, 11, 1);
    for (unsigned i = 0; i < 5; i++) {
        subscribing_pass_ms(1000);
        client.taken++;
    }
    cr_assert(client.pings == 0 && !client.is_aborted);
    subscribing_pass_ms(2100);
    cr_assert(client.is_aborted);
}

/* Lets the seconds pass, in which the sockets take every write. */
static void pass_seconds(struct client *clients, unsigned count, unsigned seconds)
{
    for (unsigned step = 0; step < 2 * seconds; step++) {
        subscribing_pass_ms(500);
        for (unsigned i = 0; i < count; i++) {
            clients[i].taken++;
            if (clients[i].is_writing && !clients[i].is_aborted)
                subscribing_wrote(&clients[i]);
        }
    }
}

Test(subscriber, each_has_its_own_interval_of_pings_up_to_the_setting)
{
    static const uint64_t asked_ms[] = {0, 60000, 1500, 1000};
    static struct client clients[4];
    subscribing.config.sessions.ping_interval_ms = 6000;
    for (unsigned i = 0; i < 4; i++) {
        subscribing.ping_ms = asked_ms[i];
        subscribing_open_with(&clients[i], &subscribing_silent, NULL);
    }
    pass_seconds(clients, 4, 12);
    cr_assert(clients[0].pings == 2 && clients[1].pings == 2);
    cr_assert(clients[2].pings == 8 && clients[3].pings == 12);

    subscribing.config.sessions.ping_interval_ms = 500; /* a reload counts at once */
    subscribers_on_reload(subscribing.subscribers);
    pass_seconds(clients, 4, 1);
    cr_assert(clients[0].pings == 4 && clients[3].pings == 14);
}

Test(subscriber, more_pings_leave_no_less_time_to_answer)
{
    static struct client quiet;
    subscribing.config.sessions.ping_interval_ms = 10000;
    subscribing.ping_ms = 1000;
    subscribing_open_with(&quiet, &subscribing_websocket, NULL);
    pass_seconds(&quiet, 1, 19);
    cr_assert(quiet.pings == 19 && !quiet.is_aborted);
    pass_seconds(&quiet, 1, 1);
    cr_assert(quiet.is_aborted);
}

/* ---- the end ---- */

Test(subscriber, the_limit_counts_also_those_that_are_being_placed)
{
    static struct client one, other;
    struct subscriber *refused;
    const struct subscriber_params params = {.topic = slice_text("t")};
    subscribing.config.sessions.max_connections = 2;
    subscribing_begin(&one, NULL, true, 0);
    subscribing_begin(&other, NULL, true, 0);
    cr_assert_eq(subscriber_begin(subscribing.subscribers, &params, &refused), E_BUSY);
    subscriber_leave(one.subscriber);
    subscribing_begin(&one, NULL, true, 0);
    cr_assert_eq(subscriber_begin(subscribing.subscribers, &params, &refused), E_BUSY);
    subscribers_on_subscribed(subscribing.subscribers,
                              &(struct msg_subscribed){subscribing.asked.subscriber, 0, E_BUSY});
    cr_assert_eq(one.placed, E_BUSY);
    subscribing_begin(&one, NULL, true, 0);
}

Test(subscriber, a_deleted_key_ends_those_that_came_with_it)
{
    static const uint8_t key[SHA256_BYTES] = {1}, same[SHA256_BYTES] = {1};
    static struct client open, waiting, ours;
    subscribing_open_with(&open, &subscribing_websocket, key);
    subscribing_begin(&waiting, same, true, 0);
    subscribing_open_with(&ours, &subscribing_websocket, NULL);
    subscribing_pass_ms(1000);
    cr_assert_eq(open.code, 0);
    subscribing.keys_are_gone = true;
    subscribing_pass_ms(APIKEY_REFS_CHECK_MS + 10);
    cr_assert_eq(open.code, SUBSCRIBER_CODE_REVOKED);
    cr_assert_eq(waiting.placed, E_SCOPE_GONE);
    cr_assert_eq(ours.code, 0);
    subscriber_lost(open.subscriber);
    subscribing_pass_ms(APIKEY_REFS_CHECK_MS + 10);
    cr_assert_gt(fake_time_next_ns(),
                 fake_now_ns + UINT64_C(10) * APIKEY_REFS_CHECK_MS * MS); /* no need */
}

Test(subscriber, a_stop_ends_all_and_lets_nobody_in)
{
    static struct client open, waiting, writing, slow;
    struct subscriber *refused;
    subscribing_open_with(&open, &subscribing_websocket, NULL);
    subscribing_open_with(&writing, &subscribing_websocket, NULL);
    subscribing_emit(&writing, 11, 1);
    subscribing_open_with(&slow, &subscribing_websocket, NULL);
    subscribing_emit(&slow, 12, 1);
    subscribing_place(subscribers_on_outrun, &slow, 12); /* has much time, otherwise */
    subscribing_begin(&waiting, NULL, true, 0);
    subscribers_stop(subscribing.subscribers);
    cr_assert_eq(open.code, SUBSCRIBER_CODE_RESTART);
    cr_assert_eq(waiting.placed, E_CLOSED);
    cr_assert_eq(subscriber_begin(subscribing.subscribers,
                                  &(struct subscriber_params){.topic = slice_text("t")}, &refused),
                 E_CLOSED);
    subscribing_pass_ms(SUBSCRIBER_GOODBYE_STOP_MS + 10);
    cr_assert(open.is_aborted && writing.is_aborted && slow.is_aborted);
    cr_assert_eq(subscribers_count(subscribing.subscribers), 0);
}

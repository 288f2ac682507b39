/* test_subscribers.c - subscribers with a worker, a socket and a clock that are the test's. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/subscribers/subscribers.h"
#include "shm/metrics.h"

#define MS NS_PER_MS
#define WINDOW 2000
#define DATA_BYTES 71 /* so that an event costs 200 with a topic of one byte */
#define COST UINT64_C(200)
#define LINK_CREDIT_EVENTS (EVENT_LINK_CREDIT_BYTES / (COST + EVENT_RECIPIENT_BYTES) + 1)

static char folder[] = "/tmp/insi-subscribers-XXXXXX", path[64];
static struct config config;
static struct seats *seats;
static struct subscribers *subscribers;
static uint64_t now_ns;

/* the worker */
static struct msg_subscribe asked; /* the last one */
static unsigned subscribed, unsubscribed;
static int subscribe_error;
static uint64_t paid, link_paid;
static bool keys_are_gone;
static uint64_t write_ns; /* what a write costs */

/* the transport */
struct client {
    struct subscriber *subscriber;
    unsigned writes, frames, pings; /* handed over */
    bool is_writing;
    unsigned code; /* of its goodbye; 0: none */
    bool is_aborted;
    uint64_t taken;
    int placed; /* what its request was told; -1: nothing */
};

static int on_subscribe(void *arg, const struct msg_subscribe *msg)
{
    (void)arg;
    asked = *msg;
    subscribed += subscribe_error == 0;
    return subscribe_error;
}

static int on_unsubscribe(void *arg, uint64_t number)
{
    (void)arg;
    (void)number;
    unsubscribed++;
    return 0;
}

static int on_credit(void *arg, uint64_t number, uint64_t bytes)
{
    (void)arg;
    if (number == 0)
        link_paid += bytes;
    else
        paid += bytes;
    return 0;
}

static bool on_look_at_keys(void *arg, struct subscriber_keys *keys)
{
    (void)arg;
    subscriber_keys_begin_round(keys);
    for (struct subscriber_key *key; (key = subscriber_keys_next(keys)) != NULL;) {
        if (keys_are_gone)
            subscriber_key_set_gone(keys, key);
    }
    return false;
}

static uint64_t on_now(void *arg)
{
    (void)arg;
    return now_ns;
}

static void transport_write(struct subscriber *subscriber, const struct slice *pieces,
                            unsigned count)
{
    struct client *client = subscriber->carrier;
    client->writes++;
    client->is_writing = true;
    now_ns += write_ns;
    for (unsigned i = 0; i < count; i++) {
        if (slice_equal(pieces[i], subscriber->transport->ping))
            client->pings++;
        else
            client->frames++;
    }
}

static void transport_close(struct subscriber *subscriber, unsigned code)
{
    struct client *client = subscriber->carrier;
    client->code = code;
    now_ns += write_ns;
}

static void transport_abort(struct subscriber *subscriber)
{
    struct client *client = subscriber->carrier;
    client->is_aborted = true;
    client->subscriber = NULL;
}

static uint64_t transport_taken(struct subscriber *subscriber)
{
    return ((struct client *)subscriber->carrier)->taken;
}

static const struct subscriber_transport websocket = {.answers_pings = true,
                                                      .ping = {"ping", 4},
                                                      .write = transport_write,
                                                      .close = transport_close,
                                                      .abort = transport_abort,
                                                      .taken = transport_taken};
static const struct subscriber_transport silent = {.ping = {"ping", 4},
                                                   .write = transport_write,
                                                   .close = transport_close,
                                                   .abort = transport_abort,
                                                   .taken = transport_taken};

static void start(void)
{
    static const struct subscribers_wire wire = {.subscribe = on_subscribe,
                                                 .unsubscribe = on_unsubscribe,
                                                 .credit = on_credit,
                                                 .look_at_keys = on_look_at_keys,
                                                 .now_ns = on_now};
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/seats", folder);
    cr_assert_eq(seats_open(&seats, path, 0), 0);
    config.sessions.max_connections = 100;
    config.sessions.send_buffer_bytes = WINDOW;
    config.sessions.ping_interval_ms = 60000;
    now_ns = 1000 * NS_PER_S;
    subscribers = subscribers_new(&config, seats, &wire);
    subscribers_on_up(subscribers);
}

static void stop(void)
{
    subscribers_free(&subscribers);
    cr_assert_eq(seats_taken(seats), 0);
    seats_close(&seats);
    unlink(path);
    rmdir(folder);
}

/* Clients are static, because stop closes them after their test has returned. */
TestSuite(subscriber, .init = start, .fini = stop);

static void on_placed(void *arg, int error)
{
    struct client *client = arg;
    client->placed = error;
    if (error != 0)
        client->subscriber = NULL;
}

static void begin(struct client *client, const uint8_t *key, bool from_now, uint64_t after)
{
    const struct subscriber_wish wish = {.token_hash = key,
                                         .topic = slice_text("t"),
                                         .from_now = from_now,
                                         .after = after,
                                         .deadline_ns = now_ns + 5000 * MS,
                                         .placed = on_placed,
                                         .arg = client};
    *client = (struct client){.placed = -1};
    cr_assert_eq(subscriber_begin(subscribers, &wish, &client->subscriber), 0);
    cr_assert_eq(client->placed, -1);
}

static void answer(uint64_t index)
{
    subscribers_on_subscribed(subscribers, &(struct msg_subscribed){asked.subscriber, index, 0});
}

static void open_with(struct client *client, const struct subscriber_transport *transport,
                      const uint8_t *key)
{
    begin(client, key, true, 0);
    answer(10);
    cr_assert_eq(client->placed, 0);
    client->subscriber->transport = transport;
    client->subscriber->carrier = client;
    subscriber_open(client->subscriber);
}

static void emit(const struct client *client, uint64_t index, unsigned count)
{
    static const char data[DATA_BYTES];
    uint8_t number[EVENT_RECIPIENT_BYTES];
    bytes_put_u64(number, client->subscriber->number);
    for (unsigned i = 0; i < count; i++) {
        const struct msg_event msg = {.index = index + i,
                                      .topic = slice_text("t"),
                                      .data = slice_of(data, sizeof(data)),
                                      .recipients = slice_of(number, sizeof(number))};
        subscribers_on_event(subscribers, &msg);
    }
    subscribers_on_batch_end(subscribers);
}

static void wrote(struct client *client)
{
    cr_assert(client->is_writing);
    client->is_writing = false;
    subscriber_written(client->subscriber);
}

static void pass_ms(uint64_t ms)
{
    uint64_t end_ns = now_ns + ms * MS;
    for (uint64_t due_ns; (due_ns = subscribers_due_ns(subscribers)) <= end_ns;) {
        now_ns = due_ns > now_ns ? due_ns : now_ns;
        subscribers_tick(subscribers);
    }
    now_ns = end_ns;
}

static void place(void (*on_place)(struct subscribers *, const struct msg_event_place *),
                  const struct client *client, uint64_t index)
{
    on_place(subscribers, &(struct msg_event_place){client->subscriber->number, index});
}

/* ---- delivery -------------------------------------------------------------------------------- */

Test(subscriber, a_batch_is_one_write_and_the_rest_follows_it)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, 5);
    cr_assert(client.writes == 1 && client.frames == 5);
    emit(&client, 16, 2);
    cr_assert_eq(client.writes, 1);
    cr_assert_eq(link_paid, 0); /* too little is due */
    cr_assert_eq(paid, 0);
    wrote(&client);
    cr_assert(client.writes == 2 && client.frames == 7);
    cr_assert_eq(paid, 5 * COST);
    wrote(&client);
    cr_assert_eq(paid, 5 * COST); /* less than a quarter is due */
}

Test(subscriber, what_comes_while_the_answer_is_on_its_way_is_kept)
{
    static struct client client;
    begin(&client, NULL, true, 0);
    answer(10);
    emit(&client, 11, 3);
    client.subscriber->transport = &websocket;
    client.subscriber->carrier = &client;
    subscriber_open(client.subscriber);
    cr_assert(client.writes == 1 && client.frames == 3);
}

Test(subscriber, events_of_one_that_has_ended_are_passed_over_and_paid)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    struct client old = client;
    struct subscriber copy = *client.subscriber;
    subscriber_lost(client.subscriber);
    cr_assert(unsubscribed == 1 && subscribers_count(subscribers) == 0);
    old.subscriber = &copy;
    emit(&old, 11, LINK_CREDIT_EVENTS);
    cr_assert_eq(link_paid, LINK_CREDIT_EVENTS * (COST + EVENT_RECIPIENT_BYTES));
    open_with(&client, &websocket, NULL);
    cr_assert_neq(client.subscriber->number, copy.number); /* the same place */
    emit(&old, 12, 1);
    cr_assert_eq(client.writes, 0);
}

/* ---- many at once ---------------------------------------------------------------------------- */

#define MANY 100
#define MANY_A_LOOK 16 /* between two looks at the clock */
#define MANY_A_TURN 32 /* what SUBSCRIBERS_TURN_NS has time for */

static struct client many[MANY];

static void open_many(const uint8_t *key)
{
    for (unsigned i = 0; i < MANY; i++)
        open_with(&many[i], &websocket, key);
    write_ns = SUBSCRIBERS_TURN_NS / MANY_A_TURN;
}

/* An event that all of them get. */
static void emit_to_many(uint64_t index)
{
    uint8_t numbers[MANY * EVENT_RECIPIENT_BYTES];
    static const char data[DATA_BYTES];
    for (unsigned i = 0; i < MANY; i++)
        bytes_put_u64(numbers + (size_t)i * EVENT_RECIPIENT_BYTES, many[i].subscriber->number);
    subscribers_on_event(subscribers,
                         &(struct msg_event){.index = index,
                                             .topic = slice_text("t"),
                                             .data = slice_of(data, sizeof(data)),
                                             .recipients = slice_of(numbers, sizeof(numbers))});
    subscribers_on_batch_end(subscribers);
}

static unsigned written_to(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < MANY; i++)
        count += many[i].writes;
    return count;
}

static unsigned told(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < MANY; i++)
        count += many[i].code != 0;
    return count;
}

Test(subscriber, an_event_for_many_is_written_in_several_turns)
{
    open_many(NULL);
    emit_to_many(11);
    cr_assert_eq(written_to(), MANY_A_TURN); /* without delay */
    emit_to_many(12); /* leaves with the first one where that has not left yet */
    cr_assert_eq(written_to(), MANY_A_TURN);
    for (unsigned turn = 2; turn <= 4; turn++) {
        cr_assert_leq(subscribers_due_ns(subscribers), now_ns);
        subscribers_tick(subscribers);
        cr_assert_eq(written_to(), turn < 4 ? turn * MANY_A_TURN : MANY);
    }
    cr_assert_eq(many[0].frames, 1);
    cr_assert_eq(many[MANY - 1].frames, 2);
    wrote(&many[0]);
    cr_assert_eq(many[0].frames, 2);
}

/* Their sockets take more at once, but others wait for their first write. */
Test(subscriber, under_load_events_leave_together_when_it_is_a_subscribers_turn)
{
    open_many(NULL);
    emit_to_many(11);
    for (unsigned turn = 2; turn <= 4; turn++) {
        emit_to_many(10 + turn);
        for (unsigned i = 0; i < MANY; i++) {
            if (many[i].is_writing)
                wrote(&many[i]);
        }
        cr_assert_eq(written_to(), (turn - 1) * MANY_A_TURN);
        subscribers_tick(subscribers);
    }
    cr_assert(many[MANY - 1].writes == 1 && many[MANY - 1].frames == 4);
    cr_assert(many[0].writes == 2 && many[0].frames == 4);
}

Test(subscriber, the_worker_waits_when_a_full_write_waits_for_the_first_in_line)
{
    config.sessions.send_buffer_bytes = UINT64_C(2) * SUBSCRIBER_WRITE_BYTES;
    open_many(NULL);
    for (unsigned i = 0; i < SUBSCRIBER_WRITE_FRAMES; i++) {
        cr_assert_not(subscribers_are_behind(subscribers));
        emit_to_many(11 + i);
    }
    cr_assert(subscribers_are_behind(subscribers));
    subscribers_tick(subscribers);
    cr_assert(subscribers_are_behind(subscribers)); /* the next in line has as much */
    for (unsigned i = 0; i < 2; i++)
        subscribers_tick(subscribers);
    cr_assert_eq(written_to(), MANY);
    cr_assert_not(subscribers_are_behind(subscribers));
}

Test(subscriber, the_worker_waits_before_a_small_window_is_full)
{
    open_many(NULL);
    for (unsigned i = 0; i < (WINDOW / 4 + COST - 1) / COST; i++) {
        cr_assert_not(subscribers_are_behind(subscribers));
        emit_to_many(11 + i);
    }
    cr_assert(subscribers_are_behind(subscribers));
}

Test(subscriber, the_worker_does_not_wait_for_subscribers_that_have_left)
{
    open_many(NULL);
    for (unsigned i = 0; i < WINDOW / COST; i++)
        emit_to_many(11 + i);
    cr_assert(subscribers_are_behind(subscribers));
    for (unsigned i = 0; i < MANY; i++) {
        if (!many[i].is_writing)
            subscriber_lost(many[i].subscriber);
    }
    cr_assert_leq(subscribers_due_ns(subscribers), now_ns);
    subscribers_tick(subscribers);
    cr_assert_not(subscribers_are_behind(subscribers));
    cr_assert_gt(subscribers_due_ns(subscribers), now_ns);
}

Test(subscriber, a_busy_loop_lets_those_behind_have_as_much_time_as_all_others)
{
    open_many(NULL);
    emit_to_many(11);
    now_ns += 2 * SUBSCRIBERS_TURN_NS; /* other things */
    subscribers_tick(subscribers);
    cr_assert_eq(written_to(), 3 * MANY_A_TURN);
}

Test(subscriber, many_of_a_deleted_key_end_in_several_turns)
{
    static const uint8_t key[SHA256_BYTES] = {1};
    open_many(key);
    keys_are_gone = true;
    now_ns += UINT64_C(2) * SUBSCRIBER_KEYS_LOOK_MS * MS;
    for (unsigned turns = 0; told() < MANY; turns++) {
        unsigned before = told();
        cr_assert_leq(subscribers_due_ns(subscribers), now_ns);
        subscribers_tick(subscribers);
        cr_assert_leq(told(), before + MANY_A_TURN + MANY_A_LOOK);
        cr_assert_lt(turns, 10);
    }
    for (unsigned i = 0; i < MANY; i++)
        cr_assert_eq(many[i].code, SUBSCRIBER_CODE_REVOKED);
}

/* ---- the worker's restart -------------------------------------------------------------------- */

static void restart_worker(void)
{
    subscribers_on_down(subscribers);
    subscribers_on_up(subscribers);
}

Test(subscriber, who_is_live_goes_on_behind_what_was_reached)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    subscribers_on_reached(subscribers, &(struct msg_event_reached){50});
    emit(&client, 51, 1);
    restart_worker();
    cr_assert(!asked.from_now && asked.after == 51);
    cr_assert_eq(asked.unpaid, COST); /* it has not left yet */
    subscribers_on_reached(subscribers,
                           &(struct msg_event_reached){90}); /* not live: behind that */
    restart_worker();
    cr_assert_eq(asked.after, 51);
    answer(51);
    place(subscribers_on_caught_up, &client, 80);
    restart_worker();
    cr_assert_eq(asked.after, 80);
    answer(80);
    place(subscribers_on_caught_up, &client, 81);
    subscribers_on_reached(subscribers, &(struct msg_event_reached){95});
    place(subscribers_on_behind, &client, 100);
    subscribers_on_reached(subscribers, &(struct msg_event_reached){200});
    restart_worker();
    cr_assert_eq(asked.after, 100);
    subscribers_on_gap(subscribers, &(struct msg_event_gap){asked.subscriber, 101, 150});
    restart_worker();
    cr_assert_eq(asked.after, 150);
}

Test(subscriber, who_was_not_answered_yet_asks_as_the_first_time)
{
    static struct client client;
    begin(&client, NULL, true, 0);
    restart_worker();
    cr_assert(asked.from_now && subscribed == 2);
    answer(77);
    cr_assert_eq(client.placed, 0);
    restart_worker();
    cr_assert(!asked.from_now && asked.after == 77);
}

Test(subscriber, what_the_link_does_not_take_is_asked_again)
{
    static struct client client;
    subscribe_error = E_BUSY;
    begin(&client, NULL, false, 5);
    pass_ms(100);
    cr_assert_eq(subscribed, 0);
    subscribe_error = 0;
    pass_ms(100);
    cr_assert(subscribed == 1 && asked.after == 5);
    subscribe_error = E_PEER_DOWN;
    subscribers_on_down(subscribers);
    pass_ms(5000);
    cr_assert_eq(client.placed, E_TIMEOUT);
    cr_assert_eq(subscribers_count(subscribers), 0);
}

/* ---- slow clients ---------------------------------------------------------------------------- */

Test(subscriber, a_full_window_that_does_not_move_for_a_second_is_4008)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, WINDOW / COST);
    for (unsigned i = 0; i < 10; i++) {
        pass_ms(900);
        client.taken++; /* slow, but it takes something */
    }
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
    pass_ms(1500);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_CLOSING);
    cr_assert_eq(unsubscribed, 1);
    cr_assert_eq(client.code, 0); /* what is with the socket comes first */
    wrote(&client);
    cr_assert_eq(client.code, SUBSCRIBER_CODE_SLOW);
    cr_assert_eq(metric_get(&metrics->subscribers_closed_slow_total.value), 1);
    subscriber_goodbye_sent(client.subscriber);
    pass_ms(SUBSCRIBER_LINGER_MS + 100);
    cr_assert(client.is_aborted);
}

Test(subscriber, a_window_that_is_not_full_may_stand_still)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, WINDOW / COST - 1);
    pass_ms(10000);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
}

/* The worker counts what it was not told of: a window is full although a part of it has left. */
Test(subscriber, what_is_due_counts_for_the_window)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, 2);
    wrote(&client);
    cr_assert_eq(paid, 0);
    emit(&client, 13, WINDOW / COST - 2);
    pass_ms(2000);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_CLOSING);
}

/* What has left is owed to nobody while the worker is away. */
Test(subscriber, who_has_taken_everything_is_not_slow_while_the_worker_is_away)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, WINDOW / COST);
    subscribers_on_down(subscribers);
    wrote(&client);
    pass_ms(UINT64_C(10) * SUBSCRIBER_STALL_MS);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
    subscribers_on_up(subscribers);
    cr_assert(asked.after == 10 + WINDOW / COST && asked.unpaid == 0);
}

Test(subscriber, what_was_due_when_the_worker_went_away_does_not_count)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, 2);
    wrote(&client);
    emit(&client, 13, WINDOW / COST - 2);
    subscribers_on_down(subscribers);
    pass_ms(UINT64_C(10) * SUBSCRIBER_STALL_MS);
    cr_assert_eq(client.subscriber->state, SUBSCRIBER_OPEN);
}

Test(subscriber, a_slow_client_has_time_to_read_up_to_the_goodbye)
{
    static struct client client;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, 1);
    place(subscribers_on_outrun, &client, 9);
    cr_assert_eq(unsubscribed, 0); /* the worker has ended it */
    pass_ms(SUBSCRIBER_GOODBYE_SLOW_MS - 1000);
    cr_assert(!client.is_aborted);
    pass_ms(2000);
    cr_assert(client.is_aborted && client.code == 0);
}

/* ---- what cannot be taken back --------------------------------------------------------------- */

static struct slice handed_over; /* the first piece of the last write */
static struct outbox kept;

static void stubborn_write(struct subscriber *subscriber, const struct slice *pieces,
                           unsigned count)
{
    handed_over = pieces[0];
    transport_write(subscriber, pieces, count);
}

static void stubborn_abort(struct subscriber *subscriber)
{
    subscriber_take_written(subscriber, &kept);
    transport_abort(subscriber);
}

/* Reading what is gone would be an error of the sanitizer's. */
Test(subscriber, what_a_transport_cannot_take_back_outlives_the_subscriber)
{
    static const struct subscriber_transport stubborn = {.ping = {"ping", 4},
                                                         .write = stubborn_write,
                                                         .close = transport_close,
                                                         .abort = stubborn_abort,
                                                         .taken = transport_taken};
    static struct client client;
    open_with(&client, &stubborn, NULL);
    emit(&client, 11, 1);
    emit(&client, 12, 3);
    place(subscribers_on_outrun, &client, 14);
    pass_ms(SUBSCRIBER_GOODBYE_SLOW_MS + 1000);
    cr_assert(client.is_aborted && subscribers_count(subscribers) == 0);
    cr_assert(kept.count == 1 && kept.gathered == 1);
    cr_assert_not_null(memmem(handed_over.data, handed_over.len, "\"index\":11", 10));
    outbox_fini(&kept);
}

/* ---- dead clients ---------------------------------------------------------------------------- */

Test(subscriber, who_answers_no_ping_is_dropped_before_the_third)
{
    static struct client quiet, lively;
    config.sessions.ping_interval_ms = 1000;
    open_with(&quiet, &websocket, NULL);
    open_with(&lively, &websocket, NULL);
    pass_ms(1100);
    cr_assert(quiet.pings == 1 && lively.pings == 1);
    wrote(&quiet);
    wrote(&lively);
    subscriber_heard(lively.subscriber);
    pass_ms(1000);
    cr_assert(quiet.is_aborted);
    cr_assert(!lively.is_aborted && lively.pings == 2);
}

Test(subscriber, a_client_that_never_answers_is_alive_while_its_machine_takes_pings)
{
    static struct client client;
    config.sessions.ping_interval_ms = 1000;
    open_with(&client, &silent, NULL);
    for (unsigned i = 1; i <= 5; i++) {
        pass_ms(1000);
        cr_assert_eq(client.pings, i);
        wrote(&client);
        client.taken += 8;
    }
    pass_ms(1000);
    wrote(&client);
    pass_ms(1000);
    cr_assert(client.is_aborted);
}

Test(subscriber, bytes_that_wait_are_the_question_and_no_ping_stands_in_line)
{
    static struct client client;
    config.sessions.ping_interval_ms = 1000;
    open_with(&client, &websocket, NULL);
    emit(&client, 11, 1);
    for (unsigned i = 0; i < 5; i++) {
        pass_ms(1000);
        client.taken++;
    }
    cr_assert(client.pings == 0 && !client.is_aborted);
    pass_ms(2100);
    cr_assert(client.is_aborted);
}

/* ---- the end --------------------------------------------------------------------------------- */

Test(subscriber, the_limit_counts_also_those_that_are_being_placed)
{
    static struct client one, other;
    struct subscriber *refused;
    const struct subscriber_wish wish = {.topic = slice_text("t")};
    config.sessions.max_connections = 2;
    begin(&one, NULL, true, 0);
    begin(&other, NULL, true, 0);
    cr_assert_eq(subscriber_begin(subscribers, &wish, &refused), E_BUSY);
    subscriber_leave(one.subscriber);
    begin(&one, NULL, true, 0);
    cr_assert_eq(subscriber_begin(subscribers, &wish, &refused), E_BUSY);
    subscribers_on_subscribed(subscribers, &(struct msg_subscribed){asked.subscriber, 0, E_BUSY});
    cr_assert_eq(one.placed, E_BUSY);
    begin(&one, NULL, true, 0);
}

Test(subscriber, a_deleted_key_ends_those_that_came_with_it)
{
    static const uint8_t key[SHA256_BYTES] = {1}, same[SHA256_BYTES] = {1};
    static struct client open, waiting, ours;
    open_with(&open, &websocket, key);
    begin(&waiting, same, true, 0);
    open_with(&ours, &websocket, NULL);
    pass_ms(1000);
    cr_assert_eq(open.code, 0);
    keys_are_gone = true;
    pass_ms(SUBSCRIBER_KEYS_LOOK_MS + 10);
    cr_assert_eq(open.code, SUBSCRIBER_CODE_REVOKED);
    cr_assert_eq(waiting.placed, E_SCOPE_GONE);
    cr_assert_eq(ours.code, 0);
    subscriber_lost(open.subscriber);
    pass_ms(SUBSCRIBER_KEYS_LOOK_MS + 10);
    cr_assert_gt(subscribers_due_ns(subscribers),
                 now_ns + UINT64_C(10) * SUBSCRIBER_KEYS_LOOK_MS * MS); /* no need */
}

Test(subscriber, a_stop_ends_all_and_lets_nobody_in)
{
    static struct client open, waiting, writing, slow;
    struct subscriber *refused;
    open_with(&open, &websocket, NULL);
    open_with(&writing, &websocket, NULL);
    emit(&writing, 11, 1);
    open_with(&slow, &websocket, NULL);
    emit(&slow, 12, 1);
    place(subscribers_on_outrun, &slow, 12); /* has much time, otherwise */
    begin(&waiting, NULL, true, 0);
    subscribers_stop(subscribers);
    cr_assert_eq(open.code, SUBSCRIBER_CODE_RESTART);
    cr_assert_eq(waiting.placed, E_CLOSED);
    cr_assert_eq(subscriber_begin(subscribers, &(struct subscriber_wish){.topic = slice_text("t")},
                                  &refused),
                 E_CLOSED);
    pass_ms(SUBSCRIBER_GOODBYE_STOP_MS + 10);
    cr_assert(open.is_aborted && writing.is_aborted && slow.is_aborted);
    cr_assert_eq(subscribers_count(subscribers), 0);
}

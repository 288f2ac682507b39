/* test_positions.c - what pings say about the position of subscribers and watchers. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "procs/gateway/streams/subscribers.h"
#include "tests/unit/gateway/fake_time.h"

#define PING_MS 1000

static char folder[] = "/tmp/insi-positions-XXXXXX", path[64];
static struct config config;
static struct subscriber_count *seats;
static struct subscribers *subscribers;
static struct subscriber *subscriber;
static uint64_t number;
static struct position asked; /* by the last SUBSCRIBE */
static unsigned pings;
static uint64_t reported; /* by the last ping; 0: nothing */

static int on_subscribe(void *, const struct msg_subscribe *msg)
{
    number = msg->subscriber;
    asked = (struct position){msg->after, msg->after_extra};
    return 0;
}

static int on_unsubscribe(void *, uint64_t)
{
    return 0;
}

static int on_credit(void *, uint64_t, uint64_t)
{
    return 0;
}

static bool on_check_apikeys(void *, struct apikey_refs *)
{
    return false;
}

static struct slice on_ping_at(struct subscriber *, uint64_t index)
{
    reported = index;
    return slice_text("at");
}

static void on_write(struct subscriber *, const struct slice *pieces, unsigned)
{
    pings += slice_equal(pieces[0], slice_text("ping")) || slice_equal(pieces[0], slice_text("at"));
}

static void on_abort(struct subscriber *)
{
}

static uint64_t on_taken(struct subscriber *)
{
    return fake_now_ns; /* it lives */
}

static void on_placed(void *, int error)
{
    cr_assert_eq(error, 0);
}

static const struct subscriber_transport transport = {.is_stream = true,
                                                      .ping = {"ping", 4},
                                                      .ping_at = on_ping_at,
                                                      .write = on_write,
                                                      .abort = on_abort,
                                                      .taken = on_taken};

static void start(bool is_of_watchers, uint64_t index)
{
    const struct subscribers_wire wire = {.subscribe = on_subscribe,
                                          .unsubscribe = on_unsubscribe,
                                          .credit = on_credit,
                                          .check_apikeys = on_check_apikeys,
                                          .is_of_watchers = is_of_watchers};
    const struct subscriber_params params = {
        .topic = slice_text("t"), .from_now = true, .deadline_ns = UINT64_MAX, .placed = on_placed};
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/seats", folder);
    cr_assert_eq(subscriber_count_open(&seats, path, 0), 0);
    config.sessions.max_connections = 1;
    config.sessions.send_buffer_bytes = 2000;
    config.sessions.ping_interval_ms = PING_MS;
    fake_time_start();
    subscribers = subscribers_new(&config, seats, &fake_timers, &wire);
    subscribers_on_up(subscribers);
    cr_assert_eq(subscriber_begin(subscribers, &params, &subscriber), 0);
    subscribers_on_subscribed(subscribers, &(struct msg_subscribed){number, index, 0});
    subscriber->transport = &transport;
    subscriber_open(subscriber);
}

static void stop(void)
{
    subscribers_free(&subscribers);
    timers_fini(&fake_timers);
    subscriber_count_close(&seats);
    unlink(path);
    rmdir(folder);
}

TestSuite(positions, .fini = stop);

/* What the next ping says. */
static uint64_t ping(void)
{
    unsigned before = pings;
    reported = 0;
    fake_now_ns += (PING_MS + 1) * NS_PER_MS;
    timers_run(&fake_timers);
    cr_assert_eq(pings, before + 1);
    subscriber_written(subscriber);
    return reported;
}

static void send_frame(enum frame_id id, uint64_t index)
{
    struct frame *frame = frame_of_json(slice_text("{}"), id, index);
    subscribers_on_frame(subscribers, number, frame, index);
    frame_unref(&frame);
    subscribers_on_batch_end(subscribers);
    subscriber_written(subscriber);
}

Test(positions, a_subscriber_of_a_quiet_topic_advances_with_the_worker)
{
    start(false, 10);
    cr_assert_eq(ping(), 10);
    subscribers_on_reached(subscribers, &(struct msg_event_reached){50});
    cr_assert_eq(ping(), 50);
    subscribers_on_behind(subscribers, &(struct msg_event_place){number, 50});
    subscribers_on_reached(subscribers, &(struct msg_event_reached){60});
    cr_assert_eq(ping(), 50);
    subscribers_on_caught_up(subscribers, &(struct msg_event_place){number, 61});
    cr_assert_eq(ping(), 61);
}

Test(positions, neither_a_ping_nor_a_new_link_goes_back_to_the_start_of_an_index)
{
    uint8_t recipient[EVENT_RECIPIENT_BYTES];
    char text[POSITION_TEXT_BYTES];
    start(false, 10);
    bytes_put_u64(recipient, number);
    const struct msg_event event = {.index = 20,
                                    .extra = 3,
                                    .topic = slice_text("t"),
                                    .data = slice_text("1"),
                                    .recipients = slice_of(recipient, sizeof(recipient))};
    subscribers_on_event(subscribers, &event);
    subscribers_on_reached(subscribers, &(struct msg_event_reached){19});
    subscribers_on_batch_end(subscribers);
    subscriber_written(subscriber);
    cr_assert_eq(ping(), 0);
    subscribers_on_down(subscribers);
    subscribers_on_up(subscribers);
    cr_assert_str_eq(position_format(asked, text), "20-3");
    subscribers_on_subscribed(subscribers, &(struct msg_subscribed){number, 19, 0});
    cr_assert_eq(ping(), 0);
    subscribers_on_caught_up(subscribers, &(struct msg_event_place){number, 20});
    cr_assert_eq(ping(), 20);
}

Test(positions, a_watcher_has_none_until_a_frame_brings_one)
{
    start(true, 0);
    cr_assert_not(subscriber_has_index(subscriber));
    subscribers_on_reached(subscribers, &(struct msg_event_reached){50});
    cr_assert_eq(ping(), 0);
    send_frame(FRAME_ID_NEW, 55);
    cr_assert(subscriber_has_index(subscriber));
    cr_assert_eq(ping(), 55);
    subscribers_on_caught_up(subscribers, &(struct msg_event_place){number, 56});
    subscribers_on_reached(subscribers, &(struct msg_event_reached){60});
    cr_assert_eq(ping(), 60);
}

Test(positions, a_reset_takes_the_position_away)
{
    start(true, 0);
    send_frame(FRAME_ID_NEW, 55);
    subscribers_on_caught_up(subscribers, &(struct msg_event_place){number, 56});
    send_frame(FRAME_ID_FORGOTTEN, 0);
    send_frame(FRAME_ID_KEPT, 0);
    subscribers_on_reached(subscribers, &(struct msg_event_reached){60});
    cr_assert_eq(ping(), 0);
}

/* subscribing.c - the fake worker and sockets of the tests of subscribers. */
#include "tests/unit/gateway/subscribing.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

struct subscribing subscribing;

static char folder[] = "/tmp/insi-subscribers-XXXXXX", path[64];
static struct subscriber_count *seats;

static int on_subscribe(void *, const struct msg_subscribe *msg)
{
    subscribing.asked = *msg;
    subscribing.subscribed += subscribing.subscribe_error == 0;
    return subscribing.subscribe_error;
}

static int on_unsubscribe(void *, uint64_t)
{
    subscribing.unsubscribed++;
    return 0;
}

static int on_credit(void *, uint64_t number, uint64_t bytes)
{
    if (subscribing.credit_error != 0)
        return subscribing.credit_error;
    if (number == 0)
        subscribing.link_paid += bytes;
    else
        subscribing.paid += bytes;
    return 0;
}

static bool on_check_apikeys(void *, struct apikey_refs *keys)
{
    apikey_refs_begin_round(keys);
    for (struct apikey_ref *key; (key = apikey_refs_next(keys)) != NULL;) {
        if (subscribing.keys_are_gone)
            apikey_ref_set_gone(keys, key);
    }
    return false;
}

void subscribing_write(struct subscriber *subscriber, const struct slice *pieces, unsigned count)
{
    struct client *client = subscriber->carrier;
    client->writes++;
    client->is_writing = true;
    fake_now_ns += subscribing.write_ns;
    for (unsigned i = 0; i < count; i++) {
        if (slice_equal(pieces[i], subscriber->transport->ping))
            client->pings++;
        else
            client->frames++;
    }
}

void subscribing_close(struct subscriber *subscriber, unsigned code)
{
    struct client *client = subscriber->carrier;
    client->code = code;
    fake_now_ns += subscribing.write_ns;
}

void subscribing_abort(struct subscriber *subscriber)
{
    struct client *client = subscriber->carrier;
    client->is_aborted = true;
    client->subscriber = NULL;
}

uint64_t subscribing_taken(struct subscriber *subscriber)
{
    return ((struct client *)subscriber->carrier)->taken;
}

const struct subscriber_transport subscribing_websocket = {.answers_pings = true,
                                                           .ping = {"ping", 4},
                                                           .write = subscribing_write,
                                                           .close = subscribing_close,
                                                           .abort = subscribing_abort,
                                                           .taken = subscribing_taken};
const struct subscriber_transport subscribing_silent = {.ping = {"ping", 4},
                                                        .write = subscribing_write,
                                                        .close = subscribing_close,
                                                        .abort = subscribing_abort,
                                                        .taken = subscribing_taken};

void subscribing_start(void)
{
    static const struct subscribers_wire wire = {.subscribe = on_subscribe,
                                                 .unsubscribe = on_unsubscribe,
                                                 .credit = on_credit,
                                                 .check_apikeys = on_check_apikeys};
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/seats", folder);
    cr_assert_eq(subscriber_count_open(&seats, path, 0), 0);
    subscribing.config.sessions.max_connections = 100;
    subscribing.config.sessions.send_buffer_bytes = WINDOW;
    subscribing.config.sessions.ping_interval_ms = 60000;
    fake_time_start();
    subscribing.subscribers = subscribers_new(&subscribing.config, seats, &fake_timers, &wire);
    subscribers_on_up(subscribing.subscribers);
}

void subscribing_stop(void)
{
    subscribers_free(&subscribing.subscribers);
    timers_fini(&fake_timers);
    cr_assert_eq(subscriber_count_taken(seats), 0);
    subscriber_count_close(&seats);
    unlink(path);
    rmdir(folder);
}

static void on_placed(void *arg, int error)
{
    struct client *client = arg;
    client->placed = error;
    if (error != 0)
        client->subscriber = NULL;
}

void subscribing_begin(struct client *client, const uint8_t *key, bool from_now, uint64_t after)
{
    const struct subscriber_params params = {.token_hash = key,
                                             .topic = slice_text("t"),
                                             .from_now = from_now,
                                             .after = after,
                                             .ping_ms = subscribing.ping_ms,
                                             .deadline_ns = fake_now_ns + 5000 * MS,
                                             .placed = on_placed,
                                             .arg = client};
    *client = (struct client){.placed = -1};
    cr_assert_eq(subscriber_begin(subscribing.subscribers, &params, &client->subscriber), 0);
    cr_assert_eq(client->placed, -1);
}

void subscribing_answer(uint64_t index)
{
    subscribers_on_subscribed(subscribing.subscribers,
                              &(struct msg_subscribed){subscribing.asked.subscriber, index, 0});
}

void subscribing_open_with(struct client *client, const struct subscriber_transport *transport,
                           const uint8_t *key)
{
    subscribing_begin(client, key, true, 0);
    subscribing_answer(10);
    cr_assert_eq(client->placed, 0);
    client->subscriber->transport = transport;
    client->subscriber->carrier = client;
    subscriber_open(client->subscriber);
}

void subscribing_emit(const struct client *client, uint64_t index, unsigned count)
{
    static const char data[DATA_BYTES];
    uint8_t number[EVENT_RECIPIENT_BYTES];
    bytes_put_u64(number, client->subscriber->number);
    for (unsigned i = 0; i < count; i++) {
        const struct msg_event msg = {.index = index + i,
                                      .topic = slice_text("t"),
                                      .data = slice_of(data, sizeof(data)),
                                      .recipients = slice_of(number, sizeof(number))};
        subscribers_on_event(subscribing.subscribers, &msg);
    }
    subscribers_on_batch_end(subscribing.subscribers);
}

void subscribing_wrote(struct client *client)
{
    cr_assert(client->is_writing);
    client->is_writing = false;
    subscriber_written(client->subscriber);
}

void subscribing_pass_ms(uint64_t ms)
{
    uint64_t end_ns = fake_now_ns + ms * MS;
    for (uint64_t due_ns; (due_ns = fake_time_next_ns()) <= end_ns;) {
        fake_now_ns = due_ns > fake_now_ns ? due_ns : fake_now_ns;
        timers_run(&fake_timers);
    }
    fake_now_ns = end_ns;
}

void subscribing_place(void (*on_place)(struct subscribers *, const struct msg_event_place *),
                       const struct client *client, uint64_t index)
{
    on_place(subscribing.subscribers, &(struct msg_event_place){client->subscriber->number, index});
}

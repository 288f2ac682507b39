/* subscribing.h - what the tests of subscribers share: the test plays the events worker, the
 * sockets and the clock. */
#ifndef INSI_TESTS_UNIT_GATEWAY_SUBSCRIBING_H
#define INSI_TESTS_UNIT_GATEWAY_SUBSCRIBING_H

#include <criterion/criterion.h>

#include "base/clock.h"
#include "procs/gateway/streams/subscribers.h"
#include "tests/unit/gateway/fake_time.h"

#define MS NS_PER_MS
#define WINDOW 2000
#define DATA_BYTES 71 /* so that an event costs 200 with a topic of one byte */
#define COST UINT64_C(200)

extern struct subscribing {
    struct config config;
    struct subscribers *subscribers;
    uint64_t ping_ms; /* what the next client asks for */
    /* the worker */
    struct msg_subscribe asked; /* the last one */
    unsigned subscribed, unsubscribed;
    int subscribe_error, credit_error;
    uint64_t paid, link_paid;
    bool keys_are_gone;
    uint64_t write_ns; /* what a write costs */
} subscribing;

/* Tests keep their clients in static variables, because subscribing_stop closes them after the test
 * has returned. */
struct client {
    struct subscriber *subscriber;
    unsigned writes, frames, pings; /* handed over */
    bool is_writing;
    unsigned code; /* the code of its goodbye; 0: none */
    bool is_aborted;
    uint64_t taken;
    int placed; /* the result of its request; -1: none */
};

void subscribing_start(void);
void subscribing_stop(void);

/* Transports that report to a struct client. The silent one does not answer pings. */
extern const struct subscriber_transport subscribing_websocket, subscribing_silent;
void subscribing_write(struct subscriber *subscriber, const struct slice *pieces, unsigned count);
void subscribing_close(struct subscriber *subscriber, unsigned code);
void subscribing_abort(struct subscriber *subscriber);
uint64_t subscribing_taken(struct subscriber *subscriber);

/* These functions play a client. */
void subscribing_begin(struct client *client, const uint8_t *key, bool from_now, uint64_t after);
void subscribing_open_with(struct client *client, const struct subscriber_transport *transport,
                           const uint8_t *key);
void subscribing_wrote(struct client *client);

/* These functions play the events worker. */
void subscribing_answer(uint64_t index); /* answers the last SUBSCRIBE */
void subscribing_emit(const struct client *client, uint64_t index, unsigned count);
void subscribing_place(void (*on_place)(struct subscribers *, const struct msg_event_place *),
                       const struct client *client, uint64_t index);

void subscribing_pass_ms(uint64_t ms);

#endif

/* fake_events.h - the events worker of the played node: it notes what the gateway asks for,
 * confirms each subscription at once, and sends the test's events.
 */
#ifndef INSI_TESTS_UNIT_GATEWAY_FAKE_EVENTS_H
#define INSI_TESTS_UNIT_GATEWAY_FAKE_EVENTS_H

#include "base/model/topics.h"
#include "fake_node.h"
#include "ipc/events_gateway.h"

#define FAKE_SUBSCRIPTIONS_MAX 64

struct fake_subscription {
    struct msg_subscribe msg; /* its topic is below */
    char topic[TOPICS_BYTES(1)];
    bool is_open;
    uint64_t paid; /* the credit that EVENT_CREDIT has given */
};

struct fake_events {
    struct fake_subscription list[FAKE_SUBSCRIPTIONS_MAX]; /* in order of arrival */
    unsigned count, open;
    uint64_t link_paid;
    bool is_silent; /* the worker takes SUBSCRIBE and does not answer */
    bool is_full;   /* the worker answers E_BUSY */
};

struct fake_events *fake_events(void); /* the events worker of the present test */

/* Handles a message from the gateway to the events worker. False: it is of another type. */
bool fake_events_on_message(struct fake *fake, enum msg type, struct unpack *body);
void fake_events_on_up(void);
void fake_restart_events(struct fake *fake);

/* The last subscription that is open. */
struct fake_subscription *fake_last_subscription(void);

/* One event to all that are open, or to one. Its index is one more than the last entry's. */
uint64_t fake_emit(struct fake *fake, const char *topic, const char *data);
void fake_emit_to(struct fake *fake, uint64_t subscriber, uint64_t index, const char *topic,
                  struct slice data);
void fake_send_gap(struct fake *fake, uint64_t subscriber, uint64_t from, uint64_t to);
void fake_send_outrun(struct fake *fake, uint64_t subscriber, uint64_t index);
void fake_send_reached(struct fake *fake, uint64_t index);

/* ---- clients ---- */

/* Sends a handshake and reads its answer, which is to have this status. */
int client_handshake(struct fake *fake, const char *target, const char *token, const char *headers,
                     int status);

/* The next frame of the server: its opcode, and its payload, NUL terminated, in out. -1: the
 * subscriber has ended. */
int client_read_frame(struct fake *fake, int fd, char *out, size_t size);
unsigned client_read_close(struct fake *fake, int fd); /* its code; 0: none came */
void client_send_frame(int fd, int first_byte, const char *payload, size_t len); /* masked */

/* Reads so long until what came in all ends with this. */
void client_read_until(struct fake *fake, int fd, const char *end, char *out, size_t size);

#endif

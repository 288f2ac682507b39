/* subscribers.h - the subscribers of this gateway process, from their request to their end.
 *
 * A subscriber is a WebSocket or a stream (Server-Sent Events). This module does what both have in
 * common; the transport (websocket.h, event_stream.h) moves the bytes. A subscriber is
 *
 *   PLACING   until the events worker has the subscription (SUBSCRIBED), or the deadline passes;
 *   OPENING   while the answer to its request is on its way; events that arrive are kept;
 *   OPEN      from then on. All events of one batch of the link leave in one write;
 *   CLOSING   when the subscription has ended. It gets a goodbye as soon as its socket takes one.
 *
 * Slow clients. The worker sends at most a window (sessions.sendBuffer) of events that have not
 * been written to the socket yet (outbox.h, ipc/events_gateway.h). So a subscriber's memory is
 * bounded, and others do not wait for it. The gateway closes a subscriber with a full window that
 * takes nothing for SUBSCRIBER_STALL_MS, and one that was outrun (EVENT_OUTRUN), with
 * SUBSCRIBER_CODE_SLOW. It never skips an event.
 *
 * Watchers (GET /watch) are subscribers of another instance of this module, whose wire leads to a
 * feed (procs/gateway/watch/feed.h) instead of the events worker.
 *
 * Positions. When nothing waits for a subscriber, its ping also says the index up to which it has
 * been sent everything. So a quiet client never falls behind what is retained.
 *
 * Dead clients. Each subscriber is pinged every sessions.pingInterval, or more often if it asks for
 * that. Once in each sessions.pingInterval, the gateway checks for a sign of life. It drops a
 * WebSocket that has answered no ping, and a stream whose machine has acknowledged nothing although
 * bytes wait for it. So a client that asks for more pings has no less time to answer.
 *
 * Restart of the worker. A subscriber notices nothing. When the link is up again, the gateway
 * subscribes each one again, after the last position that it knows of.
 *
 * Many at once. An event, a deleted key or the time can give many subscribers something to do.
 * Some of them do it in each turn of the loop: for SUBSCRIBERS_TURN_NS, or for as long as
 * everything else took since, up to SUBSCRIBERS_TURN_MAX_NS. The others wait in line, and events
 * that arrive until their turn leave in the same write. So a lone event is never delayed, and the
 * more there are, the fewer writes each of them needs. When the first in line has a full write to
 * come (subscribers_are_behind), the gateway should take nothing more from the worker, so
 * publishers wait for their subscribers.
 *
 * Bounds: sessions.maxConnections on the node (shm/subscriber_count.h); E_BUSY beyond. One loop's
 * thread. Knows neither HTTP nor links: tests pass in their own wire, transport and time.
 */
#ifndef INSI_GATEWAY_SUBSCRIBERS_H
#define INSI_GATEWAY_SUBSCRIBERS_H

#include <sys/queue.h>

#include "base/config/config.h"
#include "procs/gateway/streams/outbox.h"
#include "procs/gateway/streams/subscriber_keys.h"
#include "shm/subscriber_count.h"
#include "shm/traffic.h"

#define SUBSCRIBERS_TURN_NS 1000000ull
#define SUBSCRIBERS_TURN_MAX_NS 5000000ull
#define SUBSCRIBER_STALL_MS 1000
#define SUBSCRIBER_STALL_LOOK_MS 250
#define SUBSCRIBER_KEYS_LOOK_MS 200 /* between two checks for deleted API keys */
#define SUBSCRIBER_RETRY_MS 25      /* after the link did not accept a subscription */
/* For the socket to take the goodbye. A slow client has to read everything before it first. */
#define SUBSCRIBER_GOODBYE_MS 5000
#define SUBSCRIBER_GOODBYE_SLOW_MS 30000
#define SUBSCRIBER_GOODBYE_STOP_MS 2000 /* when the process is about to end */
#define SUBSCRIBER_LINGER_MS 2000       /* for the client to close, after that */
/* The bounds of one write; an event that is larger goes alone. */
#define SUBSCRIBER_WRITE_FRAMES 64
#define SUBSCRIBER_WRITE_BYTES (64u << 10)
/* Of one write at most: each frame in pieces, before them a control frame and a ping. */
#define SUBSCRIBER_WRITE_PIECES (2 + FRAME_STREAM_PIECES * SUBSCRIBER_WRITE_FRAMES)

enum subscriber_code { /* RFC 6455, 7.4; a stream just ends */
                       SUBSCRIBER_CODE_NORMAL = 1000,
                       SUBSCRIBER_CODE_PROTOCOL = 1002,
                       SUBSCRIBER_CODE_REVOKED = 1008,
                       SUBSCRIBER_CODE_RESTART = 1012,
                       SUBSCRIBER_CODE_SLOW = 4008
};

enum subscriber_state {
    SUBSCRIBER_PLACING,
    SUBSCRIBER_OPENING,
    SUBSCRIBER_OPEN,
    SUBSCRIBER_CLOSING
};

struct subscriber;
struct subscribers;

struct subscriber_transport {
    bool is_stream; /* takes frames as a stream does, else as a WebSocket */
    bool answers_pings;
    struct slice ping; /* the bytes of a ping */
    /* Those of a ping that also says: the client has everything up to this index. They stay valid
     * until they are written. NULL: it always sends `ping`. */
    struct slice (*ping_at)(struct subscriber *subscriber, uint64_t index);
    /* Writes. subscriber_written or subscriber_lost follows, but never from within this call. The
     * bytes stay valid until then, the array of pieces does not. */
    void (*write)(struct subscriber *subscriber, const struct slice *pieces, unsigned count);
    /* Sends the goodbye; no write is under way. subscriber_goodbye_sent may follow. subscriber_lost
     * does, perhaps from within this call. */
    void (*close)(struct subscriber *subscriber, unsigned code);
    /* Ends it now; subscriber_lost does not follow. Frames that are being written are released,
     * unless the transport takes them (subscriber_take_written). */
    void (*abort)(struct subscriber *subscriber);
    /* Grows with every byte that the client's machine has taken. */
    uint64_t (*taken)(struct subscriber *subscriber);
};

/* Called once, but never from within subscriber_begin, and not after subscriber_leave. With 0 the
 * subscriber is OPENING: answer the request, and have the transport call subscriber_open. After an
 * error the subscriber does not exist any more: E_BUSY (the worker takes no more), E_TIMEOUT (the
 * worker did not answer in time), E_CLOSED (the process is about to end), E_SCOPE_GONE (the API key
 * was deleted). */
typedef void subscriber_placed_fn(void *arg, int error);

struct subscriber_params {
    struct scope scope;
    const uint8_t *token_hash; /* of an API key; NULL: the root token, which nobody deletes */
    struct slice topic;
    bool from_now;
    uint64_t after, after_extra; /* as in struct position */
    bool rewinds;     /* with from_now: `after` is not of this log, and a gap has to say so */
    bool is_stale;    /* consistency=stale */
    uint64_t ping_ms; /* 0, or more than sessions.pingInterval: that setting counts */
    /* A WebSocket is told its position as {"index":N, and this. NULL: it is not told. */
    const char *position_end;
    uint64_t deadline_ns;
    struct traffic *traffic; /* counts the subscribers of the scope; NULL: nothing does */
    uint64_t most_in_scope;
    subscriber_placed_fn *placed;
    void *arg;
};

TAILQ_HEAD(subscriber_list, subscriber);

struct subscriber {
    /* set by the transport */
    const struct subscriber_transport *transport;
    void *carrier; /* the transport's own */

    /* of subscribers.c */
    struct subscribers *subscribers;
    TAILQ_ENTRY(subscriber) all;     /* open, or passing */
    TAILQ_ENTRY(subscriber) touched; /* in this batch */
    TAILQ_ENTRY(subscriber) full;    /* its window is full */
    enum subscriber_state state;
    bool is_touched, is_full;
    bool is_subscribed;           /* the worker was told, on this connection of the link */
    bool is_known;                /* SUBSCRIBED has arrived once, so it resumes after `position` */
    bool is_live;                 /* as of ipc/events_gateway.h */
    bool is_opened;               /* the transport takes bytes */
    bool is_writing, was_writing; /* now; at the last check */
    bool wants_ping, awaits_sign; /* awaits_sign: since the last check */
    bool has_said_goodbye;
    unsigned code;
    unsigned place;  /* in the table */
    uint64_t number; /* on the link; 0: none */
    struct scope scope;
    struct traffic_seat *seat;  /* of its scope */
    struct subscriber_key *key; /* NULL: root's, or CLOSING */
    LIST_ENTRY(subscriber) same_key;
    uint8_t *topic;
    uint32_t topic_len;
    bool from_now, rewinds, is_stale;
    struct position position; /* 0 for a watcher that has no index yet */
    const char *position_end;
    uint64_t window;
    struct outbox outbox;
    struct frame *urgent;         /* goes first; NULL: none */
    struct frame *urgent_written; /* is with the socket */
    uint64_t deadline_ns;         /* in all states except OPEN */
    uint64_t ping_ms;             /* as in the wish */
    unsigned ping_slot;           /* in the heap of pings */
    uint64_t pinged_ns;           /* or opened */
    uint64_t checked_ns;          /* for a sign of life; or opened */
    uint64_t taken, taken_full;   /* at the last check; when its window was last seen to move */
    uint64_t full_since_ns;
    subscriber_placed_fn *placed;
    void *arg;
};

struct subscribers_wire { /* to the worker: 0, E_PEER_DOWN, E_BUSY */
    int (*subscribe)(void *arg, const struct msg_subscribe *msg);
    int (*unsubscribe)(void *arg, uint64_t number);
    int (*credit)(void *arg, uint64_t number, uint64_t bytes);
    /* Marks deleted keys, in one step. Returns true if there are more keys to check. */
    bool (*look_at_keys)(void *arg, struct subscriber_keys *keys);
    uint64_t (*now_ns)(void *arg);
    void *arg;
    bool is_of_watchers; /* it leads to a feed */
};

/* config and seats are borrowed. config may change at any time. */
struct subscribers *subscribers_new(const struct config *config, struct subscriber_count *seats,
                                    const struct subscribers_wire *wire);
void subscribers_free(struct subscribers **subscribers); /* aborts all, calls nobody */

/* ---- one subscriber ---- */

/* E_BUSY: the node has sessions.maxConnections. E_QUOTA_EXCEEDED: the scope has most_in_scope.
 * E_CLOSED: the process is about to end. */
int subscriber_begin(struct subscribers *subscribers, const struct subscriber_params *params,
                     struct subscriber **out);
void subscriber_leave(struct subscriber *subscriber); /* PLACING: the client has left */
uint64_t subscriber_ping_interval_ms(const struct subscriber *subscriber);

/* For transports. */
/* transport and carrier are set, and bytes may be sent. */
void subscriber_open(struct subscriber *subscriber);
void subscriber_written(struct subscriber *subscriber);
/* Whether the client has an index to resume from. Otherwise it would begin again with the state. */
bool subscriber_has_index(const struct subscriber *subscriber);
void subscriber_heard(struct subscriber *subscriber); /* the client has sent something */
/* The client has left; the carrier ends itself. */
void subscriber_lost(struct subscriber *subscriber);
/* To be called before the subscriber ends, by a transport that cannot stop its write: takes over
 * the frames that are being written. Release them with outbox_fini. */
void subscriber_take_written(struct subscriber *subscriber, struct outbox *out);
void subscriber_goodbye_sent(struct subscriber *subscriber);
/* Sends a control frame before everything else. It replaces one that has not been sent yet. Takes
 * the reference. */
void subscriber_send_first(struct subscriber *subscriber, struct frame *frame);
void subscriber_close(struct subscriber *subscriber, unsigned code); /* may free it */

/* ---- all ---- */

/* Closes all with SUBSCRIBER_CODE_RESTART, and accepts no new ones. */
void subscribers_stop(struct subscribers *subscribers);
/* This node receives no changes. Closes its subscribers with SUBSCRIBER_CODE_RESTART, so that they
 * resume at another node; those with consistency=stale only if with_stale. reason: for the log. */
void subscribers_cut_off(struct subscribers *subscribers, bool with_stale, const char *reason);
unsigned subscribers_count(const struct subscribers *subscribers);
bool subscribers_are_behind(const struct subscribers *subscribers);
void subscribers_tick(struct subscribers *subscribers);
uint64_t subscribers_due_ns(const struct subscribers *subscribers); /* UINT64_MAX: never */

/* ---- what the worker says (ipc/events_gateway.h) ---- */

void subscribers_on_up(struct subscribers *subscribers);
void subscribers_on_down(struct subscribers *subscribers);
void subscribers_on_subscribed(struct subscribers *subscribers, const struct msg_subscribed *msg);
void subscribers_on_event(struct subscribers *subscribers, const struct msg_event *msg);
void subscribers_on_gap(struct subscribers *subscribers, const struct msg_event_gap *msg);
void subscribers_on_reached(struct subscribers *subscribers, const struct msg_event_reached *msg);
void subscribers_on_outrun(struct subscribers *subscribers, const struct msg_event_place *msg);
void subscribers_on_dismissed(struct subscribers *subscribers, const struct msg_event_place *msg);
void subscribers_on_caught_up(struct subscribers *subscribers, const struct msg_event_place *msg);
void subscribers_on_behind(struct subscribers *subscribers, const struct msg_event_place *msg);

/* ---- what a feed says (procs/gateway/watch/feed.h) ----
 *
 * A feed answers each feed_subscribe with subscribers_on_subscribed, but never from within it. It
 * also uses three calls from above. A watcher that has been sent everything so far is live, from
 * subscribers_on_caught_up until subscribers_on_behind. subscribers_on_reached raises the position
 * of all live watchers, after the frames up to that index. */

/* A frame for one subscriber. index: the subscriber has everything up to it; 0: as before. A frame
 * with FRAME_ID_FORGOTTEN takes its position away. */
void subscribers_on_frame(struct subscribers *subscribers, uint64_t number, struct frame *frame,
                          uint64_t index);

/* Writes what the batch has brought, and returns credit for the link's window. */
void subscribers_on_batch_end(struct subscribers *subscribers);

#endif

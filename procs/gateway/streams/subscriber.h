/* subscriber.h - one subscriber, from its request to its end. subscribers.h serves all of them.
 *
 * A subscriber is a WebSocket or a stream (Server-Sent Events). This module does what both have in
 * common; the transport (websocket.h, sse.h) moves the bytes. A subscriber is
 *
 *   PLACING   until the events worker has the subscription (SUBSCRIBED), or the deadline passes;
 *   OPENING   while the answer to its request is on its way; events that arrive are kept;
 *   OPEN      from then on. All events of one batch of the link leave in one write;
 *   CLOSING   when the subscription has ended. It gets a goodbye as soon as its socket takes one.
 *
 * Slow clients. The worker sends at most a window (sessions.sendBuffer) of events that have not
 * been written to the socket yet (frames.h, ipc/events_gateway.h). So a subscriber's memory is
 * bounded, and others do not wait for it. The gateway closes a subscriber with a full window that
 * takes nothing for SUBSCRIBER_STALL_MS, and one that was outrun (EVENT_OUTRUN), with
 * SUBSCRIBER_CODE_SLOW. It never skips an event.
 *
 * Positions. When nothing waits for a subscriber, its ping also carries the index up to which it
 * has been sent everything. So a quiet client never falls behind what is retained.
 *
 * Dead clients. Each subscriber is pinged every sessions.pingInterval, or more often if it asks for
 * that. Once in each sessions.pingInterval, the gateway checks for a sign of life. It drops a
 * WebSocket that has answered no ping, and a stream whose machine has acknowledged nothing although
 * bytes wait for it. So a client that asks for more pings has no less time to answer.
 */
#ifndef INSI_GATEWAY_STREAMS_SUBSCRIBER_H
#define INSI_GATEWAY_STREAMS_SUBSCRIBER_H

#include <sys/queue.h>

#include "base/clock.h"
#include "base/config/config.h"
#include "base/heap.h"
#include "base/log_limit.h"
#include "procs/gateway/loop/budget.h"
#include "procs/gateway/streams/apikey_refs.h"
#include "procs/gateway/streams/frames.h"
#include "shm/pages/subscriber_count.h"
#include "shm/pages/traffic.h"

#define SUBSCRIBER_STALL_MS 1000
#define SUBSCRIBER_STALL_CHECK_MS 250
#define SUBSCRIBER_RETRY_MS 25 /* retry delay if the link refused a subscription or its credit */
/* Time for the socket to take the goodbye. A slow client has to read all earlier frames first. */
#define SUBSCRIBER_GOODBYE_MS 5000
#define SUBSCRIBER_GOODBYE_SLOW_MS 30000
#define SUBSCRIBER_GOODBYE_STOP_MS 2000 /* that time when the process is about to end */
#define SUBSCRIBER_LINGER_MS 2000       /* time for the client to close, after that */
/* The bounds of one write; an event that is larger goes alone. */
#define SUBSCRIBER_WRITE_FRAMES 64
#define SUBSCRIBER_WRITE_BYTES (64u << 10)
/* The most pieces of one write: a control frame, a ping, and those of each frame. */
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
    /* Returns the bytes of a ping that reports: the client has everything up to this index. They
     * stay valid until they are written. NULL: it always sends `ping`. */
    struct slice (*ping_at)(struct subscriber *subscriber, uint64_t index);
    /* Writes. subscriber_written or subscriber_lost follows, but never from within this call. The
     * bytes stay valid until then, the array of pieces does not. */
    void (*write)(struct subscriber *subscriber, const struct slice *pieces, unsigned count);
    /* Sends the goodbye; no write is in flight. subscriber_goodbye_sent may follow. subscriber_lost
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
    const uint8_t *token_hash;  /* API key hash; NULL: the root token, which nobody deletes */
    uint64_t token_deadline_ms; /* as in struct apikey_ref */
    struct slice topic;         /* as in SUBSCRIBE; for a watcher, its pattern (watch/groups.h) */
    bool from_now;
    uint64_t after, after_extra; /* as in struct position */
    bool rewinds;         /* with from_now: `after` is not of this log, so a gap is reported */
    bool is_stale;        /* consistency=stale */
    uint64_t ping_ms;     /* 0, or more than sessions.pingInterval: that setting counts */
    bool wants_positions; /* a WebSocket gets its position as a text with each ping */
    uint64_t deadline_ns;
    struct traffic *traffic; /* counts the subscribers of the scope; NULL: nothing does */
    uint64_t most_in_scope;
    uint64_t visitor, most_of_visitor; /* as in struct signed_token; they need `traffic` */
    subscriber_placed_fn *placed;
    void *arg;
};

TAILQ_HEAD(subscriber_list, subscriber);

struct subscriber {
    /* set by the transport */
    const struct subscriber_transport *transport;
    void *carrier; /* the transport's own */

    /* private to this module */
    struct subscribers *subscribers;
    TAILQ_ENTRY(subscriber) all;     /* open, or passing */
    TAILQ_ENTRY(subscriber) touched; /* in this batch */
    TAILQ_ENTRY(subscriber) full;    /* its window is full */
    enum subscriber_state state;
    bool is_touched, is_full;
    bool is_subscribed;           /* it was sent to the worker on this connection of the link */
    bool is_known;                /* SUBSCRIBED has arrived once, so it resumes after `position` */
    bool is_live;                 /* "live" is defined in ipc/events_gateway.h */
    bool is_opened;               /* the transport takes bytes */
    bool is_writing, was_writing; /* whether it writes now, and did at the last check */
    bool wants_ping, awaits_sign; /* awaits_sign: no sign of life since the last check */
    bool has_sent_goodbye;
    unsigned code;
    unsigned place;  /* index in the table */
    uint64_t number; /* its id on the link; 0: none */
    struct scope scope;
    struct traffic_count *scope_count; /* its scope's subscriber count */
    struct traffic *visitor_traffic;   /* counts it for `visitor`; NULL: nothing does */
    uint64_t visitor;
    struct apikey_ref *apikey; /* NULL: root's, or CLOSING */
    TAILQ_ENTRY(subscriber) same_apikey;
    uint8_t *topic;
    uint32_t topic_len;
    bool from_now, rewinds, is_stale, wants_positions;
    struct position position; /* 0 for a watcher that has no index yet */
    uint64_t window;
    struct outbox outbox;
    struct frame *urgent;         /* goes first; NULL: none */
    struct frame *urgent_written; /* the urgent frame that the socket is writing */
    uint64_t deadline_ns;         /* deadline in all states except OPEN */
    uint64_t ping_ms;             /* as in its params */
    unsigned ping_slot;           /* position in the heap of pings */
    uint64_t pinged_ns;           /* the last ping, or the opening */
    uint64_t checked_ns;          /* the last check for a sign of life, or the opening */
    uint64_t taken, taken_full;   /* bytes taken: at the last check; when its window last moved */
    uint64_t full_since_ns;
    subscriber_placed_fn *placed;
    void *arg;
};

struct subscribers_wire { /* sends to the worker: 0, E_PEER_DOWN, E_BUSY */
    int (*subscribe)(void *arg, const struct msg_subscribe *msg);
    int (*unsubscribe)(void *arg, uint64_t number);
    int (*credit)(void *arg, uint64_t number, uint64_t bytes);
    /* Marks deleted keys, in one step. Returns true if there are more keys to check. */
    bool (*check_apikeys)(void *arg, struct apikey_refs *keys);
    void (*on_turn)(void *arg); /* subscribers_are_behind may have become false; may be NULL */
    void *arg;
    bool is_of_watchers; /* it leads to a feed */
};

/* A place in the table. A subscriber's number on the link consists of its place and of how often
 * that place was used, so it is found without a search, and no number is used twice. */
struct subscriber_place {
    struct subscriber *subscriber; /* NULL: free */
    uint32_t uses;
    unsigned next_free;
};

struct subscribers {                     /* state shared by the subscribers of one worker's data */
    const struct config *config;         /* borrowed */
    struct subscriber_count *node_count; /* counts the node's subscribers; borrowed */
    struct subscribers_wire wire;
    struct timer timer; /* the earliest of all the times below */
    struct subscriber_place *places;
    unsigned place_capacity, first_free; /* first_free: place_capacity if none is free */
    unsigned count;
    struct subscriber_list open;    /* OPEN */
    struct subscriber_list passing; /* all others; they have deadlines */
    struct subscriber_list touched, full;
    struct heap pings;         /* the OPEN ones, by the time of their next ping */
    uint64_t ping_interval_ms; /* the setting by which those times were planned */
    bool is_unfinished;        /* the last turn had no time for some touched subscribers */
    struct budget budget;      /* time budget of this turn */
    uint64_t paused_ns;        /* when the last unfinished turn ended */
    struct apikey_refs apikeys;
    uint64_t late_ns;                        /* no deadline is earlier */
    uint64_t stall_ns, apikeys_ns, retry_ns; /* when to check next; TIMER_NEVER: no need */
    uint64_t reached;                        /* EVENT_REACHED of this connection of the link */
    uint64_t link_due;                       /* credit not yet returned to the link's window */
    struct log_limit slow_log_limit;         /* throttles log lines about slow clients */
    uint64_t slow_count; /* slow clients that were closed since the last such line */
    bool link_is_up, is_stopping;
};

/* ---- for the request ---- */

/* E_BUSY: the node has sessions.maxConnections. E_QUOTA_EXCEEDED: the scope has most_in_scope.
 * E_DENIED: the visitor has most_of_visitor. E_CLOSED: the process is about to end. */
int subscriber_begin(struct subscribers *subscribers, const struct subscriber_params *params,
                     struct subscriber **out);
void subscriber_leave(struct subscriber *subscriber); /* PLACING: the client has left */
uint64_t subscriber_ping_interval_ms(const struct subscriber *subscriber);

/* ---- for transports ---- */

/* transport and carrier are set, and bytes may be sent. */
void subscriber_open(struct subscriber *subscriber);
void subscriber_written(struct subscriber *subscriber);
/* Whether the client has an index to resume from. Otherwise it would begin again with the state. */
bool subscriber_has_index(const struct subscriber *subscriber);
void subscriber_on_input(struct subscriber *subscriber); /* the client has sent something */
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

/* ---- for subscribers.c ---- */

static inline uint64_t subscribers_now(const struct subscribers *subscribers)
{
    return timers_now(subscribers->timer.timers);
}

/* Makes *when, which is one of the times of the struct, no later than due_ns. */
static inline void subscribers_check_by(struct subscribers *subscribers, uint64_t *when,
                                        uint64_t due_ns)
{
    if (due_ns < *when)
        *when = due_ns;
    timer_set_by(&subscribers->timer, due_ns);
}

/* The link was too busy for a message. */
static inline void subscribers_retry_soon(struct subscribers *subscribers)
{
    subscribers_check_by(subscribers, &subscribers->retry_ns,
                         subscribers_now(subscribers) + SUBSCRIBER_RETRY_MS * NS_PER_MS);
}

/* Subscribes again, after the last position that it knows of. */
void subscriber_subscribe(struct subscriber *subscriber);
void subscriber_unsubscribe(struct subscriber *subscriber);
/* The frame is sent at the end of the batch. */
void subscriber_add(struct subscriber *subscriber, struct frame *frame);
void subscriber_pump(struct subscriber *subscriber); /* writes what waits; may free it */
void subscriber_close_soon(struct subscriber *subscriber, unsigned code); /* in its turn */
void subscriber_update_full(struct subscriber *subscriber); /* updates whether its window is full */
/* Answers its request; may free it. */
void subscriber_placed(struct subscriber *subscriber, int error);
void subscriber_plan_ping(struct subscriber *subscriber);             /* it is OPEN */
void subscriber_ping(struct subscriber *subscriber, uint64_t now_ns); /* may free it */
void subscriber_abort(struct subscriber *subscriber);                 /* ends and frees it */
void subscriber_free(struct subscriber *subscriber); /* also unlinks it from all lists */

#endif

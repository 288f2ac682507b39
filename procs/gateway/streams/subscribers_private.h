/* subscribers_private.h - shared by subscriber.c, subscribers.c and subscribers_link.c. */
#ifndef INSI_GATEWAY_SUBSCRIBERS_PRIVATE_H
#define INSI_GATEWAY_SUBSCRIBERS_PRIVATE_H

#include "base/heap.h"
#include "base/log_limit.h"
#include "procs/gateway/streams/subscribers.h"

#define SUBSCRIBERS_NEVER UINT64_MAX

/* A place in the table. A subscriber's number on the link consists of its place and of how often
 * that place was used, so it is found without a search, and no number is used twice. */
struct subscriber_place {
    struct subscriber *subscriber; /* NULL: free */
    uint32_t uses;
    unsigned next_free;
};

struct subscribers {
    const struct config *config;    /* borrowed */
    struct subscriber_count *seats; /* borrowed too */
    struct subscribers_wire wire;
    struct subscriber_place *places;
    unsigned place_room, first_free; /* first_free: place_room if none is free */
    unsigned count;
    struct subscriber_list open;    /* OPEN */
    struct subscriber_list passing; /* all others; they have deadlines */
    struct subscriber_list touched, full;
    struct heap pings;         /* the OPEN ones, by the time of their next ping */
    uint64_t ping_interval_ms; /* the setting by which those times were planned */
    bool is_unfinished;        /* the last turn had no time for some touched subscribers */
    uint64_t until_ns;         /* when this turn's time ends */
    uint64_t rested_ns;        /* since when the loop does other work */
    unsigned done;             /* subscribers served in this turn */
    struct subscriber_keys keys;
    uint64_t late_ns;                     /* no deadline is earlier */
    uint64_t stall_ns, keys_ns, retry_ns; /* when to check next; SUBSCRIBERS_NEVER: no need */
    uint64_t reached;                     /* EVENT_REACHED of this connection of the link */
    uint64_t link_due;                    /* of the link's window, not paid back yet */
    struct log_limit slow_log_limit;      /* of the log lines about slow clients */
    uint64_t slow_count; /* slow clients that were closed since the last such line */
    bool link_is_up, is_stopping;
};

uint64_t subscribers_now(const struct subscribers *subscribers);

/* For work on many subscribers in a row: begins a turn, and returns whether there is time for
 * another subscriber. */
void subscribers_begin_turn(struct subscribers *subscribers);
bool subscribers_have_time(struct subscribers *subscribers);

/* ---- subscriber.c ---- */

/* Subscribes again, after the last position that it knows of. */
void subscriber_subscribe(struct subscriber *subscriber);
void subscriber_unsubscribe(struct subscriber *subscriber);
/* The frame is sent at the end of the batch. */
void subscriber_add(struct subscriber *subscriber, struct frame *frame);
void subscriber_pump(struct subscriber *subscriber); /* writes what waits; may free it */
void subscriber_close_soon(struct subscriber *subscriber, unsigned code); /* in its turn */
/* Serves touched subscribers while there is time. */
void subscribers_pump(struct subscribers *subscribers);
void subscriber_look_full(struct subscriber *subscriber); /* updates whether its window is full */
/* Answers its request; may free it. */
void subscriber_placed(struct subscriber *subscriber, int error);
void subscriber_plan_ping(struct subscriber *subscriber);             /* it is OPEN */
void subscriber_ping(struct subscriber *subscriber, uint64_t now_ns); /* may free it */
void subscriber_abort(struct subscriber *subscriber);                 /* ends and frees it */

/* ---- subscribers.c ---- */

struct subscriber *subscribers_find(const struct subscribers *subscribers, uint64_t number);
void subscribers_number(struct subscriber *subscriber);    /* gives it a new number */
void subscribers_look_by(uint64_t *when, uint64_t due_ns); /* or earlier */
void subscriber_forget_key(struct subscriber *subscriber);
/* Also removes it from all lists, and frees its place. */
void subscriber_free(struct subscriber *subscriber);

#endif

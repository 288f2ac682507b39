/* feed_subscribers.h - the subscribers of one gateway, by number, and how far each has read. */
#ifndef INSI_PROCS_EVENTS_FEED_SUBSCRIBERS_H
#define INSI_PROCS_EVENTS_FEED_SUBSCRIBERS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/position.h"
#include "base/table.h"
#include "base/token.h"

struct topic;

enum feed_subscriber_state {
    FEED_LIVE,    /* moves with its gateway's live position */
    FEED_READING, /* behind, in the current sweep (feed.h) */
    FEED_WAITING, /* behind, waits for the next sweep */
    FEED_PARKED,  /* behind, without window */
};

struct feed_subscriber {
    struct table_entry entry;
    uint64_t number;          /* chosen by the gateway */
    uint64_t owner;           /* see event_owner */
    struct position position; /* it has been sent at least everything up to this; see feed_place */
    struct scope scope;
    uint64_t window, unpaid;
    enum feed_subscriber_state state;
    unsigned topic_slot;                     /* index in topic->subscribers */
    struct topic *topic;                     /* see topics.h */
    struct feed_subscriber *previous, *next; /* in the queue of its state; unused while live */
};

/* ---- temporary lists ---- */

struct feed_subscriber_list {
    struct feed_subscriber **items;
    unsigned count, room;
};
void feed_subscriber_list_push(struct feed_subscriber_list *list,
                               struct feed_subscriber *subscriber);
void feed_subscriber_list_free(struct feed_subscriber_list *list);

/* ---- queues, one per state ---- */

struct feed_subscriber_queue {
    struct feed_subscriber *first;
    unsigned count;
};
void feed_subscriber_queue_add(struct feed_subscriber_queue *queue,
                               struct feed_subscriber *subscriber);
void feed_subscriber_queue_take(struct feed_subscriber_queue *queue,
                                struct feed_subscriber *subscriber);

/* ---- the table of a gateway ---- */

struct feed_subscriber *feed_subscribers_find(const struct table *all, uint64_t number);
/* Adds a subscriber, zeroed except for its number, which must not be in use. */
struct feed_subscriber *feed_subscribers_add(struct table *all, uint64_t number);
void feed_subscribers_remove(struct table *all,
                             struct feed_subscriber *subscriber); /* also frees it */
void feed_subscribers_free(struct table *all);                    /* also frees all subscribers */

#endif

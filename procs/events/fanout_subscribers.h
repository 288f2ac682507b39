/* fanout_subscribers.h - the subscribers of one gateway, by number, and how far each has read. */
#ifndef INSI_PROCS_EVENTS_FANOUT_SUBSCRIBERS_H
#define INSI_PROCS_EVENTS_FANOUT_SUBSCRIBERS_H

#include <stdint.h>
#include <sys/queue.h>

#include "base/model/position.h"
#include "base/model/token.h"
#include "base/table.h"

struct topic;

enum fanout_subscriber_state {
    FANOUT_LIVE,    /* moves with its gateway's live position */
    FANOUT_READING, /* behind, in the current sweep (fanout.h) */
    FANOUT_WAITING, /* behind, waits for the next sweep */
    FANOUT_PARKED,  /* behind, without window */
};

struct fanout_pattern { /* one pattern of a subscriber (fanout.c) */
    struct fanout_subscriber *subscriber;
    struct topic *topic;
    unsigned slot; /* index in topic->patterns */
};

struct fanout_subscriber {
    struct table_entry entry;
    uint64_t number;          /* chosen by the gateway */
    uint64_t owner;           /* see event_owner */
    struct position position; /* it was sent at least all events up to here; see fanout_place */
    struct scope scope;
    uint64_t window, unpaid;
    enum fanout_subscriber_state state;
    LIST_ENTRY(fanout_subscriber) in_queue; /* in the queue of its state; unused while live */
    unsigned pattern_count;
    struct fanout_pattern patterns[]; /* no topic matches two of them */
};

/* ---- temporary lists ---- */

struct fanout_subscriber_list {
    struct fanout_subscriber **items;
    unsigned count, capacity;
};
void fanout_subscriber_list_push(struct fanout_subscriber_list *list,
                                 struct fanout_subscriber *subscriber);
void fanout_subscriber_list_free(struct fanout_subscriber_list *list);

/* ---- queues, one per state ---- */

struct fanout_subscriber_queue {
    LIST_HEAD(, fanout_subscriber) list;
    unsigned count;
};
void fanout_subscriber_queue_add(struct fanout_subscriber_queue *queue,
                                 struct fanout_subscriber *subscriber);
void fanout_subscriber_queue_take(struct fanout_subscriber_queue *queue,
                                  struct fanout_subscriber *subscriber);

/* ---- the table of a gateway ---- */

struct fanout_subscriber *fanout_subscribers_find(const struct table *all, uint64_t number);
/* Adds a subscriber, zeroed except for its number, which must not be in use. It has space for this
 * many patterns. */
struct fanout_subscriber *fanout_subscribers_add(struct table *all, uint64_t number,
                                                 unsigned patterns);
void fanout_subscribers_remove(struct table *all,
                               struct fanout_subscriber *subscriber); /* also frees it */
void fanout_subscribers_free(struct table *all); /* also frees all subscribers */

#endif

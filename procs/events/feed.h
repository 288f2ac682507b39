/* feed.h - the subscribers of one gateway, and what has been sent to them (ipc/events_gateway.h).
 *
 * Live subscribers share one position, feed->live. Each later event in the ring is matched
 * once and sent once, with the list of the subscribers that get it. A subscriber whose own position
 * is ahead of feed->live is live too, and gets nothing up to that position.
 *
 * Subscribers that are behind read the ring together, in a sweep. It goes from the lowest of their
 * positions to feed->live. There, all subscribers that are still in the sweep become live, and no
 * event is lost in between. A subscriber that arrives during a sweep with a position that the sweep
 * has passed waits for the next one. A subscriber without window is parked until its gateway pays.
 * Each turn advances a sweep by a bounded number of events, and a sweep ends when no subscriber is
 * left in it. So the ring is read once however many subscribers are behind, and a single slow
 * subscriber costs no more than the events that it gets.
 *
 * If the link has no window, unsent events stay in the ring. Before the ring drops an event, it is
 * passed to feed_on_drop: subscribers that still had to get the event are outrun, and no others.
 *
 * This module never writes to the map. If the link accepts no more although the windows have room,
 * its gateway violates the protocol. The feed is then broken until there is a new link.
 */
#ifndef INSI_PROCS_EVENTS_FEED_H
#define INSI_PROCS_EVENTS_FEED_H

#include "base/buf.h"
#include "ipc/events_gateway.h"
#include "procs/events/event_quota.h"
#include "procs/events/feed_subscribers.h"
#include "procs/events/topics.h"
#include "shm/ring.h"

#define FEED_SWEEP_EVENTS 4096      /* events that a sweep reads per turn */
#define FEED_SWEEP_BYTES (1u << 20) /* part of the link's window that only sweeps may use */

struct feed {
    struct link *link;
    bool is_broken;
    struct table subscribers;
    struct prefix_index topics;
    struct position live;  /* live subscribers have been sent everything up to it */
    struct position sweep; /* subscribers in the sweep have been sent everything up to it */
    uint64_t told_index;   /* index of the last EVENT_REACHED */
    uint64_t unpaid;       /* unpaid bytes of the link */
    struct feed_subscriber_queue reading, waiting, parked;
    struct feed_subscriber_list found; /* kept to reuse its memory, like the two below */
    struct feed_subscriber_list getting;
    struct buf recipients;
};

void feed_init(struct feed *feed);
/* Call when the link is new, or gone: removes all subscribers and resets the windows. */
void feed_begin(struct feed *feed, struct link *link, uint64_t applied_index);
void feed_end(struct feed *feed);

/* These functions handle messages of the gateway. applied_index: of the worker; all events up to it
 * are in the ring or have been dropped. E_INVALID means that the message violates the protocol. */
int feed_subscribe(struct feed *feed, const struct event_quota *shares,
                   const struct msg_subscribe *msg, uint64_t applied_index);
void feed_unsubscribe(struct feed *feed, uint64_t number);
void feed_credit(struct feed *feed, uint64_t number, uint64_t bytes);

/* Ends the subscriptions of this owner, and returns their number. */
unsigned feed_dismiss(struct feed *feed, uint64_t owner);

/* Return whether the next two functions can send anything now. */
bool feed_has_news(const struct feed *feed, uint64_t applied_index);
bool feed_has_sweep(const struct feed *feed);

/* Return E_IO or E_CORRUPT if the ring fails. */
int feed_run_live(struct feed *feed, const struct ring *ring, MDB_txn *txn, uint64_t applied_index);
int feed_run_sweep(struct feed *feed, const struct ring *ring, MDB_txn *txn);

/* Sends EVENT_REACHED if there are live subscribers and feed->live has advanced. */
void feed_tell_reached(struct feed *feed);
bool feed_has_reached(const struct feed *feed);

/* Call before the ring drops an event. */
void feed_on_drop(struct feed *feed, const struct ring_event *event);
/* Call when the ring was replaced; the new one may lack events that subscribers need. */
void feed_on_other_ring(struct feed *feed, const struct event_quota *shares);

/* For fanout.c: parks a subscriber that has no window for the next event that it must get. */
void feed_park(struct feed *feed, struct feed_subscriber *subscriber,
               const struct ring_event *next);

#endif

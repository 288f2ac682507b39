/* fanout.h - the subscribers of one gateway, and what has been sent to them (ipc/events_gateway.h).
 *
 * Live subscribers share one position, fanout->live. Each later event in the ring is matched
 * once and sent once, with the list of the subscribers that get it. A subscriber whose own position
 * is ahead of fanout->live is live too, and gets nothing up to that position.
 *
 * Subscribers that are behind read the ring together, in a sweep. It goes from the lowest of their
 * positions to fanout->live. There, all subscribers that are still in the sweep become live, and no
 * event is lost in between. A subscriber that arrives during a sweep with a position that the sweep
 * has passed waits for the next one. A subscriber without window is parked until its gateway sends
 * credit. Each turn advances a sweep by a bounded number of events, and a sweep ends when no
 * subscriber is left in it. So the ring is read once however many subscribers are behind, and a
 * single slow subscriber costs no more than the events that it gets.
 *
 * If the link has no window, unsent events stay in the ring. Before the ring drops an event, it is
 * passed to fanout_on_drop: subscribers that still had to get the event are outrun, and no others.
 *
 * This module never writes to the map. If the link accepts no more although the windows are open,
 * its gateway violates the protocol. The fanout is then broken until there is a new link.
 */
#ifndef INSI_PROCS_EVENTS_FANOUT_H
#define INSI_PROCS_EVENTS_FANOUT_H

#include "base/buf.h"
#include "base/model/prefix_index.h"
#include "ipc/events_gateway.h"
#include "procs/events/event_quota.h"
#include "procs/events/fanout_subscribers.h"
#include "shm/records/ring.h"

#define FANOUT_SWEEP_EVENTS 4096      /* events that a sweep reads per turn */
#define FANOUT_SWEEP_BYTES (1u << 20) /* part of the link's window that only sweeps may use */

struct fanout {
    struct link *link;
    bool is_broken;
    struct table subscribers;
    struct prefix_index topics;
    struct position live;   /* live subscribers have been sent everything up to it */
    struct position sweep;  /* subscribers in the sweep have been sent everything up to it */
    uint64_t reached_index; /* index of the last EVENT_REACHED */
    uint64_t unpaid;        /* bytes sent on the link and not yet credited */
    struct fanout_subscriber_queue reading, waiting, parked;
    struct fanout_subscriber_list found; /* kept to reuse its memory, like the two below */
    struct fanout_subscriber_list getting;
    struct buf recipients;
};

void fanout_init(struct fanout *fanout);
/* Call when the link is new, or gone: removes all subscribers and resets the windows. */
void fanout_begin(struct fanout *fanout, struct link *link, uint64_t applied_index);
void fanout_end(struct fanout *fanout);

/* These functions handle messages of the gateway. applied_index is the worker's; all events up to
 * it are in the ring or have been dropped. E_INVALID means that the message violates the
 * protocol. */
int fanout_subscribe(struct fanout *fanout, const struct event_quota *quotas,
                     const struct msg_subscribe *msg, uint64_t applied_index);
void fanout_unsubscribe(struct fanout *fanout, uint64_t number);
void fanout_credit(struct fanout *fanout, uint64_t number, uint64_t bytes);

/* Ends the subscriptions of this owner, and returns their number. */
unsigned fanout_dismiss(struct fanout *fanout, uint64_t owner);

/* Whether fanout_run_live or fanout_run_sweep can send anything now. */
bool fanout_has_unsent(const struct fanout *fanout, uint64_t applied_index);
bool fanout_has_sweep(const struct fanout *fanout);

/* Return E_IO or E_CORRUPT if the ring fails. */
int fanout_run_live(struct fanout *fanout, const struct ring *ring, MDB_txn *txn,
                    uint64_t applied_index);
int fanout_run_sweep(struct fanout *fanout, const struct ring *ring, MDB_txn *txn);

/* Sends EVENT_REACHED if there are live subscribers and fanout->live has advanced. */
void fanout_send_reached(struct fanout *fanout);
bool fanout_has_reached(const struct fanout *fanout);

/* Call before the ring drops an event. */
void fanout_on_drop(struct fanout *fanout, const struct ring_event *event);
/* Call when the ring was replaced; the new one may lack events that subscribers need. */
void fanout_on_other_ring(struct fanout *fanout, const struct event_quota *quotas);

/* Handles the result of sending: if the link is full, the fanout is broken. */
void fanout_check_send(struct fanout *fanout, int error);

#endif

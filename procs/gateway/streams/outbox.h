/* outbox.h - the frames that wait for a subscriber's socket, and what they cost of its window.
 *
 * Frames leave in order: outbox_gather returns the next ones for a write, and outbox_written
 * releases them. An event costs its subscriber event_cost from its arrival until the gateway tells
 * the worker that it was written (EVENT_CREDIT). The gateway does that when a quarter of the window
 * is due. Pure: knows neither sockets nor links.
 */
#ifndef INSI_GATEWAY_OUTBOX_H
#define INSI_GATEWAY_OUTBOX_H

#include "procs/gateway/streams/frames.h"

struct outbox {          /* embedded by its owner, zeroed before first use */
    struct frame **ring; /* room for `room`, a power of two */
    unsigned first, count, room;
    unsigned gathered; /* how many of the first ones the socket has */
    uint64_t queued;   /* the cost of all frames here */
    uint64_t due;      /* the cost of written frames that was not returned as credit yet */
};

void outbox_fini(struct outbox *outbox);

void outbox_add(struct outbox *outbox, struct frame *frame); /* takes a reference of its own */

/* Begins a write; no other one may be under way. Fills out with the next frames, at most max, and
 * returns their number. Together they cost at most bytes, but the first one may cost more. out
 * borrows them. */
unsigned outbox_gather(struct outbox *outbox, struct frame **out, unsigned max, uint64_t bytes);

/* The gathered frames were written. */
void outbox_written(struct outbox *outbox);

/* Returns the credit that is due to the worker now; 0: none yet. It then counts as paid. */
uint64_t outbox_take_credit(struct outbox *outbox, uint64_t window);

/* Releases all frames that the socket does not have. */
void outbox_drop(struct outbox *outbox);

/* What the subscriber owes, as the worker counts it. */
static inline uint64_t outbox_unpaid(const struct outbox *outbox)
{
    return outbox->queued + outbox->due;
}

static inline bool outbox_is_empty(const struct outbox *outbox)
{
    return outbox->count == 0;
}

#endif

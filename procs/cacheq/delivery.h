/* delivery.h - how an item becomes ready: it arrives, it comes back, or its time has come.
 *
 * QUEUE_WAKE does what is due in all queues, in steps, and takes turns between them. A push or pop
 * first does some of what is due in its own queue. So it finds the items in their order, however
 * late QUEUE_WAKE comes.
 *
 * Delayed items come first, because a pushed item has to get in line after them. Items that return
 * keep their numbers, so a push need not wait for them, however many of them turn out to be dead.
 * Acks can wait.
 */
#ifndef INSI_PROCS_CACHEQ_DELIVERY_H
#define INSI_PROCS_CACHEQ_DELIVERY_H

#include "procs/cacheq/items.h"

/* Gives an item that is in no database to a waiter, or makes it one that can be popped. */
int delivery_offer(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
                   const struct queue_item *item);
/* Whether an item whose attempt has failed had as many as it may have. */
bool delivery_gives_up(const struct queue_view *queue, const struct queue_item *item);
/* An item comes back to its queue; after max_attempts it goes to the queue for dead items. */
int delivery_take_back(struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct scope *scope, struct queue_view *queue,
                       const struct queue_item *item);

/* Does some of what is due in a queue, before a push, a pop or a read. */
int delivery_catch_up(struct cacheq *cacheq, const struct worker_turn *turn,
                      const struct scope *scope, struct queue_view *queue);
/* Whether a delayed item is due that it has not reached yet. */
int delivery_is_behind(const struct cacheq *cacheq, const struct worker_turn *turn,
                       const struct queue_view *queue, bool *is_due);

#endif

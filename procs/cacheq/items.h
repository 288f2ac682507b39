/* items.h - items that can be popped, in the order of their numbers. An item that comes back keeps
 * its number, and with it its place. */
#ifndef INSI_PROCS_CACHEQ_ITEMS_H
#define INSI_PROCS_CACHEQ_ITEMS_H

#include "procs/cacheq/state.h"

#define ITEMS_HEAD_BYTES 8 /* of an item's record */

/* An item outside the map. Its data are borrowed, but never from the map. */
struct queue_item {
    uint64_t number, index; /* index: of its push */
    uint32_t hand;          /* how often it was handed out with a lease */
    uint32_t attempts;      /* how many of these count */
    bool is_refunded;       /* the last of these no longer counts, by a QUEUE_NACK_REFUND */
    struct slice data;
};

/* attempts and is_refunded, as the one number that the map has for them. */
uint32_t items_pack_attempts(const struct queue_item *item);
void items_unpack_attempts(struct queue_item *item, uint32_t stored);

uint64_t items_cost(size_t item_len);       /* as a part of used_bytes */
uint64_t items_quota_cost(size_t item_len); /* as a part of its scope's queue_bytes */

/* The number of a new item, which is in no database yet. */
uint64_t items_number(struct queue_view *queue);
/* The item that got the last number is not kept. Release 0.1.0 needs numbers without gaps. It also
 * gives none to an item that a waiting pop gets at once. Nodes of both releases must agree, because
 * numbers are a part of ids of leases. */
void items_forgo_number(struct queue_view *queue);
int items_put(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
              const struct queue_item *item);
/* Moves an item that can be popped to the end of a buffer: the one that came back from this lease,
 * or for NULL the first one. If `to` is NULL, it stays where it is. Returns E_NOT_FOUND if there
 * is none. */
int items_take(struct cacheq *cacheq, const struct worker_turn *turn, struct queue_view *queue,
               const struct lease_id *lease, struct buf *to, struct queue_item *out);

/* Replaces data that are borrowed from the map by a copy at the end of the buffer. */
void items_copy(const struct worker_turn *turn, struct buf *to, struct slice *data);
/* The same with cacheq->item, which has nothing else then. */
void items_keep(struct cacheq *cacheq, const struct worker_turn *turn, struct slice *data);

#endif

/* expiries.h - finds the item of a queue that expires next. ready.h expires it.
 *
 * From level 8 on, most ready items are *in sequence*: their times ascend with their numbers, so
 * only the first one matters. The others have returned, were renewed by a push with their name,
 * have an expiry_delay, or count from when they were blocked. Those get a record in "expiries",
 * which is in the order of time. An index of all items would cost each push and pop a write.
 *
 * An item has no such record if it became ready before its queue got expire_after, or below level
 * 8. So a cursor passes over the items that are out of sequence, and adds their records. Until
 * then, such an item is behind one in sequence, which expires no later.
 */
#ifndef INSI_PROCS_CACHEQ_EXPIRIES_H
#define INSI_PROCS_CACHEQ_EXPIRIES_H

#include "procs/cacheq/state.h"

/* An item rests after this many expirations, or a ring of queues would move it for ever. */
#define EXPIRIES_MOVES 8
/* From level 9 on, a search passes this many blocked items that were renewed or delayed. */
#define EXPIRIES_PASSES 64

/* From when expire_after counts for a ready item; 0: from the raise to level 3. */
uint64_t expiries_since_ms(const struct queue_item *item);
/* When a ready item of a queue with expire_after expires; UINT64_MAX: never. */
int expiries_due_ms(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_view *queue,
                    const struct queue_item *item, uint64_t *due_ms);

/* Call when an item becomes ready in a queue with expire_after, and when a ready one leaves a
 * queue that has such records. */
int expiries_add(struct cacheq *cacheq, const struct apply_context *context,
                 struct queue_view *queue, const struct queue_item *item);
int expiries_drop(struct cacheq *cacheq, MDB_txn *txn, struct queue_view *queue,
                  const struct queue_item *item);

/* Whether blocked items expire. From level 8 on, they wait for their turn if they would become dead
 * letters, so that a retry keeps their order. */
bool expiries_cover_blocked(const struct apply_context *context, const struct queue_view *queue);

struct expiries_next {
    struct queue_job job; /* borrowed from the map */
    uint64_t due_ms;      /* UINT64_MAX: there is none */
    bool is_at_cursor;    /* the job is not due, but expiries_pass is: at once */
};
/* Below level 8, it compares only the first items of each line, among them the blocked ones. */
int expiries_find_next(const struct cacheq *cacheq, const struct apply_context *context,
                       const struct queue_view *queue, struct expiries_next *out);
/* Moves the cursor past this item. */
int expiries_pass(struct cacheq *cacheq, const struct apply_context *context,
                  struct queue_view *queue, const struct queue_item *item);

#endif

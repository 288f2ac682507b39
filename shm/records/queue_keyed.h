/* queue_keyed.h - lists the items of a queue that have one order key (queue_items.h).
 *
 * "order_keys" leads to the holder, the blocked items and the dead letters. It names no holder from
 * below level 7, and no dead letter from below level 13. A queue that may have these lacks
 * has_key_index until it is empty, and is searched.
 */
#ifndef INSI_SHM_QUEUE_KEYED_H
#define INSI_SHM_QUEUE_KEYED_H

#include "shm/records/queue_items.h"

#define QUEUE_KEYED_SKIPS 10000 /* other items that one scan passes over */

struct queue_keyed {
    struct slice order_key;
    unsigned states; /* the bit 1 << state of each state to list */
    /* Where the scan continues. Zeros are the beginning, and any other numbers do no harm. */
    uint64_t stage;
    struct queue_place place;
};

/* Like queue_scan_items. Visits the holder, the blocked items in their order, and then the dead
 * letters. After QUEUE_KEYED_SKIPS it ends with *has_more, even if it has visited nothing. */
[[nodiscard]] int queue_keyed_scan(const struct map *map, MDB_txn *txn,
                                   const struct queue_view *queue, struct queue_keyed *keyed,
                                   queue_job_fn *visit, void *arg, bool *has_more);

/* Finds the holder of the key, or with `from` the oldest dead letter that has come from that queue.
 * E_NOT_FOUND. E_TOO_LARGE after QUEUE_KEYED_SKIPS other items, which *skips counts. */
[[nodiscard]] int queue_keyed_find(const struct map *map, MDB_txn *txn,
                                   const struct queue_view *queue, struct slice order_key,
                                   struct slice from, struct queue_job *out, unsigned *skips);

#endif

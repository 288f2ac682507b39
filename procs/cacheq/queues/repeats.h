/* repeats.h - pops with an idempotency key (QUEUE_TAKE_IDEMPOTENT), which a client may repeat.
 *
 * The leases of the first pop decide whether it can be repeated: "taken" has a record for each item
 * that a key has, as long as the item is leased. So nothing has to be forgotten after a time, and a
 * repeated pop never gets an item that somebody else has got meanwhile.
 */
#ifndef INSI_PROCS_CACHEQ_REPEATS_H
#define INSI_PROCS_CACHEQ_REPEATS_H

#include "procs/cacheq/state.h"

struct take_params {    /* the parameters of a QUEUE_TAKE, as a waiter stores them */
    uint64_t lease_ms;  /* as in the command */
    bool is_idempotent; /* the pop has an idempotency key */
    uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES];
    uint64_t body_hash;
    struct slice consumer; /* borrowed from the command or the waiter; empty: none */
};

/* These add and remove the record that a pop with this key has leased the item. */
int repeats_add(const struct cacheq *cacheq, const struct apply_context *context, uint64_t queue_id,
                uint64_t number, const struct take_params *params);
int repeats_drop(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES]);
/* Whether a repeated pop got this item, too. */
int repeats_find(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES], bool *is_repeated);

struct repeats_found { /* the items that the first pop still has */
    uint64_t first_index;
    bool is_waiting; /* the first pop still waits for an item */
    unsigned count;
    uint64_t numbers[LIMIT_BATCH_ITEMS];
};
/* Finds the first pop's items, and marks them as repeated. E_KEY_REUSED: the body differs. */
int repeats_collect(const struct cacheq *cacheq, const struct apply_context *context,
                    const struct command *command, const struct queue_view *queue,
                    struct repeats_found *out);

/* Records that the current pop waits at *number. If it repeats a pop that waits, it ends that one,
 * and sets *number to its place. */
int repeats_wait(struct cacheq *cacheq, const struct apply_context *context,
                 const struct take_params *params, struct queue_view *queue, uint64_t *number);
/* Records that the current command waits with this key, at this place of the line. */
int repeats_put_waiter(const struct cacheq *cacheq, const struct apply_context *context,
                       uint64_t line, uint64_t number, const struct take_params *params);
int repeats_end_wait(const struct cacheq *cacheq, MDB_txn *txn, uint64_t line,
                     const struct take_params *params);

#endif

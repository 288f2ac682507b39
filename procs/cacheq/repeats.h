/* repeats.h - pops with an idempotency key (QUEUE_TAKE_IDEMPOTENT), which a client may repeat.
 *
 * The leases of the first pop tell whether it can be repeated: "taken" has a record for each item
 * that a key has, as long as the item is leased. So nothing has to be forgotten after a time, and a
 * repeated pop never gets an item that somebody else has got meanwhile.
 */
#ifndef INSI_PROCS_CACHEQ_REPEATS_H
#define INSI_PROCS_CACHEQ_REPEATS_H

#include "procs/cacheq/state.h"

struct take_params {    /* what a QUEUE_TAKE asks for, as a waiter keeps it */
    uint64_t lease_ms;  /* as the command has it */
    bool is_idempotent; /* with an idempotency key */
    uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES];
    uint64_t body_hash;
};

/* Remembers and forgets that the item is leased by the pop with this key. */
int repeats_add(const struct cacheq *cacheq, const struct apply_context *context, uint64_t queue_id,
                uint64_t number, const struct take_params *params);
int repeats_drop(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES]);
/* Whether a repeated pop got this item, too. */
int repeats_find(const struct cacheq *cacheq, MDB_txn *txn, uint64_t queue_id, uint64_t number,
                 const uint8_t idempotency_hash[IDEMPOTENCY_HASH_BYTES], bool *is_repeated);

struct repeats_found { /* the items that the first pop still has */
    uint64_t first_index;
    bool is_waiting; /* it has none yet */
    unsigned count;
    uint64_t numbers[LIMIT_BATCH_ITEMS];
};
/* Finds them, and marks them as repeated. E_KEY_REUSED: the key came with another body before. */
int repeats_collect(const struct cacheq *cacheq, const struct apply_context *context,
                    const struct command *command, const struct queue_view *queue,
                    struct repeats_found *out);

/* The pop of this turn waits at this place of its queue. If it repeats one that waits, it takes its
 * place, and the first one ends. */
int repeats_wait(struct cacheq *cacheq, const struct apply_context *context,
                 const struct take_params *params, struct queue_view *queue, uint64_t *number);
/* Notes that the command of this turn waits with this key, at this place. */
int repeats_put_waiter(const struct cacheq *cacheq, const struct apply_context *context,
                       uint64_t line, uint64_t number, const struct take_params *params);
int repeats_end_wait(const struct cacheq *cacheq, MDB_txn *txn, uint64_t line,
                     const struct take_params *params);

#endif

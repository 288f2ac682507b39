/* locks.h - the records of locks in values.mdb, with functions to read them and, for the storage
 * worker, to write them (procs/storage/locks.c). Numbers as in shm/records/keys.h.
 *
 *     locks       scope(16) key         -> wake_ms(8) line(8) waiters(8), then for each holder
 *                                          fence(8) deadline_ms(8) limit(4) owner_len(2) grants(2)
 *                                          owner, and idempotency(24) if the highest bit of limit
 *                                          is set
 *     lock_wakes  wake_ms(8) scope(16) key -> nothing; the highest bit of wake_ms is set if nobody
 *                                          waits for the lock
 *     waiters, waiting                  -> see shm/records/waiters.h. The parameters of a waiter
 *                                          are ttl_ms(8) limit(4), idempotency(24) as above, and
 *                                          owner
 *     waiters     line(8) idempotency(16) -> number(8) of a waiter with an idempotency key; the
 *                                          highest bit of line is set
 *
 * A holder whose deadline is at or before now no longer holds the lock, whether its record was
 * changed or not. A lock without holders and waiters has no record.
 */
#ifndef INSI_SHM_LOCKS_H
#define INSI_SHM_LOCKS_H

#include "base/buf.h"
#include "shm/records/keys.h"

#define LOCK_HEAD_BYTES 24
#define LOCK_HOLDER_BYTES 24 /* record size without owner and idempotency */
#define LOCK_PARAMS_BYTES 12 /* parameters of a waiter, without owner and idempotency */
#define LOCK_IDEMPOTENCY_BYTES 24
#define LOCK_IDEMPOTENCY_BIT (1u << 31)
#define LOCK_IDEMPOTENCY_LINE_BIT (1ull << 63)
#define LOCK_NO_WAITER_BIT (1ull << 63) /* in wake_ms: sorts these locks after all others */

struct lock_view {
    uint64_t wake_ms; /* its record in lock_wakes */
    uint64_t line;    /* identifies the line of waiters */
    uint64_t waiters;
    struct slice holders; /* for lock_holder_next; borrowed until the transaction ends */
};

struct lock_holder {
    uint64_t fence; /* the index of the entry that gave it the lock */
    uint64_t deadline_ms;
    uint32_t limit; /* the most holders that it allows, itself included */
    /* The copies of its keyed acquisition that got the fence, and have not given it back. 0: they
     * are not counted, so only a release or the deadline ends the hold. */
    uint16_t grants;
    struct slice owner;
    struct slice
        idempotency; /* hashes of an idempotency key and of its body; empty: there was none */
};

/* Returns E_NOT_FOUND (nobody holds the lock), E_IO or E_CORRUPT. */
[[nodiscard]] int lock_get(MDB_txn *txn, MDB_dbi locks, const struct scope *scope, struct slice key,
                           struct lock_view *out);

/* Like value_scan. It also visits locks whose holders have all expired. */
typedef bool lock_visit_fn(struct slice key, const struct lock_view *lock, void *arg);
[[nodiscard]] int lock_scan(MDB_txn *txn, MDB_dbi locks, const struct scope *scope,
                            const struct key_range *range, lock_visit_fn *visit, void *arg);

/* The owner in the parameters of a waiter. */
struct slice lock_waiter_owner(struct slice params);

/* Takes the next holder from the front of *holders, in the order of their fences. False: there are
 * no more. */
bool lock_holder_next(struct slice *holders, struct lock_holder *out);

/* For the writer. */
void lock_head_put(uint8_t out[LOCK_HEAD_BYTES], const struct lock_view *lock);
void lock_holder_put(uint8_t out[LOCK_HOLDER_BYTES], const struct lock_holder *holder);
void lock_holder_append(struct buf *out, const struct lock_holder *holder);

#endif

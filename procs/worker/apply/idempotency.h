/* idempotency.h - the table of idempotency keys, with the result of each. once.h has the rules.
 *
 * Which keys are known at a stamp, and how much each scope holds then, depends only on the log.
 * When the records of forgotten keys are removed does not: that happens in steps of
 * IDEMPOTENCY_STEP_RECORDS, with commits.
 *
 * In the map (database "keyed"; numbers as in shm/records/keys.h):
 *
 *     first_index(8) -> the records of one transaction, or of a part of it, in msgpack without a
 *                       frame: base stamp_ms, then for each name, body_hash, stamp_ms - base,
 *                       index - first_index, error, detail
 *
 * A name is the hash of the key (16), and the holder (4) if it has one.
 *
 * Memory: up to 128 bytes for each key. Details stay in the map. Functions return 0, or E_IO or
 * E_CORRUPT, after which the transaction must be abandoned, and the keys loaded again.
 */
#ifndef INSI_PROCS_WORKER_APPLY_IDEMPOTENCY_H
#define INSI_PROCS_WORKER_APPLY_IDEMPOTENCY_H

#include "base/table.h"
#include "ipc/command.h"
#include "procs/worker/apply/remembered.h"
#include "shm/map/map.h"

#define IDEMPOTENCY_LATE_MS 1000       /* records are removed this late, many at a time */
#define IDEMPOTENCY_STEP_RECORDS 64    /* maximum records removed per commit */
#define IDEMPOTENCY_RECORD_BYTES 1024u /* a record of the map is complete at this size */

struct idempotency_result;

struct idempotency {
    MDB_dbi database;
    struct idempotency_result *results; /* number n is at n & (capacity - 1) */
    uint64_t first, next;               /* numbers of the oldest result and of the next one */
    uint64_t capacity;                  /* a power of two, or 0 */
    uint64_t *buckets; /* 2 * capacity, by hash: tag | (place in results + 1), or 0 */
    uint64_t counted;  /* the results from this number on count in use and holders */
    struct remembered_use use;
    struct table holders;
    struct buf pending;                       /* a record that is not in the map yet */
    uint64_t pending_index, pending_stamp_ms; /* index and stamp of that record's first result */
};

int idempotency_load(struct idempotency *idempotency, const struct map *map, MDB_txn *txn);
void idempotency_free(struct idempotency *idempotency);

/* The result of a key that is known at this stamp, or E_NOT_FOUND. Its detail is borrowed until
 * the next write. */
int idempotency_get(struct idempotency *idempotency, MDB_txn *txn, struct slice hash,
                    uint64_t stamp_ms, struct remembered *out);
/* Adds a key that is not known. */
int idempotency_put(struct idempotency *idempotency, MDB_txn *txn, struct slice hash,
                    const struct remembered *write);

/* Counts the keys that are known at this stamp. */
struct remembered_uses idempotency_uses(struct idempotency *idempotency, uint32_t holder,
                                        uint64_t stamp_ms);

/* The transaction was aborted: forgets the results after this index. */
void idempotency_rewind(struct idempotency *idempotency, uint64_t applied_index);

/* Call before each commit, with the stamp of the last entry. */
int idempotency_store(struct idempotency *idempotency, MDB_txn *txn, uint64_t stamp_ms);

#endif

/* idempotency.h - remembers the results of idempotent writes, so that a repeated request is not
 * applied again.
 *
 * An idempotent write (IDEMPOTENT in ipc/command.h) is a write whose client has sent an idempotency
 * key. The key names the write for IDEMPOTENCY_MS, whichever session or node a repetition comes
 * through:
 *
 *   1. An unknown key is applied, and its result is remembered: refusals too, but not
 *      E_STORAGE_FULL, E_QUOTA_EXCEEDED and E_QUEUE_EMPTY, which the client wants to try again, nor
 *      E_ABORTED, whose cause a sibling remembers.
 *   2. A known key with the same body is not applied. Its result is E_REPLAYED, with the first
 *      result as detail. With another body it is E_KEY_REUSED.
 *   3. A key is forgotten IDEMPOTENCY_MS after the stamp of the entry that applied it, and never
 *      before. If as many keys as the command allows are known, a new one gets E_KEYS_FULL. So does
 *      a transaction, if there is no room for its large result (part.h).
 *
 * All of this is replicated state, and depends only on the log. When the records of forgotten keys
 * are removed does not: that happens in steps of IDEMPOTENCY_STEP_RECORDS, with commits.
 *
 * In the map (database "keyed"; numbers as in shm/keys.h):
 *
 *     first_index(8) -> the records of one transaction, or of a part of it, in msgpack without a
 *                       frame: base stamp_ms, then for each hash of the key, body_hash,
 *                       stamp_ms - base, index - first_index, error, detail
 *
 * Memory: up to 128 bytes for each key. Details stay in the map. Functions return 0, or E_IO or
 * E_CORRUPT, after which the transaction must be abandoned, and the keys loaded again.
 */
#ifndef INSI_PROCS_WORKER_IDEMPOTENCY_H
#define INSI_PROCS_WORKER_IDEMPOTENCY_H

#include "ipc/command.h"
#include "procs/worker/sessions.h"
#include "shm/map/map.h"

#define IDEMPOTENCY_MS 600000       /* in cluster time */
#define IDEMPOTENCY_LATE_MS 1000    /* then records are removed, so that many go at a time */
#define IDEMPOTENCY_STEP_RECORDS 64 /* of the map, for each commit */
#define IDEMPOTENCY_RECORD_BYTES                                                                   \
    1024u                           /* a record of the map is complete when it has reached this */
#define IDEMPOTENCY_SMALL_BYTES 256 /* a longer detail is large */

struct idempotency_result;

struct idempotency {
    MDB_dbi database;
    struct idempotency_result *results; /* number n is at n & (capacity - 1) */
    uint64_t first, next;               /* numbers of the oldest result and of the next one */
    uint64_t capacity;                  /* a power of two, or 0 */
    uint64_t *slots;       /* 2 * capacity, by hash: its tag, place in results + 1; or 0 */
    uint64_t detail_bytes; /* of all large details, forgotten ones too */
    struct buf pending;    /* a record that is not in the map yet */
    uint64_t pending_index, pending_stamp_ms; /* of its first result */
    struct buf replay;                        /* the detail of the last answer */
};

int idempotency_load(struct idempotency *idempotency, const struct map *map, MDB_txn *txn);
void idempotency_free(struct idempotency *idempotency);

/* Decides about an IDEMPOTENT command with this stamp. *is_new: the command in it has to be
 * applied, and its result remembered. Otherwise result has error and detail, borrowed until the
 * next call. */
int idempotency_judge(struct idempotency *idempotency, MDB_txn *txn, const struct command *command,
                      uint64_t stamp_ms, bool *is_new, struct session_result *result);
int idempotency_remember(struct idempotency *idempotency, MDB_txn *txn,
                         const struct command *command, uint64_t stamp_ms,
                         const struct session_result *result);

/* The size of the large details of all keys that are known at this stamp. */
uint64_t idempotency_large_bytes(const struct idempotency *idempotency, uint64_t stamp_ms);

/* The transaction was aborted: forgets the results after this index. */
void idempotency_rewind(struct idempotency *idempotency, uint64_t applied_index);

/* Before each commit. stamp_ms: of the last entry. */
int idempotency_store(struct idempotency *idempotency, MDB_txn *txn, uint64_t stamp_ms);

#endif

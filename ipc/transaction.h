/* transaction.h - the calls of a transaction in the log, and their results.
 *
 * A transaction is one entry with a *part* for each worker that it concerns. A part is a
 * TRANSACTION command with this worker's calls, in the client's order. It may have none. Like any
 * command, it may be inside a wrapper and travel in pieces. An entry with several such
 * parts is *shared*: all its workers apply their parts, or none does
 * (procs/worker/apply/verdicts.h).
 *
 * The calls of a part, and their results, are lists: msgpack concatenated byte strings
 * (pack_bytes). Each call is an encoded command of the part's scope that transaction_allows.
 *
 * Each worker sends a result of its own:
 *   - 0: the transaction was applied. The detail lists the detail of each call (ipc/command.h).
 *   - The error of the first call of this part that is refused. The detail is a struct
 *     transaction_refusal. If several parts have one, the client's earliest call counts.
 *   - E_ABORTED: another part was refused.
 *   - An error of the session, of the idempotency key or of the pieces, as for any command.
 *
 * A short part can cause a large result, and results take space in the map. So limit_bytes bounds
 * the stored data that a part moves (E_TRANSACTION_TOO_LARGE), and procs/worker/apply/once.h bounds
 * the results that are remembered for idempotent writes. Sessions remember a result of more than
 * TRANSACTION_RECALL_BYTES only as E_OUTCOME_UNKNOWN.
 *
 * An ack, nack or extend refuses a transaction with E_LEASE_LOST if any of its leases is lost or
 * was acked before. Otherwise the other calls could happen twice for one job.
 *
 * The detail of a read is empty if it finds nothing. Otherwise it is (numbers are little-endian):
 *
 *     VALUE_GET     index(8) bytes         CACHE_GET     ttl_ms(8) bytes
 *     ATOMIC_GET    index(8) decimal text  QUEUE_PEEK    index(8) bytes
 *     QUEUE_LENGTH  length(8) leased(8) delayed(8), and from level 3 on: oldest_ms(8) is_paused(1)
 *                   and from level 6 on: blocked(8), and from level 7 on: oldest_blocked_ms(8)
 *                   and while a rate limit or pause_for holds jobs back: resumes_ms(8) pause_ms(8)
 *
 * The highest bit of ttl_ms says that the entry is evictable.
 *
 * A check has no detail. It is refused with E_CONFLICT or E_KEY_MISSING, VALUE_MATCH with
 * E_PRECONDITION, and LOCK_CHECK with E_LOCK_LOST.
 *
 * The conditions of a write are checks before it. A write that a client sends alone with conditions
 * is a transaction, too.
 */
#ifndef INSI_IPC_TRANSACTION_H
#define INSI_IPC_TRANSACTION_H

#include "ipc/command.h"
#include "ipc/entry.h"

#define TRANSACTION_CALLS 1000 /* maximum calls in a client's transaction */
/* From CONDITIONS_LEVEL on, a part can hold the checks of a lock and of a key before each call, and
 * takes TRANSACTION_ONE_WRITE. Below it, a part has at most TRANSACTION_CALLS commands. */
#define TRANSACTION_COMMANDS (3 * TRANSACTION_CALLS)
/* The limit_bytes of a single write with its checks: it may touch as much as it does alone. */
#define TRANSACTION_ONE_WRITE UINT64_MAX
/* The stored data that the calls of one part may return, move or rewrite. The call that exceeds it
 * is refused with E_TRANSACTION_TOO_LARGE. */
#define TRANSACTION_TOUCHED_BYTES (16u << 20)
#define TRANSACTION_RECALL_BYTES (32u << 10)

/* Whether such a command may be a call, provided that it does not wait. */
bool transaction_allows(int operation);
/* Finds the list of calls in an encoded TRANSACTION or EACH (merged.h). False: it is neither. */
bool transaction_calls(struct slice command, struct slice *list);
/* Whether this encoded command is a part, or may turn out to be one when its pieces are joined. */
bool transaction_is_possible(struct slice command);
/* The workers that share an entry, as PROC_WORKER_BIT. 0: it is not shared. */
unsigned transaction_workers(const struct entry *entry);

/* Packs a part without copying the long strings in its list of calls (pack_init_gather). */
void transaction_pack(struct pack *pack, const struct scope *scope, uint64_t limit_bytes,
                      const struct gather_buf *calls);

/* Takes the first element off a list. False: there is none; if the list is not empty then, it is
 * malformed. */
bool transaction_next(struct slice *list, struct slice *element);

struct transaction_refusal {
    uint64_t call;       /* its place in the part, from 0 */
    struct slice detail; /* detail of that call's result */
};
void transaction_refusal_encode(struct buf *out, const struct transaction_refusal *refusal);
/* Borrows from bytes. Returns an error of ipc/pack.h if they are not a refusal. */
int transaction_refusal_decode(struct transaction_refusal *refusal, struct slice bytes);

#endif

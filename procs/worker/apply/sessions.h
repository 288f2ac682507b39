/* sessions.h - decides which commands are applied, and remembers their results (I5).
 *
 * A session is one gateway process anywhere in the cluster. Its id is the start id of
 * that process. It is opened through the log (SESSION_OPEN), and its commands are numbered. All of
 * this is replicated state: it depends only on the log, and is kept in the map and in memory.
 *
 *   1. Each sequence of a session is applied at most once. A repeated one gets the first result.
 *   2. A command of an unknown session is refused with E_SESSION_EXPIRED and never applied, because
 *      a forgotten session could have applied it already.
 *   3. The session's floor is the highest floor that any of its entries named, and at first the
 *      sequence with which it was opened. Sequences below the floor have been answered, so their
 *      results are forgotten. If one of them still arrives, it is not applied, and gets
 *      E_OUTCOME_UNKNOWN, for which nobody waits.
 *   4. Sequences at LIMIT_SESSION_WINDOW_AT or more above the floor are refused with E_BAD_COMMAND.
 *      A gateway never names such a sequence.
 *   5. At most LIMIT_SESSIONS are known. Opening one more forgets the session whose last entry is
 *      the oldest in the log.
 *   6. Opening a session that exists only counts as its use.
 *   7. The result E_WAITING is provisional: a later entry replaces it by the deferred result,
 *      once. A sequence that was not applied yet can get a deferred result too, and is then not
 *      applied any more.
 *
 * In the map (database "sessions"; numbers as in shm/records/keys.h):
 *
 *     session(8)                -> floor(8) last_used_index(8)
 *     session(8) first_index(8) -> the results of one transaction, in msgpack without a frame:
 *                                  base sequence, then for each result
 *                                  sequence - base, index - first_index, error, detail
 *
 * A record of results is removed when the floor has passed all of them. How results are distributed
 * over records depends on the transactions. Their content does not.
 *
 * Memory: 8 bytes for each sequence of the window in use. Details stay in the map. Errors: after
 * E_IO or E_CORRUPT the transaction must be abandoned, and the sessions loaded again.
 */
#ifndef INSI_PROCS_WORKER_APPLY_SESSIONS_H
#define INSI_PROCS_WORKER_APPLY_SESSIONS_H

#include <stdint.h>

#include "base/limits.h"
#include "shm/map/map.h"

/* Bounds the results of one transaction. That ends after an entry with large results, but one entry
 * can give out three of the largest items besides smaller ones: by a timer, by a handover, and by
 * its own call. */
#define SESSIONS_RESULTS_BYTES (4ul * LIMIT_MESSAGE_BYTES)

struct sessions;

struct session_origin {
    uint64_t session; /* never 0 here */
    uint64_t sequence, floor;
    uint32_t level; /* the cluster's level at this entry */
};

struct session_result {
    uint64_t index; /* log index of the entry that applied or refused it */
    int error;
    struct slice detail; /* borrowed until the next call */
};

/* Reads everything into memory. The map must outlive the sessions. */
int sessions_load(struct sessions **out, const struct map *map, MDB_txn *txn);
void sessions_free(struct sessions **sessions);

/* Decides about the entry at index by the rules above. *is_new: the command has to be applied and
 * its result remembered. Otherwise result is the answer. opens: the command is SESSION_OPEN. */
int sessions_judge(struct sessions *sessions, MDB_txn *txn, const struct session_origin *origin,
                   uint64_t index, bool opens, bool *is_new, struct session_result *result);

/* To be called right after a new entry was applied. */
void sessions_remember(struct sessions *sessions, const struct session_origin *origin,
                       const struct session_result *result);

/* Rule 7. The first function returns whether the sequence waits for its deferred result. The second
 * one gives it the deferred result, applied by the entry at result->index. E_NOT_FOUND: its session
 * is unknown, or it is outside the window. E_EXISTS: it has a deferred result. */
bool sessions_wait(const struct sessions *sessions, uint64_t session, uint64_t sequence);
int sessions_finish(struct sessions *sessions, uint64_t session, uint64_t sequence,
                    const struct session_result *result);

/* Writes all changes, before the transaction commits. */
int sessions_store(struct sessions *sessions, MDB_txn *txn);

/* The transaction was aborted: undoes its changes, at a cost that depends only on their number. It
 * must not have opened a session. The order of use stays, so the same entries have to be applied
 * next. */
void sessions_rewind(struct sessions *sessions);

/* The remembered result of a sequence, or E_NOT_FOUND. */
int sessions_recall(struct sessions *sessions, MDB_txn *txn, uint64_t session, uint64_t sequence,
                    struct session_result *result);

/* All remembered results of a session, in order. There are none if the session is unknown. */
typedef void session_result_fn(void *arg, uint64_t sequence, const struct session_result *result);
int sessions_recall_all(struct sessions *sessions, MDB_txn *txn, uint64_t session,
                        session_result_fn *visit, void *arg);

unsigned sessions_count(const struct sessions *sessions);

#endif

/* waiters.h - the records of commands that wait in a line, with functions to read them. The workers
 * write them (procs/worker/apply/waiting.h). Numbers as in shm/records/keys.h.
 *
 *     waiters   line(8) number(8)      -> session(8) sequence(8) deadline_ms(8) params
 *     waiting   session(8)             -> renewed_ms(8)
 *               session(8) sequence(8) -> line(8) number(8) scope(16) key
 */
#ifndef INSI_SHM_WAITERS_H
#define INSI_SHM_WAITERS_H

#include "shm/records/keys.h"

#define WAITER_KEY_BYTES 16
#define WAITER_HEAD_BYTES 24 /* size of a waiter's record before the parameters */

struct waiter_view {
    uint64_t line, number;
    uint64_t session, sequence;
    uint64_t deadline_ms;
    struct slice params; /* borrowed until the transaction ends */
};

[[nodiscard]] int waiter_view_of(const MDB_val *key, const MDB_val *stored,
                                 struct waiter_view *out); /* E_CORRUPT */

struct waiters_reader {
    MDB_txn *txn;
    MDB_dbi waiters, waiting;
    uint64_t now_ms;   /* cluster time */
    uint64_t lease_ms; /* how long a session's waiters stay after its last renewal */
};

/* Visits the waiters of a line in their order, except those whose deadline or whose session's lease
 * has ended. Returns E_IO or E_CORRUPT. */
typedef void waiter_visit_fn(const struct waiter_view *waiter, void *arg);
[[nodiscard]] int waiters_scan(const struct waiters_reader *reader, uint64_t line,
                               waiter_visit_fn *visit, void *arg);

#endif

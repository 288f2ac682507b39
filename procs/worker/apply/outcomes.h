/* outcomes.h - remembers which shared entries were refused, for siblings that replay the log.
 *
 * A worker that has lost its map cannot decide a shared entry again, because its siblings no longer
 * have the state of that index. So each worker stores the outcomes with its applied index, until
 * this node's log is cut past them. Only refusals take space, one bit each.
 *
 * In the map (numbers as in shm/records/keys.h; a sibling is a PROC_WORKER_SLOT):
 *
 *     refusals   sibling(1) index / 64 (8) -> (8) with bit index % 64 set for each refused entry
 *     meta       "outcomes"                -> for each sibling, struct outcomes_with
 *
 * Snapshots contain both. Nodes cut their logs at different times, so how much is retained is not
 * part of the state that nodes compare. Functions return 0, E_IO or E_CORRUPT.
 */
#ifndef INSI_PROCS_WORKER_APPLY_OUTCOMES_H
#define INSI_PROCS_WORKER_APPLY_OUTCOMES_H

#include "base/model/proc.h"
#include "ipc/worker_worker.h"
#include "shm/map/map.h"

struct outcomes_with {        /* the entries that are shared with one sibling; 0: there is none */
    uint64_t applied_index;   /* the last one that was applied */
    uint64_t refused_index;   /* the last one that was refused */
    uint64_t forgotten_index; /* refusals up to here may have been removed */
};

struct outcomes {
    const struct map *map;
    struct outcomes_with with[PROC_WORKER_COUNT];
    bool is_changed;    /* `with` has to be stored */
    uint64_t log_start; /* nothing before this index is left to remove */
};

int outcomes_load(struct outcomes *outcomes, const struct map *map, MDB_txn *txn);

/* siblings: the other workers of the entry, as PROC_WORKER_BIT. */
int outcomes_add(struct outcomes *outcomes, MDB_txn *txn, unsigned siblings, uint64_t index,
                 bool is_applied);

/* Adds the refusals after msg->from_index to the message. If they do not fit, it lowers
 * decided_index and accepted_index. */
int outcomes_list(const struct outcomes *outcomes, MDB_txn *txn, unsigned sibling,
                  struct msg_verdicts *msg);

/* Before each commit. Also removes a bounded number of refusals before the log's first index. */
int outcomes_store(struct outcomes *outcomes, MDB_txn *txn, uint64_t log_start);

#endif

/* opening.h - opens a node's log and snapshots at a start, in spite of read errors that pass and of
 * damage that a snapshot covers (docs/internals/log.md#what-damage-leads-to).
 *
 * Both functions may block for READ_ERROR_LASTING_NS, and answer the supervisor meanwhile.
 */
#ifndef INSI_RAFT_OPENING_H
#define INSI_RAFT_OPENING_H

#include "procs/process/process.h"
#include "procs/raft/snapshots/snapshot_store.h"
#include "procs/raft/wal/wal.h"

enum opening_damage {
    OPENING_NO_DAMAGE, /* whatever the error, nothing proves damage */
    OPENING_REPAIRED,  /* the log now begins after a snapshot */
    OPENING_DAMAGED    /* E_CORRUPT, or a lasting E_IO: only other nodes can repair the log */
};

/* The board and the errors are as for wal_open. */
int opening_log(struct process *process, struct board *board, struct wal **wal,
                struct wal_state *state, enum opening_damage *damage);

/* Errors as for snapshot_store_open. Sets aside what the device keeps failing to read. */
int opening_snapshots(struct process *process, const uint8_t cluster[WAL_CLUSTER_BYTES],
                      struct snapshot_list *list);

#endif

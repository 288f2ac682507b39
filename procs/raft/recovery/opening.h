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

/* Errors as for wal_open. *is_damaged: the error proves damage, which only other nodes can repair.
 * That is so for E_CORRUPT, and for E_IO after a lasting error of the device. */
int opening_log(struct process *process, struct wal **wal, struct wal_state *state,
                bool *is_damaged);

/* Errors as for snapshot_store_open. Sets aside what the device keeps failing to read. */
int opening_snapshots(struct process *process, const uint8_t cluster[WAL_CLUSTER_BYTES],
                      struct snapshot_list *list);

#endif

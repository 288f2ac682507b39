/* recovery.h - makes the log and the snapshot of a new cluster that continues with the data of an
 * earlier one (docs/operations/runbook.md). This node is its only member.
 *
 *   1. Everything is made in the node's folder "anew". Until it is complete, its own log and
 *      snapshots stay as they are, and a start without the request removes the folder.
 *   2. The file "whole" in it marks it as complete. From then on, every start finishes the
 *      replacement of log and snapshots.
 *   3. The new log begins at the wall clock in microseconds. No cluster writes a million entries a
 *      second, so that is after every index of every earlier cluster, also of one that was restored
 *      from the same backup. Nothing that a client remembers (ETags, fences, positions, ids of
 *      leases) matches anything new. Indexes stay below 2^53, so JavaScript reads them exactly.
 *   4. The new cluster's id says which cluster it replaces (recovery_id.h).
 *
 * Rules 3 and 4 do not apply to a rescue (rescue.h).
 *
 * Everything blocks, and is logged. It runs at a start, before the log is opened.
 */
#ifndef INSI_RAFT_RECOVERY_H
#define INSI_RAFT_RECOVERY_H

#include "procs/process/process.h"
#include "procs/raft/recovery/recovery_parts.h"
#include "procs/raft/wal/wal.h"

#define RECOVERY_INDEX_LIMIT (1ull << 53)

struct recovery {
    const struct process *process;
    char log[PATH_JOIN_BYTES], snapshots[PATH_JOIN_BYTES]; /* paths in the folder "anew" */
    struct wal *wal;
    uint64_t write;     /* number of the last write */
    struct snapshot to; /* the snapshot that the new log continues from */
    struct recovery_parts parts;
    struct scope root_scope;
};

/* For hooks that are called after each piece of work. arg: the struct process. */
void recovery_progress(void *arg);

/* Rule 3: the index that the new log continues from. If the clock cannot be right, that is at least
 * 2^40 after the snapshot, and `random` keeps two restores of one backup apart. 0: none is left. */
uint64_t recovery_choose_index(const struct snapshot *from, uint64_t wall_ms, uint64_t random);

/* Begins with an empty folder. from: the snapshot to continue with. cluster: the id of the new one.
 * recovery_end has to follow in any case. */
int recovery_begin(struct recovery *recovery, struct process *process, const struct snapshot *from,
                   const uint8_t cluster[WAL_CLUSTER_BYTES]);
/* When recovery->parts has made all files: adds the manifest and begins the log. term: no earlier
 * log had a higher one. */
int recovery_begin_log(struct recovery *recovery, uint64_t term);
void recovery_sync_log(struct recovery *recovery); /* up to recovery->write */
/* error is the result of the earlier steps. 0: everything is complete, and recovery_finish will put
 * it in place. Otherwise removes it. Returns error, or its own. */
int recovery_end(struct recovery *recovery, int error);

/* A backup does not name the root token's scope, but its data may show it. Call the first before
 * the parts are taken, and the second at the end. insid compares it with rootPrefix at each
 * start. */
void recovery_seek_root_scope(struct recovery *recovery);
void recovery_store_root_scope(const struct recovery *recovery);

/* Reads the cluster of the node's log; zeros: none. E_CORRUPT, E_FOREIGN, E_VERSION, E_IO. */
int recovery_read_cluster(const struct process *process, uint8_t cluster[WAL_CLUSTER_BYTES]);

/* Removes what an attempt has left, even if that is complete. */
int recovery_remove(const struct node_paths *paths);
/* Also at every start. Puts what is complete in the place of the node's log and snapshots, and
 * removes what is left of an attempt. The mark of restore_mark.h stays until the node has a log. */
int recovery_finish(const struct node_paths *paths);

#endif

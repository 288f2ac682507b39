/* inspection.h - reads a node's folder as a start would, but changes nothing and asks no peer.
 *
 * It does not open the maps. So a loss that only a map or a peer proves is unknown here until a
 * start has marked it.
 */
#ifndef INSI_RAFT_INSPECTION_H
#define INSI_RAFT_INSPECTION_H

#include "base/log.h"
#include "procs/process/process.h"
#include "procs/raft/diagnose/situation.h"
#include "procs/raft/rejoin/rejoin_policy.h"
#include "procs/raft/wal/wal.h"

enum inspection_node {
    INSPECTION_STOPPED,
    INSPECTION_RUNS,  /* the node has its log open, which is then not read */
    INSPECTION_WAITS, /* the node waits for its raft process to start, or to rejoin */
    /* The node runs in another container, or with another release: its board is unknown. */
    INSPECTION_RUNS_UNSEEN
};

struct inspection {
    struct situation_facts facts;
    enum inspection_node node;
    char finding[LOG_LINE_BYTES]; /* the text of a mark, or the error of a file; "": none */
    struct rejoin_step rejoin;    /* what a start does if it finds damage */
    struct wal_state log;         /* raft_id 0: nothing is known */
    bool has_log_range;           /* its indexes are known, too */
    bool is_covered;              /* a start cuts off damage that a snapshot covers */
    size_t snapshot_count, damaged_snapshot_count;
    uint64_t snapshot_index, snapshot_ms; /* index and wall time of the newest snapshot */
    uint64_t map_bytes;                   /* size of the maps on the disk */
    uint64_t rescue_before;               /* the point of a rescue node */
    uint64_t history_index; /* index of the history's oldest whole snapshot; 0: none */
};

/* Blocks while it reads the log. Logs nothing. */
void inspection_run(struct inspection *out, const struct process *process);

#endif

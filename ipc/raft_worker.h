/* raft_worker.h - the messages between the raft process and a state worker: the worker stream.
 *
 * On every connect the worker sends RESUME with its applied index and the lineage of its state. The
 * lineage is the cluster id of the log that the state comes from, or zeros if the worker has
 * applied nothing yet. Raft answers with RESUME_OK, which has the lineage of the log, and with
 * ROLE. The worker stores the lineage with its next transaction.
 *
 * Raft then streams everything after the applied index: an APPLY for each part of an entry that is
 * for this worker, and APPLY_END with the last index of the batch. The worker applies what it has
 * received in one transaction, wherever batches end, and sends APPLIED. At most
 * RAFT_WORKER_WINDOW_BYTES beyond APPLIED are in flight. From one RESUME to the next, indexes only
 * grow. A worker ignores entries at or below its applied index. After a time in which it could not
 * apply, it may send RESUME again on the same connection. Then it ignores everything until
 * RESUME_OK.
 *
 * Entries of other workers. If a batch has no part for this worker, raft sends nothing, so that a
 * commit wakes only the workers that it concerns. Raft itself counts such entries as applied, and
 * the board shows it (board_write_passed). The worker gets an APPLY_END without an APPLY only
 *   - if it has applied nothing yet, because the board shows no index for it then;
 *   - when the stream passes a multiple of RAFT_CHECKPOINT, so that the worker reports its state
 *     hash there;
 *   - after RAFT_WORKER_NOTIFY_BYTES of log, which bounds what raft reads again after a restart;
 *   - when the stream reaches a read index that this node's gateways have got, because one of them
 *     may be waiting for it (WAIT_APPLIED);
 *   - before SNAPSHOT_MAKE.
 *
 * When APPLIED is sent. A leader announces a commit to the other nodes when its own workers have
 * applied it (I3), so its workers report each commit at once (ROLE). Nobody waits for the workers
 * of a follower, or of a node that is alone, because gateways read the board. They report when
 * they have passed a checkpoint, after RAFT_WORKER_REPORT_BATCHES batches or
 * RAFT_WORKER_REPORT_BYTES, and otherwise RAFT_WORKER_REPORT_MS after a commit.
 *
 * REBUILD, instead of RESUME_OK, means that the worker's state is of another lineage, or is ahead
 * of the end of the log. The worker discards its state and starts from scratch.
 *
 * Making snapshots. SNAPSHOT_MAKE comes in the stream directly after everything up to its index,
 * and before anything above it. The worker commits exactly that state, copies it to a file while it
 * continues to apply, and sends SNAPSHOT_MADE. Raft sends SNAPSHOT_DROP if it no longer needs the
 * snapshot. The worker makes one at a time, and abandons it when the connection ends.
 *
 * Loading snapshots. SNAPSHOT_LOAD comes instead of RESUME_OK, or at any time in a stream, which it
 * ends. The worker replaces its state by that of the snapshot, and sends SNAPSHOT_LOADED. If that
 * succeeded, it sends RESUME. Otherwise it waits for the next message of raft.
 *
 * RESUME and APPLIED also bring state hashes (procs/worker/apply/applier.h), so that nodes can be
 * compared: the hash at the applied index, and the one at the last checkpoint, an index that is a
 * multiple of RAFT_CHECKPOINT.
 */
#ifndef INSI_IPC_RAFT_WORKER_H
#define INSI_IPC_RAFT_WORKER_H

#include "ipc/link.h"

#define RAFT_WORKER_WINDOW_BYTES (16u << 20)
#define RAFT_WORKER_NOTIFY_BYTES (4u << 20)
#define RAFT_WORKER_REPORT_MS 50
#define RAFT_WORKER_REPORT_BATCHES 128
#define RAFT_WORKER_REPORT_BYTES (1u << 20)
#define RAFT_LINEAGE_BYTES 16
#define RAFT_CHECKPOINT 1024
#define RAFT_PATH_BYTES 1024

struct msg_resume {
    uint64_t applied_index;
    uint8_t lineage[RAFT_LINEAGE_BYTES];
    uint64_t state_hash;
    uint64_t level; /* the cluster's, at applied_index */
};
int msg_resume_send(struct link *link, const struct msg_resume *msg);
int msg_resume_decode(struct msg_resume *msg, struct unpack *body);

struct msg_resume_ok {
    uint8_t lineage[RAFT_LINEAGE_BYTES];
};
int msg_resume_ok_send(struct link *link, const struct msg_resume_ok *msg);
int msg_resume_ok_decode(struct msg_resume_ok *msg, struct unpack *body);

int msg_rebuild_send(struct link *link); /* no elements */
int msg_rebuild_decode(struct unpack *body);

struct msg_apply {
    uint64_t index, term, stamp_ms;
    uint64_t session, sequence, floor;
    struct slice command; /* ipc/command.h */
    unsigned workers;     /* workers sharing the entry, as PROC_WORKER_BIT; 0: it is not shared */
};
int msg_apply_send(struct link *link, const struct msg_apply *msg);
int msg_apply_decode(struct msg_apply *msg, struct unpack *body);

struct msg_apply_end {
    uint64_t last_index;
};
int msg_apply_end_send(struct link *link, const struct msg_apply_end *msg);
int msg_apply_end_decode(struct msg_apply_end *msg, struct unpack *body);

struct msg_applied {
    uint64_t index;
    uint64_t state_hash;       /* hash of the state at index */
    uint64_t checkpoint_index; /* 0: the worker has passed none since its start */
    uint64_t checkpoint_hash;  /* hash of the state at checkpoint_index */
};
int msg_applied_send(struct link *link, const struct msg_applied *msg);
int msg_applied_decode(struct msg_applied *msg, struct unpack *body);

/* A command that the worker itself proposes, such as a purge step. Raft drops it if this node does
 * not lead; the worker proposes it again after a ROLE that says that the node leads. Its session is
 * 0, so it must do no harm when it is repeated. */
struct msg_worker_propose {
    struct slice command;
    bool is_for_all; /* one entry for all state workers, not only for this one */
};
int msg_worker_propose_send(struct link *link, const struct msg_worker_propose *msg);
int msg_worker_propose_decode(struct msg_worker_propose *msg, struct unpack *body);

struct msg_role { /* sent after RESUME_OK and on every change */
    bool is_leader;
    uint64_t term;
    bool is_awaited; /* APPLIED has to follow each commit at once */
};
int msg_role_send(struct link *link, const struct msg_role *msg);
int msg_role_decode(struct msg_role *msg, struct unpack *body);

struct msg_snapshot_make {
    uint64_t index;
    uint64_t reserve_bytes; /* this much must stay free on the file system */
    struct slice path;      /* the file to create, in an existing folder; empty: only verify */
};
int msg_snapshot_make_send(struct link *link, const struct msg_snapshot_make *msg);
int msg_snapshot_make_decode(struct msg_snapshot_make *msg, struct unpack *body);

struct msg_snapshot_made {
    uint64_t index;
    /* 0: the file is complete and on the disk. E_CORRUPT: the map is damaged. Also E_BUSY,
     * E_STORAGE_FULL, E_IO. */
    uint64_t error;
    uint64_t bytes;
    struct slice sum; /* SHA-256 of the file; empty with an error */
    uint64_t state_hash;
};
int msg_snapshot_made_send(struct link *link, const struct msg_snapshot_made *msg);
int msg_snapshot_made_decode(struct msg_snapshot_made *msg, struct unpack *body);

struct msg_snapshot_drop {
    uint64_t index;
};
int msg_snapshot_drop_send(struct link *link, const struct msg_snapshot_drop *msg);
int msg_snapshot_drop_decode(struct msg_snapshot_drop *msg, struct unpack *body);

struct msg_snapshot_load {
    uint64_t index;
    uint64_t bytes;
    struct slice sum; /* SHA-256 */
    uint64_t state_hash;
    struct slice path;
};
int msg_snapshot_load_send(struct link *link, const struct msg_snapshot_load *msg);
int msg_snapshot_load_decode(struct msg_snapshot_load *msg, struct unpack *body);

struct msg_snapshot_loaded {
    uint64_t index;
    /* 0. E_CORRUPT: the file is damaged. E_NOT_FOUND: it is missing. Also E_STORAGE_FULL, E_IO. */
    uint64_t error;
};
int msg_snapshot_loaded_send(struct link *link, const struct msg_snapshot_loaded *msg);
int msg_snapshot_loaded_decode(struct msg_snapshot_loaded *msg, struct unpack *body);

#endif

/* worker_streams.h - streams committed entries to the three state workers.
 *
 * Each worker has a link of its own and gets what follows its applied index. Everything that was
 * committed in a turn is one message (the link's batch). It comes from the log's cache, or from the
 * log's segments when the worker is far behind.
 *
 * A commit wakes only the workers that it concerns. The board shows how far the others are
 * (board_write_passed). ipc/raft_worker.h says when a worker is notified of entries that are not
 * for it.
 *
 * A worker whose state ends before the log begins has to load a snapshot first. To make a snapshot,
 * every worker is asked for its part right after it was sent the entry of the snapshot's index.
 */
#ifndef INSI_RAFT_WORKER_STREAMS_H
#define INSI_RAFT_WORKER_STREAMS_H

#include "base/model/proc.h"
#include "ipc/link.h"
#include "procs/raft/wal/wal.h"
#include "procs/raft/workers/worker_cursor.h"
#include "shm/pages/board.h"

struct worker_streams_hooks {
    /* All workers have applied this index. It may decrease. */
    void (*applied)(void *arg, uint64_t index);
    /* ok: all workers run and make progress. Otherwise one is down or stalled. */
    void (*workers_ok)(void *arg, bool ok);
    /* A worker reports its state, which has not been judged yet. */
    void (*resumes)(void *arg, enum proc worker, const struct msg_resume *resume);
    /* That state belongs to this log, which has all entries after it. */
    void (*accepted)(void *arg, const struct msg_resume *resume);
    /* A worker proposes this command, which is borrowed. is_for_all: every worker applies it. */
    void (*propose)(void *arg, enum proc worker, struct slice command, bool is_for_all);
    /* The log cannot be read, or an entry cannot be decoded (E_VERSION). Does not return. */
    void (*failed)(void *arg, int error);
    /* Chooses the snapshot for a worker that has applied this index. The slices in load stay valid
     * until the loop's turn ends. False: there is none yet, and the worker waits until
     * worker_streams_offer_snapshot. */
    bool (*choose)(void *arg, enum proc worker, uint64_t applied_index,
                   struct msg_snapshot_load *load);
    /* A worker has loaded the snapshot. After an error it waits in the same way. */
    void (*loaded)(void *arg, enum proc worker, uint64_t index, int error);
    /* A worker has made its part of the snapshot that worker_streams_begin_snapshot asked for, or
     * failed: made->error is the worker's, or E_PEER_DOWN. */
    void (*part_made)(void *arg, enum proc worker, const struct msg_snapshot_made *made);
    /* A worker's state hash at an index that is a multiple of RAFT_CHECKPOINT. */
    void (*checkpoint)(void *arg, enum proc worker, uint64_t index, uint64_t hash);
    void *arg;
};

struct worker_streams_options {
    const char *run_dir, *node;
    uint64_t start_id;
    uint64_t stall_ns;   /* a worker that has work and makes no progress for this long is stalled */
    uint64_t last_index; /* end of the log as it was recovered */
    struct board *board; /* borrowed */
    struct worker_streams_hooks hooks;
};

/* The snapshot that is being made. */
struct worker_streams_snapshot {
    uint64_t index; /* 0: none */
    uint64_t reserve_bytes;
    const char *paths[PROC_WORKER_COUNT]; /* the file of each worker's part, by PROC_WORKER_SLOT */
};

struct worker_streams;

enum worker_part {
    WORKER_PART_NONE,
    WORKER_PART_DUE,  /* the worker has not been sent the entry of its index yet */
    WORKER_PART_ASKED /* SNAPSHOT_MAKE was sent */
};

struct worker_stream {
    struct worker_streams *owner;
    enum proc worker;
    struct link *link;
    struct worker_cursor cursor;
    bool is_stalled;
    bool waits_for_lineage; /* it sent `resume` before this node had a cluster */
    struct msg_resume resume;
    struct worker_batch batch; /* being sent */
    /* Gateways may wait for indexes between these. Meanwhile the worker is notified of each step of
     * the stream, because new reads keep raising the last one. */
    uint64_t wanted_first, wanted_last;
    uint64_t shared_index;         /* index of the last shared entry that it was sent */
    uint64_t unnotified_bytes;     /* log bytes since it was last sent the stream's position */
    uint64_t shown_from, shown_to; /* as the board has them */

    uint64_t state_hash;       /* hash of the state at cursor.applied_index */
    uint64_t checkpoint_index; /* the last checkpoint since the worker resumed; 0: none */

    enum worker_part part;
    bool lacks_snapshot;  /* it waits until `choose` finds a snapshot */
    uint64_t loads_index; /* the snapshot that it was ordered to load; 0: none */
};

#define WORKER_STREAMS_SEEN 1024 /* more entries than a turn usually commits */

struct worker_streams_seen { /* a committed entry that a stream has decoded */
    uint64_t index;
    unsigned workers; /* those with a part in it, as PROC_WORKER_BIT */
};

struct worker_streams {
    struct worker_streams_hooks hooks;
    struct wal *wal;
    struct loop *loop;
    struct board *board;
    struct loop_timer stall_timer;
    uint64_t stall_ns;
    uint8_t lineage[RAFT_LINEAGE_BYTES];
    uint64_t commit_index, applied_index; /* applied_index: by all workers, as last reported */
    bool is_ok;
    struct msg_role role; /* as last sent to the workers */
    uint64_t sent_bytes;  /* command bytes sent since the start */
    struct worker_streams_snapshot snapshot;
    struct worker_stream list[PROC_WORKER_COUNT];
    struct worker_streams_seen seen[WORKER_STREAMS_SEEN]; /* by index, modulo their number */
};

void worker_streams_init(struct worker_streams *streams,
                         const struct worker_streams_options *options, struct wal *wal,
                         struct loop *loop);
/* Opens the links; the hooks may be called from now on. E_IO, E_TOO_LARGE. */
int worker_streams_open(struct worker_streams *streams,
                        const struct worker_streams_options *options);
void worker_streams_close(struct worker_streams *streams);

/* The cluster that this log belongs to. Workers wait while it belongs to none. */
void worker_streams_set_lineage(struct worker_streams *streams,
                                const uint8_t lineage[RAFT_LINEAGE_BYTES]);

void worker_streams_commit(struct worker_streams *streams, uint64_t commit_index);
/* The log now ends at last_index: later entries were never committed. */
void worker_streams_truncated(struct worker_streams *streams, uint64_t last_index);
void worker_streams_set_role(struct worker_streams *streams, const struct msg_role *role);

/* A gateway may wait until workers have applied this read index. */
void worker_streams_want(struct worker_streams *streams, uint64_t index);

/* At the end of a turn: sends committed entries, as far as the workers' windows allow. */
void worker_streams_pump(struct worker_streams *streams);

/* ---- snapshots ---- */
bool worker_streams_begin_snapshot(struct worker_streams *streams,
                                   const struct worker_streams_snapshot *snapshot);
/* The snapshot is complete or abandoned. Workers that have not answered yet must drop it. */
void worker_streams_end_snapshot(struct worker_streams *streams);

/* The log was reset to begin after index. All workers load the snapshot of that index. */
void worker_streams_install(struct worker_streams *streams, uint64_t index);
/* Calls choose again for the workers that wait for a snapshot. */
void worker_streams_offer_snapshot(struct worker_streams *streams);
bool worker_streams_lacks_snapshot(const struct worker_streams *streams);
/* The worker's state was wrong at this checkpoint, so it has to rebuild its state from the log or a
 * snapshot. False: nothing is done, because the worker has not passed the checkpoint since it
 * resumed: it may have another state by now. */
bool worker_streams_rebuild(struct worker_streams *streams, enum proc worker,
                            uint64_t checkpoint_index);

/* Like applied_index, but includes what the board shows before the workers report it. */
uint64_t worker_streams_shown_index(const struct worker_streams *streams);

struct worker_streams_status {
    uint64_t applied_index;
    uint64_t state_hash; /* hash of the state at applied_index */
    bool is_known;       /* the worker has reported it since this process started */
};
struct worker_streams_status worker_streams_status(const struct worker_streams *streams,
                                                   enum proc worker);

/* For a planned stop: every connected worker has applied all committed entries, and all messages to
 * it have left this process. */
bool worker_streams_is_settled(struct worker_streams *streams);

#endif

/* worker_private.h - shared by worker.c (life, transactions), stream.c (raft), results.c
 * (gateways) and siblings.c (other state workers). Only the loop's thread uses it. */
#ifndef INSI_PROCS_WORKER_PRIVATE_H
#define INSI_PROCS_WORKER_PRIVATE_H

#include "base/buf.h"
#include "base/limits.h"
#include "base/log_limit.h"
#include "base/spool.h"
#include "ipc/helper.h"
#include "ipc/link.h"
#include "ipc/worker_gateway.h"
#include "procs/process/process.h"
#include "procs/worker/applier.h"
#include "procs/worker/snapshot_copy.h"
#include "procs/worker/snapshot_load.h"
#include "procs/worker/sweeper.h"
#include "procs/worker/verdicts.h"
#include "procs/worker/worker.h"
#include "shm/board.h"
#include "shm/map/map_compaction.h"

enum stream_state {
    STREAM_DOWN,    /* there is no link, or RESUME was not sent on it yet */
    STREAM_ASKED,   /* RESUME was sent */
    STREAM_FLOWING, /* RESUME_OK has arrived: entries are applied */
    /* There is no room: entries are skipped until the worker asks for the stream again. */
    STREAM_HELD,
    STREAM_LOADING, /* a snapshot is being loaded, and entries are skipped */
    STREAM_ENDED,   /* stopping */
};

struct worker_gateway {
    struct worker *worker;
    struct link *link;
    uint64_t sessions[WORKER_GATEWAY_SESSIONS]; /* named on this connection, the newest last */
    unsigned session_count;
    uint64_t awaited_index; /* it waits until this index is applied; 0: it does not wait */
    bool drops_results;
};

struct worker_sibling {
    struct worker *worker;
    struct link *link; /* NULL in the worker's own slot */
};

struct worker_making { /* the worker's part of a snapshot */
    struct helper_job job;
    struct worker *worker;
    struct loop_timer timer; /* for the next step with old records that are kept for the copy */
    struct helper *helper;   /* created when it is first needed */
    struct snapshot_copy copy;
    bool is_running;
    bool is_copied; /* only the old records have to be removed */
    uint64_t index, state_hash;
};

struct worker_loading {
    struct helper_job job;
    struct worker *worker;
    struct helper *helper;
    struct snapshot_load load;
    bool is_running;
    /* The snapshot is loaded, but the map cannot be closed yet, because it is being copied. */
    bool is_over;
    bool lacks_room; /* the timer tries again */
    struct loop_timer room_timer;
    uint64_t index, state_hash;
    struct { /* a request that arrived while another one was running */
        bool is_due;
        uint64_t index, bytes, state_hash;
        uint8_t sum[SHA256_BYTES];
        char path[RAFT_PATH_BYTES];
    } next;
};

struct worker_compaction { /* replaces the map by one without free pages */
    struct helper_job job;
    struct worker *worker;
    struct helper *helper;        /* created when it is first needed */
    struct loop_timer timer;      /* for the next step, or the next look */
    uint64_t paused_until_ns;     /* no compaction begins earlier */
    struct map_compaction *walk;  /* NULL: there is no compaction */
    struct map *to;               /* NULL: the walk only measures */
    struct map *left;             /* no longer needed: the helper will close it */
    bool is_over;                 /* complete, but the old map is being copied */
    struct map_usage before;      /* of the old map */
    uint64_t begun_ns, worked_ns; /* worked: in steps, since the last pause */

    bool is_helped;     /* the helper has the fields below */
    struct map *closes; /* NULL: the helper only writes to the disk what the steps have added */
    struct spool spool;
    uint64_t end; /* the end of that, in the file */
};

struct worker_reply { /* a result that is sent after the commit */
    uint64_t session, sequence, index;
    int error;
    size_t detail_at, detail_len; /* in worker->details */
};

struct worker {
    struct process process;
    const struct worker_kind *kind;
    const char *folder;
    struct loop *loop;
    struct map *map;
    struct board *board;
    struct applier applier;
    struct sweeper backfill;  /* proposes the steps of usage.h */
    uint64_t retention_bytes; /* of changes for watchers */

    /* raft */
    struct link *raft;
    enum stream_state stream;
    bool is_leader;
    uint64_t shown_index; /* committed; the board and gateways know it */
    bool is_awaited;      /* raft waits for APPLIED after each commit */
    struct {              /* since the last APPLIED */
        unsigned batches;
        size_t bytes;
        uint64_t checkpoint_index; /* that it had */
    } unreported;
    struct loop_timer report_timer;
    uint64_t held_bytes; /* STREAM_HELD: size of the command that waits for room */
    bool is_short;       /* reported by the kind of worker */
    bool lacks_large;    /* there is no room for the large commands that have begun */
    struct log_limit large_log_limit;
    struct loop_timer hold_timer;

    /* the other state workers */
    struct worker_sibling siblings[PROC_WORKER_COUNT];
    struct verdicts verdicts;
    struct backlog backlog;

    struct worker_making making;
    struct worker_loading loading;
    struct worker_compaction compaction;

    /* gateways */
    struct worker_gateway gateways[LIMIT_GATEWAYS];
    unsigned gateway_count;
    struct worker_reply *replies; /* of the open transaction */
    unsigned reply_count, reply_capacity;
    struct buf details;

    struct loop_timer sweep_timer;
    struct loop_timer written_timer;
    struct loop_timer pieces_timer;
    struct loop_timer lasted_timer;
    struct loop_timer stop_timer;
    uint64_t stop_deadline_ns;
};

/* worker.c */
/* Commits if the entry needs a new transaction. False: there is no room, and the stream is held. */
bool worker_prepare(struct worker *worker, const struct msg_apply *entry);
void worker_apply(struct worker *worker, const struct msg_apply *entry, bool is_vetoed);
/* Commits the open transaction, and reports it to raft and gateways. */
void worker_commit(struct worker *worker);
/* Puts the applied index on the board, and sends it to the gateways that wait for it. The board may
 * have a higher index from an earlier life of this process, which moved past other workers' entries
 * and was not stored. That index is still true, so it is not taken back. */
void worker_publish(struct worker *worker);
/* If map_check_written returns E_CORRUPT, removes the map and ends the process. */
void worker_check_written(struct worker *worker);
/* Whether there is room for a transaction with this many bytes of commands. This decides only when
 * something is applied, never how. */
bool worker_may_write(const struct worker *worker, uint64_t bytes);
/* The free space that the file system needs for a new map, or for a map in addition to the map's
 * own bytes. */
uint64_t worker_room_for_map(const struct worker *worker);
void worker_sweep(struct worker *worker); /* releases the slots of readers that died */
/* Removes the map and ends the process. After the restart, raft sends everything again. */
_Noreturn void worker_begin_anew(struct worker *worker, const char *reason);
/* Raft or this worker found that the state does not belong to this log. Removes it. */
_Noreturn void worker_rebuild(struct worker *worker, const char *reason);

/* Replaces the worker's map by another one, and continues with that. */
void worker_replace_map(struct worker *worker, struct map *staged);

/* worker_snapshots.c */
void worker_snapshots_init(struct worker *worker);
/* A transaction was committed, which may have changed large records that a copy needs. */
void worker_snapshots_on_committed(struct worker *worker);
void worker_snapshots_on_make(struct worker *worker, const struct msg_snapshot_make *msg);
void worker_snapshots_on_drop(struct worker *worker, const struct msg_snapshot_drop *msg);
void worker_snapshots_on_load(struct worker *worker, struct unpack *body);
/* The link to raft is down, so all of raft's requests are void. */
void worker_snapshots_on_down(struct worker *worker);
bool worker_snapshots_are_loading(const struct worker *worker);

/* worker_compaction.c */
void worker_compaction_init(struct worker *worker);
/* Begins a compaction if the map has grown far beyond its data, and if nothing else is going on. */
void worker_compaction_consider(struct worker *worker);
/* A copy of the map was made. */
void worker_compaction_on_copied(struct worker *worker);
/* Abandons the compaction, if there is one. */
void worker_compaction_give_up(struct worker *worker);

/* stream.c */
int stream_open(struct worker *worker);
/* Stops applying until there is room for a command of this size. */
void stream_hold(struct worker *worker, uint64_t bytes);
/* Shows on the board what this worker has no room for. */
void stream_show_lack(struct worker *worker);
/* Reports a commit to raft, now or soon. */
void stream_report(struct worker *worker);
void stream_resume(struct worker *worker); /* asks raft for the stream, if the link is up */
/* At the end of a turn: continues with the backlog, as far as outcomes are known. */
void stream_run_backlog(struct worker *worker);

/* siblings.c */
int siblings_open(struct worker *worker);
/* Applies or refuses the shared entry at the front of the backlog, after worker_prepare. False: it
 * has to wait. */
bool siblings_apply(struct worker *worker, const struct backlog_item *first);
void siblings_send(struct worker *worker); /* at the end of a turn, after the commit */

/* results.c */
int results_open(struct worker *worker);
void results_note(struct worker *worker, uint64_t session, uint64_t sequence,
                  const struct session_result *result);
void results_send(struct worker *worker); /* sends the results noted in the transaction */
/* Sends all remembered results to connected gateways. */
void results_push(struct worker *worker);
/* Reports the applied index to gateways that wait for it. */
void results_tell_waiting(struct worker *worker);
bool results_are_idle(struct worker *worker);

#endif

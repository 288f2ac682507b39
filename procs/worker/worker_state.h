/* worker_state.h - what the files of a state worker's process share. Only the loop's thread uses
 * it.
 *
 * Each file calls only those before it: place.c, prefetch.c, worker.c, sweeper.c, results.c,
 * commit.c, then siblings.c, gateways.c, worker_compaction.c, worker_snapshots.c, writeback.c,
 * stream.c and run.c.
 */
#ifndef INSI_PROCS_WORKER_WORKER_STATE_H
#define INSI_PROCS_WORKER_WORKER_STATE_H

#include <stdatomic.h>

#include "base/buf.h"
#include "base/limits.h"
#include "base/log_limit.h"
#include "base/node/tmpfs_budget.h"
#include "base/os/spool.h"
#include "ipc/helper.h"
#include "ipc/link.h"
#include "ipc/worker_gateway.h"
#include "procs/process/process.h"
#include "procs/worker/apply/applier.h"
#include "procs/worker/apply/verdicts.h"
#include "procs/worker/free_pages.h"
#include "procs/worker/place_policy.h"
#include "procs/worker/store/snapshot_copy.h"
#include "procs/worker/store/snapshot_load.h"
#include "shm/map/map_compaction.h"
#include "shm/pages/board.h"

struct sweeper;

enum stream_state {
    STREAM_DOWN,    /* there is no link, or RESUME was not sent on it yet */
    STREAM_ASKED,   /* RESUME was sent */
    STREAM_FLOWING, /* RESUME_OK has arrived: entries are applied */
    /* The disk has no space: entries are skipped until the worker asks for the stream again. */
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
    bool lacks_applied;     /* its link was too full for the last report of the applied index */
    bool drops_results;
};

struct worker_sibling {
    struct worker *worker;
    struct link *link; /* NULL in the worker's own slot */
};

struct worker_place {       /* the map's location (place.h) */
    enum place_state state; /* only place_notify changes it */
    bool was_on_disk;       /* the old location, until place_settle reports the change */
    const char *reason;     /* why the map leaves memory */
    uint64_t retry_ns;      /* the map is not frozen earlier */
    struct place_history history;
    bool is_too_large; /* as of the last decision */

    struct tmpfs_place source;
    bool is_tmpfs;              /* shmDir is a tmpfs */
    struct tmpfs_budget budget; /* at measured_ns */
    struct place_space space;   /* the same, with the setting that auto stands for */
    uint64_t unclaimed_bytes;   /* the same, for place_unclaimed_bytes */
    uint64_t measured_ns;
    struct loop_timer refresh_timer; /* set while a commit awaits its refresh */
};

struct worker_making { /* the worker's part of a snapshot */
    struct helper_job job;
    struct worker *worker;
    struct loop_timer timer; /* starts the next step with old records that are kept for the copy */
    struct helper *helper;   /* created when it is first needed */
    struct snapshot_copy copy;
    const char *folder; /* the map's, for the helper */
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
    bool is_to_disk;      /* the place of the new map */
    bool has_tried_other; /* the other place had no space for it */
    bool lacks_space;     /* neither place has space: the timer tries again */
    struct loop_timer space_timer;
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
    struct helper *helper;         /* created when it is first needed */
    struct loop_timer timer;       /* starts the next step or check */
    struct loop_timer place_timer; /* runs while even an idle map may have to move */
    uint64_t paused_until_ns;      /* no compaction begins earlier */
    uint64_t retry_ns;             /* after a failure, not even a move begins earlier */
    struct map_compaction *walk;   /* NULL: there is no compaction */
    struct map *to;                /* NULL: the walk only measures */
    bool is_to_disk;               /* the place of `to` */
    struct map *left;              /* no longer needed: the helper will close it */
    bool is_over;                  /* complete, but the old map is being copied */
    struct map_usage before;       /* usage of the old map */
    uint64_t begun_ns, worked_ns;  /* worked_ns: in steps, since the last pause */
    struct free_pages free_pages;
    bool is_for_speed;      /* the space of the free pages alone would not justify this one */
    atomic_bool is_awaited; /* a move to the disk waits for the helper, which reads this */

    bool is_helped;     /* the helper's thread owns the fields below */
    struct map *closes; /* NULL: the helper only writes to the disk what the steps have added */
    struct spool spool;
    uint64_t end; /* file offset up to which the helper writes */
};

struct worker_writeback { /* writes the changed pages of the map to the disk */
    struct helper_job job;
    struct worker *worker;
    struct helper *helper;   /* created when it is first needed */
    struct loop_timer timer; /* begins a delayed walk once the map is idle */
    struct free_pages_dirt dirt;
    uint64_t dirtied_bytes; /* the kernel's count for this thread, as far as `dirt` has it */
    bool is_due;            /* another walk follows the running one */
    bool is_running;        /* the helper's thread owns the fields below */
    int fd;
    uint64_t end; /* offset of the map's end in its file */
    int failure;  /* errno of a write; 0: none has failed */
};

struct worker_reply { /* a result that is sent after the commit */
    uint64_t session, sequence, index;
    int error;
    size_t detail_at, detail_len; /* location in worker->details */
};

struct worker {
    struct process process;
    const struct worker_kind *kind;
    const char *folder; /* the map's folder */
    struct worker_place place;
    struct loop *loop;
    struct map *map;
    struct board *board;
    struct applier applier;
    struct sweeper *sweepers;
    unsigned sweeper_count;
    uint64_t retention_bytes; /* bytes of changes retained for watchers */

    /* raft */
    struct link *raft;
    enum stream_state stream;
    bool is_leader;
    uint64_t shown_index; /* last committed index that the board and gateways know */
    bool is_awaited;      /* raft waits for APPLIED after each commit */
    struct {              /* counts since the last APPLIED */
        unsigned batches;
        size_t bytes;
        uint64_t checkpoint_index; /* as sent in the last APPLIED */
    } unreported;
    struct loop_timer report_timer;
    uint64_t held_bytes; /* STREAM_HELD: size of the command that waits for space */
    bool lacks_large;    /* there is no space for the large commands that have begun */
    struct log_limit large_log_limit;
    struct loop_timer hold_timer;

    /* the other state workers */
    struct worker_sibling siblings[PROC_WORKER_COUNT];
    struct verdicts verdicts;
    struct backlog backlog;
    unsigned prefetch_keys; /* for the next prefetch_backlog */

    struct worker_making making;
    struct worker_loading loading;
    struct worker_compaction compaction;
    struct worker_writeback writeback;

    /* gateways */
    struct worker_gateway gateways[LIMIT_GATEWAYS];
    unsigned gateway_count;
    struct worker_reply *replies; /* replies of the open transaction */
    unsigned reply_count, reply_capacity;
    struct buf details;

    struct loop_timer sweep_timer;
    struct loop_timer written_timer;
    struct loop_timer pieces_timer;
    struct loop_timer stable_timer;
    struct loop_timer stop_timer;
    uint64_t stop_deadline_ns;
};

#endif

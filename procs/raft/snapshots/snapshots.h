/* snapshots.h - this node's snapshots: keeps the list, makes new ones, and removes old ones
 * (docs/internals/snapshots.md).
 *
 * A new snapshot is due when the log has grown enough since the last one was begun: by
 * snapshotLogSize or by half of the data, whichever is larger. So the work stays in proportion to
 * the writes. The node keeps the newest two snapshots, and the log from the older one on. If one of
 * them proves damaged, it can do without it.
 *
 * A replay takes its time for records, however small they are. So after snapshotLogSize, an *early*
 * snapshot is due once the log has a record of storage for each KiB of the data. A replay then
 * takes about as long as loading the snapshot. A replay of a few seconds is not worth a copy of all
 * data, so the number of records also has a floor. An early snapshot only shortens starts: the node
 * keeps as much log as it would have written for the next one (snapshots_log_to_keep).
 *
 * When a good part of the data was deleted since the newest snapshot, the next one is due at once.
 * The node then relies on that one alone and removes the older one. Otherwise deletes would free no
 * space until as much was written again.
 *
 * The disk may have no space for a third snapshot. Then the node verifies the newest one and relies
 * on it alone: it removes the older one and the log before the newest, and sets the space of the
 * older one aside for the next. If the next one does not fit even then, writes that make the data
 * larger are refused until it does. While the disk is nearly full, the node also makes a snapshot
 * now and then, because deletes may have made the data smaller.
 *
 * The loop's thread runs everything except what blocks. That is done by a helper's thread.
 */
#ifndef INSI_RAFT_SNAPSHOTS_H
#define INSI_RAFT_SNAPSHOTS_H

#include <sys/queue.h>

#include "base/os/duty_cycle.h"
#include "ipc/helper.h"
#include "procs/raft/snapshots/replay_cost.h"
#include "procs/raft/snapshots/snapshot_store.h"
#include "procs/raft/space/disk_guard.h"
#include "procs/raft/workers/worker_streams.h"

#define SNAPSHOTS_RETRY_MIN_NS (1000000000ull)
#define SNAPSHOTS_RETRY_MAX_NS (64000000000ull)
#define SNAPSHOTS_RETRY_FULL_NS (4000000000ull) /* the longest pause while there is no space */

struct snapshots_hooks {
    /* A snapshot is about to be made. Fills out, except the parts. False: not now. */
    bool (*begin)(void *arg, struct snapshot *out);
    /* The new snapshot is on the disk. */
    void (*made)(void *arg);
    /* The node relies on the newest snapshot alone: the log before it can be cut. */
    void (*relied)(void *arg);
    /* A snapshots_verify has ended. */
    void (*verified)(void *arg);
    /* snapshots_distrust was called. May be NULL. */
    void (*distrusted)(void *arg);
    void *arg;
};

struct snapshots_options {
    const char *folder, *log_folder; /* the strings must outlive this struct */
    uint64_t log_bytes;              /* snapshotLogSize */
    struct snapshots_hooks hooks;
};

enum snapshots_state {
    SNAPSHOTS_IDLE,
    SNAPSHOTS_VERIFYING, /* the newest one, before the node relies on it alone */
    SNAPSHOTS_PREPARING, /* the folder */
    SNAPSHOTS_COPYING,   /* the workers write their parts */
    SNAPSHOTS_FINISHING, /* the manifest and the name */
};

struct snapshots_job { /* a job for the helper */
    struct helper_job job;
    struct snapshots *snapshots;
    const char *folder, *log_folder;
    uint64_t index, bytes, reserve_bytes;
    const struct snapshot *snapshot;
    bool is_urgent;
    struct duty_cycle cycle;
    bool removes_damaged, has_more, is_wrong, is_unreadable;
    int error;
    LIST_ENTRY(snapshots_job) link; /* in `removals`; only the loop's thread uses it */
};

struct snapshots {
    struct snapshots_options options;
    struct loop *loop;
    struct worker_streams *streams;
    struct helper *helper;
    struct helper *reader; /* see snapshots_read; created when it is first needed */
    /* The unfinished jobs that remove or set aside a snapshot. snapshots_close frees them. */
    LIST_HEAD(, snapshots_job) removals;
    struct snapshot_list list;
    uint64_t set_aside_count; /* snapshots set aside since the start */
    struct replay_cost grown; /* the log since the newest one was begun */
    struct replay_cost saved; /* the part of `grown` that the current snapshot covers */
    bool is_early;            /* the last one that was begun: only its records made it due */
    bool is_wanted;           /* make one even if the log has hardly grown: one was damaged */
    unsigned full_tries;      /* attempts in a row that found no space */
    bool relies;              /* the node relies on the newest one alone */
    uint64_t aside_bytes;     /* the space of the older one that was removed for this */
    struct {
        struct loop_timer timer;
        uint64_t wait_ns;
        bool is_due; /* a new one may free space */
    } shrink;
    struct { /* frees the space of a retired snapshot in steps */
        struct snapshots_job step;
        bool is_running;
        bool is_urgent; /* space is short */
    } freeing;
    struct { /* see snapshots_check_maps */
        bool is_wanted;
        bool is_running;   /* the current attempt began after the request */
        bool is_optional;  /* nothing else needs the current snapshot */
        bool only_reads;   /* the workers write no files for it */
        unsigned failures; /* failed snapshots since the request */
    } check;

    enum snapshots_state state;
    bool is_dropped; /* the current one is no longer wanted */
    struct snapshot *making;
    char part_paths[PROC_WORKER_COUNT][PATH_JOIN_BYTES]; /* the workers write to them */
    unsigned missing;                                    /* parts that are not complete yet */
    struct snapshots_job step;
    uint64_t retry_wait_ns;
    struct loop_timer retry;
};

/* Takes over the list of snapshot_store_open, before the loop runs. */
void snapshots_init(struct snapshots *snapshots, const struct snapshots_options *options,
                    const struct snapshot_list *list);
/* To be called when the worker streams exist. */
void snapshots_start(struct snapshots *snapshots, struct loop *loop,
                     struct worker_streams *streams);
void snapshots_close(struct snapshots *snapshots); /* waits until the helper is done */

const struct snapshot *snapshots_newest(const struct snapshots *snapshots); /* or NULL */
/* Since the newest one was made or received, by the wall clock; UINT64_MAX: there is none. */
uint64_t snapshots_age_ms(const struct snapshots *snapshots);
/* The log has to be kept from this index on; 0: all of it. */
uint64_t snapshots_floor(const struct snapshots *snapshots);
/* The newest snapshot from which a log that begins with first_index continues, or NULL. */
const struct snapshot *snapshots_leading_to(const struct snapshots *snapshots,
                                            uint64_t first_index);

/* The log has grown by this entry. */
void snapshots_note_log(struct snapshots *snapshots, const struct wal_entry *entry);
/* A snapshot is needed, even if the log has hardly grown. */
void snapshots_want(struct snapshots *snapshots);
/* Has the workers verify their maps, and clears check.is_wanted when all have. That results in a
 * snapshot, unless the newest one is up to date or the disk has no space for another. */
void snapshots_check_maps(struct snapshots *snapshots);
/* Verifies the files of this snapshot in the background, and sets it aside if they are damaged. Its
 * `trust` shows the progress. is_urgent: without pauses. */
void snapshots_verify(struct snapshots *snapshots, uint64_t index, bool is_urgent);
/* Runs a job that only reads, after the pending verifications. It may take long, so a stop does not
 * wait for it, and it must use nothing that a stop frees. */
void snapshots_read(struct snapshots *snapshots, struct helper_job *job);
struct snapshots_space {
    uint64_t free_bytes; /* free space if the disk is nearly full; otherwise UINT64_MAX */
    uint64_t log_bytes;  /* size of the log, if the disk is nearly full */
    bool is_full;        /* nothing is written any more, not even what frees space */
    uint64_t data_bytes; /* current size of the workers' data; 0: unknown */
};
/* At the end of a turn: begins a snapshot if one is due. */
void snapshots_consider(struct snapshots *snapshots, const struct snapshots_space *space);
/* The free space that snapshots need. Reads the sizes of files. */
struct disk_needs snapshots_needs(const struct snapshots *snapshots);
/* There is no space for a snapshot, and nothing can free enough. */
bool snapshots_lack_space(const struct snapshots *snapshots);
void snapshots_drop(struct snapshots *snapshots); /* abandons the one that is being made */

/* A worker has completed its part, or failed. */
void snapshots_on_part(struct snapshots *snapshots, enum proc worker,
                       const struct msg_snapshot_made *made);

/* Another node's snapshot is on the disk under its name. Takes ownership of the struct. False: this
 * node has enough newer ones, so the snapshot is removed and the struct was freed. */
bool snapshots_add(struct snapshots *snapshots, struct snapshot *snapshot);
/* The snapshot of this index, or NULL. */
const struct snapshot *snapshots_find(const struct snapshots *snapshots, uint64_t index);
void snapshots_give_up_one(struct snapshots *snapshots, uint64_t index); /* removes it */
/* Removes all snapshots older than index, because the log does not continue from them. */
void snapshots_remove_below(struct snapshots *snapshots, uint64_t index);
/* This snapshot is damaged: it is renamed and no longer used. */
void snapshots_set_damaged(struct snapshots *snapshots, uint64_t index);
/* The snapshots were made from a wrong state: sets all of them aside for good. */
void snapshots_distrust(struct snapshots *snapshots);

/* How much the log may grow between two snapshots. */
uint64_t snapshots_period_bytes(const struct snapshots *snapshots);
/* The bytes of log that should stay if the disk has space, even before snapshots_floor. An absent
 * member or archiver needs them to catch up. */
uint64_t snapshots_log_to_keep(const struct snapshots *snapshots);

#endif

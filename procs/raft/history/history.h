/* history.h - keeps older snapshots and the log since, for a rescue (docs/internals/log.md).
 *
 * The history has hard links to the node's own files. So it writes no data, and the node removes
 * its files as it does without one. A helper's thread updates it once a second (history_store.h).
 *
 * The history never stops the node, and never keeps space from it. Whatever goes wrong, it is
 * dropped, and begins again.
 */
#ifndef INSI_RAFT_HISTORY_H
#define INSI_RAFT_HISTORY_H

#include "base/log_limit.h"
#include "procs/raft/history/history_store.h"
#include "procs/raft/snapshots/snapshots.h"

enum history_drop { /* why everything is dropped */
                    HISTORY_DROP_NONE,
                    HISTORY_DROP_OFF,
                    HISTORY_DROP_SPACE,
                    HISTORY_DROP_LINK,
                    HISTORY_DROP_GAP,
                    HISTORY_DROP_DAMAGED,
                    HISTORY_DROP_STATE,
                    HISTORY_DROP_REJOIN
};

struct history_options { /* everything is borrowed for life */
    const struct node_paths *paths;
    uint64_t max_age_ms, max_bytes; /* max_age_ms 0: an existing history is deleted */
    struct snapshots *snapshots;
    struct wal *wal;
    const struct board *board;
    struct loop *loop;
    /* Sets snapshot_bytes and needed_bytes. */
    void (*read_needs)(void *arg, struct history_facts *out);
    void *arg;
};

struct history_job {
    struct helper_job job;
    struct history *history;
    enum history_drop drop; /* the job may also find a reason itself */
    bool updates;
    struct history_live live;
    struct history_facts facts;
    uint64_t now_ms;
    bool has_dropped, is_kept, has_more; /* the results */
    int cause;                           /* errno of a failed link */
};

struct history {
    struct history_options options;
    struct history_store store;
    struct helper *helper; /* NULL: there has been nothing to do */
    struct history_job job;
    bool is_running;
    enum history_drop wanted_drop; /* the drop that the next job has to do */
    enum history_drop logged_drop; /* the last drop logged since the history had a snapshot */
    bool takes_space;              /* the history takes disk space, or may: no job has ended yet */
    bool frees_space;              /* the running job was asked to */
    bool is_wait_logged;
    bool is_short; /* the history lacks a part of max_age_ms, and not merely because it is young */
    struct log_limit short_log_limit;
    bool wants_whole;         /* the next job keeps the newest snapshot whole */
    bool awaits_replacement;  /* a damaged snapshot is not replaced yet */
    uint64_t set_aside_count; /* snapshots set aside, as far as the history has acted on them */
    int link_cause;           /* errno of history_on_install */
    uint64_t oldest_ms;       /* the stamp of the oldest whole snapshot; 0: none */
    uint64_t resume_ns;       /* after a drop, a new history waits until then */
    struct loop_timer timer;
};

/* After log and snapshots are opened, and before the log changes. */
void history_open(struct history *history, const struct history_options *options);
void history_close(struct history *history);

void history_on_snapshot(struct history *history); /* the node has a new one */
/* Before the log is reset to this snapshot, because a rescue must not read past it. Makes four
 * links on the caller's thread. */
void history_on_install(struct history *history, uint64_t index);
/* The log is cut past damage, which stays in the history. Keeps the newest snapshot whole, so that
 * a rescue of a later point does not read the damage. */
void history_on_log_repair(struct history *history);
void history_on_wrong_state(struct history *history);
/* The node lacks disk space, so the history is deleted at once. Returns history_is_freeing. */
bool history_free_space(struct history *history);
/* Whether that is under way, so that there will be more space in a moment. */
bool history_is_freeing(const struct history *history);

/* How far back the history reaches; UINT64_MAX: it has no snapshot, or cluster time is unknown. */
uint64_t history_seconds(const struct history *history);

/* Deletes the history of a node that is about to rejoin. Blocks. */
void history_remove(const struct node_paths *paths);

#endif

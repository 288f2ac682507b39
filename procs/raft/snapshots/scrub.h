/* scrub.h - checks this node's snapshots, log and maps, and repairs each from the others
 * (docs/internals/snapshots.md#the-scrub).
 *
 * A scrub runs daily, on request, after a failed read of the log, and whenever the board shows a
 * map that is not trusted. It first reads snapshots and log, so that it knows from what a map can
 * be rebuilt. A scrub that cannot finish reports that once, and keeps trying. Everything in the
 * options is borrowed for life.
 */
#ifndef INSI_RAFT_SCRUB_H
#define INSI_RAFT_SCRUB_H

#include "procs/process/process.h"
#include "procs/raft/snapshots/scrub_result.h"
#include "procs/raft/snapshots/snapshot_intake.h"
#include "procs/raft/wal/wal_scrub.h"

struct scrub_hooks {
    void (*cut_log)(void *arg, uint64_t index);
    enum raft_refusal (*hand_over)(void *arg, uint64_t to);
    void *arg;
};

struct scrub_options {
    struct process *process;
    const struct group *group;
    struct wal *wal;
    struct board *board;
    struct worker_streams *streams;
    struct snapshots *snapshots;
    struct snapshot_intake *intake;
    struct loop *loop;
    struct scrub_hooks hooks;
};

enum scrub_state {
    SCRUB_IDLE,
    SCRUB_READING,  /* snapshots and log */
    SCRUB_REPAIRING /* lasts until all maps have passed their check, and the log is intact */
};

struct scrub {
    struct helper_job job;
    struct scrub_options options;
    struct wal_scrub log; /* belongs to the helper while READING */
    struct loop_timer due_timer, step_timer;
    enum scrub_state state;
    bool is_due;     /* another scrub has to begin */
    bool is_awaited; /* the supervisor waits for the result */
    struct scrub_run {
        uint64_t begun_ns;
        uint64_t set_aside_count; /* snapshots that were set aside when this run began */
        struct scrub_result result;
        bool log_is_damaged;
        bool has_handed_over;
        bool has_failed;
    } run;
};

void scrub_init(struct scrub *scrub, const struct scrub_options *options);
void scrub_request(struct scrub *scrub); /* PROC_CONTROL_SCRUB */
void scrub_soon(struct scrub *scrub);    /* the node has met a sign of damage */
void scrub_turn(struct scrub *scrub);    /* at the end of each turn */

#endif

/* snapshot_intake.h - decides which snapshots this node accepts from others, and what becomes of
 * them (docs/internals/snapshots.md). snapshot_receive.h does the transfer.
 *
 * This node accepts a snapshot from the leader of the current term if it leads to entries that are
 * missing here. When the snapshot is in place, the core decides. Either the log is reset to begin
 * after it, or the log contains its index and it is kept as one more snapshot, or it is of no use.
 *
 * This module owns the transfer. Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_SNAPSHOT_INTAKE_H
#define INSI_RAFT_SNAPSHOT_INTAKE_H

#include "procs/raft/members/group.h"
#include "procs/raft/peers/peers.h"
#include "procs/raft/snapshots/snapshot_receive.h"
#include "procs/raft/snapshots/snapshots.h"

struct snapshot_intake_hooks {
    /* Reports a received snapshot to the core. True: the log will be reset to begin after it. */
    bool (*received)(void *arg, uint64_t from, uint64_t term, const struct snapshot *snapshot);
    /* Whether the log is being reset to an earlier snapshot. */
    bool (*is_installing)(void *arg);
    /* Restart this process. */
    void (*restart)(void *arg);
    /* A transfer was refused for lack of space. The leader repeats it. */
    bool (*free_space)(void *arg);
    void *arg;
};

struct snapshot_intake_options {
    const char *folder; /* the snapshot folder */
    const struct group *group;
    struct peers *peers;
    struct snapshots *snapshots;
    struct worker_streams *streams;
    struct loop *loop;
    struct snapshot_intake_hooks hooks;
};

struct snapshot_intake {
    struct snapshot_intake_options options;
    struct snapshot_receive receive;
    uint64_t bytes;        /* received, since the start */
    uint64_t wanted_index; /* a scrub needs a snapshot of at least this index; 0: none */
};

void snapshot_intake_init(struct snapshot_intake *intake,
                          const struct snapshot_intake_options *options);
void snapshot_intake_close(struct snapshot_intake *intake); /* waits until the helper is done */

/* Accepts a snapshot of at least this index, even if the node has later entries. 0: ends that. */
void snapshot_intake_want(struct snapshot_intake *intake, uint64_t index);
/* No snapshot here reaches the beginning of the log, or wanted_index: asks the leader for one. */
void snapshot_intake_ask(struct snapshot_intake *intake);
/* This node has made a snapshot itself. */
void snapshot_intake_on_newest(struct snapshot_intake *intake);

/* Messages of the sender. */
void snapshot_intake_on_offer(struct snapshot_intake *intake, uint64_t from,
                              const struct peer_snapshot_offer *offer);
void snapshot_intake_on_chunk(struct snapshot_intake *intake, uint64_t from,
                              const struct peer_snapshot_chunk *chunk);
void snapshot_intake_on_abort(struct snapshot_intake *intake, uint64_t from,
                              const struct peer_snapshot_abort *abort);
void snapshot_intake_on_peer_gone(struct snapshot_intake *intake, uint64_t id);

#endif

/* state_watch.h - keeps the nodes' states equal (docs/internals/snapshots.md). state_check.h
 * compares them.
 *
 * Every node reports its workers' hashes at checkpoints to the leader. A node that differs from the
 * majority discards that worker's state and its own snapshots. Then it rebuilds the state from its
 * log. If the log does not reach back far enough, it asks for a snapshot.
 *
 * Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_STATE_WATCH_H
#define INSI_RAFT_STATE_WATCH_H

#include "base/log_limit.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peers.h"
#include "procs/raft/snapshots/snapshots.h"
#include "procs/raft/snapshots/state_check.h"

struct state_watch_options {
    const struct group *group;
    struct peers *peers;
    struct worker_streams *streams;
    struct snapshots *snapshots;
    struct loop *loop;
};

struct state_watch {
    struct state_watch_options options;
    struct state_check *check;
    uint64_t term; /* the term whose reports are compared; 0: this node does not lead */
    struct log_limit log_limit; /* throttles log lines about states that differ */
};

void state_watch_init(struct state_watch *watch, const struct state_watch_options *options);
void state_watch_fini(struct state_watch *watch);

/* A worker of this node has reached a checkpoint. */
void state_watch_on_checkpoint(struct state_watch *watch, enum proc worker, uint64_t index,
                               uint64_t hash);
/* STATE_HASH or STATE_DIFFERS. The body is consumed or refused. */
void state_watch_on_message(struct state_watch *watch, struct peer *from, enum peer_message number,
                            struct unpack *body);
/* In each turn: forgets the reports of an earlier term. */
void state_watch_turn(struct state_watch *watch);

#endif

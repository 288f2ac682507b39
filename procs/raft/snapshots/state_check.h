/* state_check.h - compares the state hashes that the nodes report at the same index, and finds the
 * nodes that differ from the majority (docs/internals/snapshots.md).
 *
 * The leader keeps the hashes of all nodes, itself included, for the last STATE_CHECK_POINTS
 * checkpoints of each worker. Reports about earlier checkpoints are ignored. A hash is right if
 * more than half of the voters report it. Every node with another hash differs, learners too.
 * Without such a majority, it is only known that the nodes differ, not which of them are wrong.
 * Pure.
 */
#ifndef INSI_RAFT_STATE_CHECK_H
#define INSI_RAFT_STATE_CHECK_H

#include "procs/raft/snapshots/peer_snapshot.h"
#include "procs/raft/wal/members.h"

#define STATE_CHECK_POINTS 32

struct state_check_hooks {
    /* Node id differs. right: the majority's hash. Called once for each node and checkpoint. */
    void (*differs)(void *arg, uint64_t id, const struct peer_state_hash *right);
    /* Two nodes differ, and no majority will show which one is right: it is impossible, or newer
     * checkpoints have replaced this one. Called once for each checkpoint. */
    void (*open)(void *arg, const struct peer_state_hash *one, const struct peer_state_hash *other);
    void *arg;
};

struct state_check;

struct state_check *state_check_new(const struct state_check_hooks *hooks);
void state_check_free(struct state_check **check);
void state_check_forget(struct state_check *check); /* forgets all reports */

/* A report of node id. It is ignored if the node is not a member. */
void state_check_note(struct state_check *check, const struct members *members, uint64_t id,
                      const struct peer_state_hash *state);

#endif

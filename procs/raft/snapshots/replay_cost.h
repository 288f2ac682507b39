/* replay_cost.h - what it costs a start to replay entries, which decides when a snapshot is due.
 *
 * The cost follows from the log alone. So it is the same on a follower, and after a restart.
 */
#ifndef INSI_RAFT_REPLAY_COST_H
#define INSI_RAFT_REPLAY_COST_H

#include "procs/raft/wal/wal.h"

struct replay_cost {
    uint64_t bytes; /* size of the entries in the log */
    /* Storage's commands, with each call of a transaction or a merged pipeline, and each item of a
     * batch. A command in pieces has one for each piece: its bytes usually weigh more. */
    uint64_t records;
};

struct replay_cost replay_cost_of(const struct wal_entry *entry);

#endif

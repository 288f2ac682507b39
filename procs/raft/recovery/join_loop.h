/* join_loop.h - sends JOIN to the other nodes of the file, from a process that runs no replica
 * (inquiry.h, rejoin.h). It has a loop and peers of its own. */
#ifndef INSI_RAFT_JOIN_LOOP_H
#define INSI_RAFT_JOIN_LOOP_H

#include "procs/process/process.h"
#include "procs/raft/peers/peers.h"

struct join_loop {
    const struct process *process;
    struct process *attached; /* the same, if a supervisor expects answers; else NULL */
    uint64_t raft_id;
    uint8_t cluster[WAL_CLUSTER_BYTES];
    bool has_log; /* as JOIN says */
    bool rejoins; /* as in peers_options */
    /* The hooks get arg. Any of them may end the run with loop_stop. */
    void (*up)(void *arg, struct peer *peer);
    void (*message)(void *arg, struct peer *from, enum peer_message number, struct unpack *body);
    void (*tick)(void *arg); /* after each round of questions, ten times a second */
    void *arg;

    /* Valid during a run. */
    struct loop *loop;
    struct peers *peers;
    struct loop_timer timer;
};

/* Blocks until a hook ends the run. E_INVALID: see peers_new. */
int join_loop_run(struct join_loop *join);

uint64_t join_loop_random_id(void); /* a raft id that no member has */

#endif

/* replica.h - this node's replica of the log: runs the Raft core, feeds it events and carries out
 * its updates in the order that core/raft.h asks for (docs/internals/raft.md).
 *
 * Everything runs on one thread, the process's loop. Events come from the log's thread, gateways,
 * state workers, peers, timers and the supervisor. Proposals and read-index requests are collected
 * during a turn of the loop. The core gets them all at once when the turn ends.
 */
#ifndef INSI_RAFT_REPLICA_H
#define INSI_RAFT_REPLICA_H

#include "ipc/loop.h"
#include "procs/process/process.h"
#include "shm/pages/board.h"

struct replica;

/* Recovers the log, founds a cluster if this node should do so, starts the core and opens the
 * links. Ends the process on an error, with PROC_EXIT_STOP_NODE where a restart would not help. */
struct replica *replica_start(struct process *process, struct loop *loop, struct board *board,
                              uint64_t epoch);

/* Before a planned stop of the node: hands over leadership, then calls process_yielded. */
void replica_yield(struct replica *replica);

/* The configuration was replaced: new connections to peers use its certificates. */
void replica_reload(struct replica *replica);

/* A planned stop: syncs all accepted entries, has them applied, and ends the process. */
void replica_stop(struct replica *replica);

/* Begins a scrub, and sends the supervisor its result. */
void replica_scrub(struct replica *replica);

#endif

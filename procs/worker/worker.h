/* worker.h - runs a state worker. Storage, cacheq and events only add a few hooks (worker_kind.h).
 *
 * The library opens the map by the rules of store.h, follows raft's worker stream, keeps
 * sessions (sessions.h), applies entries in transactions (applier.h), publishes the applied index
 * on the board, sends results to the gateways of this node, and stops cleanly. Each kind of worker
 * adds how it applies commands to its own databases.
 */
#ifndef INSI_PROCS_WORKER_H
#define INSI_PROCS_WORKER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/path.h"
#include "procs/worker/worker_kind.h"

/* Runs the whole process. */
_Noreturn void worker_run(const struct worker_kind *kind, int argc, char **argv);

/* Asks raft to propose a command of this worker, without a session. The command may get lost or be
 * applied twice, so that must do no harm. E_PEER_DOWN, E_BUSY, E_TOO_LARGE. E_UPGRADE_PENDING: the
 * command does not exist yet at the cluster's level. */
int worker_propose(struct worker *worker, struct slice command);
/* The same, in one entry that every state worker of every node applies. */
int worker_propose_to_all(struct worker *worker, struct slice command);

bool worker_is_leader(const struct worker *worker); /* as this node's raft process last reported */
uint32_t worker_level(const struct worker *worker); /* the cluster's, as far as it has applied */
/* The current time, once it is known. */
uint64_t worker_cluster_time_ms(const struct worker *worker);
bool worker_has_cluster_time(const struct worker *worker);
struct loop *worker_loop(struct worker *worker);
struct link *worker_gateway_link(struct worker *worker, unsigned gateway);

/* All entries up to this index have been applied. */
uint64_t worker_applied_index(const struct worker *worker);

/* Reads committed data, in hooks that run without an open transaction: committed, turn_ended and
 * those of gateways. What was read is borrowed until the transaction ends. On an error, the process
 * ends. */
MDB_txn *worker_read_begin(struct worker *worker);
void worker_read_end(struct worker *worker);

/* Runs a transaction without an entry, in which the hook store is called: for work that is not part
 * of the replicated state. To be called from turn_ended. False: there is no room for it now. */
bool worker_keep_house(struct worker *worker);

/* How much the changes that the map retains for watchers may take, and how much they do. */
void worker_set_retention(struct worker *worker, uint64_t bytes);
uint64_t worker_retained_bytes(const struct worker *worker);

/* The paths of this node. */
const struct node_paths *worker_paths(const struct worker *worker);
struct board *worker_board(struct worker *worker);
/* Reports that room is short, so that the leader refuses writes that make this worker's data larger
 * (ipc/growth.h). True: this has changed. */
bool worker_show_short(struct worker *worker, bool is_short);

/* To be called after a failed call on the map. After E_CORRUPT the map is removed. */
_Noreturn void worker_fail(struct worker *worker, const char *what, int error);

#endif

/* worker.h - a state worker that run.h has started: its map, links and space, and how it fails. */
#ifndef INSI_PROCS_WORKER_WORKER_H
#define INSI_PROCS_WORKER_WORKER_H

#include "base/os/path.h"
#include "procs/worker/apply/worker_kind.h"
#include "procs/worker/health_policy.h"

struct loop *worker_loop(struct worker *worker);
struct link *worker_gateway_link(struct worker *worker, unsigned gateway);
struct board *worker_board(struct worker *worker);

/* All entries up to this index have been applied. */
uint64_t worker_applied_index(const struct worker *worker);

/* Reads committed data, in hooks that run without an open transaction: committed, turn_ended and
 * those of gateways. The data is borrowed until the transaction ends. On an error, the process
 * ends. */
MDB_txn *worker_read_begin(struct worker *worker);
void worker_read_end(struct worker *worker);

/* Sets how many bytes of changes the map retains for watchers. */
void worker_set_retention(struct worker *worker, uint64_t bytes);

/* To be called after a failed call on the map. After E_CORRUPT the map is removed. */
[[noreturn]] void worker_fail(struct worker *worker, const char *what, int error);

/* ---- for the files of this library ---- */

void worker_open_applier(struct worker *worker); /* over worker->map */
void worker_note_new_map(struct worker *worker); /* shows its health on the board */
void worker_resume(struct worker *worker);       /* asks raft for the stream, if the link is up */

/* The only writer of the map's health: logs and counts the change, and returns the new state. An
 * event that can lead to DAMAGED needs a reason. Such a map may be the only copy of its data, so it
 * stays until raft has verified a source for a rebuild (procs/raft/snapshots/scrub.h). That
 * includes the siblings' maps, if they have outcomes of shared transactions. */
enum board_health worker_note_health(struct worker *worker, enum health_event event,
                                     const char *reason);
int worker_report_damage(struct worker *worker, const char *reason); /* UNREADABLE; E_CORRUPT */

/* Asks raft to propose a command of this worker, without a session. The command may get lost or be
 * applied twice, so that must do no harm. is_for_all: every state worker applies it. Returns
 * E_PEER_DOWN, E_BUSY, or E_UPGRADE_PENDING if the cluster's level does not have the command. */
int worker_propose(struct worker *worker, const struct command *command, bool is_for_all);

/* Whether there is space for a transaction with this many bytes of commands. This decides only when
 * something is applied, never how. If memory is short, the map begins to leave it (place.h). No
 * transaction may be open. */
bool worker_may_write(struct worker *worker, uint64_t bytes);
/* The free space that the file system of this place needs, besides the bytes of a new map. */
uint64_t worker_space_for_map(bool is_on_disk);
/* Shows on the board what this worker has no space for. */
void worker_show_lack(struct worker *worker);

/* If map_check_written returns E_CORRUPT, removes the map and ends the process. */
void worker_check_written(struct worker *worker);
void worker_release_readers(struct worker *worker); /* frees the slots of dead readers */
/* Removes the map and ends the process. After the restart, raft sends everything again. */
[[noreturn]] void worker_restart_empty(struct worker *worker, const char *reason);
/* Raft or this worker found that the state does not belong to this log. Removes it. */
[[noreturn]] void worker_rebuild(struct worker *worker, const char *reason);

#endif

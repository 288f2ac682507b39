/* commit.h - applies entries in a running worker, commits them, and notifies the board, gateways,
 * raft and the sweepers. */
#ifndef INSI_PROCS_WORKER_COMMIT_H
#define INSI_PROCS_WORKER_COMMIT_H

#include "procs/worker/worker_state.h"

void worker_apply(struct worker *worker, const struct msg_apply *entry, bool is_vetoed);
/* Commits the open transaction, and reports it to raft and gateways. */
void worker_commit(struct worker *worker);
/* Puts the applied index on the board, and sends it to the gateways that wait for it. The board may
 * have a higher index from the worker's previous process, which moved past other workers' entries
 * and was not stored. That index is still true, so it is not taken back. */
void worker_publish(struct worker *worker);

/* Runs a transaction without an entry, in which the hook store is called: for work that is not part
 * of the replicated state. To be called from turn_ended. False: there is no space for it now. */
bool worker_housekeep(struct worker *worker);

/* Sends APPLIED to raft now. */
void worker_report(struct worker *worker);

/* Checks for space to join the pieces of large commands, and shows a lack on the board. */
void worker_check_pieces(struct worker *worker);
/* Sets the timer that drops idle pieces, if there are any. */
void worker_watch_pieces(struct worker *worker);

#endif

/* worker_snapshots.h - a worker's part in snapshots: it copies its map while it continues to apply,
 * and loads the state of a snapshot. */
#ifndef INSI_PROCS_WORKER_WORKER_SNAPSHOTS_H
#define INSI_PROCS_WORKER_WORKER_SNAPSHOTS_H

#include "procs/worker/worker_state.h"

void worker_snapshots_init(struct worker *worker);
void worker_snapshots_on_make(struct worker *worker, const struct msg_snapshot_make *msg);
void worker_snapshots_on_drop(struct worker *worker, const struct msg_snapshot_drop *msg);
void worker_snapshots_on_load(struct worker *worker, struct unpack *body);
/* The link to raft is down, so all of raft's requests are void. */
void worker_snapshots_on_down(struct worker *worker);
bool worker_snapshots_are_loading(const struct worker *worker);

#endif

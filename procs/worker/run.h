/* run.h - runs a state worker. Storage, cacheq and events only add a few hooks (worker_kind.h).
 *
 * The library opens the map by the rules of store.h, follows raft's worker stream, keeps sessions
 * (sessions.h), applies entries in transactions (applier.h), publishes the applied index on the
 * board, sends results to the gateways of this node, and stops cleanly.
 */
#ifndef INSI_PROCS_WORKER_RUN_H
#define INSI_PROCS_WORKER_RUN_H

#include "procs/worker/apply/worker_kind.h"

/* Runs the whole process. */
[[noreturn]] void worker_run(const struct worker_kind *kind, int argc, char **argv);

#endif

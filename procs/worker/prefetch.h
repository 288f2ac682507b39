/* prefetch.h - has the disk read the pages of the next entries together
 * (shm/records/map_prefetch.h).
 *
 * The worker waits for a prefetch, so one should be no longer than a turn. The number of keys in it
 * follows the speed of the disk, down to those of a single entry.
 */
#ifndef INSI_PROCS_WORKER_PREFETCH_H
#define INSI_PROCS_WORKER_PREFETCH_H

#include "procs/worker/worker_state.h"

/* Whether entries should wait in the backlog until the turn ends, to be prefetched together. */
bool prefetch_is_due(struct worker *worker);
/* Prefetches for the first items of the backlog, and marks them. No transaction should be open,
 * because it would have taken the free pages that the file names. */
void prefetch_backlog(struct worker *worker);
/* For applier.on_joined. */
void prefetch_joined(void *worker, struct slice command);

#endif

/* fetch.h - has the disk read the pages of the next entries together (shm/map/map_fetch.h).
 *
 * The worker waits for a fetch, so one should be no longer than a turn. The number of keys in it
 * follows the speed of the disk, down to those of a single entry.
 */
#ifndef INSI_PROCS_WORKER_FETCH_H
#define INSI_PROCS_WORKER_FETCH_H

#include "procs/worker/worker_state.h"

/* Whether entries should wait in the backlog until the end of the turn, to be fetched together. */
bool fetch_is_due(struct worker *worker);
/* Fetches for the first items of the backlog, and marks them. No transaction should be open,
 * because it would have taken the free pages that the file names. */
void fetch_backlog(struct worker *worker);
/* For applier.on_joined. */
void fetch_joined(void *worker, struct slice command);

#endif

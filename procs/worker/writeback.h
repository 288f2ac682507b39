/* writeback.h - writes the changed pages of a map to the disk, a few at a time.
 *
 * No promise depends on this: the log makes writes durable. But left alone, the kernel collects
 * changed pages for half a minute, and then writes them all at once. Writes to random keys change
 * most of a map in that time, and the syncs of the log would wait behind it for seconds.
 *
 * So a helper walks through the file about once a second while the map changes. It pauses after
 * each step (base/duty_cycle.h). If the disk is too slow, the kernel writes the rest in its own
 * way.
 */
#ifndef INSI_PROCS_WORKER_WRITEBACK_H
#define INSI_PROCS_WORKER_WRITEBACK_H

#include "procs/worker/worker_state.h"

/* Begins a walk, now or when the running one has ended. The worker fails if a write does. */
void writeback_begin(struct worker *worker);

#endif

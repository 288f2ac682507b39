/* writeback.h - writes the changed pages of a map to the disk, a few at a time.
 *
 * No promise depends on this: the log makes writes durable. But left alone, the kernel collects
 * changed pages for half a minute, and then writes them all at once. Writes to random keys change
 * most of a map in that time, and the syncs of the log would wait behind it for seconds.
 *
 * So a helper walks through the file about once a second while the map changes. It pauses after
 * each step (base/os/duty_cycle.h). That takes more operations than the kernel needs, which writes
 * a page only once and joins neighbours. So on a disk that does not keep up, the walk would lower
 * the rate of writes. There it slows down, and leaves most pages to the kernel.
 *
 * While commits only reuse pages that are dirty already, the walk waits (free_pages.h).
 */
#ifndef INSI_PROCS_WORKER_WRITEBACK_H
#define INSI_PROCS_WORKER_WRITEBACK_H

#include "procs/worker/worker_state.h"

/* Call once a second while a map on the disk changes. Begins a walk, now or later. The worker fails
 * if a write does. */
void writeback_consider(struct worker *worker, const struct map_usage *usage);

#endif

/* reader.h - reads the changes of a map, and makes one frame for each index and group.
 *
 * A feed has two readers: one for the live watchers, and one for those that are behind. The second
 * one does what the events worker does (procs/events/fanout.h): it sweeps from the lowest position
 * of its members to where the live ones are, and they join them there. So the changes are read
 * once, however many watchers are behind.
 */
#ifndef INSI_GATEWAY_WATCH_READER_H
#define INSI_GATEWAY_WATCH_READER_H

#include "procs/gateway/watch/watchers.h"

/* Each does one step, within the budget, and sends its frames. Errors are those of feed_read. */
int feed_read_live(struct feed *feed, struct budget budget);
int feed_read_sweep(struct feed *feed, struct budget budget);

#endif

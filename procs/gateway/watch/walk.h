/* walk.h - sends a watcher the state, in short steps.
 *
 * Each step sees another state. So from the first step on, the watcher also gets the live changes,
 * in frames without an index. They may concern keys that it gets later, which does no harm. When
 * all keys were sent, and the live changes have reached the state that the last step saw, the last
 * thing that the client got about each key is right. Then it gets an index.
 */
#ifndef INSI_GATEWAY_WATCH_WALK_H
#define INSI_GATEWAY_WATCH_WALK_H

#include "procs/gateway/watch/watchers.h"

/* Does one step for this watcher, which may end it. Errors are those of feed_read. */
int feed_step_walk(struct feed *feed, struct watcher *watcher, struct budget budget);

/* Drops feed->first_step once no outbox has it. */
void feed_release_first_step(struct feed *feed);

#endif

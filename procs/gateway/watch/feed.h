/* feed.h - brings the changes of a worker's map (shm/records/changes.h) to the watchers of this
 * gateway process, and wakes long polls.
 *
 * A watcher is a subscriber (subscribers.h) whose frames come from a feed instead of the events
 * worker. subscribers.c handles its socket, pings, slow clients and deleted API keys; the feed
 * decides what it gets:
 *
 *   STARTING  until the node knows an index that every write known before the request is below;
 *   WALKING   without `after`, or when the changes after it are no longer retained: the state, in
 *             short steps, each with a transaction of its own. Between them come the changes that
 *             are made meanwhile. Only the last frame has an index;
 *   behind    reads retained changes, together with all others that are behind: after a resume, or
 *             a full window (the same window as in ipc/events_gateway.h);
 *   LIVE      has everything that exists. The feed reads each change once for all live watchers,
 *             and builds one frame for all that watch the same keys.
 *
 * A frame with an index brings everything that the entry changed among the watched keys. So a
 * client that applies all frames has the right map at each index (shared by all of them: I3, I4).
 * If a large value was replaced before the feed could read it, one frame brings several entries.
 *
 * The feed reads the map when its worker has applied more, which the worker reports (WAIT_APPLIED),
 * and only while somebody watches. Only the loop's thread uses this module.
 */
#ifndef INSI_GATEWAY_FEED_H
#define INSI_GATEWAY_FEED_H

#include "procs/gateway/cluster/reads.h"
#include "procs/gateway/streams/subscribers.h"
#include "procs/gateway/watch/groups.h"

struct feed;
struct watcher;

struct feed_wire {
    /* Asks the worker to report when it has applied this index: 0, E_PEER_DOWN, E_BUSY. */
    int (*wait_applied)(void *arg, uint64_t index);
    void *arg;
};

/* Everything is borrowed. worker: PROC_STORAGE (values, atomics) or PROC_CACHEQ (the cache). */
struct feed *feed_new(enum proc worker, struct reads *reads, const struct board *board,
                      struct timers *timers, struct subscribers *watchers,
                      const struct feed_wire *wire);
void feed_free(struct feed **feed);

/* ---- the wire of the watchers (struct subscribers_wire) ---- */

int feed_subscribe(struct feed *feed, const struct msg_subscribe *msg);
void feed_unsubscribe(struct feed *feed, uint64_t number);
void feed_credit(struct feed *feed, uint64_t number, uint64_t bytes);

/* ---- long polls ---- */

struct feed_poll { /* embedded by its owner, zeroed before first use */
    /* Called once, unless feed_poll_end comes first, and never from within feed_poll_begin: the key
     * was changed or deleted after `after`, or that is no longer known. */
    void (*changed)(void *arg);
    void *arg;
    enum change_of of;
    struct scope scope;
    struct slice key; /* borrowed until the end */
    uint64_t after;
    /* private to the feed */
    struct watcher *watcher; /* NULL: it is not open */
};
void feed_poll_begin(struct feed *feed, struct feed_poll *poll);
void feed_poll_end(struct feed *feed, struct feed_poll *poll); /* may be called if it is not open */

/* ---- messages of the worker ---- */

void feed_on_worker_up(struct feed *feed);
void feed_on_applied(struct feed *feed); /* it has applied more: APPLIED_AT */

/* Does at once what is due, which may write to the watchers' sockets. Call it after each batch of
 * the worker's messages. Also call it now and then: nobody reports that the board shows entries of
 * other workers, or that cluster time is known again. */
void feed_wake(struct feed *feed);

#endif

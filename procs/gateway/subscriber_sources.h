/* subscriber_sources.h - the subscribers of each worker's data: those of events, and the watchers
 * of values, atomics and the cache. subscribers.h knows neither links nor maps. An audience
 * connects it with what serves it: the link to the events worker (events_link.h), or a feed
 * (watch/feed.h).
 *
 * Silence must mean that nothing has changed. So while an audience has subscribers or long polls,
 * it probes the node twice a second with a linearizable read of its worker's map. That read needs
 * everything that changes need: raft, a leader with a majority, and a worker that keeps up. If the
 * probe does not succeed in time, the node is cut off, and its clients are sent to another node.
 * Those with consistency=stale stay, unless the node is an outcast (request.h).
 */
#ifndef INSI_GATEWAY_SUBSCRIBER_SOURCES_H
#define INSI_GATEWAY_SUBSCRIBER_SOURCES_H

#include "base/proc.h"
#include "procs/gateway/loop/timers.h"
#include "procs/gateway/request/read.h"

struct gateway;

struct subscriber_source {
    struct gateway *gateway;
    enum proc worker;
    uint64_t keys_index;       /* at which its API keys were last checked */
    uint64_t keys_round_index; /* the same for the check that is under way */
    struct read_wait probe;
    uint64_t probe_ns;   /* when to check the probe, or to begin the next one */
    uint64_t doubted_ns; /* since when no probe has succeeded; 0: the last one has */
};

struct subscriber_sources {
    struct subscriber_source of[PROC_WORKER_COUNT]; /* by PROC_WORKER_SLOT */
    struct timer timer;
    struct subscriber_source
        waiting; /* long polls and waiters, which also end with their API key */
    struct timer waiting_timer;
};

/* Makes the subscribers and feeds of gateway->shared. Ends the process if the node's subscribers
 * cannot be counted. */
void subscriber_sources_open(struct gateway *gateway);
void subscriber_sources_stop(struct gateway *gateway);
void subscriber_sources_end_turn(struct gateway *gateway); /* sets the timer */

/* The worker is connected; it has applied more; the batch that said so has ended. */
void subscriber_source_on_worker_up(struct gateway *gateway, enum proc worker);
void subscriber_source_on_applied(struct gateway *gateway, enum proc worker);
void subscriber_source_on_batch_end(struct gateway *gateway, enum proc worker);

#endif

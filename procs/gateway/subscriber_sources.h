/* subscriber_sources.h - the subscribers of each worker's data: those of events, and the watchers
 * of values, atomics and the cache. streams/subscribers.h knows neither links nor maps. A *source*
 * connects it with what serves it: the link to the events worker, or a feed (watch/feed.h).
 *
 * Silence must mean that nothing has changed. So while a source has subscribers or long polls, it
 * probes the node twice a second with a linearizable read of its worker's map. That read needs
 * everything that changes need: raft, a leader with a majority, and a worker that keeps up. If the
 * probe does not succeed in time, the node is cut off, and its clients are sent to another node.
 * Those with consistency=stale stay, unless the node is not a member (request/answer.h).
 */
#ifndef INSI_GATEWAY_SUBSCRIBER_SOURCES_H
#define INSI_GATEWAY_SUBSCRIBER_SOURCES_H

#include "procs/gateway/links.h"
#include "procs/gateway/request/apikeys.h"

struct subscriber_source {
    struct request_shared *shared;
    struct links *links;
    enum proc worker;
    struct apikeys_check apikeys_check;
    struct read_wait probe;
    uint64_t unverified_ns; /* start of the current run of failed probes; 0: the last succeeded */
};

/* Makes the worker's subscribers, feed and probe timer in links->shared. count is borrowed. */
void subscriber_source_open(struct subscriber_source *source, struct links *links, enum proc worker,
                            struct subscriber_count *count);

#endif

/* subscribers.h - all subscribers of one worker's data in this gateway process (subscriber.h): the
 * worker's messages, the order in which they are served, and their timers.
 *
 * Watchers (GET /watch) are subscribers of another instance of this module, whose wire leads to a
 * feed (procs/gateway/watch/feed.h) instead of the events worker.
 *
 * Restart of the worker. A subscriber notices nothing. When the link is up again, the gateway
 * subscribes each one again, after the last position that it knows of.
 *
 * Many at once. An event, a deleted key or a timer can concern many subscribers. Each turn of the
 * loop serves them for BUDGET_TURN_NS, or for as long as other work took since, up to
 * SUBSCRIBERS_TURN_MAX_NS. The others wait in line, and events that arrive until their turn leave
 * in the same write. So a single event is never delayed, and the more there are, the fewer writes
 * each of them needs. When the first in line has a full write queued (subscribers_are_behind), the
 * gateway should take nothing more from the worker, so publishers wait for their subscribers.
 *
 * Bounds: sessions.maxConnections on the node (shm/pages/subscriber_count.h); E_BUSY beyond. Only
 * the loop's thread uses this module. It knows neither HTTP nor links: tests pass in their own
 * wire, transport and clock.
 */
#ifndef INSI_GATEWAY_STREAMS_SUBSCRIBERS_H
#define INSI_GATEWAY_STREAMS_SUBSCRIBERS_H

#include "procs/gateway/streams/subscriber.h"

#define SUBSCRIBERS_TURN_MAX_NS 5000000ull

/* Copies the wire, and borrows the rest. */
struct subscribers *subscribers_new(const struct config *config,
                                    struct subscriber_count *node_count, struct timers *timers,
                                    const struct subscribers_wire *wire);
void subscribers_free(struct subscribers **subscribers); /* aborts all, without callbacks */

void subscribers_on_reload(struct subscribers *subscribers); /* the config has changed */

/* Closes all with SUBSCRIBER_CODE_RESTART, and accepts no new ones. */
void subscribers_stop(struct subscribers *subscribers);
/* This node receives no changes. Closes its subscribers with SUBSCRIBER_CODE_RESTART, so that they
 * resume at another node; those with consistency=stale only if with_stale. reason: for the log. */
void subscribers_cut_off(struct subscribers *subscribers, bool with_stale, const char *reason);
unsigned subscribers_count(const struct subscribers *subscribers);
bool subscribers_are_behind(const struct subscribers *subscribers);

/* ---- messages of the worker (ipc/events_gateway.h) ---- */

void subscribers_on_up(struct subscribers *subscribers);
void subscribers_on_down(struct subscribers *subscribers);
void subscribers_on_subscribed(struct subscribers *subscribers, const struct msg_subscribed *msg);
void subscribers_on_event(struct subscribers *subscribers, const struct msg_event *msg);
void subscribers_on_gap(struct subscribers *subscribers, const struct msg_event_gap *msg);
void subscribers_on_reached(struct subscribers *subscribers, const struct msg_event_reached *msg);
void subscribers_on_outrun(struct subscribers *subscribers, const struct msg_event_place *msg);
void subscribers_on_dismissed(struct subscribers *subscribers, const struct msg_event_place *msg);
void subscribers_on_caught_up(struct subscribers *subscribers, const struct msg_event_place *msg);
void subscribers_on_behind(struct subscribers *subscribers, const struct msg_event_place *msg);

/* ---- calls of a feed (procs/gateway/watch/feed.h) ---- */

/* A feed answers each feed_subscribe with subscribers_on_subscribed, but never from within it. It
 * also uses three calls from above. A watcher that has been sent everything so far is live, from
 * subscribers_on_caught_up until subscribers_on_behind. subscribers_on_reached raises the position
 * of all live watchers, after the frames up to that index. */

/* A frame for one subscriber. index: the subscriber has everything up to it; 0: as before. A frame
 * with FRAME_ID_FORGOTTEN takes its position away. */
void subscribers_on_frame(struct subscribers *subscribers, uint64_t number, struct frame *frame,
                          uint64_t index);

/* Writes what the batch has brought, and returns credit for the link's window. */
void subscribers_on_batch_end(struct subscribers *subscribers);

#endif

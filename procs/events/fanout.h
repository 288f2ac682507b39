/* fanout.h - sends the messages of a feed. An event is encoded once per gateway, with the list of
 * the subscribers that get it. */
#ifndef INSI_PROCS_EVENTS_FANOUT_H
#define INSI_PROCS_EVENTS_FANOUT_H

#include "procs/events/feed.h"

/* Sends the event to all matching subscribers in this state that have not received it yet, and
 * parks those without window. Returns false if the link has no window (window_bytes are unpaid) or
 * accepts no more; call it again with the same event for the rest. */
bool fanout_send(struct feed *feed, const struct ring_event *event,
                 enum feed_subscriber_state state, uint64_t window_bytes);

/* Sends EVENT_OUTRUN, EVENT_DISMISSED, EVENT_CAUGHT_UP or EVENT_BEHIND. */
void fanout_tell_place(struct feed *feed, enum msg type, uint64_t number, uint64_t index);

/* Handles the result of sending: if the link is full, the feed is broken. */
void fanout_note(struct feed *feed, int error);

#endif

/* events_link.h - connects the subscribers of events with the link to the events worker. */
#ifndef INSI_GATEWAY_EVENTS_LINK_H
#define INSI_GATEWAY_EVENTS_LINK_H

#include "ipc/link.h"
#include "procs/gateway/streams/subscribers.h"

struct gateway;

/* The part that leads to the worker. Its `arg` is an audience (subscriber_sources.h). */
extern const struct subscribers_wire events_link_wire;

void events_link_on_up(struct gateway *gateway);
void events_link_on_down(struct gateway *gateway);
/* False: the message is none of this conversation. */
bool events_link_on_message(struct gateway *gateway, enum msg type, struct unpack *body);
void events_link_on_batch_end(struct gateway *gateway);

#endif

/* topics.h - the subscribers of a gateway by topic, to find those that match an event. The cost of
 * an event does not depend on the number of subscribers that do not match it. */
#ifndef INSI_PROCS_EVENTS_TOPICS_H
#define INSI_PROCS_EVENTS_TOPICS_H

#include "base/prefix_index.h"
#include "procs/events/fanout_subscribers.h"

void topics_free(struct prefix_index *topics); /* does not free the subscribers */

/* pattern: a topic, or a prefix followed by '*' (ipc/events_gateway.h). */
void topics_add(struct prefix_index *topics, struct fanout_subscriber *subscriber,
                const struct scope *scope, struct slice pattern);
void topics_remove(struct prefix_index *topics, struct fanout_subscriber *subscriber);

/* Appends all matching subscribers to found, in no order. */
void topics_match(const struct prefix_index *topics, const struct scope *scope, struct slice topic,
                  struct fanout_subscriber_list *found);

#endif

/* subscription.h - prints the events of a topic as they arrive.
 *
 * The events come from GET /events/stream (following.h). After a loss, insic resumes after the last
 * event that it printed, or where the server said. So it misses no event, and prints each one once.
 * If the server's log ends before that position, insic reports a gap and continues with new events.
 */
#ifndef INSI_INSIC_NET_SUBSCRIPTION_H
#define INSI_INSIC_NET_SUBSCRIPTION_H

#include "base/model/position.h"
#include "insic/net/client.h"

/* Follows topics. One that ends in '*' stands for all with that prefix. Begins with new events, or
 * with the retained ones after a position. Returns only with an error: E_CLOSED if the reader of
 * stdout has gone, otherwise after reporting it. */
int subscription_follow(struct client *client, const char *const *topics, unsigned count,
                        const struct position *after);

#endif

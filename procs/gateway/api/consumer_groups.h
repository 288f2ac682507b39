/* consumer_groups.h - proposes the writes that concern consumer groups, in one of two forms.
 *
 * The plain form is a command for one worker. In the *grouped* form, events and cacheq share the
 * entry: the write becomes a call of a transaction, and has a *companion*, a command whose success
 * the client does not see (request->write.companion).
 *
 * This node's maps suggest the form. They may be behind, so a worker refuses a plain form that
 * concerns a group with E_GROUPED. The request then runs again, and all its writes are grouped
 * (request->write.is_grouped). That form is right even if no group is concerned.
 */
#ifndef INSI_GATEWAY_API_CONSUMER_GROUPS_H
#define INSI_GATEWAY_API_CONSUMER_GROUPS_H

#include "procs/gateway/request/request.h"

/* These take the place of write_propose: for a publish, and for /queue/new with its "topics". */
void consumer_groups_publish(struct request *request, struct command *publish);
void consumer_groups_set(struct request *request, const struct command *setting);

/* Adds "topics" to an open object, unless none of them is within the token's prefix. */
void consumer_groups_put_topics(struct buf *out, const struct identity *who, struct slice topics);

#endif

/* failover.h - takes one call to a server that responds to it. Nothing here prints.
 *
 * A call tries one server after the other. It goes to the next one if a server cannot be reached,
 * lacks the call, refuses the client (http.h), or responds with 503 NO_LEADER. It repeats a read
 * also if no response comes. What is safe to repeat leaves a silent server early (probe.h). After a
 * 429 it waits as long as the server asks. --timeout applies to one call, over all servers that it
 * tries. It begins again if a probe has moved it in vain, or if a few servers refuse the client
 * while the others elect a leader.
 *
 * A write that may have happened is repeated only with an idempotency key, until its outcome is
 * known. It also takes the client's slot, so that it uses up no key. It takes a new key only if its
 * first response shows a clone. An upload has a key too, but is not repeated: a node checks its
 * conditions first. With several servers, a probe keeps such writes away from a frozen one.
 *
 * A single endpoint may be a load balancer, and the node behind a kept connection may have died. So
 * that connection does not get all the time, and an urgent call does not use it.
 */
#ifndef INSI_INSIC_NET_FAILOVER_H
#define INSI_INSIC_NET_FAILOVER_H

#include "insic/net/client.h"

struct failover_round { /* a round of attempts, at most one per server */
    struct client_attempt attempts[LIMIT_NODES];
    unsigned made;
    /* The attempt that decides the outcome: the most telling response, or a write that may have
     * arrived. NULL: no server got the request. */
    struct client_attempt *counts;
};

/* body: the JSON of a POST, or NULL. Call failover_round_fini afterwards. */
void failover_send(struct client *client, const struct call *call, const struct buf *body,
                   struct failover_round *round);
void failover_round_fini(struct failover_round *round);

/* Returns a new idempotency key, and the next number of the client's slot if the write takes one.
 * The client's next write ends the attempts of this one. */
struct client_write failover_new_write(struct client *client, bool takes_slot);

/* Whether the response is a 404 for the path, not for a key. */
bool failover_lacks_path(const struct http_answer *answer);

/* Whether to skip the target of an attempt, which then has the error. After one of the attempts
 * from `first` on was refused, a client that nobody has served probably has a wrong token or
 * address. It must fail fast, so each further server has to respond to a short probe. */
bool failover_skips_silent(const struct client *client, const struct client_attempt *first,
                           struct client_attempt *attempt);

/* For attempts that all ended without a response. A node without a leader says so only after
 * limits.requestTimeout, which may be more than its share of --timeout. So this asks for the reason
 * at /readyz, which takes up to a second. True: *out has a NO_LEADER, and the caller calls
 * http_answer_fini. */
bool failover_find_reason(struct client *client, const struct client_attempt *attempts,
                          unsigned count, struct client_attempt *out);

#endif

/* request_private.h - what the files of request.h share.
 *
 *   request.c            the steps, from the arrival on
 *   request_check.c      what is refused before the token is looked up
 *   request_key.c        the idempotency key of a write
 *   request_token.c      the token, its rights, and the rate limit
 *   request_apikey.c     keys that end, their last use, and dead letters beyond a prefix
 *   request_wait.c       waiting, and the end of it
 *   request_steps.c      handlers that take several steps
 *   request_propose.c    commands, pops that wait, and questions to raft
 *   request_answer.c     building and sending answers
 */
#ifndef INSI_GATEWAY_REQUEST_PRIVATE_H
#define INSI_GATEWAY_REQUEST_PRIVATE_H

#include "procs/gateway/request/request.h"

/* Changes of the cluster are questions to raft instead. */
static inline bool request_proposes(const struct route *route)
{
    return route->kind == ROUTE_WRITE && !route_has(route, ROUTE_CHANGES_CLUSTER);
}

/* request.c */
void request_set_deadline(struct request *request);
void request_run(struct request *request); /* the steps, also again after a wait */

/* request_check.c: returns false after it has built an answer, mostly a refusal. allow: the methods
 * of the path, if the request has another one. */
bool request_check(struct request *request, const char *allow);

/* request_key.c */
bool request_take_key(struct request *request); /* false: it has built a refusal */
/* The hash that stands for the key, in its scope and path. */
void request_hash_key(const struct request *request, uint8_t out[IDEMPOTENCY_HASH_BYTES]);

/* request_token.c */
bool request_needs_token(const struct request *request);
bool request_has_token(struct request *request);    /* takes its hash */
void request_refuse_token(struct request *request); /* it is missing or unknown */
bool request_knows_token(struct request *request);  /* without a look-up in the map */
void request_admit(struct request *request);        /* sets the verdict of a valid token */

/* request_apikey.c */
bool request_needs_fresh_maps(const struct request *request); /* a stale read was not enough */
bool request_checks_dead(const struct request *request);      /* it will read the map of cacheq */
void request_note_key(struct request *request);               /* after the reads have succeeded */
void request_follow_key(struct request *request); /* after request_hold, for a long wait */
/* Sends the answer that was built once no gateway trusts what it has read until now. */
void request_await_revocation(struct request *request);
void request_leave_revocations(struct request *request); /* if it is among them */

/* request_wait.c */
/* The answer comes later. If the client leaves before, the request leaves the tables. */
void request_hold(struct request *request);
/* Waits until the map exists, until a linearizable read is possible, or until the worker has
 * reached the read index. Then the steps begin again. */
void request_wait_to_read(struct request *request);

/* request_steps.c */
void request_next_step(struct request *request); /* after REQUEST_UNFINISHED */

#endif

/* admission.h - whether a request may make its call: its token, the token's rights, the rate
 * limits, and the limit on copying. auth.h finds out whose token it is.
 *
 * Functions that return false have built a refusal.
 */
#ifndef INSI_GATEWAY_ADMISSION_H
#define INSI_GATEWAY_ADMISSION_H

#include "procs/gateway/request/request.h"

/* Takes the hash of the token out of the request, if its call needs one. */
bool admission_take_token(struct request *request);

/* Whether the request can do without a lookup in the map: it needs no token, or has root's. Sets
 * request->who for root. Builds no refusal. */
bool admission_knows_token(struct request *request);

/* request->who is valid. Checks the right, counts the request once for the rate limits, and sets
 * the verdict: REQUEST_ADMITTED or REQUEST_ANSWERED. */
void admission_decide(struct request *request);

/* Whether the token has all these rights (base/token.h), for a field that needs more than its
 * call does. */
bool admission_check_rights(struct request *request, unsigned rights);

/* Counts this many requests for a rate limit. */
bool admission_pass_limiter(struct request *request, enum rate_class class, unsigned count);
/* The same for the limit of its scope, which has already counted some of the request's calls. */
bool admission_pass_scope_limiter(struct request *request, unsigned calls, unsigned counted);

/* ---- the limit on stored data that small requests make the workers copy ---- */

/* An append of one byte makes storage write the whole value. A read in a transaction makes a worker
 * store the value again, as a result. A publish makes a job for each consumer group. A worker
 * answers nobody while it applies what has arrived, and thousands of such requests can arrive at
 * once. The writes of all tenants would time out, so the gateway refuses the excess.
 */

/* A transaction's data counts this many times: it is also rehearsed, hashed and sent back. */
#define COPYING_TRANSACTION_FACTOR 8

#define COPYING_WRITES "too many writes that copy large values are in progress; nothing was written"

struct copying; /* a request's share of the limit; in its memory, and ends with it */

/* Returns the size of what a command would copy of this key, as its row says: 0 for most. It
 * may be out of date, so it only serves as an estimate. */
uint64_t copying_estimate(const struct request *request, enum command_operation operation,
                          struct slice key);

/* A refusal has this message. *out is NULL if the bytes are too few to count.
 * A gateway takes a single request whatever its size. */
bool copying_begin(struct request *request, uint64_t bytes, const char *message,
                   struct copying **out);
void copying_end(struct copying *copying); /* before the request ends; may be NULL */

#endif

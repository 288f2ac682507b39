/* admission.h - whether a request may make its call: its token, the token's rights, and the rate
 * limits. auth.h finds out whose token it is.
 *
 * Functions that return false have built a refusal.
 */
#ifndef INSI_GATEWAY_ADMISSION_H
#define INSI_GATEWAY_ADMISSION_H

#include "procs/gateway/request/request.h"

/* Takes the hash of the token out of the request, if its call needs one. */
bool admission_take_token(struct request *request);

/* Whether the request can do without a lookup in the map: it needs no token, has root's, or can
 * rely on the lookup of its pipeline. Then it sets request->who. Builds no refusal. */
bool admission_knows_token(struct request *request);

/* request->who is valid. Checks the right, counts the request once for the rate limits, and sets
 * the verdict: REQUEST_ADMITTED or REQUEST_ANSWERED. */
void admission_decide(struct request *request);

/* Whether the token has all these rights (base/model/token.h), for a field that needs more than its
 * call does. */
bool admission_check_rights(struct request *request, unsigned rights);

/* Counts this many requests for a rate limit. */
bool admission_pass_limiter(struct request *request, enum rate_class class, unsigned count);
/* Like admission_pass_limiter, for the limits of its token and its scope, which have already
 * counted some of the request's calls. */
bool admission_pass_scope_limiter(struct request *request, unsigned calls, unsigned counted);
/* A limit of the token has refused the request, so its scope gets back what it has counted. */
void admission_give_back(struct request *request, unsigned counted);

#endif

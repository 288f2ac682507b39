/* conditions.h - the conditions of a write, as checks that precede it in a transaction.
 *
 * They need no right of their own and count for no rate limit. If one is false, the row of its
 * check builds the answer.
 */
#ifndef INSI_GATEWAY_CONDITIONS_H
#define INSI_GATEWAY_CONDITIONS_H

#include "procs/gateway/request/request.h"

#define CONDITIONS_MAX 3 /* one each for the lock, the headers and the key, in this order */

struct conditions {
    struct {
        const struct route *route;
        struct command command; /* borrows from the request's memory */
    } list[CONDITIONS_MAX];
    unsigned count;
};

/* Whether a write, whose body was parsed, names any condition that its row takes. */
bool conditions_are_named(const struct request *request);

/* Takes the conditions of a call. False: it has a refusal, or is REQUEST_UNFINISHED. */
bool conditions_take_all(struct request *call, struct conditions *out);

#endif

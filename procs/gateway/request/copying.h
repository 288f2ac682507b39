/* copying.h - limits the stored data that small requests make the workers copy.
 *
 * An append of one byte makes storage write the whole value. A read in a transaction makes a worker
 * store the value again, as a result. A worker answers nobody while it applies what has arrived,
 * and thousands of such requests can arrive at once. They would all time out, and the supervisor
 * would take the worker for hung. So the gateway refuses those that are too many.
 */
#ifndef INSI_GATEWAY_COPYING_H
#define INSI_GATEWAY_COPYING_H

#include "procs/gateway/request/request.h"

/* A transaction's data counts this many times: it is also rehearsed, hashed and sent back. */
#define COPYING_TRANSACTION_FACTOR 8

#define COPYING_WRITES "too many writes that copy large values are in progress; nothing was written"

struct copying; /* a request's share of the limit; in its memory, and ends with it */

/* Returns the size of what a command would copy of this key, as its row says: 0 for most. It
 * may be out of date, so it only serves as an estimate. */
uint64_t copying_estimate(const struct request *request, enum command_operation operation,
                          struct slice key);

/* False: it has built a refusal with this message. *out is NULL if the bytes are too few to count.
 * A gateway takes a single request whatever its size. */
bool copying_begin(struct request *request, uint64_t bytes, const char *message,
                   struct copying **out);
void copying_end(struct copying *copying); /* before the request ends; may be NULL */

#endif

/* route.h - the route of --post: its URL, secret and headers, and one request to it.
 *
 * A quick job needs no thread for its lease. So only a request that takes long starts the renewals,
 * and the caller stops them before it settles the job.
 */
#ifndef INSI_INSIC_WORK_ROUTE_H
#define INSI_INSIC_WORK_ROUTE_H

#include "insic/text/arguments.h"
#include "insic/work/reply.h"
#include "insic/work/slot.h"

struct work_route {
    struct work *work;
    struct target target;
    char secret[TARGET_TOKEN_BYTES];
    json_t *headers;
    struct insic_http *http;
};

/* Reads the flags and the environment, and warns of a risky setup. It opens no connection, so insic
 * may fork afterwards. Returns E_USAGE after reporting the error. Always call route_close. */
int route_open(struct work_route *route, struct work *work, const struct arguments *arguments);
void route_close(struct work_route *route);

/* Sends the slot's job. It stops waiting at --job-timeout, at a second signal, or when a node
 * reports the lease as lost. The texts of the reply never show the secret. The caller calls
 * http_answer_fini. */
void route_send_job(struct work_route *route, struct route_reply *out);

/* Sends a probe with this secret, or without one for "". It stops waiting at --timeout, or at the
 * first signal. The reply needs no cleanup. */
void route_probe(struct work_route *route, const char *secret, struct route_reply *out);

/* Returns advice for the user about a failed probe; NULL: its problem is clear enough. */
const char *route_advise(const struct route_reply *reply);

#endif
